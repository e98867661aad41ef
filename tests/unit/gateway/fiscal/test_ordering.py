"""Ordering of a register's sales across logs, gaps and forks."""

import itertools
from collections.abc import Sequence
from copy import replace
from typing import Final

from gateway.fiscal.ordering import MoneyLog, order_sales
from mesh.core.chain import parse_genesis
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.receipt_print import PrintBody
from mesh.payments.entries.sale import Order, SaleBody, Tender, open_amount_line
from mesh.payments.entries.till import TillAction, TillBody
from tests.support.factory import LogWriter, Venue

VENUE: Final = Venue()
BAR: Final = VENUE.device("B07", Role.READER)


def sell(log: LogWriter, *numbers: int) -> None:
    for number in numbers:
        order, tender = Order(b"", 0, 0, 0, (open_amount_line(650),)), Tender(PaymentMethod.CASH, 650, b"")
        log.append(Kind.SALE, SaleBody(number, number.to_bytes(16, "big"), order, (tender,)).encode())


def stored(log: LogWriter, without: Sequence[int] = ()) -> MoneyLog:
    entries = [decode_entry(data) for data in log.entries]
    return MoneyLog(parse_genesis(log.entries[0], VENUE.root), [entry for entry in entries if entry.seq not in without])


def numbers(*logs: MoneyLog, abandoned: Sequence[bytes] = ()) -> list[int]:
    return [sale.number for _, sale in order_sales(logs, abandoned).sales]


def three_starts() -> tuple[LogWriter, LogWriter, LogWriter]:
    """A register that was started three times, and sold twice each time."""
    first = LogWriter(BAR)
    sell(first, 1, 2)
    second = LogWriter(BAR, number=1, known=[first])
    sell(second, 3, 4)
    third = LogWriter(BAR, number=2, known=[first, second])
    sell(third, 5, 6)
    return first, second, third


def test_order_is_independent_of_arrival():
    for logs in itertools.permutations(map(stored, three_starts())):
        assert numbers(*logs) == [1, 2, 3, 4, 5, 6]


def test_gap_or_absent_log_blocks_later_sales():
    first, second, third = three_starts()
    for middle in ([stored(second, without=[1])], []):
        result = order_sales([stored(third), *middle, stored(first)])
        assert [sale.number for _, sale in result.sales] == [1, 2]
        assert result.missing == {second.log_id}


def test_truncated_log_blocks_its_successor():
    first, second, third = three_starts()
    assert numbers(stored(first), stored(second, without=[2]), stored(third)) == [1, 2, 3]


def test_the_newest_log_may_end_anywhere():
    first, second, _ = three_starts()
    assert order_sales([stored(first), stored(second, without=[2])]).missing == frozenset()


def test_logs_without_sales_may_be_absent():
    first = LogWriter(BAR)
    sell(first, 1)
    control = LogWriter(BAR, Lane.CONTROL)
    second = LogWriter(BAR, number=1, known=[first, control])
    sell(second, 2)
    assert numbers(stored(first), stored(second)) == [1, 2]


def test_other_entry_kinds_are_skipped():
    log = LogWriter(BAR)
    sell(log, 1)
    log.append(Kind.TILL, TillBody(TillAction.SIGN_IN, 1).encode())
    log.append(Kind.SALE, b"no sale")
    sell(log, 2)
    assert numbers(stored(log)) == [1, 2]
    assert numbers(stored(log, without=[2])) == [1], "what is missing may be a sale"


def test_abandoned_logs_do_not_block():
    first, second, third = three_starts()
    assert numbers(stored(first), stored(third), abandoned=[second.log_id]) == [1, 2, 5, 6]
    torn = stored(second, without=[1])
    assert numbers(stored(first), torn, stored(third), abandoned=[second.log_id]) == [1, 2, 4, 5, 6]


def test_declared_entries_may_be_omitted():
    first, second, third = three_starts()
    done = MoneyLog(stored(first).genesis, (), declared_seq=2)
    begun = replace(stored(second, without=[1]), declared_seq=1)
    result = order_sales([stored(third), begun, done], last_receipt=3)
    assert [sale.number for _, sale in result.sales] == [4, 5, 6] and not result.missing


def test_a_sale_in_both_branches_of_a_fork_is_one_sale():
    log = LogWriter(BAR)
    other = log.fork()
    sell(log, 1, 2)
    other.time_ms += 5
    sell(other, 1)
    both = MoneyLog(stored(log).genesis, [*stored(log).entries, *stored(other).entries])
    assert numbers(both) == [1, 2]


def test_copy_is_ordered_among_the_sales_and_does_not_hide_a_missing_log():
    first, second = three_starts()[:2]
    third = LogWriter(BAR, number=2, known=[first, second])
    for copy in (0, 1):
        third.append(Kind.PRINT, PrintBody((1).to_bytes(16, "big"), 1, copy, 0).encode())
    sell(third, 5)
    assert numbers(stored(first), stored(third)) == [1, 2]
    assert numbers(stored(first), stored(second), stored(third)) == [1, 2, 3, 4, 1, 5]


def test_skip_after_a_restore_does_not_wait_for_logs_without_sales():
    first, heartbeats = LogWriter(BAR), LogWriter(BAR, Lane.TELEMETRY)
    sell(first, 1)
    restored = LogWriter(BAR, number=1, known=[first, heartbeats])
    sell(restored, 417_001)
    later = LogWriter(BAR, number=2, known=[first, heartbeats, restored])
    sell(later, 417_002)
    assert numbers(stored(first), stored(restored), stored(later)) == [1, 417_001, 417_002]
    assert numbers(stored(first), stored(later)) == [1]
