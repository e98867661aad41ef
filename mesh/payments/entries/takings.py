"""TAKINGS: the treasurer states the money that really arrived (docs/spec/journal.md). No balance depends on it.

::

    body = [[] or [serial, night], time_ms, [cash, card], [recorded_cash, recorded_card]]
"""

from dataclasses import dataclass
from typing import Final, NamedTuple

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, NIGHTS_MAX, TIME_MS_MAX, TOTAL_MINOR_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in


class TillNight(NamedTuple):
    serial: int
    night: int


class CashAndCard(NamedTuple):
    """An amount is negative if more was paid out than taken."""

    cash_minor: int
    card_minor: int = 0


@dataclass(frozen=True, slots=True)
class ReceivedTakings:
    till: TillNight | None
    """A trader's lost till, or None for all the organiser's registers in the whole event."""
    time_ms: int
    received: CashAndCard
    recorded: CashAndCard
    """What the logs showed at that time. Once they show something else, `received` may be out of date."""

    def encode(self) -> bytes:
        amounts: list[Value] = [[pair.cash_minor, pair.card_minor] for pair in (self.received, self.recorded)]
        return encode([encode_till(self.till), self.time_ms, *amounts])


def decode_takings(body: bytes) -> ReceivedTakings:
    """Decode and validate a TAKINGS body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [till, time_ms, received, recorded] if is_int_in(time_ms, 0, TIME_MS_MAX):
            return ReceivedTakings(parse_till(till), time_ms, _parse_amounts(received), _parse_amounts(recorded))
    raise PeerError("a TAKINGS body must be [till, time_ms, received, recorded]")


def encode_till(till: TillNight | None) -> list[Value]:
    return [] if till is None else [encode_serial(till.serial), till.night]


def show_till(till: TillNight | None) -> DisplayValue:
    return None if till is None else {"serial": str(till.serial), "night": till.night}


def parse_till(value: Value) -> TillNight | None:
    match value:
        case []:
            return None
        case [serial, night] if is_encoded_serial(serial) and is_int_in(night, 1, NIGHTS_MAX):
            return TillNight(int.from_bytes(serial, "big"), night)
    raise PeerError("the till of takings must be [] or [serial, night]")


def _parse_amounts(value: Value) -> CashAndCard:
    limit = TOTAL_MINOR_MAX
    match value:
        case [cash, card] if is_int_in(cash, -limit, limit) and is_int_in(card, -limit, limit):
            return CashAndCard(cash, card)
    raise PeerError("the amounts of takings must be [cash, card]")


def _show(takings: ReceivedTakings) -> dict[str, DisplayValue]:
    return {
        "till": show_till(takings.till),
        "time_ms": takings.time_ms,
        "cash_minor": takings.received.cash_minor,
        "card_minor": takings.received.card_minor,
        "recorded_cash_minor": takings.recorded.cash_minor,
        "recorded_card_minor": takings.recorded.card_minor,
    }


TAKINGS: Final = EntryDefinition(Kind.TAKINGS, Lane.CONTROL, decode_takings, _show, MANAGERS)
