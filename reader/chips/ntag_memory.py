"""Model of NTAG213, 215 and 216 memory and commands, for the emulator. No I/O.

Follows NXP's data sheet, rev. 3.2. Not modelled: lock bit enforcement, the counter, mirror and originality signature.
"""

from __future__ import annotations

from typing import Final

from reader.chips import ntag21x

NAK: Final = b"\x00"
"""Invalid argument. After sending it, a real chip ignores commands until it is polled again."""
CASCADE_TAG: Final = 0x88
FIRST_WRITABLE: Final = 2
ONE_WAY: Final = range(2, 4)
"""One-time programmable pages (lock bits and capability container), whose bits cannot be cleared."""


def factory_memory(layout: ntag21x.NtagLayout, uid: bytes, ndef_size: int) -> bytes:
    """Return a new chip's memory: uid, an empty NDEF area of `ndef_size` * 8 bytes, and no password protection."""
    bcc0, bcc1 = CASCADE_TAG ^ uid[0] ^ uid[1] ^ uid[2], uid[3] ^ uid[4] ^ uid[5] ^ uid[6]
    head = uid[:3] + bytes([bcc0]) + uid[3:] + bytes([bcc1, 0x48, 0, 0, 0xE1, 0x10, ndef_size, 0])
    head += bytes.fromhex("0300fe00")
    config = bytes([0x04, 0, 0, 0xFF, 0, 0x05, 0, 0]) + b"\xff" * 4 + bytes(4)
    return head.ljust(layout.config * ntag21x.PAGE_BYTES, b"\x00") + config


def slots_of(layout: ntag21x.NtagLayout, memory: bytes) -> tuple[bytes, ...]:
    """Both slots, 24 bytes each."""
    first = layout.first * ntag21x.PAGE_BYTES
    return tuple(memory[first + index * ntag21x.SLOT_BYTES :][: ntag21x.SLOT_BYTES] for index in range(ntag21x.SLOTS))


class PagedChip:
    """NTAG21x state during one activation."""

    def __init__(self, layout: ntag21x.NtagLayout) -> None:
        self._layout = layout
        self._version = next(version for version, known in ntag21x.VERSIONS.items() if known == layout)
        self._is_authenticated = False

    def answer(self, command: bytes, memory: bytes) -> tuple[bytes, int, bytes]:
        """Return (response, offset, bytes to program before responding) without modifying `memory`. Never raises."""
        last = self._layout.last
        match [*command]:
            case [code] if code == ntag21x.GET_VERSION:
                return self._version, 0, b""
            case [code, first] if code == ntag21x.READ and first <= last:
                return (self._readable(memory)[first * ntag21x.PAGE_BYTES :] + memory)[: 4 * ntag21x.PAGE_BYTES], 0, b""
            case [code, first, to] if code == ntag21x.FAST_READ and first <= to <= last:
                return self._readable(memory)[first * ntag21x.PAGE_BYTES : (to + 1) * ntag21x.PAGE_BYTES], 0, b""
            case [code, page, *data] if (
                code == ntag21x.WRITE and len(data) == ntag21x.PAGE_BYTES and self._may_write(page, memory)
            ):
                offset = page * ntag21x.PAGE_BYTES
                old = memory[offset : offset + ntag21x.PAGE_BYTES] if page in ONE_WAY else bytes(ntag21x.PAGE_BYTES)
                return (
                    ntag21x.ACK,
                    offset,
                    bytes(old_byte | new_byte for old_byte, new_byte in zip(old, data, strict=True)),
                )
            case [code, *password] if code == ntag21x.PWD_AUTH and bytes(password) == self._page(
                ntag21x.PASSWORD_AT, memory
            ):
                self._is_authenticated = True
                return self._page(ntag21x.ANSWER_AT, memory)[:2], 0, b""
            case _:
                self._is_authenticated = False
                return NAK, 0, b""

    def _may_write(self, page: int, memory: bytes) -> bool:
        is_open = self._is_authenticated or page < self._page(0, memory)[ntag21x.AUTH0]
        return FIRST_WRITABLE <= page <= self._layout.last and is_open

    def _page(self, above_config: int, memory: bytes) -> bytes:
        return memory[(self._layout.config + above_config) * ntag21x.PAGE_BYTES :][: ntag21x.PAGE_BYTES]

    def _readable(self, memory: bytes) -> bytes:
        """Return the memory with the write-only password and acknowledge pages zeroed."""
        return memory[: (self._layout.config + ntag21x.PASSWORD_AT) * ntag21x.PAGE_BYTES] + bytes(
            2 * ntag21x.PAGE_BYTES
        )
