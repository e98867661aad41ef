"""Rules version 4: forks at unposted writes, decisions that last, and credits without a double spend."""

from contextlib import closing
from copy import replace
from itertools import permutations

import pytest

from gateway.office.text.cases import history_lines, show_lines
from gateway.office.text.cases_json import cases_document, history_document
from gateway.settlement.audit import audit as verify_ledger
from gateway.settlement.cases import open_ledger_cases
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.rules import RULES_DECISIONS
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record, key_id, record_hash
from mesh.payments.formats.online_check import CheckVerdict
from mesh.payments.views.wristbands.carry import without_carry_over
from mesh.payments.views.wristbands.cases import NoProof, NoSuchCase, find_cases, prove_case
from mesh.payments.views.wristbands.missing_top_ups import draft_top_up_credit
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.other_hands import select_dispute
from mesh.payments.views.wristbands.reissues import record_after_reissue
from mesh.payments.views.wristbands.resolution import CannotResolve, draft_decision
from mesh.payments.views.wristbands.statement import WitnessedRecord, account_statement
from tests.support.factory import LogWriter, Wristband, seal
from tests.support.histories.clone_case import BARS, TILL, VENUE, ClonedWristband, Replica, uploads

UNBLOCK, CREDIT, WRITE_OFF = CaseAction.UNBLOCK, CaseAction.CREDIT, CaseAction.WRITE_OFF
SECOND_TILL = VENUE.device("Till B", *TILL.certificate.roles, *BARS[0].certificate.roles)


class Scene(ClonedWristband):
    """Adds `guest`, a wristband with EUR 100.00 and no tap since, and `lost`, a log that never arrives."""

    def __init__(self, **options):
        super().__init__(**options)
        self.guest, self.lost, self.till_b = Wristband(VENUE, 2), LogWriter(BARS[1], number=7), LogWriter(SECOND_TILL)
        self.logs.append(self.till_b)
        self.guest.issue(self.till, 10000)

    def resolve(self, action=CREDIT, keep=None, first=None, last=None, name=None):
        replica = self.replica()
        first, last = (tap and record_hash(tap.written).hex()[:6] for tap in (first, last))
        chosen = select_dispute(replica.source, name or wristband_number(self.guest.card), keep, first, last)
        config = replica.views.venue.document()
        draft = draft_decision(replica.source, chosen.case, action, chosen.kept, config, chosen.disputed)
        if draft.is_new:
            self.office.append(draft.decision.kind, draft.decision.encode())
        own = self.replica().views.cards.own_account(self.guest.card)
        assert own.balance_minor == without_carry_over(draft.account).balance_minor
        return draft

    def credit_top_up(self, amount_minor, missing=1, by=None):
        account = self.replica(without=[self.deputy]).account(self.guest)
        till = key_id(SECOND_TILL.certificate.log_key)
        if credit := draft_top_up_credit(self.guest.card, account, till, amount_minor, missing):
            (by or self.office).append(Kind.TOP_UP_CREDIT, credit.encode())

    def revoke(self, log, seq=None, number=1):
        cutoff = (log, log.head_seq if seq is None else seq)
        self.office.append(Kind.REVOCATION, VENUE.revocation(log.device, cutoff, number=number))

    def balance(self, band=None):
        return self.replica().account(band or self.guest).balance_minor

    def cases(self, band=None):
        return [case for case in self.replica().cases() if case.card == (band or self.guest).card]

    def movable(self, *records):
        witnesses = [WitnessedRecord(sealed, signer and signer.certificate.log_key) for sealed, signer in records]
        return account_statement(self.replica().views.cards, self.guest.card, witnesses).movable_minor


@pytest.fixture
def scene(tmp_path):
    """Yield a scene, and then check that the ledger agrees with the readers about it."""
    yield (scene := Scene())
    replica = scene.replica()
    expected = cases_document(replica.source, replica.cases())
    with closing(SqliteLedger(tmp_path / "settlement.db", VENUE.root)) as ledger:
        for upload in uploads(scene.logs):
            ledger.accept([upload])
        assert ledger_report(ledger)["balanced"]
    assert not verify_ledger(tmp_path, VENUE.root).differences
    with open_ledger_cases(tmp_path, VENUE.root) as source:
        assert cases_document(source, find_cases(source)) == expected
        history = history_document(source, scene.guest.card)
    assert history == history_document(replica.source, scene.guest.card)
    assert all(case["id"] in "".join(show_lines(expected)) for case in expected["cases"])
    assert all(tap["name"] in "".join(history_lines(history)) for tap in history["taps"])


