"""The posting rules for one wristband: duplicates, voids, reissues and conflicts."""

from itertools import permutations

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.entries.transaction import BLANK, CORRECTED, CREDITS, MOVED_AWAY, Transaction
from mesh.payments.views.wristbands.account import ConflictBranches, WristbandAccount, compute_account

SALE, TOP_UP = Operation.SALE, Operation.TOP_UP


def tap(consumed, written, amount, operation=SALE, *, number=1, tap_id=0, by=1):
    """Return a transaction. `number` determines its entry id and default tap id; short names stand for hashes."""
    own_id = bytes([tap_id or number]) * 16
    return Transaction(consumed, written, own_id, bytes([number]) * 16, by, number, amount, operation, bytes([by]) * 4)


ISSUE = tap(BLANK, b"a", 5000, Operation.ISSUE, number=9)


def plain_account(balance_minor, counted, uncounted, conflicts):
    """Return an account of taps alone, to which no later rule has been applied yet."""
    return WristbandAccount(balance_minor, counted, uncounted, conflicts, rules=RULES_INITIAL)


def account_of(*transactions, not_counted=frozenset()):
    """Compute the account, and check that it does not depend on order or duplicates."""
    accounts = [compute_account(order, not_counted) for order in permutations(transactions)]
    assert all(account == accounts[0] for account in accounts)
    assert compute_account([*transactions, *transactions], not_counted) == accounts[0]
    return accounts[0]


# -- Accounts ------------------------------------------------------------------------------------------------------


def test_empty_account():
    assert compute_account([]) == plain_account(0, (), (), ())


@pytest.mark.parametrize("operation", list(Operation))
def test_each_operation_raises_or_lowers_the_account_by_its_amount(operation):
    is_credit = operation not in {Operation.SALE, Operation.PAYOUT}
    transaction = tap(BLANK, b"a", 70, operation)
    assert transaction.delta_minor == (70 if is_credit else -70)
    if operation is not Operation.VOID:
        assert compute_account([transaction]) == plain_account(transaction.delta_minor, (transaction,), (), ())
    assert (operation in CREDITS) is is_credit


def void(sale, amount, number, *, by=1):
    record = f"void {number}".encode(), f"after void {number}".encode()
    return tap(*record, amount, Operation.VOID, number=number, by=by)._replace(voided=sale.tap_id)


SOLD = tap(b"a", b"b", 650, number=5)


def test_void_requires_a_valid_sale_by_the_same_device():
    reversal = void(SOLD, 650, 1)
    assert account_of(SOLD, reversal) == plain_account(0, (reversal, SOLD), (), ())
    assert account_of(reversal) == plain_account(0, (), (reversal,), ())
    assert account_of(SOLD, reversal, not_counted=frozenset({SOLD.entry_id})) == plain_account(
        0, (), (reversal, SOLD), ()
    )
    foreign = void(SOLD, 650, 2, by=9)
    assert account_of(SOLD, foreign) == plain_account(-650, (SOLD,), (foreign,), ())
    assert account_of(ISSUE, void(ISSUE, 5000, 1)).balance_minor == 5000, "only a sale can be voided"


def test_voids_cannot_exceed_their_sale():
    parts = [void(SOLD, amount, number) for number, amount in ((1, 400), (2, 251), (3, 250))]
    assert account_of(SOLD, *parts) == plain_account(0, (parts[0], parts[2], SOLD), (parts[1],), ())
    zero = void(SOLD, 0, 4)
    assert account_of(SOLD, zero).counted == (zero, SOLD)
    assert account_of(zero).counted == (), "even a void of zero needs its sale"


def test_posted_voids_reduce_the_voidable_amount():
    first, second = void(SOLD, 400, 1), void(SOLD, 400, 2)
    assert compute_account([second], posted=[SOLD]).counted == (second,)
    assert compute_account([second], posted=[SOLD, first]).counted == ()


def test_reissue_debits_the_old_wristband_and_a_correction_is_neutral():
    away, corrected = ISSUE._replace(operation=MOVED_AWAY), ISSUE._replace(operation=CORRECTED)
    assert (away.delta_minor, away.named_operation) == (-5000, Operation.REISSUE)
    assert (corrected.delta_minor, corrected.named_operation) == (0, Operation.REISSUE)


def test_counted_taps_are_listed_by_entry_id():
    transactions = [
        tap(one.encode(), other.encode(), 100, number=n)
        for one, other, n in (("a", "b", 3), ("b", "c", 1), ("c", "d", 2))
    ]
    account = account_of(ISSUE, *transactions)
    assert account == plain_account(4700, (transactions[1], transactions[2], transactions[0], ISSUE), (), ())


def test_smaller_entry_id_wins_for_a_duplicate_tap_id():
    less, more = tap(b"a", b"b", 100, number=1, tap_id=7), tap(b"a", b"c", 900, number=2, tap_id=7)
    assert account_of(ISSUE, less, more) == plain_account(4900, (less, ISSUE), (more,), ())
    swapped = less._replace(entry_id=bytes([3]) * 16)
    assert account_of(ISSUE, swapped, more) == plain_account(4100, (more, ISSUE), (swapped,), ())


