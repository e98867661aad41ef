"""What differs between PC/SC readers: slot names, the wrapping of NTAG21x commands, and the buzzer. No I/O of its own.

ISO-DEP APDUs pass through every reader unchanged. docs/spec/chips.md says what is known about each model.
"""

import re
from collections.abc import Callable, Sequence
from typing import Final

from mesh.messages import _
from reader.chips.ntag21x import ACK, READ, WRITE
from reader.chips.profile import ChipLost, ChipRefused, NoReaderDevice

type Exchange = Callable[[bytes], bytes]

OK: Final = b"\x90\x00"
GET_UID: Final = bytes.fromhex("ffca000000")
VIRTUAL_READER: Final = "Virtual PCD"

START_SESSION: Final = bytes.fromhex("ffc20000028100")
SELECT_LAYER_3: Final = bytes.fromhex("ffc20002048f020003")
END_SESSION: Final = bytes.fromhex("ffc20000028200")
_TRANSPARENT_EXCHANGE: Final = bytes.fromhex("ffc20001")
_TRANSCEIVE, _RESPONSE_STATUS, _RESPONSE_DATA, _ERROR_STATUS = 0x95, 0x96, 0x97, 0xC0
"""Tags of PC/SC part 3, supplement 2."""
_NO_RESPONSE: Final = bytes.fromhex("6401")
_DIRECT_TRANSMIT: Final = bytes.fromhex("ff000000")
_IN_COMMUNICATE_THRU: Final = bytes.fromhex("d442")
_COMMUNICATED: Final = bytes.fromhex("d54300")
_TIMED_OUT: Final = bytes.fromhex("d543019000")
_CRC_ERROR: Final = bytes.fromhex("d543029000")
"""What an ACR122U makes of a 4-bit response, which has no CRC."""
_NAK: Final = b"\x00"

_BEHAVIOUR: Final = bytes.fromhex("e0000021")
_BEHAVIOUR_RESPONSE: Final = bytes.fromhex("e100000001")
_CARD_EVENT_BEEPS: Final = 0x18
_ACR122_SILENCE: Final = bytes.fromhex("ff00520000")

_STORAGE_CARD_ATR: Final = bytes.fromhex("3b8f8001804f0ca000000306")
_ULTRALIGHT_FAMILY: Final = bytes.fromhex("030003")
"""Standard and card name in the ATR of every NTAG21x."""
_CONTACT_SLOT: Final = re.compile(r"\b(SAM|ICC)\b", re.IGNORECASE)
_CONTACTLESS: Final = re.compile(
    rf"\b(PICC|CL|NFC|contactless|FeliCa|PaSoRi|ACR122U?|{VIRTUAL_READER})\b", re.IGNORECASE
)
_SUPPORTED: Final = re.compile(r"\b(ACR\d+|RC-S300|PaSoRi)", re.IGNORECASE)
_BLIND: Final = re.compile(r"\bBroadcom\b")
"""The contactless slot that is built into many Dell laptops is listed under Linux, but sees no chips."""
_SLOT_NUMBER: Final = re.compile(r"(?<= [0-9A-F]{2}) [0-9A-F]{2}$")


def choose_reader(names: Sequence[str], wanted: str) -> str:
    """Return the only reader whose name contains `wanted` or, if that is empty, the only contactless one.

    A supported model is preferred to other contactless slots, which may be built into the computer.

    Raises :class:`NoReaderDevice` rather than guess: another reader may belong to another register.
    """
    if not names:
        raise NoReaderDevice(
            "no NFC reader found by pcscd: plug it in. If it is plugged in, libccid may be too old for this model"
        )
    usable = [name for name in names if not _CONTACT_SLOT.search(name)]
    if wanted:
        matches = [name for name in usable if wanted.lower() in name.lower()]
    else:
        contactless = [name for name in usable if _CONTACTLESS.search(name) and not _BLIND.search(name)]
        matches = list(filter(_SUPPORTED.search, contactless)) or contactless
    first_slots = {_SLOT_NUMBER.sub("", name): name for name in sorted(matches, reverse=True)}
    if len(first_slots) == 1:
        return first_slots.popitem()[1]
    if matches:
        problem = "several NFC readers match" if wanted else "several NFC readers are connected"
    else:
        problem = f"no NFC reader matches '{wanted}'" if wanted else "no NFC reader was recognised"
    choices = " or ".join(f"--device 'pcsc:{name}'" for name in sorted(first_slots.values()) or usable)
    raise NoReaderDevice(f"{problem}: choose one with {choices}" if choices else f"{problem}: plug it in")


