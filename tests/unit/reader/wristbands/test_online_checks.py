"""Online checks: the ledger's responses, their verification, and acknowledgement coverage."""

from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

import pytest

from gateway.settlement.api.service import sign_decision
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.limits import CHECKS_PER_LOG_MAX
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckResponse, CheckVerdict, sign_check_response
from mesh.payments.views.settlement.acknowledgements import AcknowledgementsView
from mesh.payments.views.settlement.online_checks import OnlineChecksView
from mesh.replication.trust import TrustView
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.histories.adjustments import fill
from tests.support.rules import config_log


class Office:
    """A ledger, a till, two bars, and a wristband with 20.00 on it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.venue = Venue()
        self.ledger = SqliteLedger(path, self.venue.root)
        self.till = LogWriter(self.venue.device("till", Role.TILL))
        self.bar = LogWriter(self.venue.device("bar", Role.READER))
        self.other = LogWriter(self.venue.device("other bar", Role.READER))
        self.questions = LogWriter(self.bar.device, Lane.CONTROL)
        self.band = Wristband(self.venue, 1)
        self.band.issue(self.till, 2000)
        self.sent: dict[bytes, int] = {}
        self.settle(config_log(self.venue))

    def settle(self, *logs: LogWriter) -> None:
        for log in logs:
            self.ledger.accept([OfferedBatch(*run) for run in log.runs(self.sent.get(log.log_id, 0))])
            self.sent[log.log_id] = len(log.entries)

    def check(self, band: Wristband, log: LogWriter | None = None) -> bytes:
        """Request an online check of the wristband's record, and return the record hash."""
        record = record_hash(band.sealed)
        log = self.questions if log is None else log
        log.append(Kind.CHECK_REQUEST, CheckRequest(band.card, record, Limit.CEILING).encode())
        self.settle(log)
        return record

    def verdict(self, record: bytes) -> tuple[CheckVerdict, int] | None:
        """Return the ledger's latest verdict and allowed amount for a record."""
        found = None
        for question in self.ledger.answered(0, 999).questions:
            if question.record_hash == record and question.judgement is not None:
                found = question.judgement.verdict, question.judgement.allowed_minor
        return found

    def reopen(self) -> None:
        self.ledger.close()
        self.ledger = SqliteLedger(self.path, self.venue.root)


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    office = Office(tmp_path / "settlement.db")
    yield office
    office.ledger.close()


# -- Ledger verdicts ---- ------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.7")
def test_valid_record_is_allowed_its_ledger_balance(office):
    office.band.sell(office.bar, 650)
    office.settle(office.till, office.bar)
    assert office.verdict(office.check(office.band)) == (CheckVerdict.ALLOWED, 1350)


def test_check_waits_for_the_sale_that_wrote_its_record(office):
    office.band.sell(office.bar, 650)
    record = office.check(office.band)
    office.settle(office.till)
    assert office.verdict(record) is None
    office.settle(office.bar)
    assert office.verdict(record) == (CheckVerdict.ALLOWED, 1350)


def test_check_waits_for_a_missing_top_up(office):
    second_till = LogWriter(office.venue.device("second till", Role.TILL))
    office.band.top_up(second_till, 5000)
    office.band.sell(office.bar, 3000)
    record = office.check(office.band)
    office.settle(office.till, office.bar)
    assert office.verdict(record) is None
    office.settle(second_till)
    assert office.verdict(record) == (CheckVerdict.ALLOWED, 4000)


def test_a_clone_is_refused_and_so_is_an_older_state(office):
    older, clone = office.band.clone(), office.band.clone()
    office.band.sell(office.bar, 100)
    office.settle(office.till, office.bar)
    assert office.verdict(office.check(older)) == (CheckVerdict.SPENT, 0)
    newest = office.check(office.band)
    assert office.verdict(newest) == (CheckVerdict.ALLOWED, 1900)
    clone.sell(office.other, 100)
    office.settle(office.other)
    assert office.verdict(newest) == (CheckVerdict.HELD, 0), "the approval is withdrawn"


