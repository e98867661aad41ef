"""END: what a reader says last before it stops."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.chain import KnownHead, parse_known_head
from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane, Operation
from mesh.entries.definition import DisplayValue, EntryDefinition, show_head
from mesh.entries.tap_body import TAP_ID_BYTES
from mesh.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, UNFINISHED_PER_END_MAX


class BadEnd(PeerError):
    """The body of an END entry does not have its shape; the entry counts for nothing."""


@dataclass(frozen=True, slots=True)
class UnfinishedTap:
    """A tap whose wristband never came back."""

    tap_id: bytes
    operation: Operation
    amount_minor: int
    card: bytes


@dataclass(frozen=True, slots=True)
class EndBody:
    """The last word of one process start. What has no room in one entry is in another one of the same log."""

    money: KnownHead | None
    """Where the start's money log ends; `None` where nothing was sold."""
    unfinished: tuple[UnfinishedTap, ...]

    def encode(self) -> bytes:
        money = None if self.money is None else self.money.as_value()
        taps: list[Value] = [[tap.tap_id, int(tap.operation), tap.amount_minor, tap.card] for tap in self.unfinished]
        return encode([money, taps])


def decode_end(body: bytes) -> EndBody:
    """Parse an END body strictly, or raise :class:`BadEnd` or what reads its parts (all `PeerError`)."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [money, list(taps)] if len(taps) <= UNFINISHED_PER_END_MAX:
            return EndBody(None if money is None else parse_known_head(money), tuple(map(_parse_unfinished_tap, taps)))
        case _:
            raise BadEnd(f"an end's body is [money, taps], with {UNFINISHED_PER_END_MAX} taps at most")


def _parse_unfinished_tap(value: Value) -> UnfinishedTap:
    match value:
        case [bytes(tap_id), int(operation), int(amount), bytes(card)] if (
            len(tap_id) == TAP_ID_BYTES
            and len(card) == WRISTBAND_ID_BYTES
            and type(operation) is type(amount) is int  # a truth value would pass for one
            and 0 <= operation <= max(Operation)
            and 0 <= amount <= AMOUNT_MINOR_MAX
        ):
            return UnfinishedTap(tap_id, Operation(operation), amount, card)
        case _:
            raise BadEnd("an unfinished tap is [tap_id(16), operation, amount, card(8)]")


def _show(end: EndBody) -> dict[str, DisplayValue]:
    unfinished: list[DisplayValue] = [
        {
            "tap": tap.tap_id.hex(),
            "operation": tap.operation.name,
            "amount_minor": tap.amount_minor,
            "card": tap.card.hex(),
        }
        for tap in end.unfinished
    ]
    return {"money": None if end.money is None else show_head(end.money), "unfinished": unfinished}


END: Final = EntryDefinition(Kind.END, Lane.CONTROL, lambda body, root: decode_end(body), _show, SELLING)


def end_bodies(money: KnownHead | None, unfinished: Sequence[UnfinishedTap]) -> list[EndBody]:
    """As many bodies as it takes; one at least."""
    starts = range(0, max(1, len(unfinished)), UNFINISHED_PER_END_MAX)
    return [EndBody(money, tuple(unfinished[at : at + UNFINISHED_PER_END_MAX])) for at in starts]
