"""The incremental wristband view: queries, rejections, aborts, and reporting each conflict once."""

import hashlib
from itertools import permutations, product

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.kinds import Kind, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.payments.entries.tap_body import AbortBody, TapBody
from mesh.payments.entries.tap_validation import TapRejection
from mesh.payments.entries.transaction import Transaction
from mesh.payments.entries.wristband_record import key_id, record_hash
from mesh.payments.views.wristbands.account import WristbandAccount
from mesh.payments.views.wristbands.standing import Conflict, TapRef, WristbandStanding, WristbandStatus
from mesh.replication.trust import TrustView
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of
from tests.support.rules import make_wristbands_view

VENUE = Venue("Wristbands")
TILL = VENUE.device("till", Role.TILL)
BAR, OTHER = VENUE.device("bar", Role.READER), VENUE.device("other", Role.READER)
KIOSK = VENUE.device("kiosk", Role.READER, Role.TILL)
UNUSED_TAP_ID = bytes(16)
FILLER = 999

# From rules 2 on, a sale that only a revoked device has seen is no double spend (docs/spec/money.md, "Uncorroborated
# branches"). A top-up still is one.
with_branches_that_survive_revocation = pytest.mark.parametrize(
    ("rules", "operation"), [(RULES_LATEST, Operation.TOP_UP), (RULES_INITIAL, Operation.SALE)]
)


def hash_prefix(record):
    return hashlib.sha256(record[:42]).digest()[:16] if record else bytes(16)


def empty_view(*logs, rules=RULES_LATEST):
    view = make_wristbands_view(rules=rules)
    for log in logs:
        view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
    return view


def view_of(*logs, length=512, rules=RULES_LATEST):
    view = empty_view(*logs, rules=rules)
    for log in logs:
        for batch in runs_of(log, length=length):
            view.fold(batch)
    return view


def add_log(view, log):
    """Fold a whole log as one batch, and return the wristbands with new conflicts."""
    view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
    [batch] = runs_of(log)
    return view.fold(batch)


def new_wristband():
    """Return a till's log, an empty log of a bar, and a wristband issued with 20.00."""
    till, band = LogWriter(TILL), Wristband(VENUE, 1)
    band.issue(till, 2000)
    return till, LogWriter(BAR), band


def tap_ref(log, seq, tap, band):
    consumed, written = hash_prefix(tap.witness), hash_prefix(tap.written)
    return TapRef(log.log_id, seq, tap.tap_id, band.card, tap.operation, tap.amount_minor, consumed, written)


def transaction(log, seq, tap, number):
    """Return the expected transaction. `number` is the view's local number for the log."""
    return Transaction(
        consumed=hash_prefix(tap.witness),
        written=hash_prefix(tap.written),
        tap_id=tap.tap_id,
        entry_id=log.ids[seq][:16],
        log=number,
        seq=seq,
        amount_minor=tap.amount_minor,
        operation=tap.operation,
        author=key_id(log.device.public_key),
    )


class DoubleSpend:
    """A wristband with 20.00 and its clone, spent at different bars."""

    def __init__(self):
        self.till, self.bar, self.other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
        self.band = Wristband(VENUE, 1)
        self.issued = self.band.issue(self.till, 2000)
        self.clone = self.band.clone()
        self.sold = self.band.sell(self.bar, 650)
        self.copied = self.clone.sell(self.other, 400)
        self.logs = self.till, self.bar, self.other

    def conflict(self):
        refs = {
            self.bar.ids[1]: tap_ref(self.bar, 1, self.sold, self.band),
            self.other.ids[1]: tap_ref(self.other, 1, self.copied, self.band),
        }
        taps = tuple(refs[identifier] for identifier in sorted(refs))
        return Conflict(self.band.card, hash_prefix(self.issued.written), taps, 650)


CLONED = DoubleSpend()