def test_earlier_response_stays_when_a_link_outdates_its_record(office):
    office.settle(office.till)
    record = office.check(office.band)
    office.band.sell(office.other, 100)
    office.band.top_up(office.till, 500)
    office.settle(office.till)
    assert office.verdict(record) == (CheckVerdict.ALLOWED, 2000)


def test_waiting_check_is_refused_if_its_record_is_outdated_when_its_tap_arrives(office):
    office.band.sell(office.bar, 100)
    record = office.check(office.band)
    office.band.sell(office.other, 100)
    office.band.top_up(office.till, 500)
    office.settle(office.till, office.bar)
    assert office.verdict(record) == (CheckVerdict.SPENT, 0)


def test_replaced_wristband_is_refused_whatever_record_it_shows(office):
    Wristband(office.venue, 2).reissue(office.till, office.band, 2000)
    office.band.sell(office.other, 100)
    office.settle(office.till)
    assert office.verdict(office.check(office.band)) == (CheckVerdict.SPENT, 0)


def test_copy_whose_record_only_an_adjustment_names_is_refused(office):
    copy, manager = office.band.clone(), LogWriter(office.venue.device("office", Role.MANAGER), Lane.CONTROL)
    fill(manager, [copy.sell(office.other, 300)], wristband_minor=-300, sales_minor=300)
    office.band.sell(office.other, 100)  # A stored tap with that seq would make the adjustment lapse.
    office.band.sell(office.bar, 100)
    office.settle(office.till, office.bar, manager)
    assert office.verdict(office.check(copy)) == (CheckVerdict.SPENT, 0)


def test_account_reissued_twice_is_blocked(office):
    second_till = LogWriter(office.venue.device("second till", Role.TILL))
    one, other, last = (Wristband(office.venue, number) for number in (2, 3, 4))
    one.reissue(office.till, office.band, 2000)
    last.reissue(office.till, one, 2000)
    office.settle(office.till)
    record = office.check(last)
    assert office.verdict(record) == (CheckVerdict.ALLOWED, 2000)
    office.reopen()
    other.reissue(second_till, office.band, 2000)
    office.settle(second_till)
    assert office.verdict(record) == office.verdict(office.check(other)) == (CheckVerdict.HELD, 0)


def test_revoked_writers_record_is_refused_until_a_later_cutoff_includes_it(office):
    office.band.sell(office.bar, 100)
    office.settle(office.till, office.bar)
    record = office.check(office.band)
    control = LogWriter(office.other.device, Lane.CONTROL)
    control.append(Kind.REVOCATION, office.venue.revocation(office.bar.device))
    office.settle(control)
    assert office.verdict(record) == (CheckVerdict.NOT_COUNTED, 0)
    control.append(Kind.REVOCATION, office.venue.revocation(office.bar.device, (office.bar, 1), number=2))
    office.settle(control)
    assert office.verdict(record) == (CheckVerdict.ALLOWED, 1900)


def test_overdrawn_account_is_refused(office):
    top_up = office.band.top_up(office.till, 5000)
    office.band.sell(office.bar, 6000)
    office.till.abort(top_up.tap_id, top_up.written)
    office.settle(office.till, office.bar)
    assert office.verdict(office.check(office.band)) == (CheckVerdict.OVERDRAWN, 0)


def test_repeated_check_gets_identical_bytes_across_restarts(office):
    settlement = office.venue.device("settlement", Role.SETTLEMENT)
    office.settle(office.till)

    def responses() -> list[bytes]:
        found = office.ledger.answered(0, 99).questions
        return [sign_decision(settlement.sign, one, settlement.certificate.der) for one in found]

    office.check(office.band)
    first, since = responses(), office.ledger.answered(0, 99).next_since
    office.check(office.band)
    office.check(office.band, LogWriter(office.other.device, Lane.CONTROL))
    office.settle(office.other)
    assert (responses(), office.ledger.answered(since, 99).questions) == (first, [])
    office.reopen()
    office.check(office.band)
    assert responses() == first and len(first) == 1


