"""The posting rules for one wristband: duplicates, voids, reissues and conflicts."""

from __future__ import annotations

from itertools import permutations
from typing import Final

import pytest

from mesh.core.kinds import Operation
from mesh.entries.transaction import BLANK, CORRECTED, CREDITS, MOVED_AWAY, Transaction
from mesh.views.wristbands.account import ConflictBranches, WristbandAccount, compute_account

SALE, TOP_UP = Operation.SALE, Operation.TOP_UP


def state(letter: str) -> bytes:
    """A record's hash."""
    return letter.encode() * 16


def tap(
    consumed: bytes,
    written: bytes,
    amount: int,
    operation: int = SALE,
    *,
    number: int = 1,
    tap_id: int = 0,
    by: int = 1,
) -> Transaction:
    """A fact whose entry id begins with `number`; its tap id is its own unless one is given."""
    own_id = bytes([tap_id or number]) * 16
    return Transaction(consumed, written, own_id, bytes([number]) * 16, by, number, amount, operation, bytes([by]) * 4)


ISSUE: Final = tap(BLANK, state("a"), 5000, Operation.ISSUE, number=9)


def settled(*facts: Transaction, not_counted: frozenset[bytes] = frozenset()) -> WristbandAccount:
    """The account, which no order of arrival and no repetition changes."""
    accounts = [compute_account(order, not_counted) for order in permutations(facts)]
    assert all(account == accounts[0] for account in accounts)
    assert compute_account([*facts, *facts], not_counted) == accounts[0]
    return accounts[0]


# -- Accounts ------------------------------------------------------------------------------------------------------


def test_wristband_that_nobody_has_heard_of_has_nothing() -> None:
    assert compute_account([]) == WristbandAccount(0, (), (), ())


@pytest.mark.parametrize("operation", list(Operation))
def test_each_operation_raises_or_lowers_the_account_by_its_amount(operation: Operation) -> None:
    raises = operation not in {Operation.SALE, Operation.PAYOUT}
    fact = tap(BLANK, state("a"), 70, operation)
    assert fact.delta_minor == (70 if raises else -70)
    if operation is not Operation.VOID:
        assert compute_account([fact]) == WristbandAccount(fact.delta_minor, (fact,), (), ())
    assert (operation in CREDITS) is raises


def void(sale: Transaction, amount: int, number: int, *, by: int = 1) -> Transaction:
    record = state(f"void {number}"), state(f"after void {number}")
    return tap(*record, amount, Operation.VOID, number=number, by=by)._replace(voided=sale.tap_id)


SOLD: Final = tap(state("a"), state("b"), 650, number=5)


def test_void_counts_as_long_as_its_sale_does_and_nobody_voids_anothers() -> None:
    back = void(SOLD, 650, 1)
    assert settled(SOLD, back) == WristbandAccount(0, (back, SOLD), (), ())
    assert settled(back) == WristbandAccount(0, (), (back,), ())
    assert settled(SOLD, back, not_counted=frozenset({SOLD.entry_id})) == WristbandAccount(0, (), (back, SOLD), ())
    strangers = void(SOLD, 650, 2, by=9)
    assert settled(SOLD, strangers) == WristbandAccount(-650, (SOLD,), (strangers,), ())
    assert settled(ISSUE, void(ISSUE, 5000, 1)).balance_minor == 5000, "only a sale can be taken back"


def test_all_voids_of_a_sale_together_take_back_no_more_than_it_was() -> None:
    parts = [void(SOLD, amount, number) for number, amount in ((1, 400), (2, 251), (3, 250))]
    assert settled(SOLD, *parts) == WristbandAccount(0, (parts[0], parts[2], SOLD), (parts[1],), ())
    nothing = void(SOLD, 0, 4)
    assert settled(SOLD, nothing).counted == (nothing, SOLD)
    assert settled(nothing).counted == (), "nothing is not taken back from nothing either"


def test_voids_of_sales_that_were_posted_before_use_up_what_is_left_of_them() -> None:
    first, second = void(SOLD, 400, 1), void(SOLD, 400, 2)
    assert compute_account([second], posted=[SOLD]).counted == (second,)
    assert compute_account([second], posted=[SOLD, first]).counted == ()


def test_reissue_leaves_the_old_wristband_and_a_correction_leaves_the_account() -> None:
    away, corrected = ISSUE._replace(operation=MOVED_AWAY), ISSUE._replace(operation=CORRECTED)
    assert (away.delta_minor, away.named_operation) == (-5000, Operation.REISSUE)
    assert (corrected.delta_minor, corrected.named_operation) == (0, Operation.REISSUE)


def test_counted_taps_are_listed_by_entry_id() -> None:
    facts = [
        tap(state(one), state(other), 100, number=n) for one, other, n in (("a", "b", 3), ("b", "c", 1), ("c", "d", 2))
    ]
    account = settled(ISSUE, *facts)
    assert account == WristbandAccount(4700, (facts[1], facts[2], facts[0], ISSUE), (), ())


def test_of_two_entries_for_one_tap_id_the_smaller_id_is_counted_whatever_they_took() -> None:
    less, more = (
        tap(state("a"), state("b"), 100, number=1, tap_id=7),
        tap(state("a"), state("c"), 900, number=2, tap_id=7),
    )
    assert settled(ISSUE, less, more) == WristbandAccount(4900, (less, ISSUE), (more,), ())
    swapped = less._replace(entry_id=bytes([3]) * 16)
    assert settled(ISSUE, swapped, more) == WristbandAccount(4100, (more, ISSUE), (swapped,), ())