# -- Queries -----------------------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.18")
def test_blocked_wristband_lists_its_conflicts_and_the_consuming_tap():
    view = view_of(*CLONED.logs)
    shown = record_hash(CLONED.issued.written)
    first = CLONED.conflict().taps[0]
    assert view.standing(CLONED.band.card, shown, bytes(8), UNUSED_TAP_ID) == WristbandStanding(
        WristbandStatus.HELD, (CLONED.conflict(),), consumed_by=first, sibling=None
    )
    second = CLONED.conflict().taps[1]
    standing = view.standing(CLONED.band.card, shown, bytes(8), first.tap_id)
    assert (standing.consumed_by, standing.sibling) == (second, None), "the caller's own tap is ignored"


@pytest.mark.proves("S1.18")
def test_open_wristband_shows_the_tap_that_already_consumed_its_record_or_its_parent():
    view = view_of(CLONED.till, CLONED.bar)
    card, issued, sold = CLONED.band.card, CLONED.issued.written, CLONED.sold
    spent = tap_ref(CLONED.bar, 1, sold, CLONED.band)
    rolled_back = view.standing(card, record_hash(issued), bytes(8), UNUSED_TAP_ID)
    assert rolled_back == WristbandStanding(WristbandStatus.OPEN, (), consumed_by=spent, sibling=None)
    copy = view.standing(card, record_hash(CLONED.copied.written), record_hash(issued)[:8], UNUSED_TAP_ID)
    assert copy == WristbandStanding(WristbandStatus.OPEN, (), consumed_by=None, sibling=spent)
    newest = view.standing(card, record_hash(sold.written), record_hash(issued)[:8], UNUSED_TAP_ID)
    assert newest == WristbandStanding(WristbandStatus.OPEN, (), None, None)
    own = view.standing(card, record_hash(CLONED.copied.written), record_hash(issued)[:8], sold.tap_id)
    assert own == WristbandStanding(WristbandStatus.OPEN, (), None, None)


def test_unknown_wristband_is_open_and_empty():
    view = view_of(*CLONED.logs)
    assert view.standing(b"stranger", bytes(32), bytes(8), UNUSED_TAP_ID) == WristbandStanding(
        WristbandStatus.OPEN, (), None, None, None
    )
    assert view.account(b"stranger") == WristbandAccount(0, (), (), (), rules=RULES_LATEST)
    assert not view.writes(b"stranger", bytes(32))
    assert make_wristbands_view().counted() == set() and list(make_wristbands_view().cards()) == []


def test_account_lists_trusted_and_untrusted_transactions():
    view = view_of(*CLONED.logs)
    transactions = [transaction(CLONED.till, 1, CLONED.issued, 0), transaction(CLONED.bar, 1, CLONED.sold, 1)]
    transactions.append(transaction(CLONED.other, 1, CLONED.copied, 2))
    account = view.account(CLONED.band.card)
    assert account.balance_minor == 950
    assert account.counted == tuple(sorted(transactions, key=lambda tx: tx.entry_id))
    assert account.uncounted == ()
    assert view.counted() == set(transactions)
    view.contest(CLONED.other.log_id, 1)
    account = view.account(CLONED.band.card)
    assert (account.balance_minor, account.uncounted, account.conflicts) == (1350, (transactions[2],), ())


def test_only_a_valid_tap_confirms_a_written_record():
    view = view_of(CLONED.till, CLONED.bar)
    card = CLONED.band.card
    assert view.writes(card, record_hash(CLONED.issued.written))
    assert view.writes(card, record_hash(CLONED.sold.written))
    assert not view.writes(card, record_hash(CLONED.copied.written))
    assert not view.writes(Wristband(VENUE, 2).card, record_hash(CLONED.sold.written))
    view.contest(CLONED.bar.log_id, 1)
    assert not view.writes(card, record_hash(CLONED.sold.written))
    assert view.writes(card, record_hash(CLONED.issued.written))
    assert view.counted() == {transaction(CLONED.till, 1, CLONED.issued, 0)}


# -- Rejected entries --------------------------------------------------------------------------------------------------


