"""An online check judges a record as the standing update and a bar with the ledger's logs do (docs/spec/check.md)."""

import random

import pytest

from gateway.settlement_api import BatchStatus, OfferedBatch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.payments.entries.sighting import encode_sighting, logs_sightings
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, key_id, record_hash
from mesh.payments.formats.approval import Approval
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import WHOLE_WRISTBAND, CheckRequest, CheckVerdict
from mesh.payments.views.wristbands.standing import WristbandStatus
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.histories.adjustments import AdjustedHistory
from tests.support.histories.clone_case import VENUE
from tests.support.histories.disputes import DisputedHistory
from tests.support.histories.ledger import Evening
from tests.support.replication.network import runs_of
from tests.support.rules import config_log
from tests.support.settlement.auditor import MAC_KEY, Deliveries, build_views
from tests.support.settlement.standings import Publisher, bar_with_updates_only
from tests.support.tiers import first_is_quick, seed_sweep

ALL_RULES = first_is_quick(range(RULES_LATEST, RULES_INITIAL - 1, -1))
REFUSALS = {CheckVerdict.SPENT, CheckVerdict.HELD}


class Checker:
    """A register that asks about records, and the ledger that decides."""

    def __init__(self, ledger, venue):
        self.ledger, self.device = ledger, venue.device("checker", Role.READER, Role.TILL)
        self.log, self.publisher = (
            LogWriter(self.device, Lane.CONTROL),
            Publisher(ledger, venue.device("ledger", Role.SETTLEMENT)),
        )
        self.records, self._cursor = {}, 0

    def sight(self, sealed):
        self.log.append(Kind.SIGHTING, encode_sighting(sealed))

    def ask(self, sealed, *, is_plain=False):
        """Ask as for a credit, which any ALLOWED grants, or with the plain check of an older reader."""
        record, digest = decode_record(sealed[:RECORD_BYTES]), record_hash(sealed)
        tap = self.log.head_id[:4]
        approval = Approval(record.card, digest[:16], key_id(self.device.public_key), tap, 0, 0)
        subject = digest if is_plain else approval.subject
        self.records[subject] = record
        self.log.append(Kind.CHECK_REQUEST, CheckRequest(record.card, subject, Limit.CEILING).encode())

    def upload(self, logs):
        """Upload in one transaction. Return the records that it has decided, each with its decision."""
        results = self.ledger.accept([OfferedBatch(*run) for log in (*logs, self.log) for run in log.runs()])
        assert all(result.code is BatchStatus.ACCEPTED for result in results)
        page = self.ledger.answered(self._cursor, 9999)
        self._cursor = page.next_since
        checks = (check for check in page.questions if check.record_hash != WHOLE_WRISTBAND)
        return [(self.records[check.record_hash], check.judgement) for check in checks]


def records_in(logs):
    """Return the signed records that any tap has read or written, whether or not the ledger gets that tap."""
    entries = (decode_entry(data) for log in logs for data in log.entries[1:])
    taps = [decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP]
    return sorted({sealed for tap in taps for sealed in (tap.witness, tap.written) if sealed})


def is_declined(cards, record):
    standing = cards.standing(record.card, record_hash(record.encode()), record.parent, b"")
    reasons = (standing.consumed_by, standing.sibling, standing.replaced_by, standing.is_rejected_copy)
    return any(reasons) or standing.status is WristbandStatus.HELD


