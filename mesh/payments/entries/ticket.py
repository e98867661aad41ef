"""The entries about credit that was bought with a ticket (docs/spec/tickets.md).

::

    TICKET_LIST body = [number, is_withdrawal, rows, codes]   a row is ticket(16) and amount(4); a code, two ids
    TICKET_LOAD body = [ticket(16), start, amount, card(8), tap_id(16), written(16), write_seq]
    TICKET_ACK body  = [[list_id(8), overdrawn], ...]         overdrawn is a sequence of ticket(16)
"""

import struct
from collections.abc import Mapping
from itertools import starmap
from typing import Final, NamedTuple

from msgspec import Struct, field

from mesh.core.codec import Value, decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import MANAGERS, TILLS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_bytes_of, is_int_in
from mesh.payments.entries.tap_body import TAP_ID_BYTES
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.payments.formats.ticket_code import TICKET_ID_BYTES

LIST_ID_BYTES: Final = 8
"""A list is named by this prefix of its entry's id."""
_ROW: Final = struct.Struct(f">{TICKET_ID_BYTES}sI")
_CODE: Final = struct.Struct(f">{TICKET_ID_BYTES}s{TICKET_ID_BYTES}s")

type TicketAck = Mapping[bytes, frozenset[bytes]]
"""The lists that a till has, each with the tickets of which that till loaded more than the list leaves."""


class TicketList(Struct, frozen=True):
    """Some rows of an import. For each ticket, the highest `number` counts, and then the smallest amount."""

    number: int
    is_withdrawal: bool
    """True if the rows lower earlier amounts."""
    amounts: Mapping[bytes, int]
    """All the credit that each ticket has from now on, loaded or not."""
    codes: Mapping[bytes, bytes] = field(default_factory=dict)
    """By ticket, the hash of the code that it has from now on. The ticket stays named by that of its first code."""

    def encode(self) -> bytes:
        rows, codes = starmap(_ROW.pack, self.amounts.items()), starmap(_CODE.pack, self.codes.items())
        return encode([self.number, self.is_withdrawal, b"".join(rows), b"".join(codes)])


class CreditPart(NamedTuple):
    """A ticket, and the offset in its credit at which a top-up begins. It is the reference of that payment."""

    ticket: bytes
    start_minor: int

    def encode(self) -> bytes:
        return _ROW.pack(self.ticket, self.start_minor)


class TicketLoad(NamedTuple):
    """A till's statement that it is about to write a part of a ticket's credit to a wristband, or to void that."""

    ticket: bytes
    start_minor: int
    amount_minor: int
    """Negative for a void."""
    card: bytes
    tap_id: bytes
    written: bytes
    """The hash prefix of the record to write."""
    write_seq: int
    """That record's counter."""

    @property
    def part(self) -> range:
        """The minor units of the credit that it takes; none for a void."""
        return range(self.start_minor, self.start_minor + self.amount_minor)

    def encode(self) -> bytes:
        return encode(
            [self.ticket, self.start_minor, self.amount_minor, self.card, self.tap_id, self.written, self.write_seq]
        )


def is_credit_part(reference: bytes) -> bool:
    return len(reference) == _ROW.size


def decode_credit_part(reference: bytes) -> CreditPart:
    ticket, start_minor = _ROW.unpack(reference)
    return CreditPart(ticket=ticket, start_minor=start_minor)