def test_invalid_entries_are_listed_with_position_and_reason():
    till, bar, band = new_wristband()
    band.clone().top_up(bar, 500)
    bar.append(Kind.TAP, b"garbage")
    bar.append(Kind.ABORT, b"garbage")
    bar.append(FILLER, b"garbage")
    band.clone().sell(till, 100)
    greedy = band.propose(BAR, Operation.SALE, 100)
    bar.append(Kind.TAP, TapBody(b"g" * 16, Operation.SALE, 99, greedy.witness, greedy.written, bytes(32)).encode())
    band.sell(bar, 650)
    for length in (1, 2, 512):
        view = view_of(till, bar, length=length)
        assert view.refused() == {
            (bar.log_id, 1): TapRejection.ROLE,
            (bar.log_id, 2): TapRejection.MALFORMED,
            (bar.log_id, 3): TapRejection.MALFORMED,
            (till.log_id, 2): TapRejection.ROLE,
            (bar.log_id, 5): TapRejection.WRONG_BALANCE,
        }
        assert view.account(band.card).balance_minor == 1350


def test_rejection_at_a_forked_seq_is_order_independent():
    till, bar, band = new_wristband()
    twin = bar.fork()
    band.clone().top_up(bar, 500)
    twin.append(Kind.TAP, b"garbage")
    for order in permutations((till, bar, twin)):
        view = view_of(*order)
        assert view.refused() == {(bar.log_id, 1): TapRejection.MALFORMED}
        for log in order:
            view.fold(runs_of(log)[0])
        assert view.refused() == {(bar.log_id, 1): TapRejection.MALFORMED}


def test_rejected_taps_create_no_account():
    bar = LogWriter(BAR)
    Wristband(VENUE, 1).top_up(bar, 500)
    view = view_of(bar)
    assert list(view.cards()) == [] and view.counted() == set()


@pytest.mark.proves("M4")
def test_conflict_is_reported_once_with_both_taps():
    for order in permutations(CLONED.logs):
        view = empty_view(*order)
        reports = [view.fold(batch) for log in order for batch in runs_of(log)]
        assert [report for report in reports if report] == [[CLONED.band.card]]
        assert [view.fold(batch) for log in order for batch in runs_of(log)] == [[], [], []]
        assert view.look_again() == []
        assert view.conflicts(CLONED.band.card) == (CLONED.conflict(),)
        assert view.all_conflicts() == [CLONED.conflict()]


# -- Logs and memory -----------------------------------------------------------------------------------------------


def test_open_log_is_idempotent():
    view = view_of(*CLONED.logs)
    for log in reversed(CLONED.logs):
        view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
    for log in CLONED.logs:
        view.fold(runs_of(log)[0])
    assert view.conflicts(CLONED.band.card) == (CLONED.conflict(),)
    assert {ref.log_id for ref in CLONED.conflict().taps} == {CLONED.bar.log_id, CLONED.other.log_id}


def test_tap_uses_119_bytes_and_duplicates_use_none():
    till, bar, band = new_wristband()
    tap = band.sell(bar, 650)
    band.sell(bar, 100)
    bar.abort(tap.tap_id, tap.written)
    view = empty_view(till, bar)
    for _ in range(3):
        for batch in (*runs_of(bar, length=1), *runs_of(till), *runs_of(bar, length=2)):
            view.fold(batch)
        assert len(view._state.packed[band.card]) == 3 * 119
        assert [len(positions) for _, positions in view._state.aborts_by_tap.items()] == [1]


def evidence(view, band):
    """Return whether the wristband is blocked, and whether two valid taps prove why."""
    standing = view.standing(band.card, bytes(32), bytes(8), UNUSED_TAP_ID)
    return standing.status is WristbandStatus.HELD, bool(view.conflicts(band.card))


def assert_one_conflict_is_reported(band, *logs):
    """Check in every order that a double spend is reported exactly when it blocks, and when it becomes provable.

    A link can reveal the double spend before its second tap arrives (docs/spec/money.md, "History").
    """
    for rules, order in product((RULES_LATEST, RULES_INITIAL), permutations(logs)):
        view = empty_view(*order, rules=rules)
        for batch in (batch for log in order for batch in runs_of(log, length=1)):
            before = evidence(view, band)
            reported = view.fold(batch)
            assert reported == ([] if evidence(view, band) == before else [band.card])
        assert len(view.conflicts(band.card)) == 1