def compare_verdicts(ledger, venue, logs, records, rng):
    """Upload ever longer parts of the logs. Ask about every record each time, so that some are decided later."""
    checker, lengths = Checker(ledger, venue), dict.fromkeys(logs, 1)
    for sealed in records:
        checker.sight(sealed)
    for share in (0.4, 0.7, 1):
        for log in logs:
            is_complete = rng.random() < share
            lengths[log] = len(log.entries) if is_complete else rng.randint(lengths[log], len(log.entries))
        arrived = [log.fork(length) for log, length in lengths.items()]
        for sealed in records:
            checker.ask(sealed, is_plain=rng.random() < 0.3)
        decided = checker.upload(arrived)
        checker.publisher.publish()
        cards = build_views(Deliveries(venue.root, [run for log in arrived for run in runs_of(log)])).cards
        updates = bar_with_updates_only(ledger, rng)
        for record, decision in decided:
            is_outdated = updates.settlement_status(record.card, record).presumed_verdict is not None
            if decision.verdict in REFUSALS:
                assert is_outdated or is_declined(cards, record)
            elif logs_sightings({Role.TILL}, cards.rules()) or is_in_a_tap(cards, record):
                assert not is_outdated and not is_declined(cards, record)
    assert decided, "nothing was compared"


def is_in_a_tap(cards, record):
    """Without sightings, the ledger knows nothing but the hash of any other record."""
    digest = record_hash(record.encode())[:16]
    return any(digest in (tap.consumed, tap.written) for tap, _ in cards.taps(record.card))


HISTORIES = {
    "dispute": DisputedHistory,
    "older dispute": lambda seed: DisputedHistory(seed, has_older_rules=True),
    "adjusted": AdjustedHistory,
}


@pytest.mark.parametrize("seed", seed_sweep(range(100), quick=2))
@pytest.mark.parametrize("kind", first_is_quick(HISTORIES))
def test_checks_agree_with_updates_and_bars_in_a_dispute(new_ledger, seed, kind):
    history = HISTORIES[kind](seed)
    records = records_in([*history.logs, history.missing])
    with new_ledger(VENUE.root) as ledger:
        compare_verdicts(ledger, VENUE, history.logs, records, history.rng)


@pytest.mark.parametrize("seed", seed_sweep(range(30), in_ci=1))
@pytest.mark.parametrize("rules", ALL_RULES)
def test_checks_agree_with_updates_and_bars_in_a_faulty_evening(new_ledger, seed, rules):
    evening = Evening(seed, rules)
    records = sorted({*records_in(evening.logs), *(band.sealed for band in evening.bands)})
    with new_ledger(evening.venue.root) as ledger:
        compare_verdicts(ledger, evening.venue, evening.logs, records, evening.rng)


@pytest.mark.parametrize("seed", seed_sweep(range(30), in_ci=1))
@pytest.mark.parametrize("rules", ALL_RULES)
def test_wristband_that_nobody_has_copied_is_approved(new_ledger, seed, rules):
    """Some of its sales are late, lost, torn or cancelled. Each record is checked while it is on the chip."""
    rng, venue = random.Random(seed), Venue("Honest")
    till, bar, late, lost = (LogWriter(venue.device(name, Role.READER, Role.TILL)) for name in "ABCD")
    band, config, synced = Wristband(venue, 1, rng.choice([None, MAC_KEY])), config_log(venue, rules), late.fork()
    band.issue(till, 10_000)
    with new_ledger(venue.root) as ledger:
        checker = Checker(ledger, venue)
        for _ in range(25):
            writer = rng.choice([bar, bar, till, late, lost])
            if rng.random() < 0.2:  # A torn sale that never reached the chip.
                torn = band.propose(bar.device, Operation.SALE, 1)
                bar.abort(torn.tap_id, torn.written)
            if writer is till:
                band.top_up(till, 500)
            elif rng.random() < 0.3:  # A torn sale that did.
                torn = band.propose(writer.device, Operation.SALE, 100)
                writer.abort(torn.tap_id, torn.written)
                band.sealed = torn.written
            else:
                band.sell(writer, 200)
            if rng.random() < 0.2:
                synced = late.fork()
            if rng.random() < 0.5:
                checker.sight(band.sealed)
            checker.ask(band.sealed)
            decided = checker.upload([config, till, bar, synced])
            decisions = [decision for record, decision in decided if record == band.record]
            assert all(decision.verdict is CheckVerdict.ALLOWED for decision in decisions)
            if writer in (till, bar):
                assert [decision.allowed_minor > 0 for decision in decisions] == [True]