def test_one_tap_id_of_two_devices_is_two_taps() -> None:
    one = tap(state("a"), state("b"), 100, number=1, tap_id=7, by=1)
    other = tap(state("b"), state("c"), 200, number=2, tap_id=7, by=2)
    assert settled(ISSUE, one, other) == WristbandAccount(4700, (one, other, ISSUE), (), ())


def test_one_write_under_two_tap_ids_is_one_debit() -> None:
    one, again = (tap(state("a"), state("b"), 100, number=number) for number in (1, 2))
    assert settled(ISSUE, one, again) == WristbandAccount(4900, (one, ISSUE), (again,), ())


def test_one_record_written_over_two_others_is_two_writes() -> None:
    one, other = tap(state("a"), state("c"), 100, number=1), tap(state("b"), state("c"), 100, number=2)
    assert settled(ISSUE, one, other).counted == (one, other, ISSUE)


def test_invalid_tap_does_not_shadow_its_duplicate() -> None:
    aborted = tap(state("a"), state("b"), 900, number=1, tap_id=7)
    same_id = tap(state("a"), state("c"), 100, number=2, tap_id=7)
    same_write = tap(state("a"), state("b"), 30, number=3)
    account = settled(ISSUE, aborted, same_id, not_counted=frozenset({aborted.entry_id}))
    assert account == WristbandAccount(4900, (same_id, ISSUE), (aborted,), ())
    account = settled(ISSUE, aborted, same_write, not_counted=frozenset({aborted.entry_id}))
    assert account == WristbandAccount(4970, (same_write, ISSUE), (aborted,), ())


def test_uncounted_taps_are_all_listed_by_entry_id() -> None:
    facts = [tap(state("a"), state("b"), 100, number=number) for number in (1, 2, 3)]
    assert settled(*facts).uncounted == (facts[1], facts[2])


# -- Conflicts -----------------------------------------------------------------------------------------------------


@pytest.mark.proves("M4")
def test_two_sales_from_one_record_are_a_conflict_and_put_the_smaller_branch_at_risk_at_most() -> None:
    one, other = tap(state("a"), state("b"), 650, number=1), tap(state("a"), state("c"), 400, number=2)
    account = settled(ISSUE, one, other)
    assert account == WristbandAccount(
        3950, (one, other, ISSUE), (), (ConflictBranches(state("a"), (one, other), (650, 400)),)
    )
    assert account.conflicts[0].at_risk_minor == 650


def test_three_branches_put_all_but_the_smallest_at_risk() -> None:
    assert ConflictBranches(state("a"), (), (300, 100, 200)).at_risk_minor == 500
    facts = [tap(state("a"), state("bcd"[n]), (300, 100, 200)[n], number=n + 1) for n in range(3)]
    [conflict] = settled(*facts).conflicts
    assert (conflict.facts, conflict.totals_minor) == (tuple(facts), (300, 100, 200))


def test_branch_is_worth_every_debit_that_descends_from_it_and_no_credit() -> None:
    one = tap(state("a"), state("b"), 100, number=1)
    descends = [
        tap(state("b"), state("c"), 20, number=2),
        tap(state("c"), state("d"), 3000, TOP_UP, number=3),
        tap(state("d"), state("e"), 3, number=4),
    ]
    other = tap(state("a"), state("x"), 50, number=5)
    [conflict] = settled(one, *descends, other).conflicts
    assert conflict == ConflictBranches(state("a"), (one, other), (123, 50))


def test_credit_at_the_head_of_a_branch_costs_nothing() -> None:
    one, other = tap(state("a"), state("b"), 900, TOP_UP, number=1), tap(state("a"), state("c"), 40, number=2)
    below = tap(state("b"), state("d"), 1, number=3)
    [conflict] = settled(one, other, below).conflicts
    assert conflict.totals_minor == (1, 40)


def test_conflict_inside_a_branch_is_named_too_and_its_debits_add_up() -> None:
    one, other = tap(state("a"), state("b"), 100, number=1), tap(state("a"), state("c"), 10, number=2)
    left, right = tap(state("b"), state("d"), 5, number=3), tap(state("b"), state("e"), 7, number=4)
    conflicts = settled(one, other, left, right).conflicts
    assert conflicts == (
        ConflictBranches(state("a"), (one, other), (112, 10)),
        ConflictBranches(state("b"), (left, right), (5, 7)),
    )


def test_conflicts_are_listed_by_the_record_that_was_consumed_twice() -> None:
    pairs = [("z", "x"), ("z", "y"), ("m", "v"), ("m", "w")]
    facts = [tap(state(one), state(two), 1, number=n) for n, (one, two) in enumerate(pairs, 1)]
    assert [conflict.consumed for conflict in settled(*facts).conflicts] == [state("m"), state("z")]


def test_two_issues_of_one_wristband_are_a_conflict() -> None:
    again = tap(BLANK, state("b"), 100, Operation.ISSUE, number=1)
    [conflict] = settled(ISSUE, again).conflicts
    assert conflict == ConflictBranches(BLANK, (again, ISSUE), (0, 0))


def test_records_that_lead_back_to_themselves_are_each_walked_once() -> None:
    """No hash does that; a walk that trusted it would never end."""
    one, other = tap(state("a"), state("b"), 100, number=1), tap(state("a"), state("c"), 10, number=2)
    back = tap(state("b"), state("a"), 5, number=3)
    [conflict] = settled(one, other, back).conflicts
    assert conflict.totals_minor == (105, 10)
    loop = tap(state("b"), state("b"), 7, number=4)
    [first, second] = settled(one, other, back, loop).conflicts
    assert first.totals_minor == (112, 10)
    assert second.totals_minor == (115, 7)