@pytest.mark.proves("M4")
def test_clones_second_sale_is_reported_before_its_first_arrives():
    later = LogWriter(KIOSK)
    CLONED.clone.clone().sell(later, 100)
    assert add_log(view_of(CLONED.till, CLONED.bar), later) == [CLONED.band.card]
    assert_one_conflict_is_reported(CLONED.band, *CLONED.logs, later)


@pytest.mark.proves("M4")
def test_tap_id_that_looks_like_the_record_it_consumed_hides_no_clone():
    """An attacker chooses the tap ids between the packed hashes, so only aligned matches may count."""
    till, bar, other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
    band = Wristband(VENUE, 1)
    issued = band.issue(till, 2000)
    clone = band.clone()
    band.tap(bar, Operation.SALE, 100, tap_id=hash_prefix(issued.written))
    clone.sell(other, 200)
    assert_one_conflict_is_reported(band, till, bar, other)


@pytest.mark.proves("M4")
def test_zero_tap_ids_neither_hide_nor_mimic_a_second_issue():
    till, second = LogWriter(TILL), LogWriter(TILL, number=1)
    bar, other = LogWriter(BAR), LogWriter(OTHER)
    band, wiped = Wristband(VENUE, 1), Wristband(VENUE, 1)
    band.issue(till, 2000)
    for log in (bar, other):
        band.tap(log, Operation.SALE, 100, tap_id=bytes(16))
    for order in permutations((till, bar, other)):
        assert view_of(*order).all_conflicts() == []
    wiped.issue(second, 70)
    assert_one_conflict_is_reported(band, till, bar, other, second)


@pytest.mark.proves("M4")
def test_record_that_ends_in_a_zero_hides_no_second_issue_after_it():
    till, bar, second = LogWriter(TILL), LogWriter(BAR), LogWriter(TILL, number=1)
    band = Wristband(VENUE, 1)
    proposed = (band.propose(TILL, Operation.ISSUE, amount) for amount in range(1000, 9000))
    issued = next(tap for tap in proposed if record_hash(tap.written)[7] == 0)
    till.append(Kind.TAP, issued.encode())
    band.sealed = issued.written
    assert band.sell(bar, 100).written[:42].endswith(b"\x00")
    Wristband(VENUE, 1).issue(second, 70)
    assert_one_conflict_is_reported(band, till, bar, second)


@pytest.mark.proves("M4", "S1.20")
def test_reused_tap_id_cannot_displace_another_readers_sale():
    till, honest, band = new_wristband()
    before = band.clone()
    tap = band.sell(honest, 650)
    for number in range(20):  # whichever entry id happens to be the smaller one
        liar = LogWriter(VENUE.device(f"bar Z{number}", Role.READER))
        copy = before.clone()
        copy.tap(liar, Operation.SALE, 1, tap_id=tap.tap_id)
        for order in permutations((till, honest, liar)):
            view = view_of(*order)
            account = view.account(band.card)
            assert account.balance_minor == 2000 - 650 - 1
            assert len(view.conflicts(band.card)) == 1, "two devices consumed one record: both are named"


# -- Aborts --------------------------------------------------------------------------------------------------------


@pytest.mark.proves("M4")
def test_device_cannot_abort_another_devices_tap():
    till, bar, band = new_wristband()
    tap = band.sell(bar, 650)
    liar = LogWriter(OTHER, known=[bar])
    for _ in range(3):
        liar.abort(tap.tap_id, tap.written)
    assert view_of(till, bar, liar).account(band.card).balance_minor == 1350


def test_abort_on_another_branch_has_no_effect():
    till, bar, band = new_wristband()
    twin = bar.fork()
    tap = band.sell(bar, 650)
    twin.abort(tap.tap_id, tap.written)
    for order in permutations((till, bar, twin)):
        assert view_of(*order).account(band.card).balance_minor == 1350


