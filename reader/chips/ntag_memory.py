"""Model of NTAG213, 215 and 216 memory and commands, for the emulator. No I/O.

Follows NXP's data sheet, rev. 3.2. The configuration pages, the password included, take effect at the next
activation. Not modelled: the bits that freeze lock bits, the counter, the mirror and the originality signature.
"""

from typing import Final

from mesh.values import replace
from reader.chips import ntag21x
from reader.chips.hidden_state import FACTORY_STATE, HiddenState

NAK: Final = b"\x00"
"""Invalid argument. After sending it, a real chip ignores commands until it is polled again."""
NAK_ATTEMPTS_USED: Final = b"\x04"
CASCADE_TAG: Final = 0x88
FIRST_WRITABLE: Final = 2
ONE_WAY: Final = range(2, 4)
"""One-time programmable pages (lock bits and capability container), whose bits cannot be cleared."""


def factory_memory(layout: ntag21x.NtagLayout, uid: bytes, ndef_size: int) -> bytes:
    """Return a new chip's memory: uid, an empty NDEF area of `ndef_size` * 8 bytes, and no password protection."""
    bcc0, bcc1 = CASCADE_TAG ^ uid[0] ^ uid[1] ^ uid[2], uid[3] ^ uid[4] ^ uid[5] ^ uid[6]
    head = uid[:3] + bytes([bcc0]) + uid[3:] + bytes([bcc1, 0x48, 0, 0, 0xE1, 0x10, ndef_size, 0])
    head += bytes.fromhex("0300fe00")
    config = ntag21x.FACTORY_CONFIG + bytes([0, 0x05, 0, 0]) + ntag21x.FACTORY_PASSWORD + bytes(4)
    return head.ljust(layout.config * ntag21x.PAGE_BYTES, b"\x00") + config


def slots_of(layout: ntag21x.NtagLayout, memory: bytes) -> tuple[bytes, ...]:
    """Both slots, 24 bytes each."""
    first = layout.first * ntag21x.PAGE_BYTES
    return tuple(memory[first + index * ntag21x.SLOT_BYTES :][: ntag21x.SLOT_BYTES] for index in range(ntag21x.SLOTS))


class PagedChip:
    """NTAG21x state during one activation."""

    def __init__(self, layout: ntag21x.NtagLayout, state: HiddenState = FACTORY_STATE) -> None:
        self.state = state
        self._layout = layout
        self._version = next(version for version, known in ntag21x.VERSIONS.items() if known == layout)
        self._is_authenticated = False
        self._at_activation = b""

    def answer(self, command: bytes, memory: bytes) -> tuple[bytes, int, bytes]:
        """Return (response, offset, bytes to program before responding) without modifying `memory`. Never raises."""
        self._at_activation = self._at_activation or memory
        readable = self._readable(memory)
        pages = len(readable) // ntag21x.PAGE_BYTES
        match [*command]:
            case [code] if code == ntag21x.GET_VERSION:
                return self._version, 0, b""
            case [code, first] if code == ntag21x.READ and first < pages:
                return (readable[first * ntag21x.PAGE_BYTES :] + 4 * readable)[: 4 * ntag21x.PAGE_BYTES], 0, b""
            case [code, first, to] if code == ntag21x.FAST_READ and first <= to < pages:
                return readable[first * ntag21x.PAGE_BYTES : (to + 1) * ntag21x.PAGE_BYTES], 0, b""
            case [code, page, *data] if (
                code == ntag21x.WRITE and len(data) == ntag21x.PAGE_BYTES and self._may_write(page, memory)
            ):
                return ntag21x.ACK, page * ntag21x.PAGE_BYTES, self._programmed(page, bytes(data), memory)
            case [code, *password] if code == ntag21x.PWD_AUTH and len(password) == ntag21x.PAGE_BYTES:
                return self._authenticate(bytes(password)), 0, b""
            case _:
                self._is_authenticated = False
                return NAK, 0, b""

    def _authenticate(self, password: bytes) -> bytes:
        limit, failures = self._config(ntag21x.ACCESS_AT)[0] & ntag21x.AUTHLIM, self.state.password_failures
        if 0 < limit <= failures:
            return NAK_ATTEMPTS_USED
        self._is_authenticated = password == self._config(ntag21x.PASSWORD_AT)
        self.state = replace(self.state, password_failures=failures + 1 if limit and not self._is_authenticated else 0)
        return self._config(ntag21x.ANSWER_AT)[:2] if self._is_authenticated else NAK

    def _may_write(self, page: int, memory: bytes) -> bool:
        layout = self._layout
        if not FIRST_WRITABLE <= page <= layout.last:
            return False
        if page >= self._config(0)[ntag21x.AUTH0] and not self._is_authenticated:
            return False
        if page in {layout.config, layout.config + ntag21x.ACCESS_AT}:
            return not self._config(ntag21x.ACCESS_AT)[0] & ntag21x.CFGLCK
        if FIRST_WRITABLE < page < ntag21x.FIRST_DYNAMIC_PAGE:
            return not int.from_bytes(_page(memory, FIRST_WRITABLE)[2:], "little") >> page & 1
        return not layout.is_locked(page, _page(memory, layout.config - 1))

    def _programmed(self, page: int, data: bytes, memory: bytes) -> bytes:
        if page not in ONE_WAY and page != self._layout.config - 1:
            return data
        if page == FIRST_WRITABLE:
            data = bytes(2) + data[2:]  # The first two bytes belong to the serial number.
        return bytes(old | new for old, new in zip(_page(memory, page), data, strict=True))

    def _config(self, above_cfg0: int) -> bytes:
        return _page(self._at_activation, self._layout.config + above_cfg0)

    def _readable(self, memory: bytes) -> bytes:
        """Return the pages that may be read now, with the write-only password and acknowledge zeroed."""
        visible = memory[: (self._layout.config + ntag21x.PASSWORD_AT) * ntag21x.PAGE_BYTES].ljust(len(memory), b"\x00")
        if self._config(ntag21x.ACCESS_AT)[0] & ntag21x.PROT and not self._is_authenticated:
            return visible[: self._config(0)[ntag21x.AUTH0] * ntag21x.PAGE_BYTES]
        return visible


def _page(memory: bytes, number: int) -> bytes:
    return memory[number * ntag21x.PAGE_BYTES :][: ntag21x.PAGE_BYTES]
