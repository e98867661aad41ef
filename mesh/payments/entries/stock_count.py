"""STOCK_COUNT: what staff found at bars, and what the office knew at that moment. Recorded by a manager.

::

    body = [time_ms, [[bar, product, quantity], ...], [[register, bar], ...], [mark, ...], [digest(8), ...], ...]
    mark = [serial, now_ms, log_id, seq, last_ms]

:mod:`mesh.payments.views.lists.stock_counts` places sales before or after a count.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name, folded_name
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, ENTRY_SEQ_MAX, STOCK_NUMBER_MAX, STOCK_ROWS_MAX, TIME_MS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in


class DeviceMark(NamedTuple):
    """How far a register or an office had got at the moment of a count. Times are by that device's clock."""

    now_ms: int
    log_id: bytes = b""
    """Its newest money log that the counting office held, if any, with the seq and time of the last entry."""
    seq: int = 0
    last_ms: int = 0


class StockCount(Struct, frozen=True, eq=False):
    time_ms: int
    """Later than that of every count which the office knew."""
    numbers: Mapping[tuple[str, int], int]
    """The quantities found, by bar name and product number."""
    members: Mapping[str, str]
    """The bar of each register whose own stock the count covers."""
    marks: Mapping[int, DeviceMark]
    """By serial."""
    deliveries: frozenset[bytes]
    """The digests of the deliveries that the office knew."""

    def covered(self, bar: str, product: int) -> set[str]:
        """Return the case-folded names of the registers whose stock a bar's row includes."""
        members = {folded_name(name) for name, at in self.members.items() if folded_name(at) == folded_name(bar)}
        return members.difference(folded_name(place) for place, number in self.numbers if number == product)

    def encode(self) -> bytes:
        rows: list[Value] = [[*key, quantity] for key, quantity in sorted(self.numbers.items())]
        members: list[Value] = [[register, bar] for register, bar in sorted(self.members.items())]
        marks: list[Value] = [[encode_serial(serial), *mark] for serial, mark in sorted(self.marks.items())]
        return encode([self.time_ms, rows, members, marks, sorted(self.deliveries)])


def decode_count(body: bytes) -> StockCount:
    """Decode and validate a STOCK_COUNT body, or raise `PeerError`. Further fields are ignored."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [time_ms, list(rows), list(members), list(marks), list(digests), *_] if (
            is_int_in(time_ms, 0, TIME_MS_MAX) and 1 <= len(rows) <= STOCK_ROWS_MAX
        ):
            return StockCount(
                time_ms=time_ms,
                numbers=dict(map(_parse_row, rows)),
                members=dict(map(_parse_member, members)),
                marks=dict(map(_parse_mark, marks)),
                deliveries=frozenset(digest for digest in digests if isinstance(digest, bytes)),
            )
    raise PeerError("a STOCK_COUNT body must be [time_ms, rows, members, marks, deliveries]")


def _parse_row(value: Value) -> tuple[tuple[str, int], int]:
    match value:
        case [str(bar), product, quantity] if (
            check_device_name(bar) is None
            and is_int_in(product, 1, UINT32_MAX)
            and is_int_in(quantity, 0, STOCK_NUMBER_MAX)
        ):
            return (bar, product), quantity
    raise PeerError("a row of a stock count must be [bar, product, quantity]")


def _parse_member(value: Value) -> tuple[str, str]:
    match value:
        case [str(register), str(bar)] if check_device_name(register) is None and check_device_name(bar) is None:
            return register, bar
    raise PeerError("a member of a stock count must be [register, bar]")


def _parse_mark(value: Value) -> tuple[int, DeviceMark]:
    match value:
        case [serial, now_ms, bytes(log_id), seq, last_ms] if (
            is_encoded_serial(serial)
            and is_int_in(now_ms, 0, TIME_MS_MAX)
            and is_int_in(seq, 0, ENTRY_SEQ_MAX)
            and is_int_in(last_ms, 0, TIME_MS_MAX)
        ):
            return int.from_bytes(serial, "big"), DeviceMark(now_ms, log_id, seq, last_ms)
    raise PeerError("a mark of a stock count must be [serial, now_ms, log_id, seq, last_ms]")


def _show(count: StockCount) -> dict[str, DisplayValue]:
    rows: list[DisplayValue] = [
        {"bar": bar, "product": product, "number": quantity} for (bar, product), quantity in count.numbers.items()
    ]
    return {"counted_ms": count.time_ms, "rows": rows, "registers": sorted(count.members)}


STOCK_COUNT: Final = EntryDefinition(Kind.STOCK_COUNT, Lane.CONTROL, decode_count, _show, MANAGERS)
