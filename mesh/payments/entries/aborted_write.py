"""ABORTED_WRITE: the record and the amount of the torn tap that the next entry, an ABORT, cancels.

::

    body = [record(42), change_minor, ...]

An ABORT names only a hash, but the write may have reached a chip. The record has no signature or MAC, so that nobody
can write it to one. Unlike a SIGHTING, this entry does not say that any chip has it.
"""

from typing import Final, NamedTuple

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import SELLING, Kind, Lane
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import DisplayValue, EntryDefinition
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record


class AbortedWrite(NamedTuple):
    record: bytes
    change_minor: int
    """What the write adds to the chip's balance; negative for a debit."""

    def encode(self) -> bytes:
        return encode([self.record, self.change_minor])


def decode_aborted_write(body: bytes) -> AbortedWrite:
    """Decode and validate an ABORTED_WRITE body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [bytes(record), change_minor, *_] if is_int_in(change_minor, -AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX):
            if len(record) == RECORD_BYTES and decode_record(record).seq:
                return AbortedWrite(record, change_minor)
        case _:
            pass
    raise PeerError("an ABORTED_WRITE body must be [record(42), change_minor]")


def _show(write: AbortedWrite) -> dict[str, DisplayValue]:
    record = decode_record(write.record)
    return {"card": record.card.hex(), "seq": record.seq, "change_minor": write.change_minor}


ABORTED_WRITE: Final = EntryDefinition(Kind.ABORTED_WRITE, Lane.MONEY, decode_aborted_write, _show, SELLING)
