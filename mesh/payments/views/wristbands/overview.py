"""One fast pass over all wristbands, which finds the few whose accounts have to be computed.

A wristband is *plain* if all its taps are valid, and their sum covers its bank payouts and expiry. It has no loss and
nothing in suspense. Its history has a gap if its newest record disagrees with the number or sum of its taps.
"""

import struct
from collections.abc import Callable, Collection, Mapping
from functools import lru_cache
from itertools import compress
from typing import Any, Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.core.tables import Tables
from mesh.payments.entries.transaction import BLANK, CREDITS, is_premature
from mesh.payments.views.wristbands.packed_transactions import CONSUMED_AT, PACKED, contains_field
from mesh.payments.views.wristbands.state import WristbandState
from mesh.replication.trust import TrustView

_FIELDS: Final = "16x 16s 24x i 14x Q 37x"
"""The tap id and amount in `PACKED`, and the written record's seq and balance as one number."""
assert struct.calcsize(">" + _FIELDS) == PACKED.size
_OPERATIONS: Final = slice(60, None, PACKED.size)
_IS_CREDIT: Final = bytes(operation in CREDITS for operation in range(256))
_INDEPENDENT: Final = bytes(set(Operation) - {Operation.VOID, Operation.REISSUE})
"""The operations whose validity depends on no other tap."""
_SALE, _VOID = int(Operation.SALE), int(Operation.VOID)


class WristbandOverview(NamedTuple):
    plain_minor: int
    """The sum of the balances of the plain wristbands."""
    plain_with_gaps: list[bytes]
    others: list[bytes]
    """The wristbands that are not plain."""
    plain_not_emptied: set[bytes]
    """The plain wristbands in `deducted` that still have a balance."""
    selected_minor: dict[bytes, int]
    """The sums of the taps of the plain wristbands that have no gap, and only the `selected` operations."""


def scan_wristbands(
    tables: Tables, trust: TrustView, deducted: Mapping[bytes, int], rules: int, selected: Collection[Operation] = ()
) -> WristbandOverview:
    """Scan the state of the `WristbandsView` that uses these tables. All of its logs must be open.

    `deducted` has the sums of the bank payouts, donations and expiries, by wristband id.
    """
    state = WristbandState(tables)
    flagged = {*state.claims, *state.candidates}
    aborted = set(state.aborts_by_tap)
    doubtful = {
        number: log_id
        for log_id, number in state.log_numbers.items()
        if trust.is_revoked(log_id) or trust.contested_from(log_id) is not None
    }
    premature = {operation for operation in Operation if is_premature(operation, rules)}
    plain_minor, with_gaps, others, not_emptied = 0, [], [], set()
    selected_operations, selected_minor = bytes(selected), {}
    for card, packed in state.packed.scan():
        operations = packed[_OPERATIONS]
        fields = _unpacker(len(operations))(packed)
        amounts = fields[1::3]
        # Credits less debits, since the sum of all amounts is credits plus debits.
        balance_minor = 2 * sum(compress(amounts, operations.translate(_IS_CREDIT))) - sum(amounts)
        deducted_minor = deducted.get(card, 0)
        if (
            balance_minor >= deducted_minor
            and card not in flagged
            and aborted.isdisjoint(fields[::3])
            and (not premature or premature.isdisjoint(operations))
            and (not operations.translate(None, _INDEPENDENT) or _has_only_valid_voids(packed, state))
            and (not doubtful or _is_trusted(packed, doubtful, trust))
        ):
            plain_minor += balance_minor - deducted_minor
            if card in deducted and balance_minor > deducted_minor:
                not_emptied.add(card)
            if divmod(max(fields[2::3]), 1 << 32) != (len(operations), balance_minor):
                with_gaps.append(card)
            elif not operations.translate(None, selected_operations) and contains_field(packed, CONSUMED_AT, BLANK):
                selected_minor[card] = balance_minor
        else:
            others.append(card)
    others += sorted({card for card in (*deducted, *state.claims) if card not in state.packed})
    return WristbandOverview(plain_minor, with_gaps, others, not_emptied, selected_minor)


@lru_cache(maxsize=64)
def _unpacker(count: int) -> Callable[[bytes], tuple[Any, ...]]:
    return struct.Struct(">" + _FIELDS * count).unpack


def _has_only_valid_voids(packed: bytes, state: WristbandState) -> bool:
    """Return True if there is no reissue, and each void is the only one of an earlier sale in its log, and fits it."""
    sales: dict[tuple[int, bytes], int] = {}
    for _, tap_id, entry_id, log, _, amount_minor, operation, *_ in PACKED.iter_unpack(packed):
        if operation == _SALE:
            sales[log, tap_id] = amount_minor
        elif operation not in _INDEPENDENT and (
            operation != _VOID or amount_minor > sales.pop((log, state.voided[entry_id]), -1)
        ):
            return False
    return True


def _is_trusted(packed: bytes, doubtful: dict[int, bytes], trust: TrustView) -> bool:
    return all(
        log not in doubtful or trust.counts(doubtful[log], seq, entry_id)
        for _, _, entry_id, log, seq, *_ in PACKED.iter_unpack(packed)
    )