@pytest.mark.parametrize(("filler", "expected"), [(0, 1350), (1, 2000), (2, 2000)])
def test_abort_in_a_later_log_must_causally_follow_the_tap(filler, expected):
    till, bar, band = new_wristband()
    known = bar.fork()
    for _ in range(filler):
        known.append(FILLER, b"")
    tap = band.sell(bar, 650)
    later = LogWriter(BAR, number=1, known=[known])
    later.abort(tap.tap_id, tap.written)
    assert view_of(till, bar, later).account(band.card).balance_minor == expected


def test_known_head_of_another_log_does_not_validate_an_abort():
    till, bar, band = new_wristband()
    second = LogWriter(BAR, number=1)
    for _ in range(5):
        second.append(FILLER, b"")
    tap = band.sell(bar, 650)
    later = LogWriter(BAR, number=2, known=[second])
    later.abort(tap.tap_id, tap.written)
    assert view_of(till, bar, second, later).account(band.card).balance_minor == 1350


def test_later_log_can_abort_taps_of_several_logs():
    till, bar, band = new_wristband()
    second = LogWriter(BAR, number=1)
    first_tap = band.sell(bar, 650)
    second_tap = band.sell(second, 100)
    later = LogWriter(BAR, number=2, known=[bar, second])
    later.abort(second_tap.tap_id, second_tap.written)
    assert view_of(till, bar, second, later).account(band.card).balance_minor == 1350
    later.abort(first_tap.tap_id, first_tap.written)
    view = view_of(till, bar, second, later)
    assert view.account(band.card).balance_minor == 2000
    assert {tx.tap_id for tx in view.account(band.card).uncounted} == {first_tap.tap_id, second_tap.tap_id}


def test_untrusted_abort_is_ignored_but_can_be_repeated():
    till, bar, band = new_wristband()
    tap = band.sell(bar, 650)
    bar.abort(tap.tap_id, tap.written)
    view = view_of(till, bar)
    assert view.account(band.card).balance_minor == 2000
    view.contest(bar.log_id, 2)
    assert view.account(band.card).balance_minor == 1350
    later = LogWriter(BAR, number=1, known=[bar])
    later.abort(tap.tap_id, tap.written)
    add_log(view, later)
    assert view.account(band.card).balance_minor == 2000


@pytest.mark.proves("M7")
def test_abort_of_a_revoked_device_undoes_its_tap_only_inside_the_cutoff():
    till, bar, band = new_wristband()
    tap = band.sell(bar, 650)
    bar.abort(tap.tap_id, tap.written)
    view = view_of(till, bar)
    for number, (cutoff, expected) in enumerate(((2, 2000), (1, 1350), (0, 2000)), 1):
        view.revoke(parse_revocation(VENUE.revocation(BAR, (bar, cutoff), number=number), VENUE.root))
        assert view.account(band.card).balance_minor == expected


def test_aborts_in_a_mixed_batch_are_applied():
    till, bar = LogWriter(TILL), LogWriter(BAR)
    bands = [Wristband(VENUE, number) for number in range(3)]
    taps = []
    for band in bands:
        band.issue(till, 1000)
        bar.append(FILLER, b"")
        taps.append(band.sell(bar, 100))
    for tap in taps[:2]:
        bar.append(Kind.ABORT, AbortBody(tap.tap_id, record_hash(tap.written)).encode())
        bar.append(FILLER, b"")
    view = view_of(till, bar)
    assert [view.account(band.card).balance_minor for band in bands] == [1000, 1000, 900]


# -- Conflict reporting ------------------------------------------------------------------------------------------------


def test_conflicts_are_reported_in_arrival_order_and_listed_by_id():
    till, bar, other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
    bands = sorted((Wristband(VENUE, number) for number in range(4)), key=lambda band: band.card, reverse=True)
    for band in bands:
        band.issue(till, 1000)
        clone, third = band.clone(), band.clone()
        band.sell(bar, 100)
        if band is not bands[2]:
            clone.sell(other, 200)
            third.sell(other, 300)
    view = view_of(till, bar)
    assert add_log(view, other) == [bands[0].card, bands[1].card, bands[3].card]
    assert [conflict.card for conflict in view.all_conflicts()] == [bands[3].card, bands[1].card, bands[0].card]
    assert sorted(view.cards()) == sorted(band.card for band in bands)
    assert len(view.counted()) == 14