@pytest.mark.parametrize("on_copy", [0, 1, 2])
@pytest.mark.parametrize("on_genuine", [1, 2])
def test_missing_writes_at_the_fork_do_not_hide_it_in_any_order(scene, on_genuine, on_copy):
    copy = scene.guest.clone()
    for chip, count, amount_minor in ((scene.guest, on_genuine, 100), (copy, on_copy, 200)):
        for _ in range(count):
            chip.sell(scene.lost, amount_minor)
    scene.guest.sell(scene.bar_a, 500)
    copy.sell(scene.bar_b, 4000)
    for logs in permutations([scene.till, scene.bar_a, scene.bar_b]):
        replica = Replica([scene.office, *logs])
        assert [case.card for case in replica.cases()].count(scene.guest.card) == 1
        assert not replica.accepts(scene.guest) and not replica.accepts(copy)
    with pytest.raises(NoProof, match="only one of its histories"):
        prove_case(*scene.cases(), VENUE.root)
    scene.resolve(keep="Bar A")
    assert scene.balance() == 9500


def test_gaps_in_one_history_make_no_case(scene):
    for missing in (1, 2, 3, 0, 4):
        for _ in range(missing):
            scene.guest.sell(scene.lost, 10)
        scene.guest.sell(scene.bar_a, 10)
    assert not scene.cases() and scene.replica().accepts(scene.guest)


def test_copy_is_declined_once_a_tap_continues_from_an_aborted_write(scene):
    copy, torn = scene.guest.clone(), scene.guest.sell(scene.lost, 1000)
    scene.bar_b.abort(torn.tap_id, torn.written)
    assert scene.replica().accepts(copy)
    scene.guest.sell(scene.bar_a, 500)
    assert not scene.replica().accepts(copy) and scene.replica().accepts(scene.guest)


def test_untrusted_tap_starts_a_branch_only_once_a_trusted_device_has_read_it(scene):
    scene.guest.clone().sell(scene.bar_a, 4000)
    scene.guest.sell(scene.bar_c, 1000)
    scene.revoke(scene.bar_c, 0)
    assert not scene.cases()
    scene.guest.sell(scene.bar_b, 500)
    assert len(prove_case(*scene.cases(), VENUE.root).taps) == 2


@pytest.mark.full
def test_credit_grows_when_the_clones_missing_debit_arrives(scene):
    copy = scene.guest.clone()
    copy.sell(scene.lost, 3000)
    unlogged = copy.sealed
    copy.sell(scene.bar_b, 1000)
    scene.guest.sell(scene.bar_a, 500)
    scene.resolve(keep="Bar A")
    assert scene.movable((unlogged, BARS[1])) == 9500
    scene.logs.append(scene.lost)
    assert scene.balance() == 9500 and [case.resolution for case in scene.cases()] == ["credited"]


@pytest.mark.full
@pytest.mark.parametrize("decider", ["unblock", "credit", "till"])
@pytest.mark.parametrize(
    ("event", "balance_minor"),
    [
        (lambda scene: scene.revoke(scene.bar_a), 4000),
        (lambda scene: scene.revoke(scene.bar_a, 0), 5000),
        (lambda scene: scene.bar_a.abort(scene.own.tap_id, scene.own.written), 5000),
        (lambda scene: scene.band.void(scene.bar_a, scene.own), 5000),
        (lambda scene: scene.revoke(scene.bar_b), 4000),
        (lambda scene: scene.revoke(scene.bar_b, 0), 4000),
        (lambda scene: scene.copy.void(scene.bar_b, scene.stolen), 4000),
        (lambda scene: scene.band.void(scene.bar_b, scene.stolen), 4000),
        (lambda scene: scene.copy.tap(scene.till, Operation.REFUND, 3000), 4000),
    ],
)
def test_decision_survives_later_events_on_either_branch(scene, decider, event, balance_minor):
    if decider == "till":
        scene.reimburse(scene.stolen, 3000)
    else:
        scene.decide(CaseAction[decider.upper()], scene.own)
    event(scene)
    assert scene.balance(scene.band) == balance_minor
    is_debited = any(tap.tap_id == scene.stolen.tap_id for tap in scene.replica().account(scene.band).counted)
    if is_debited or decider != "till":
        assert len(scene.cases(scene.band)) == 1 and not scene.replica().accepts(scene.copy)


