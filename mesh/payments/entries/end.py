"""END: a reader's final entry at a clean shutdown. UNFINISHED_DEPOSITS precedes it for each torn refund.

::

    body       = [money, [unfinished, ...]]
    money      = [log_id(16), seq, id(32)] or null
    unfinished = [tap_id(16), operation, amount_minor, card(8)]
    deposits   = [tap_id(16), deposits_minor, ...]
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.chain import KnownHead, parse_known_head
from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Operation
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, UNFINISHED_PER_END_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition, show_head
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES


class BadEnd(PeerError):
    """Malformed END entry body."""


@dataclass(frozen=True, slots=True)
class UnfinishedTap:
    """An interrupted tap whose wristband (`card`) was never presented again."""

    tap_id: bytes
    operation: Operation
    amount_minor: int
    card: bytes
    deposits_minor: int | None = field(default=None, compare=False)
    """For a refund, what an UNFINISHED_DEPOSITS entry states. It is no part of the END body."""

    def as_value(self) -> Value:
        return [self.tap_id, int(self.operation), self.amount_minor, self.card]


class UnfinishedDeposits(NamedTuple):
    """The deposits that a torn refund's order returns, less those that it charges. The rest of the tap is for goods."""

    tap_id: bytes
    deposits_minor: int

    def encode(self) -> bytes:
        return encode([self.tap_id, self.deposits_minor])


class EndBody(Struct, frozen=True):
    money: KnownHead | None
    """The head of this process's money log; None if nothing was sold."""
    unfinished: tuple[UnfinishedTap, ...]

    def encode(self) -> bytes:
        money = None if self.money is None else self.money.as_value()
        return encode([money, [tap.as_value() for tap in self.unfinished]])


def end_bodies(money: KnownHead | None, unfinished: Sequence[UnfinishedTap]) -> list[EndBody]:
    """Split the unfinished taps over as many END bodies as needed, and at least one."""
    starts = range(0, max(1, len(unfinished)), UNFINISHED_PER_END_MAX)
    return [EndBody(money, tuple(unfinished[start : start + UNFINISHED_PER_END_MAX])) for start in starts]


def deposit_bodies(taps: Sequence[UnfinishedTap]) -> list[UnfinishedDeposits]:
    return [UnfinishedDeposits(tap.tap_id, tap.deposits_minor) for tap in taps if tap.deposits_minor is not None]


def decode_deposits(body: bytes) -> UnfinishedDeposits:
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(tap_id), amount, *_] if is_int_in(amount, -AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX):
            return UnfinishedDeposits(tap_id, amount)
        case _:
            raise BadEnd("an UNFINISHED_DEPOSITS body must be [tap_id, deposits_minor]")


def decode_end(body: bytes) -> EndBody:
    """Decode and validate an END body, or raise :class:`BadEnd` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [money, list(taps)] if len(taps) <= UNFINISHED_PER_END_MAX:
            return EndBody(None if money is None else parse_known_head(money), tuple(map(parse_unfinished_tap, taps)))
        case _:
            raise BadEnd(f"an END body must be [money, taps], with at most {UNFINISHED_PER_END_MAX} taps")


def parse_unfinished_tap(value: Value) -> UnfinishedTap:
    match value:
        case [bytes(tap_id), operation, amount, bytes(card)] if (
            len(tap_id) == TAP_ID_BYTES
            and len(card) == WRISTBAND_ID_BYTES
            and is_int_in(operation, 0, max(Operation))
            and is_int_in(amount, 0, AMOUNT_MINOR_MAX)
        ):
            return UnfinishedTap(tap_id, Operation(operation), amount, card)
        case _:
            raise BadEnd("an unfinished tap must be [tap_id(16), operation, amount, card(8)]")


def show_unfinished_tap(tap: UnfinishedTap) -> dict[str, DisplayValue]:
    return {
        "tap": tap.tap_id.hex(),
        "operation": tap.operation.name,
        "amount_minor": tap.amount_minor,
        "card": tap.card.hex(),
    }


def _show(end: EndBody) -> dict[str, DisplayValue]:
    return {
        "money": None if end.money is None else show_head(end.money),
        "unfinished": [show_unfinished_tap(tap) for tap in end.unfinished],
    }


def _show_deposits(stated: UnfinishedDeposits) -> dict[str, DisplayValue]:
    return {"tap": stated.tap_id.hex(), "deposits_minor": stated.deposits_minor}


END: Final = EntryDefinition(Kind.END, Lane.CONTROL, decode_end, _show, SELLING)
UNFINISHED_DEPOSITS: Final = EntryDefinition(
    Kind.UNFINISHED_DEPOSITS, Lane.CONTROL, decode_deposits, _show_deposits, SELLING
)
