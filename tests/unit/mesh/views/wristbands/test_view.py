"""The incremental wristband view: queries, rejections, aborts, and reporting each conflict once."""

from __future__ import annotations

import hashlib
from itertools import permutations
from typing import Final

import pytest

from mesh.core.chain import parse_genesis
from mesh.core.entry import entry_id
from mesh.core.kinds import Kind, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.entries.tap_body import AbortBody, TapBody
from mesh.entries.tap_validation import TapRejection
from mesh.entries.transaction import Transaction
from mesh.entries.wristband_record import key_id, record_hash
from mesh.views.membership.trust import TrustView
from mesh.views.wristbands.account import WristbandAccount
from mesh.views.wristbands.view import Conflict, TapRef, WristbandStanding, WristbandStatus, WristbandsView
from tests.factory import LogWriter, Venue, Wristband
from tests.harness import runs_of

VENUE: Final = Venue("Wristbands")
TILL: Final = VENUE.device("till", Role.TILL)
BAR, OTHER = VENUE.device("bar", Role.READER), VENUE.device("other", Role.READER)
OWN: Final = bytes(16)
"""A tap id that nobody used."""
FILLER: Final = 999


def short(record: bytes) -> bytes:
    return hashlib.sha256(record[:42]).digest()[:16]


def opened(*logs: LogWriter) -> WristbandsView:
    view = WristbandsView()
    for log in logs:
        view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
    return view


def view_of(*logs: LogWriter, length: int = 512) -> WristbandsView:
    view = opened(*logs)
    for log in logs:
        for run in runs_of(log, length=length):
            view.fold(run)
    return view


def reference(log: LogWriter, seq: int, tap: TapBody, band: Wristband) -> TapRef:
    return TapRef(
        log_id=log.log_id,
        seq=seq,
        tap_id=tap.tap_id,
        card=band.card,
        operation=tap.operation,
        amount_minor=tap.amount_minor,
        consumed=short(tap.witness) if tap.witness else bytes(16),
        written=short(tap.written),
    )


def fact(log: LogWriter, seq: int, tap: TapBody, number: int) -> Transaction:
    """The fact of a tap, in the log that a view opened as its `number`th."""
    return Transaction(
        consumed=short(tap.witness) if tap.witness else bytes(16),
        written=short(tap.written),
        tap_id=tap.tap_id,
        entry_id=log.ids[seq][:16],
        log=number,
        seq=seq,
        amount_minor=tap.amount_minor,
        operation=tap.operation,
        author=key_id(log.device.public_key),
    )


class Cloned:
    """A wristband of 20.00 that was copied, and spent at a bar and at another."""

    def __init__(self) -> None:
        self.till, self.bar, self.other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
        self.band = Wristband(VENUE, 1)
        self.issued = self.band.issue(self.till, 2000)
        self.clone = self.band.clone()
        self.sold = self.band.sell(self.bar, 650)
        self.copied = self.clone.sell(self.other, 400)

    @property
    def logs(self) -> tuple[LogWriter, LogWriter, LogWriter]:
        return self.till, self.bar, self.other

    def conflict(self) -> Conflict:
        refs = {
            self.bar.ids[1]: reference(self.bar, 1, self.sold, self.band),
            self.other.ids[1]: reference(self.other, 1, self.copied, self.band),
        }
        taps = tuple(refs[identifier] for identifier in sorted(refs))
        return Conflict(self.band.card, short(self.issued.written), taps, 650)


CLONED: Final = Cloned()

# -- Queries -----------------------------------------------------------------------------------------------------------


@pytest.mark.proves("M4")
def test_conflict_names_the_wristband_the_record_and_both_taps_in_full() -> None:
    for order in permutations(CLONED.logs):
        view = view_of(*order)
        assert view.conflicts(CLONED.band.card) == (CLONED.conflict(),)
        assert view.all_conflicts() == [CLONED.conflict()]