def test_spent_record_gets_no_further_responses(office):
    office.settle(office.till)
    record = office.check(office.band)
    since = office.ledger.answered(0, 99).next_since
    office.band.sell(office.bar, 100)
    office.settle(office.bar)
    assert office.ledger.answered(since, 99).questions == []
    assert office.verdict(record) == (CheckVerdict.ALLOWED, 2000)


def test_responses_are_paginated(office):
    office.settle(office.till)
    for number in range(2, 7):
        band = Wristband(office.venue, number)
        band.issue(office.till, 100)
        office.settle(office.till)
        office.check(band)
    found, since, more = [], 0, True
    while more:
        page = office.ledger.answered(since, 2)
        found += [question.card for question in page.questions]
        since, more = page.next_since, page.more
    assert len(found) == len(set(found)) == 5


def test_check_requests_need_a_selling_role_and_are_bounded(office, monkeypatch):
    courier = LogWriter(office.venue.device("courier", Role.COURIER), Lane.CONTROL)
    office.settle(office.till)
    assert office.verdict(office.check(office.band, courier)) is None
    monkeypatch.setattr("gateway.settlement.accounting.online_checks.CHECKS_PER_LOG_MAX", 1)
    other = Wristband(office.venue, 2)
    other.issue(office.till, 100)
    office.settle(office.till)
    assert office.verdict(office.check(office.band)) == (CheckVerdict.ALLOWED, 2000)
    assert office.verdict(office.check(other)) is None
    reasons = [one.reason for one in office.ledger.reports.set_aside(9)]
    assert len(reasons) == 2 and any(str(CHECKS_PER_LOG_MAX) in reason for reason in reasons)


# -- Response verification -----------------------------------------------------------------------------------------


class Responses:
    """Signs online check responses for one record."""

    def __init__(self) -> None:
        self.venue = Venue()
        self.trust = TrustView()
        self.view = OnlineChecksView(self.venue.root, self.trust)
        self.settlement = self.venue.device("settlement", Role.SETTLEMENT)

    def signed(
        self, verdict: CheckVerdict, entries: int, by: EnrolledDevice | None = None, record: bytes = bytes(32)
    ) -> bytes:
        device = self.settlement if by is None else by
        allowed = 500 if verdict is CheckVerdict.ALLOWED else 0
        response = CheckResponse(bytes(8), record, verdict, allowed, entries, device.certificate.der)
        return sign_check_response(device.sign, response)


@pytest.fixture
def responses() -> Responses:
    return Responses()


def test_response_from_the_larger_ledger_wins_in_any_order(responses):
    bodies = [
        responses.signed(CheckVerdict.ALLOWED, 5),
        responses.signed(CheckVerdict.HELD, 7),
        responses.signed(CheckVerdict.ALLOWED, 9),
        responses.signed(CheckVerdict.SPENT, 9),
    ]
    for order in permutations(bodies):
        view = OnlineChecksView(responses.venue.root, responses.trust)
        for body in order:
            view.fold(body)
        found = view.answer(bytes(8), bytes(32))
        assert found is not None and found.verdict is CheckVerdict.SPENT, "the stricter verdict wins a tie"


def test_response_applies_only_to_its_record_and_wristband(responses):
    responses.view.fold(responses.signed(CheckVerdict.ALLOWED, 5))
    assert responses.view.answer(bytes(8), bytes(32)) is not None
    assert responses.view.answer(bytes(8), b"\x01" * 32) is None
    assert responses.view.answer(b"\x01" * 8, bytes(32)) is None


def test_a_reader_that_answers_itself_and_noise_are_not_believed(responses):
    responses.view.fold(responses.signed(CheckVerdict.ALLOWED, 5, responses.venue.device("bar", Role.READER)))
    responses.view.fold(responses.signed(CheckVerdict.ALLOWED, 5)[:-1] + b"\x00")
    responses.view.fold(b"noise")
    assert responses.view.answer(bytes(8), bytes(32)) is None