@pytest.mark.proves("M4")
def test_conflict_is_reported_from_a_batch_that_also_has_an_abort():
    other = CLONED.other.fork()
    other.abort(b"another tap id..", CLONED.copied.written)
    assert add_log(view_of(CLONED.till, CLONED.bar), other) == [CLONED.band.card]


def revocation_at_head(log):
    return parse_revocation(VENUE.revocation(log.device, (log, log.head_seq)), VENUE.root)


def clone_at_kiosk(operation):
    """Return the logs of a till, of the bar where a wristband paid and of its clone's kiosk, and the clone."""
    till, bar, band = new_wristband()
    kiosk = LogWriter(KIOSK)
    clone = band.clone()
    band.sell(bar, 650)
    clone.tap(kiosk, operation, 400)
    return till, bar, kiosk, clone


@pytest.mark.proves("M4", "M7")
@with_branches_that_survive_revocation
def test_conflict_is_reported_from_the_batch_that_reaches_a_cutoff(rules, operation):
    till, bar, kiosk, clone = clone_at_kiosk(operation)
    view = view_of(till, bar, rules=rules)
    view.revoke(revocation_at_head(kiosk))
    assert add_log(view, kiosk) == [clone.card]
    assert len(view.conflicts(clone.card)) == 1


@pytest.mark.proves("M4", "M7")
def test_sale_of_a_revoked_device_is_reported_once_another_bar_corroborates_it():
    till, bar, kiosk, clone = clone_at_kiosk(Operation.SALE)
    view = view_of(till, bar)
    view.revoke(revocation_at_head(kiosk))
    assert add_log(view, kiosk) == []
    assert view.account(clone.card).balance_minor == 2000 - 650
    other = LogWriter(OTHER)
    clone.sell(other, 100)
    other.append(Kind.TAP, b"garbage")
    assert add_log(view, other) == [clone.card]
    [conflict] = view.conflicts(clone.card)
    assert {tap.log_id for tap in conflict.taps} == {bar.log_id, kiosk.log_id}
    assert view.account(clone.card).balance_minor == 2000 - 650 - 400 - 100


@pytest.mark.proves("M4", "M7")
def test_linked_conflict_is_reported_again_when_a_cutoff_makes_it_provable():
    till, bar, kiosk, clone = clone_at_kiosk(Operation.SALE)
    kiosk.append(FILLER, b"")
    other = LogWriter(OTHER)
    clone.sell(other, 100)
    view = empty_view(till, bar, kiosk)
    view.revoke(revocation_at_head(kiosk))
    for batch in (*runs_of(till), *runs_of(bar), *runs_of(kiosk, 0, 1)):
        assert view.fold(batch) == []
    assert add_log(view, other) == [clone.card]
    assert view.conflicts(clone.card) == ()
    assert view.fold(runs_of(kiosk, 2)[0]) == [clone.card]
    assert len(view.conflicts(clone.card)) == 1


@pytest.mark.proves("M4")
def test_three_copies_with_missing_taps_are_reported_when_two_are_provable():
    till, bar, band = new_wristband()
    late, lost, other = (LogWriter(device) for device in (KIOSK, VENUE.device("lost", Role.READER), OTHER))
    for log in (late, lost):
        clone = band.clone()
        clone.sell(log, 400)
        clone.sell(other, 100)
    band.sell(bar, 650)
    view = view_of(till, bar, other)
    assert view.conflicts(band.card) == ()
    assert add_log(view, late) == [band.card]
    assert len(view.conflicts(band.card)) == 1
    assert add_log(view, lost) == []


def hidden_conflict(operation=Operation.SALE):
    """Return logs with a hidden conflict, their wristband, and the tap that hides it.

    `first` and `second` share a tap id, so the double spend in `second` is a duplicate while `first` is valid.
    """
    for number in range(64):
        till, other = LogWriter(TILL), LogWriter(OTHER)
        first, second = LogWriter(KIOSK, number=2 * number), LogWriter(KIOSK, number=2 * number + 1)
        band = Wristband(VENUE, 1)
        band.issue(till, 2000)
        copy = band.clone()
        band.sell(other, 300)
        tap = band.sell(first, 100)
        copy.tap(second, operation, 50, tap_id=tap.tap_id)
        if first.ids[1] < second.ids[1]:
            return till, other, first, second, band, tap
    raise AssertionError("64 pairs of hashes in descending order")