def test_unblocked_wristband_keeps_paying_after_its_bar_is_revoked(scene):
    scene.decide(UNBLOCK, scene.own)
    scene.revoke(scene.bar_a)
    assert scene.replica().accepts(scene.band)
    scene.band.sell(scene.bar_c, 700)
    assert scene.balance(scene.band) == 3300 and scene.replica().accepts(scene.band)


@pytest.mark.parametrize(("beyond_ceiling", "balance_minor"), [("payout", 4000), ("renewal", 4000), (None, 9000)])
def test_revoking_a_lost_till_does_not_return_what_it_took_beyond_the_ceiling(scene, beyond_ceiling, balance_minor):
    scene.guest.clone().sell(scene.bar_a, 1000)
    scene.guest.sell(scene.till_b, 2000)
    operation = Operation.PAYOUT if beyond_ceiling == "payout" else Operation.SALE
    tap = scene.guest.propose(SECOND_TILL, operation, 3000)
    if beyond_ceiling == "renewal":
        renewed = replace(decode_record(tap.written[:RECORD_BYTES]), allowance_seq=2, offline_spent=3000)
        tap = replace(tap, written=seal(SECOND_TILL, renewed))
    scene.till_b.append(Kind.TAP, tap.encode())
    scene.revoke(scene.till_b)
    assert scene.balance() == balance_minor and bool(scene.cases()) is bool(beyond_ceiling)


def test_written_off_wristband_stays_blocked_after_a_revocation(scene):
    scene.decide(WRITE_OFF, scene.own)
    scene.revoke(scene.bar_a)
    assert [case.resolution for case in scene.cases(scene.band)] == ["written_off"]
    assert not scene.replica().accepts(scene.copy)


@pytest.mark.parametrize("by", ["bar", "tap"])
def test_clone_that_paid_first_is_credited_once_and_within_the_cap(scene, by):
    copy = scene.guest.clone()
    first = copy.sell(scene.bar_b, 5000)
    copy.sell(scene.bar_b, 4000)
    naming = {"keep": "till"} if by == "bar" else {"first": first}
    with pytest.raises(CannotResolve, match="cannot be unblocked"):
        scene.resolve(UNBLOCK, **naming)
    assert scene.resolve(**naming).is_new and not scene.resolve(**naming).is_new
    assert scene.balance() == 10000 and not scene.replica().accepts(copy)
    copy.sell(scene.bar_c, 1000)
    assert [case.resolution for case in scene.cases()] == [None]
    scene.resolve(**naming)
    assert scene.balance() == 10000
    scene.resolve(WRITE_OFF)
    assert scene.balance() == 0 and [case.resolution for case in scene.cases()] == ["written_off"]


def test_credit_without_a_double_spend_is_capped():
    scene = Scene(cap_minor=2000)
    assert scene.resolve(first=scene.guest.sell(scene.bar_b, 5000)).above_cap_minor == 3000
    assert scene.balance() == 7000


@pytest.mark.parametrize(("decider", "owed_minor"), [("manager", 5000), ("till", 5000), ("from", 4000)])
def test_guests_top_up_is_not_set_off_against_a_finders_purchases(scene, decider, owed_minor):
    (new := Wristband(VENUE, 3)).reissue(scene.till, scene.guest.clone(), 10000)
    own = scene.guest.sell(scene.till_b, 1000)
    scene.guest.top_up(scene.till_b, 5000)
    found = scene.guest.sell(scene.till_b, 4500)
    if decider == "till":
        scene.band = scene.guest
        scene.reimburse(own, 5500)
    else:
        scene.resolve(**({"first": found} if decider == "from" else {"keep": "Till"}))
    assert scene.replica().account(new).balance_minor == 10000 + owed_minor
    assert scene.balance() == 0 and all(case.resolution for case in scene.cases())
    scene.revoke(scene.till_b)
    assert scene.replica().account(new).balance_minor == 10000 + owed_minor