@pytest.mark.proves("S1.18")
def test_blocked_wristband_lists_its_conflicts_and_the_consuming_tap() -> None:
    view = view_of(*CLONED.logs)
    shown = record_hash(CLONED.issued.written)
    first = CLONED.conflict().taps[0]
    assert view.standing(CLONED.band.card, shown, bytes(8), OWN) == WristbandStanding(
        WristbandStatus.HELD, (CLONED.conflict(),), consumed_by=first, sibling=None
    )
    second = CLONED.conflict().taps[1]
    standing = view.standing(CLONED.band.card, shown, bytes(8), first.tap_id)
    assert (standing.consumed_by, standing.sibling) == (second, None), "the caller's own tap does not speak against it"


@pytest.mark.proves("S1.18")
def test_open_wristband_shows_the_tap_that_already_consumed_its_record_or_its_parent() -> None:
    view = view_of(CLONED.till, CLONED.bar)
    card, issued, sold = CLONED.band.card, CLONED.issued.written, CLONED.sold
    spent = reference(CLONED.bar, 1, sold, CLONED.band)
    rolled_back = view.standing(card, record_hash(issued), bytes(8), OWN)
    assert rolled_back == WristbandStanding(WristbandStatus.OPEN, (), consumed_by=spent, sibling=None)
    copy = view.standing(card, record_hash(CLONED.copied.written), record_hash(issued)[:8], OWN)
    assert copy == WristbandStanding(WristbandStatus.OPEN, (), consumed_by=None, sibling=spent)
    newest = view.standing(card, record_hash(sold.written), record_hash(issued)[:8], OWN)
    assert newest == WristbandStanding(WristbandStatus.OPEN, (), None, None)
    own = view.standing(card, record_hash(CLONED.copied.written), record_hash(issued)[:8], sold.tap_id)
    assert own == WristbandStanding(WristbandStatus.OPEN, (), None, None)


def test_wristband_nobody_has_heard_of_is_open_and_has_nothing() -> None:
    view = view_of(*CLONED.logs)
    assert view.standing(b"stranger", bytes(32), bytes(8), OWN) == WristbandStanding(
        WristbandStatus.OPEN, (), None, None, None
    )
    assert view.account(b"stranger") == WristbandAccount(0, (), (), ())
    assert not view.writes(b"stranger", bytes(32))
    assert WristbandsView().counted() == set() and list(WristbandsView().cards()) == []


def test_account_lists_every_transaction_field_by_field() -> None:
    view = view_of(*CLONED.logs)
    facts = [fact(CLONED.till, 1, CLONED.issued, 0), fact(CLONED.bar, 1, CLONED.sold, 1)]
    facts.append(fact(CLONED.other, 1, CLONED.copied, 2))
    account = view.account(CLONED.band.card)
    assert account.balance_minor == 950
    assert account.counted == tuple(sorted(facts, key=lambda one: one.entry_id))
    assert account.uncounted == ()
    assert view.counted() == set(facts)


def test_conflicts_of_all_wristbands_are_listed_by_wristband() -> None:
    till, bar, other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
    bands = [Wristband(VENUE, number) for number in range(6)]
    for number, band in enumerate(bands):
        band.issue(till, 1000)
        clone = band.clone()
        band.sell(bar, 100)
        if number < 5:
            clone.sell(other, 200)
    view = view_of(till, bar, other)
    assert [conflict.card for conflict in view.all_conflicts()] == sorted(band.card for band in bands[:5])
    assert sorted(view.cards()) == sorted(band.card for band in bands)
    assert len(view.counted()) == 17


def test_record_is_vouched_for_only_by_a_valid_tap_and_wrote_it() -> None:
    view = view_of(CLONED.till, CLONED.bar)
    card = CLONED.band.card
    assert view.writes(card, record_hash(CLONED.issued.written))
    assert view.writes(card, record_hash(CLONED.sold.written))
    assert not view.writes(card, record_hash(CLONED.copied.written))
    assert not view.writes(Wristband(VENUE, 2).card, record_hash(CLONED.sold.written))
    view.contest(CLONED.bar.log_id, 1)
    assert not view.writes(card, record_hash(CLONED.sold.written))
    assert view.writes(card, record_hash(CLONED.issued.written))
    assert view.counted() == {fact(CLONED.till, 1, CLONED.issued, 0)}


