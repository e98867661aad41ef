"""DEVICE_RETURN: a manager states that a revoked device is back and that nobody else has its keys, or withdraws that.

The body is ``[serial, number, is_back]``. The device stays revoked, and no balance depends on this entry.
"""

from typing import Final

from msgspec import Struct

from mesh.core.codec import decode_array, encode
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_int_in


class DeviceReturn(Struct, frozen=True):
    serial: int
    number: int
    """One more than that of the statement which this one supersedes."""
    is_back: bool

    def encode(self) -> bytes:
        return encode([encode_serial(self.serial), self.number, self.is_back])


def decode_device_return(body: bytes) -> DeviceReturn:
    """Decode and validate a DEVICE_RETURN body, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [serial, number, bool(is_back)] if is_encoded_serial(serial) and is_int_in(number, 1, UINT32_MAX):
            return DeviceReturn(int.from_bytes(serial, "big"), number, is_back)
        case _:
            raise PeerError("a DEVICE_RETURN body must be [serial, number, is_back]")


def _show(device_return: DeviceReturn) -> dict[str, DisplayValue]:
    return {"serial": str(device_return.serial), "number": device_return.number, "is_back": device_return.is_back}


DEVICE_RETURN: Final = EntryDefinition(Kind.DEVICE_RETURN, Lane.CONTROL, decode_device_return, _show, MANAGERS)
