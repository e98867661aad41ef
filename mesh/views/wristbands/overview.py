"""One fast pass over all wristbands, which finds the few whose accounts have to be computed.

A wristband is *plain* if all its taps are valid, and its newest record agrees with their number and their sum. Its
balance is then that of the record, and it has no gap, no loss and nothing in suspense.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from functools import lru_cache
from operator import mul
from typing import Any, Final, NamedTuple

from mesh.core.kinds import Operation
from mesh.entries.transaction import CREDITS
from mesh.views.membership.trust import TrustView
from mesh.views.tables import Tables
from mesh.views.wristbands.packed_transactions import PACKED
from mesh.views.wristbands.state import WristbandState

_FIELDS: Final = "16x 16s 16x I 4x i B 13x Q 21x"
"""The tap id, log number, amount and operation in `PACKED`, and the written record's seq and balance as one number."""
assert struct.calcsize(">" + _FIELDS) == PACKED.size
_SIGNS: Final = {
    int(operation): 1 if operation in CREDITS else -1
    for operation in Operation
    if operation not in {Operation.VOID, Operation.REISSUE}
}
"""The operations whose validity depends on no other tap."""


class WristbandOverview(NamedTuple):
    plain_minor: int
    """The sum of the balances of the plain wristbands."""
    others: list[bytes]
    """The ids of the other wristbands, sorted."""


def scan_wristbands(tables: Tables, trust: TrustView) -> WristbandOverview:
    """Scan the state of the `WristbandsView` that uses these tables. All of its logs must be open."""
    state = WristbandState(tables)
    flagged, aborted = {*state.candidates, *state.claims}, set(state.aborts_by_tap)
    doubtful = {
        number: log_id
        for log_id, number in state.log_numbers.items()
        if trust.is_revoked(log_id) or trust.contested_from(log_id) is not None
    }
    plain_minor, others, sign_of = 0, [], _SIGNS.__getitem__
    for card, packed in state.packed.scan():
        count = len(packed) // PACKED.size
        fields = _unpacker(count)(packed)
        try:
            balance_minor = sum(map(mul, fields[2::5], map(sign_of, fields[3::5])))
        except KeyError:
            balance_minor = -1
        if (
            balance_minor >= 0
            and divmod(max(fields[4::5]), 1 << 32) == (count, balance_minor)
            and card not in flagged
            and aborted.isdisjoint(fields[::5])
            and (not doubtful or doubtful.keys().isdisjoint(fields[1::5]) or _is_trusted(packed, doubtful, trust))
        ):
            plain_minor += balance_minor
        else:
            others.append(card)
    return WristbandOverview(plain_minor, sorted(others))


@lru_cache(maxsize=64)
def _unpacker(count: int) -> Callable[[bytes], tuple[Any, ...]]:
    return struct.Struct(">" + _FIELDS * count).unpack


def _is_trusted(packed: bytes, doubtful: dict[int, bytes], trust: TrustView) -> bool:
    return all(
        log not in doubtful or trust.counts(doubtful[log], seq, entry_id)
        for _, _, entry_id, log, seq, *_ in PACKED.iter_unpack(packed)
    )