def test_taps_of_an_untrusted_log_are_kept_and_listed_and_move_no_money() -> None:
    view = view_of(*CLONED.logs)
    view.contest(CLONED.other.log_id, 1)
    account = view.account(CLONED.band.card)
    assert (account.balance_minor, account.uncounted) == (1350, (fact(CLONED.other, 1, CLONED.copied, 2),))
    assert account.conflicts == ()


# -- Rejected entries --------------------------------------------------------------------------------------------------


def test_every_entry_that_is_invalid_is_listed_with_its_place_and_its_reason() -> None:
    till, bar = LogWriter(TILL), LogWriter(BAR)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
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


def test_of_two_refused_entries_at_one_seq_of_a_fork_the_same_reason_is_shown_in_either_order() -> None:
    till, bar = LogWriter(TILL), LogWriter(BAR)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    twin = bar.fork()
    band.clone().top_up(bar, 500)
    twin.append(Kind.TAP, b"garbage")
    for order in permutations((till, bar, twin)):
        view = view_of(*order)
        assert view.refused() == {(bar.log_id, 1): TapRejection.MALFORMED}
        for log in order:
            view.fold(runs_of(log)[0])
        assert view.refused() == {(bar.log_id, 1): TapRejection.MALFORMED}


def test_wristband_of_which_only_refused_taps_are_known_is_no_wristband() -> None:
    bar = LogWriter(BAR)
    Wristband(VENUE, 1).top_up(bar, 500)
    view = view_of(bar)
    assert list(view.cards()) == [] and view.counted() == set()


@pytest.mark.proves("M4")
def test_conflict_is_reported_once_by_the_batch_that_brought_it() -> None:
    for order in permutations(CLONED.logs):
        view = opened(*order)
        reports = [view.fold(run) for log in order for run in runs_of(log)]
        assert [report for report in reports if report] == [[CLONED.band.card]]
        assert [view.fold(run) for log in order for run in runs_of(log)] == [[], [], []]
        assert view.look_again() == []


# -- Logs and memory -----------------------------------------------------------------------------------------------


def test_log_that_is_opened_again_is_the_same_log() -> None:
    view = view_of(*CLONED.logs)
    for log in reversed(CLONED.logs):
        view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
    for log in CLONED.logs:
        view.fold(runs_of(log)[0])
    assert view.conflicts(CLONED.band.card) == (CLONED.conflict(),)
    assert {ref.log_id for ref in CLONED.conflict().taps} == {CLONED.bar.log_id, CLONED.other.log_id}


def test_tap_takes_103_bytes_and_one_that_comes_again_takes_none() -> None:
    till, bar = LogWriter(TILL), LogWriter(BAR)
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
    tap = band.sell(bar, 650)
    band.sell(bar, 100)
    bar.abort(tap.tap_id, tap.written)
    view = opened(till, bar)
    for _ in range(3):
        for run in (*runs_of(bar, length=1), *runs_of(till), *runs_of(bar, length=2)):
            view.fold(run)
        assert len(view._packed[band.card]) == 3 * 103
        assert [len(places) for places in view._aborts_by_tap.values()] == [1]


def assert_one_conflict_is_reported(band: Wristband, *logs: LogWriter) -> None:
    for order in permutations(logs):
        view = opened(*order)
        assert [card for log in order for run in runs_of(log, length=1) for card in view.fold(run)] == [band.card]
        assert len(view.conflicts(band.card)) == 1


@pytest.mark.proves("M4")
def test_tap_id_that_looks_like_the_record_it_consumed_hides_no_clone() -> None:
    """Whoever chooses tap ids chooses what stands between packed hashes: only whole places may be compared."""
    till, bar, other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
    band = Wristband(VENUE, 1)
    issued = band.issue(till, 2000)
    clone = band.clone()
    band.tap(bar, Operation.SALE, 100, tap_id=short(issued.written))
    clone.sell(other, 200)
    assert_one_conflict_is_reported(band, till, bar, other)