def decode_ticket_list(body: bytes) -> TicketList:
    """Decode and validate a TICKET_LIST body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [number, bool(is_withdrawal), bytes(rows), bytes(pairs)] if (
            is_int_in(number, 1, UINT32_MAX) and len(rows) % _ROW.size == len(pairs) % _CODE.size == 0
        ):
            amounts, codes = dict[bytes, int](_ROW.iter_unpack(rows)), dict[bytes, bytes](_CODE.iter_unpack(pairs))
            are_unique = (len(amounts) * _ROW.size, len(codes) * _CODE.size) == (len(rows), len(pairs))
            if are_unique and (rows or pairs) and max(amounts.values(), default=0) <= AMOUNT_MINOR_MAX:
                return TicketList(number=number, is_withdrawal=is_withdrawal, amounts=amounts, codes=codes)
    raise PeerError("a TICKET_LIST body must be [number, is_withdrawal, rows, codes], with no ticket repeated")


def decode_ticket_load(body: bytes) -> TicketLoad:
    """Decode and validate a TICKET_LOAD body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [ticket, start, amount, card, tap_id, written, write_seq] if (
            is_bytes_of(ticket, TICKET_ID_BYTES)
            and is_int_in(start, 0, AMOUNT_MINOR_MAX)
            and is_int_in(amount, -AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX)
            and amount
            and is_bytes_of(card, WRISTBAND_ID_BYTES)
            and is_bytes_of(tap_id, TAP_ID_BYTES)
            and is_bytes_of(written, HASH_PREFIX_BYTES)
            and is_int_in(write_seq, 0, UINT32_MAX)
        ):
            return TicketLoad(
                ticket=ticket,
                start_minor=start,
                amount_minor=amount,
                card=card,
                tap_id=tap_id,
                written=written,
                write_seq=write_seq,
            )
        case _:
            raise PeerError("a TICKET_LOAD body must be [ticket, start, amount, card, tap_id, written, write_seq]")


def encode_ticket_ack(ack: TicketAck) -> bytes:
    return encode([[list_id, b"".join(sorted(tickets))] for list_id, tickets in sorted(ack.items())])


def decode_ticket_ack(body: bytes) -> TicketAck:
    """Decode and validate a TICKET_ACK body, or raise `PeerError`."""
    ack = dict(map(_parse_ack_row, decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX)))
    if encode_ticket_ack(ack) != body:
        raise PeerError("a TICKET_ACK's lists and tickets must be unique and in ascending order")
    return ack


def _parse_ack_row(row: Value) -> tuple[bytes, frozenset[bytes]]:
    match row:
        case [list_id, bytes(packed)] if is_bytes_of(list_id, LIST_ID_BYTES) and len(packed) % TICKET_ID_BYTES == 0:
            starts = range(0, len(packed), TICKET_ID_BYTES)
            return list_id, frozenset(packed[start : start + TICKET_ID_BYTES] for start in starts)
        case _:
            raise PeerError("a row of a TICKET_ACK body must be [list id(8), tickets(16 each)]")


def _show_list(listed: TicketList) -> dict[str, DisplayValue]:
    amounts: dict[str, DisplayValue] = {ticket.hex(): minor for ticket, minor in listed.amounts.items()}
    codes: dict[str, DisplayValue] = {ticket.hex(): code.hex() for ticket, code in listed.codes.items()}
    return {"number": listed.number, "is_withdrawal": listed.is_withdrawal, "amounts_minor": amounts, "codes": codes}


def _show_load(load: TicketLoad) -> dict[str, DisplayValue]:
    return {
        "ticket": load.ticket.hex(),
        "start_minor": load.start_minor,
        "amount_minor": load.amount_minor,
        "card": load.card.hex(),
        "tap_id": load.tap_id.hex(),
        "written": load.written.hex(),
        "write_seq": load.write_seq,
    }


def _show_ack(ack: TicketAck) -> dict[str, DisplayValue]:
    return {"lists": {list_id.hex(): sorted(map(bytes.hex, tickets)) for list_id, tickets in ack.items()}}


TICKET_LIST: Final = EntryDefinition(Kind.TICKET_LIST, Lane.CONTROL, decode_ticket_list, _show_list, MANAGERS)
TICKET_LOAD: Final = EntryDefinition(Kind.TICKET_LOAD, Lane.MONEY, decode_ticket_load, _show_load, TILLS)
TICKET_ACK: Final = EntryDefinition(Kind.TICKET_ACK, Lane.TELEMETRY, decode_ticket_ack, _show_ack, TILLS)