def test_a_revoked_settlement_device_allows_nothing_and_its_successor_does(responses):
    responses.view.fold(responses.signed(CheckVerdict.ALLOWED, 99))
    responses.trust.revoke(parse_revocation(responses.venue.revocation(responses.settlement), responses.venue.root))
    assert responses.view.answer(bytes(8), bytes(32)) is None
    responses.view.fold(
        responses.signed(CheckVerdict.HELD, 3, responses.venue.device("new settlement", Role.SETTLEMENT))
    )
    found = responses.view.answer(bytes(8), bytes(32))
    assert found is not None and found.verdict is CheckVerdict.HELD


def test_a_gateway_knows_which_answers_are_in_the_mesh(responses):
    earlier, later = responses.signed(CheckVerdict.ALLOWED, 5), responses.signed(CheckVerdict.HELD, 7)
    assert not responses.view.holds(earlier)
    responses.view.fold(later)
    assert responses.view.holds(earlier) and responses.view.holds(later)


# -- Acknowledgement coverage --------------------------------------------------------------------------------------


class Acknowledgements:
    """A reader's view of the acknowledgements for another device's log."""

    def __init__(self) -> None:
        self.venue = Venue()
        self.trust = TrustView()
        self.view = AcknowledgementsView(self.venue.root, frozenset(), self.trust)
        self.settlement = self.venue.device("settlement", Role.SETTLEMENT)
        self.log = LogWriter(self.venue.device("other bar", Role.READER))

    def signed(self, head_seq: int, epoch: int = 0, by: EnrolledDevice | None = None) -> bytes:
        device = self.settlement if by is None else by
        return sign_acknowledgement(
            device.sign,
            Acknowledgement(
                log_id=self.log.log_id,
                head_seq=head_seq,
                head_id=bytes(32),
                count=head_seq + 1,
                sum_minor=0,
                verified_up_to=head_seq + 1,
                set_aside_count=0,
                set_aside=(),
                store_epoch=bytes([epoch]) * 16,
                certificate=device.certificate.der,
            ),
        )

    def covers(self, seq: int) -> bool:
        while self.view.verify_next():
            pass
        return self.view.covers(self.log.log_id, seq)


@pytest.fixture
def acks() -> Acknowledgements:
    return Acknowledgements()


def test_others_entries_are_covered_once_their_receipt_was_verified_and_not_before(acks):
    assert not acks.covers(0)
    acks.view.fold(acks.signed(2), b"gateway")
    acks.view.fold(acks.signed(5), b"gateway")
    assert not acks.view.covers(acks.log.log_id, 5), "a tap never waits for a signature to be checked"
    assert acks.covers(5) and not acks.covers(6)


def test_forged_acknowledgement_hides_no_valid_one(acks):
    forger = acks.venue.device("crook", Role.READER)
    acks.view.fold(acks.signed(0), b"gateway")
    acks.view.fold(acks.signed(4), b"gateway")
    acks.view.fold(acks.signed(9999, by=forger), b"crook")
    assert acks.covers(4) and not acks.covers(5)


def test_new_epoch_invalidates_earlier_acknowledgements(acks):
    acks.view.fold(acks.signed(4), b"gateway")
    assert acks.covers(4)
    acks.view.fold(acks.signed(1, epoch=1), b"gateway")
    assert not acks.covers(4) and acks.covers(1)
    acks.view.fold(acks.signed(4, epoch=1), b"gateway")
    assert acks.covers(4)


def test_revoked_services_acknowledgements_are_invalid(acks):
    acks.view.fold(acks.signed(4), b"gateway")
    statement = acks.venue.revocation(acks.settlement)
    acks.trust.revoke(parse_revocation(statement, acks.venue.root))
    assert not acks.covers(0)