@pytest.mark.proves("M4")
def test_tap_ids_of_zeros_hide_no_second_issue_and_are_none() -> None:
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
def test_record_that_ends_in_a_zero_hides_no_second_issue_after_it() -> None:
    till, bar, second = LogWriter(TILL), LogWriter(BAR), LogWriter(TILL, number=1)
    band = Wristband(VENUE, 1)
    proposed = (band.propose(TILL, Operation.ISSUE, amount) for amount in range(1000, 9000))
    issued = next(tap for tap in proposed if record_hash(tap.written)[7] == 0)
    till.append(Kind.TAP, issued.encode())
    band.sealed = issued.written
    assert band.sell(bar, 100).written[:42].endswith(b"\x00")
    Wristband(VENUE, 1).issue(second, 70)
    assert_one_conflict_is_reported(band, till, bar, second)


def test_taps_are_evaluated_with_the_ids_of_their_entries() -> None:
    view = view_of(*CLONED.logs)
    ids = {one.entry_id for one in view.account(CLONED.band.card).counted}
    assert ids == {entry_id(log.entries[1])[:16] for log in CLONED.logs}


@pytest.mark.proves("M4", "S1.20")
def test_reader_that_signs_less_under_another_readers_tap_id_displaces_nothing() -> None:
    till = LogWriter(VENUE.device("till", Role.TILL))
    honest = LogWriter(VENUE.device("bar A", Role.READER))
    band = Wristband(VENUE, 1)
    band.issue(till, 2000)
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


def issued() -> tuple[LogWriter, Wristband]:
    till, band = LogWriter(TILL), Wristband(VENUE, 1)
    band.issue(till, 2000)
    return till, band


@pytest.mark.proves("M4")
def test_nobody_undoes_the_tap_of_another_device_whatever_its_genesis_knew() -> None:
    till, band = issued()
    bar = LogWriter(BAR)
    tap = band.sell(bar, 650)
    liar = LogWriter(OTHER, known=[bar])
    for _ in range(3):
        liar.abort(tap.tap_id, tap.written)
    assert view_of(till, bar, liar).account(band.card).balance_minor == 1350


def test_abort_beside_the_tap_on_another_branch_undoes_nothing() -> None:
    till, band = issued()
    bar = LogWriter(BAR)
    twin = bar.fork()
    tap = band.sell(bar, 650)
    twin.abort(tap.tap_id, tap.written)
    for order in permutations((till, bar, twin)):
        assert view_of(*order).account(band.card).balance_minor == 1350


@pytest.mark.parametrize(("filler", "expected"), [(0, 1350), (1, 2000), (2, 2000)])
def test_later_log_undoes_a_tap_only_if_its_genesis_knew_of_the_taps_seq(filler: int, expected: int) -> None:
    till, band = issued()
    bar = LogWriter(BAR)
    known = bar.fork()
    for _ in range(filler):
        known.append(FILLER, b"")
    tap = band.sell(bar, 650)
    later = LogWriter(BAR, number=1, known=[known])
    later.abort(tap.tap_id, tap.written)
    assert view_of(till, bar, later).account(band.card).balance_minor == expected


def test_later_log_that_knew_other_logs_only_undoes_nothing_here() -> None:
    till, band = issued()
    bar, second = LogWriter(BAR), LogWriter(BAR, number=1)
    for _ in range(5):
        second.append(FILLER, b"")
    tap = band.sell(bar, 650)
    later = LogWriter(BAR, number=2, known=[second])
    later.abort(tap.tap_id, tap.written)
    assert view_of(till, bar, second, later).account(band.card).balance_minor == 1350


def test_later_log_may_know_several_logs_and_undoes_taps_of_each() -> None:
    till, band = issued()
    bar, second = LogWriter(BAR), LogWriter(BAR, number=1)
    first_tap = band.sell(bar, 650)
    second_tap = band.sell(second, 100)
    later = LogWriter(BAR, number=2, known=[bar, second])
    later.abort(second_tap.tap_id, second_tap.written)
    assert view_of(till, bar, second, later).account(band.card).balance_minor == 1350
    later.abort(first_tap.tap_id, first_tap.written)
    view = view_of(till, bar, second, later)
    assert view.account(band.card).balance_minor == 2000
    assert {one.tap_id for one in view.account(band.card).uncounted} == {first_tap.tap_id, second_tap.tap_id}