@pytest.mark.parametrize("copies", [2, 3])
def test_every_branch_can_be_someone_elses(scene, copies):
    firsts = [scene.guest.clone().sell(bar, 1000) for bar in (scene.bar_a, scene.bar_b, scene.bar_c)[:copies]]
    for disputed, first in enumerate(firsts, 1):
        scene.resolve(first=first)
        assert scene.balance() == 10000 - 1000 * (copies - disputed)
    assert [case.resolution for case in scene.cases()] == ["credited"]
    scene.resolve(keep="Bar A")
    assert scene.balance() == 9000


def test_reissue_withholds_nothing_for_a_sighted_record_of_a_disputed_copy(scene):
    copy = scene.guest.clone()
    first = copy.sell(scene.bar_b, 5000)
    copy.sell(scene.lost, 5000)
    scene.resolve(first=first)
    assert scene.movable((copy.sealed, BARS[1])) == scene.movable((copy.sealed, None)) == 10000


def test_blocked_duplicate_of_a_reissue_releases_what_was_not_spent(scene):
    kept, duplicate = Wristband(VENUE, 3), Wristband(VENUE, 4)
    kept.reissue(scene.till, scene.guest, 10000)
    duplicate.reissue(scene.till_b, scene.guest, 10000)
    duplicate.top_up(scene.till_b, 2000)
    duplicate.sell(scene.till_b, 500)
    assert scene.movable() == 0
    with pytest.raises(CannotResolve, match="Unblock one"):
        scene.resolve(keep="Till")
    scene.resolve(UNBLOCK, keep="Till")
    assert scene.movable() == 1500
    after = record_after_reissue(scene.guest.sealed[:RECORD_BYTES])
    kept.tap(scene.till, Operation.REISSUE, 1500, about=after)
    assert scene.movable() == 0 and scene.replica().accepts(kept) and not scene.replica().accepts(duplicate)


def test_borrowed_wristband_is_credited_only_between_two_taps(scene):
    scene.guest.sell(scene.bar_a, 100)
    first, last = scene.guest.sell(scene.bar_b, 2000), scene.guest.sell(scene.bar_b, 1000)
    later = scene.guest.sell(scene.bar_a, 200)
    with pytest.raises(NoSuchCase, match="does not follow"):
        scene.resolve(first=later, last=first)
    scene.resolve(first=first, last=last)
    assert scene.balance() == 9700


def test_reissue_withholds_nothing_for_a_stolen_readers_tap_that_a_manager_disputes(scene):
    stolen = scene.guest.sell(scene.bar_c, 4000)
    scene.revoke(scene.bar_c, 0)
    assert scene.movable((scene.guest.sealed, None)) == 6000
    scene.resolve(first=stolen)
    assert scene.movable((scene.guest.sealed, None)) == scene.balance() == 10000


def test_naming_taps_needs_the_new_rules():
    scene = Scene(rules=RULES_DECISIONS)
    with pytest.raises(CannotResolve, match="--newest-rules"):
        scene.resolve(first=scene.guest.sell(scene.bar_b, 5000))


def test_untrusted_top_up_is_credited_once_until_it_is_trusted_again(scene):
    for _ in range(2):
        scene.guest.top_up(scene.till_b, 20000)
    scene.revoke(scene.till_b, 1)
    assert scene.balance() == 30000
    scene.credit_top_up(20000, by=scene.deputy)
    scene.credit_top_up(20000)
    scene.credit_top_up(20000)
    assert scene.balance() == scene.movable((scene.guest.sealed, None)) == 50000
    scene.revoke(scene.till_b, number=2)
    assert scene.balance() == 50000 and not scene.replica().account(scene.guest).borne