def test_one_tap_id_of_two_devices_is_two_taps():
    one = tap(b"a", b"b", 100, number=1, tap_id=7, by=1)
    other = tap(b"b", b"c", 200, number=2, tap_id=7, by=2)
    assert account_of(ISSUE, one, other) == plain_account(4700, (one, other, ISSUE), (), ())


def test_one_write_under_two_tap_ids_is_one_debit():
    one, again = (tap(b"a", b"b", 100, number=number) for number in (1, 2))
    assert account_of(ISSUE, one, again) == plain_account(4900, (one, ISSUE), (again,), ())
    third = tap(b"a", b"b", 100, number=3)
    assert account_of(one, again, third).uncounted == (again, third)


def test_one_record_written_over_two_others_is_two_writes():
    one, other = tap(b"a", b"c", 100, number=1), tap(b"b", b"c", 100, number=2)
    assert account_of(ISSUE, one, other).counted == (one, other, ISSUE)


def test_invalid_tap_does_not_shadow_its_duplicate():
    aborted = tap(b"a", b"b", 900, number=1, tap_id=7)
    same_id = tap(b"a", b"c", 100, number=2, tap_id=7)
    same_write = tap(b"a", b"b", 30, number=3)
    account = account_of(ISSUE, aborted, same_id, not_counted=frozenset({aborted.entry_id}))
    assert account == plain_account(4900, (same_id, ISSUE), (aborted,), ())
    account = account_of(ISSUE, aborted, same_write, not_counted=frozenset({aborted.entry_id}))
    assert account == plain_account(4970, (same_write, ISSUE), (aborted,), ())


# -- Conflicts -----------------------------------------------------------------------------------------------------


@pytest.mark.proves("M4")
def test_two_sales_from_one_record_conflict():
    one, other = tap(b"a", b"b", 650, number=1), tap(b"a", b"c", 400, number=2)
    account = account_of(ISSUE, one, other)
    assert account == plain_account(3950, (one, other, ISSUE), (), (ConflictBranches(b"a", (one, other), (650, 400)),))
    assert account.conflicts[0].at_risk_minor == 650


def test_three_branches_put_all_but_the_smallest_at_risk():
    assert ConflictBranches(b"a", (), (300, 100, 200)).at_risk_minor == 500
    transactions = [tap(b"a", "bcd"[n].encode(), (300, 100, 200)[n], number=n + 1) for n in range(3)]
    [conflict] = account_of(*transactions).conflicts
    assert (conflict.facts, conflict.totals_minor) == (tuple(transactions), (300, 100, 200))


def test_branch_total_includes_descendant_debits_but_no_credits():
    one = tap(b"a", b"b", 100, number=1)
    descends = [
        tap(b"b", b"c", 20, number=2),
        tap(b"c", b"d", 3000, TOP_UP, number=3),
        tap(b"d", b"e", 3, number=4),
    ]
    other = tap(b"a", b"x", 50, number=5)
    [conflict] = account_of(one, *descends, other).conflicts
    assert conflict == ConflictBranches(b"a", (one, other), (123, 50))


def test_credit_at_the_head_of_a_branch_costs_nothing():
    one, other = tap(b"a", b"b", 900, TOP_UP, number=1), tap(b"a", b"c", 40, number=2)
    below = tap(b"b", b"d", 1, number=3)
    [conflict] = account_of(one, other, below).conflicts
    assert conflict.totals_minor == (1, 40)


def test_nested_conflict_is_reported_and_included_in_the_total():
    one, other = tap(b"a", b"b", 100, number=1), tap(b"a", b"c", 10, number=2)
    left, right = tap(b"b", b"d", 5, number=3), tap(b"b", b"e", 7, number=4)
    conflicts = account_of(one, other, left, right).conflicts
    assert conflicts == (
        ConflictBranches(b"a", (one, other), (112, 10)),
        ConflictBranches(b"b", (left, right), (5, 7)),
    )


def test_conflicts_are_listed_by_the_record_that_was_consumed_twice():
    pairs = [("z", "x"), ("z", "y"), ("m", "v"), ("m", "w")]
    transactions = [tap(one.encode(), two.encode(), 1, number=n) for n, (one, two) in enumerate(pairs, 1)]
    assert [conflict.consumed for conflict in account_of(*transactions).conflicts] == [b"m", b"z"]


def test_two_issues_of_one_wristband_are_a_conflict():
    again = tap(BLANK, b"b", 100, Operation.ISSUE, number=1)
    [conflict] = account_of(ISSUE, again).conflicts
    assert conflict == ConflictBranches(BLANK, (again, ISSUE), (0, 0))


def test_cyclic_records_are_visited_once():
    """Real hashes cannot form a cycle, but the traversal must not rely on that."""
    one, other = tap(b"a", b"b", 100, number=1), tap(b"a", b"c", 10, number=2)
    reversal = tap(b"b", b"a", 5, number=3)
    [conflict] = account_of(one, other, reversal).conflicts
    assert conflict.totals_minor == (105, 10)
    loop = tap(b"b", b"b", 7, number=4)
    [first, second] = account_of(one, other, reversal, loop).conflicts
    assert first.totals_minor == (112, 10)
    assert second.totals_minor == (115, 7)