def test_abort_that_does_not_count_undoes_nothing_and_another_of_the_same_tap_still_does() -> None:
    till, band = issued()
    bar = LogWriter(BAR)
    tap = band.sell(bar, 650)
    bar.abort(tap.tap_id, tap.written)
    view = view_of(till, bar)
    assert view.account(band.card).balance_minor == 2000
    view.contest(bar.log_id, 2)
    assert view.account(band.card).balance_minor == 1350
    later = LogWriter(BAR, number=1, known=[bar])
    later.abort(tap.tap_id, tap.written)
    view.open_log(later.log_id, parse_genesis(later.entries[0], VENUE.root))
    view.fold(runs_of(later)[0])
    assert view.account(band.card).balance_minor == 2000


@pytest.mark.proves("M7")
def test_abort_of_a_revoked_device_undoes_its_tap_only_inside_the_cutoff() -> None:
    till, band = issued()
    bar = LogWriter(BAR)
    tap = band.sell(bar, 650)
    bar.abort(tap.tap_id, tap.written)
    view = view_of(till, bar)
    for number, (cut, expected) in enumerate(((2, 2000), (1, 1350), (0, 2000)), 1):
        view.revoke(parse_revocation(VENUE.revocation(BAR, (bar, cut), number=number), VENUE.root))
        assert view.account(band.card).balance_minor == expected


def test_aborts_among_taps_and_other_kinds_in_one_batch_are_all_taken() -> None:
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


def test_wristbands_of_one_batch_are_reported_each_once_in_the_order_of_their_conflicts() -> None:
    till, bar, other = LogWriter(TILL), LogWriter(BAR), LogWriter(OTHER)
    bands = [Wristband(VENUE, number) for number in range(4)]
    for band in bands:
        band.issue(till, 1000)
        clone, third = band.clone(), band.clone()
        band.sell(bar, 100)
        if band is not bands[2]:
            clone.sell(other, 200)
            third.sell(other, 300)
    view = view_of(till, bar)
    view.open_log(other.log_id, parse_genesis(other.entries[0], VENUE.root))
    [run] = runs_of(other)
    assert view.fold(run) == [bands[0].card, bands[1].card, bands[3].card]


@pytest.mark.proves("M4")
def test_conflict_and_an_abort_in_one_batch_are_both_taken() -> None:
    till, band = issued()
    bar, other = LogWriter(BAR), LogWriter(OTHER)
    clone = band.clone()
    band.sell(bar, 100)
    copied = clone.sell(other, 200)
    other.abort(b"another tap id..", copied.written)
    view = view_of(till, bar)
    view.open_log(other.log_id, parse_genesis(other.entries[0], VENUE.root))
    assert view.fold(runs_of(other)[0]) == [band.card]


@pytest.mark.proves("M4", "M7")
def test_conflict_in_the_batch_with_which_a_revoked_log_reaches_its_cutoff_is_reported_by_it() -> None:
    till, band = issued()
    bar, other = LogWriter(BAR), LogWriter(OTHER)
    clone = band.clone()
    band.sell(bar, 100)
    clone.sell(other, 200)
    view = view_of(till, bar)
    view.revoke(parse_revocation(VENUE.revocation(OTHER, (other, 1)), VENUE.root))
    view.open_log(other.log_id, parse_genesis(other.entries[0], VENUE.root))
    assert view.fold(runs_of(other)[0]) == [band.card]


def displaced() -> tuple[LogWriter, LogWriter, LogWriter, LogWriter, Wristband, TapBody]:
    """Logs of a till, of a bar (twice) and of another bar: the bar's first entry stands before its second.

    Both have one tap id. The first is an honest sale; the second consumed the record that the other bar's sale had
    consumed as well: a conflict, as soon as the first counts no more.
    """
    for number in range(64):
        till, other = LogWriter(TILL), LogWriter(OTHER)
        first, second = LogWriter(BAR, number=2 * number), LogWriter(BAR, number=2 * number + 1)
        band = Wristband(VENUE, 1)
        band.issue(till, 2000)
        copy = band.clone()
        band.sell(other, 300)
        tap = band.sell(first, 100)
        copy.tap(second, Operation.SALE, 50, tap_id=tap.tap_id)
        if first.ids[1] < second.ids[1]:
            return till, other, first, second, band, tap
    raise AssertionError("64 pairs of hashes in descending order")