def test_conflict_that_appears_when_a_log_is_untrusted_is_reported_then():
    till, other, first, second, band, _ = hidden_conflict()
    view = view_of(till, other, first, second)
    assert view.conflicts(band.card) == ()
    assert view.contest(first.log_id, 2) == []
    assert view.contest(first.log_id, 1) == [band.card]
    assert len(view.conflicts(band.card)) == 1
    assert view.contest(first.log_id, 0) == []


@pytest.mark.proves("M4")
def test_wristband_whose_conflict_a_fork_ended_is_reported_again_at_its_next_conflict():
    """Regression: an equivocating bar hid a later clone of the same wristband from a restarted bar."""
    till, bar, band = new_wristband()
    liar, other = LogWriter(OTHER), LogWriter(OTHER, number=2)
    copy = band.clone()
    copy.sell(liar, 100)
    band.sell(bar, 300)
    view = empty_view(till, liar, bar, other)
    assert [view.fold(batch) for log in (till, liar, bar) for batch in runs_of(log)] == [[], [], [band.card]]
    assert view.contest(liar.log_id, 1) == []
    assert view.conflicts(band.card) == ()
    forged = band.clone()
    band.sell(bar, 200)
    forged.sell(other, 250)
    assert view.fold(runs_of(bar)[0]) == []
    assert view.fold(runs_of(other)[0]) == [band.card]
    assert view.fold(runs_of(other)[0]) == []


def test_conflict_that_appears_when_a_tap_is_aborted_is_reported_then():
    till, other, first, second, band, tap = hidden_conflict()
    view = view_of(till, other, first, second)
    first.abort(tap.tap_id, tap.written)
    assert view.fold(runs_of(first, 2)[0]) == [band.card]
    assert view.fold(runs_of(first, 2)[0]) == []


@with_branches_that_survive_revocation
def test_conflict_that_appears_by_a_revocation_is_reported_then(rules, operation):
    till, other, first, second, band, _ = hidden_conflict(operation)
    view = view_of(till, other, first, second, rules=rules)
    statement = revocation_at_head(second)
    assert view.revoke(statement) == [band.card]
    assert view.revoke(statement) == []


@with_branches_that_survive_revocation
def test_conflict_that_appears_when_a_revoked_log_reaches_its_cutoff_is_reported_then(rules, operation):
    till, other, first, second, band, _ = hidden_conflict(operation)
    second.append(FILLER, b"")
    view = empty_view(till, other, first, second, rules=rules)
    view.revoke(revocation_at_head(second))
    for batch in (*runs_of(till), *runs_of(other), *runs_of(second, 0, 1)):
        assert view.fold(batch) == []
    assert view.fold(runs_of(second, 2)[0]) == [band.card]


def test_look_again_reports_conflicts_after_an_external_trust_change():
    till, other, first, second, band, _ = hidden_conflict()
    trust = TrustView()
    view = make_wristbands_view(trust)
    for log in (till, other, first, second):
        add_log(view, log)
    assert view.trust is trust
    trust.contest(first.log_id, 1)
    assert (view.look_again(), view.look_again()) == ([band.card], [])


@pytest.mark.proves("M4")
@with_branches_that_survive_revocation
def test_transient_conflict_during_replay_is_reported_when_it_returns(rules, operation):
    till, bar, kiosk, clone = clone_at_kiosk(operation)
    # Startup replays the logs silently, then applies the stored fork proofs.
    view = view_of(till, bar, kiosk, rules=rules)
    view.forget_reports()
    assert view.contest(kiosk.log_id, 1) == []
    assert view.look_again() == []
    assert view.revoke(revocation_at_head(kiosk)) == [clone.card]
    assert view.look_again() == []