def test_lost_top_up_that_a_signed_record_shows_is_moved_once(scene):
    scene.guest.top_up(LogWriter(SECOND_TILL, number=7), 5000)
    scene.credit_top_up(5000)
    assert scene.movable((scene.guest.sealed, SECOND_TILL)) == scene.balance() == 15000
    scene.credit_top_up(5000, missing=0)
    assert scene.balance() == 10000


def test_ledger_announces_a_fork_at_a_missing_tap_once_the_account_is_overdrawn(tmp_path):
    scene = Scene()
    copy = scene.guest.clone()
    copy.sell(scene.lost, 1)
    with closing(SqliteLedger(tmp_path / "settlement.db", VENUE.root)) as ledger:
        for _ in range(2):
            scene.guest.sell(scene.bar_a, 3000)
            copy.sell(scene.bar_b, 3000)
            ledger.accept(uploads(scene.logs))
        verdicts = [check.verdict for check in ledger.answered(0, 10).questions if check.card == scene.guest.card]
    assert verdicts == [CheckVerdict.HELD]


@pytest.mark.parametrize("is_used_since", [False, True])
def test_manager_releases_what_a_write_without_an_entry_withholds(scene, is_used_since):
    last_own = record_hash(scene.guest.sealed).hex()[:6]
    cancelled = scene.guest.sell(scene.lost, 4000)
    if is_used_since:
        scene.guest.sell(scene.bar_a, 500)
    shown, spent_minor = (cancelled.written, BARS[1]), 500 * is_used_since
    assert scene.movable(shown) == 6000 - spent_minor
    naming = {"first": cancelled, "last": cancelled} if is_used_since else {"keep": last_own}
    assert scene.resolve(**naming).is_new and not scene.resolve(**naming).is_new
    assert scene.movable(shown) == scene.balance() == 10000 - spent_minor


def test_disputing_the_missing_writes_covers_an_earlier_fork(scene):
    copy = scene.guest.clone()
    copy.sell(scene.lost, 4000)
    last = scene.guest.sell(scene.bar_a, 500)
    assert scene.movable((copy.sealed, None)) == 5500
    scene.resolve(keep=record_hash(last.written).hex()[:6])
    assert scene.movable((copy.sealed, None)) == 9500


def test_reissue_to_a_stranger_leads_to_the_replacement(scene):
    stolen = Wristband(VENUE, 3)
    reissue, number = stolen.reissue(scene.till, scene.guest, 10000), wristband_number(stolen.card)
    assert f"to {number}" in "".join(history_lines(history_document(scene.replica().source, scene.guest.card)))
    with pytest.raises(NoSuchCase, match=f"reissue {number}"):
        scene.resolve(first=reissue)


def test_what_was_spent_from_an_untrusted_reissue_counts_as_paid(scene):
    replacement = Wristband(VENUE, 3)
    replacement.reissue(scene.till_b, scene.guest, 10000)
    replacement.sell(scene.bar_a, 2100)
    scene.revoke(scene.till_b, 0)
    assert (scene.balance(), scene.movable()) == (10000, 7900)


def test_void_of_a_disputed_sale_does_not_block_the_guest_again(scene):
    scene.decide(UNBLOCK, scene.own)
    scene.copy.void(scene.bar_b, scene.stolen)
    assert scene.replica().accepts(scene.band) and not scene.replica().accepts(scene.copy)


def test_revoking_a_till_keeps_the_guests_top_up_and_the_clone_blocked(scene):
    copy = scene.guest.clone()
    scene.guest.top_up(scene.till_b, 5000)
    copy.sell(scene.bar_b, 3000)
    scene.revoke(scene.till_b)
    assert scene.balance() == 12000 and not scene.replica().accepts(copy)


def test_reissue_after_a_finder_withholds_only_the_guests_own_missing_purchase(scene):
    copy = scene.guest.clone()
    copy.sell(scene.lost, 4000)
    own = scene.guest.sell(scene.lost, 300)
    scene.guest.sell(scene.bar_a, 500)
    scene.resolve(first=scene.guest.sell(scene.bar_b, 2000))
    assert scene.movable((copy.sealed, BARS[1]), (own.written, BARS[1])) == 9200