def test_conflict_that_appears_when_a_log_is_untrusted_is_reported_then() -> None:
    till, other, first, second, band, _ = displaced()
    view = view_of(till, other, first, second)
    assert view.conflicts(band.card) == ()
    assert view.contest(first.log_id, 2) == []
    assert view.contest(first.log_id, 1) == [band.card]
    assert len(view.conflicts(band.card)) == 1
    assert view.contest(first.log_id, 0) == []


@pytest.mark.proves("M4")
def test_wristband_whose_conflict_a_fork_ended_is_reported_again_at_its_next_conflict() -> None:
    """A seed of the simulator: a bar that signed two ways hid a later forgery of the same card from a restarted bar."""
    till, band = issued()
    liar, bar, other = LogWriter(OTHER), LogWriter(BAR), LogWriter(OTHER, number=2)
    copy = band.clone()
    copy.sell(liar, 100)
    band.sell(bar, 300)
    view = opened(till, liar, bar, other)
    assert [view.fold(run) for log in (till, liar, bar) for run in runs_of(log)] == [[], [], [band.card]]
    assert view.contest(liar.log_id, 1) == []
    assert view.conflicts(band.card) == ()
    forged = band.clone()
    band.sell(bar, 200)
    forged.sell(other, 250)
    assert view.fold(runs_of(bar)[0]) == []
    assert view.fold(runs_of(other)[0]) == [band.card]
    assert view.fold(runs_of(other)[0]) == []


def test_conflict_that_appears_when_a_tap_is_aborted_is_reported_then() -> None:
    till, other, first, second, band, tap = displaced()
    view = view_of(till, other, first, second)
    first.abort(tap.tap_id, tap.written)
    assert view.fold(runs_of(first, 2)[0]) == [band.card]
    assert view.fold(runs_of(first, 2)[0]) == []


def test_conflict_that_appears_by_a_revocation_is_reported_then() -> None:
    till, other, first, second, band, _ = displaced()
    view = view_of(till, other, first, second)
    statement = parse_revocation(VENUE.revocation(BAR, (second, 1)), VENUE.root)
    assert view.revoke(statement) == [band.card]
    assert view.revoke(statement) == []


def test_conflict_that_appears_when_a_revoked_log_reaches_its_cutoff_is_reported_then() -> None:
    till, other, first, second, band, _ = displaced()
    second.append(FILLER, b"")
    view = opened(till, other, first, second)
    view.revoke(parse_revocation(VENUE.revocation(BAR, (second, 2)), VENUE.root))
    for run in (*runs_of(till), *runs_of(other), *runs_of(second, 0, 1)):
        assert view.fold(run) == []
    assert view.fold(runs_of(second, 2)[0]) == [band.card]


def test_look_again_reports_conflicts_after_an_external_trust_change() -> None:
    till, other, first, second, band, _ = displaced()
    trust = TrustView()
    view = WristbandsView(trust)
    for log in (till, other, first, second):
        view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
        view.fold(runs_of(log)[0])
    assert view.trust is trust
    trust.contest(first.log_id, 1)
    assert (view.look_again(), view.look_again()) == ([band.card], [])


# -- A start from the disk -----------------------------------------------------------------------------------------


@pytest.mark.proves("M4")
def test_transient_conflict_during_replay_is_reported_when_it_returns() -> None:
    till, band = issued()
    bar, liar = LogWriter(BAR), LogWriter(OTHER)
    copy = band.clone()
    band.sell(bar, 650)
    copy.sell(liar, 700)
    view = view_of(till, bar, liar)  # what a start folds, and reports to nobody
    view.forget_reports()
    assert view.contest(liar.log_id, 1) == []  # then it takes up what it knows about the liar's log
    assert view.look_again() == []
    ruling = parse_revocation(VENUE.revocation(OTHER, (liar, liar.head_seq)), VENUE.root)
    assert view.revoke(ruling) == [band.card]
    assert view.look_again() == []
