"""An NTAG213, 215 or 216 as a reader sees it: its memory, and its answer to each command. Pure; for the emulator.

After the data sheet (NXP, NTAG213/215/216, rev. 3.2). Not there: lock bits that lock, the counter, the mirror, the
originality signature.
"""

from __future__ import annotations

from typing import Final

from reader.chips import ntag21x

NAK: Final = b"\x00"
"""Invalid argument. A chip that says it listens no more until it is polled again."""
CASCADE_TAG: Final = 0x88
FIRST_WRITABLE: Final = 2
ONE_WAY: Final = range(2, 4)
"""Pages of lock bits and capability container: bits that are set stay set."""


def factory_memory(layout: ntag21x.NtagLayout, uid: bytes, ndef_size: int) -> bytes:
    """What is on a new chip: its serial number, an empty NDEF message (`ndef_size` units of 8 bytes), no password."""
    check, check_again = CASCADE_TAG ^ uid[0] ^ uid[1] ^ uid[2], uid[3] ^ uid[4] ^ uid[5] ^ uid[6]
    head = uid[:3] + bytes([check]) + uid[3:] + bytes([check_again, 0x48, 0, 0, 0xE1, 0x10, ndef_size, 0])
    head += bytes.fromhex("0300fe00")
    config = bytes([0x04, 0, 0, 0xFF, 0, 0x05, 0, 0]) + b"\xff" * 4 + bytes(4)
    return head.ljust(layout.config * ntag21x.PAGE_BYTES, b"\x00") + config


def slots_of(layout: ntag21x.NtagLayout, memory: bytes) -> tuple[bytes, ...]:
    """Both slots, 24 bytes each."""
    first = layout.first * ntag21x.PAGE_BYTES
    return tuple(memory[first + at * ntag21x.SLOT_BYTES :][: ntag21x.SLOT_BYTES] for at in range(ntag21x.SLOTS))


class PagedChip:
    """One activation. :meth:`answer` gives what is said, and where which bytes are programmed before that is said."""

    def __init__(self, layout: ntag21x.NtagLayout) -> None:
        self._layout = layout
        self._version = next(version for version, known in ntag21x.VERSIONS.items() if known == layout)
        self._is_authenticated = False

    def answer(self, command: bytes, memory: bytes) -> tuple[bytes, int, bytes]:
        """Judge one command against the memory as it is; whatever the bytes are, there is an answer."""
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
                at = page * ntag21x.PAGE_BYTES
                old = memory[at : at + ntag21x.PAGE_BYTES] if page in ONE_WAY else bytes(ntag21x.PAGE_BYTES)
                return ntag21x.ACK, at, bytes(one | other for one, other in zip(old, data, strict=True))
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
        """Password and answer read as zeros."""
        return memory[: (self._layout.config + ntag21x.PASSWORD_AT) * ntag21x.PAGE_BYTES] + bytes(
            2 * ntag21x.PAGE_BYTES
        )