def is_type_2(atr: bytes) -> bool:
    """Distinguish NTAG21x from ISO-DEP by the ATR (PC/SC part 3). Raises :class:`ChipRefused` for anything else."""
    if atr.startswith(_STORAGE_CARD_ATR + _ULTRALIGHT_FAMILY):
        return True
    if atr.startswith(_STORAGE_CARD_ATR) or atr[2:4] != b"\x80\x01":
        raise ChipRefused(_("this is not an event wristband"))
    return False


class Type2Session:
    """Exchanges NTAG21x frames through a reader: by direct transmit on an ACR122U, else in a transparent session."""

    def __init__(self, reader: str, transmit: Exchange) -> None:
        self._transmit, self._is_acr122 = transmit, "ACR122" in reader
        self.last_wrapped: list[tuple[bytes, bytes]] = []

    def start(self) -> None:
        if self._is_acr122:
            return
        if not self._transmit(START_SESSION).endswith(OK):
            raise ChipRefused(_("this NFC reader does not support NTAG21x wristbands"))
        if not _succeeded(_parse_objects(self._transmit(SELECT_LAYER_3))):
            raise ChipLost(_("the wristband was removed too early"))

    def end(self) -> None:
        """Let the reader resume its own polling, without which it would not notice the removal."""
        if not self._is_acr122:
            self._transmit(END_SESSION)

    def transceive(self, command: bytes) -> bytes:
        self.last_wrapped = []
        response = self._exchange(command)
        if response is None and command[0] == WRITE:
            # A reader may report a 4-bit ACK or NAK as an error. After a NAK the chip ignores this READ.
            pages = self._exchange(bytes([READ, 0])) or b""
            return ACK if len(pages) > 1 else _NAK
        if not response:  # Silence is never an ACK: a chip that missed the command would answer that READ too.
            raise ChipLost(_("the wristband was removed too early"))
        return bytes([response[0] & 0x0F]) if len(response) == 1 else response

    def _send(self, request: bytes) -> bytes:
        response = self._transmit(request)
        self.last_wrapped.append((request, response))
        return response

    def _exchange(self, command: bytes) -> bytes | None:
        """Return the chip's response: empty for silence, and None if the reader cannot vouch for what it received."""
        if self._is_acr122:
            response = self._send(_DIRECT_TRANSMIT + _with_length(_IN_COMMUNICATE_THRU + command))
            if response == _TIMED_OUT:
                return b""
            if response == _CRC_ERROR and command[0] != WRITE:
                return _NAK
            is_valid = response.startswith(_COMMUNICATED) and response.endswith(OK)
            return (response[len(_COMMUNICATED) : -2] or None) if is_valid else None
        request = _TRANSPARENT_EXCHANGE + _with_length(bytes([_TRANSCEIVE]) + _with_length(command))
        objects = _parse_objects(self._send(request))
        if objects.get(_ERROR_STATUS, b"")[1:] == _NO_RESPONSE:
            return b""
        data = objects.get(_RESPONSE_DATA, b"")
        is_corrupt = len(data) > 1 and any(objects.get(_RESPONSE_STATUS, b"")[:1])  # ACK and NAK have no CRC.
        return data if data and _succeeded(objects) and not is_corrupt else None


def has_buzzer(reader: str) -> bool:
    return any(model in reader for model in ("ACR122", "ACR1252", "ACR1552"))


def silence_buzzer(reader: str, escape: Exchange) -> bool:
    """Turn off an ACS reader's beep on detection, at which guests would pull away. Return True if it is off."""
    if "ACR122" in reader:
        return escape(_ACR122_SILENCE)[:1] == OK[:1]
    response = escape(_BEHAVIOUR + b"\x00")
    if response[:-1] == _BEHAVIOUR_RESPONSE and response[-1] & _CARD_EVENT_BEEPS:
        # The reader may store this setting in flash memory, so it is written only when it has to change.
        response = escape(_BEHAVIOUR + bytes([1, response[-1] & ~_CARD_EVENT_BEEPS]))
    return response[:-1] == _BEHAVIOUR_RESPONSE and not response[-1] & _CARD_EVENT_BEEPS


def _with_length(data: bytes) -> bytes:
    return bytes([len(data)]) + data


def _succeeded(objects: dict[int, bytes]) -> bool:
    """A failed exchange still ends in 9000: its status is in a data object."""
    return objects.get(_ERROR_STATUS, b"")[1:] == OK


def _parse_objects(response: bytes) -> dict[int, bytes]:
    """Return a response's BER-TLV data objects by tag, or none if it is malformed or reports an error."""
    objects, rest = {}, response[:-2] if response.endswith(OK) else b""
    while rest:
        start = 2 + (rest[1] & 0x7F if len(rest) > 1 and rest[1] & 0x80 else 0)
        end = start + int.from_bytes(rest[2:start] or rest[1:2], "big")
        if end > len(rest):
            return {}
        objects[rest[0]], rest = rest[start:end], rest[end:]
    return objects
