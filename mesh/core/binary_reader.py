"""Reads the bytes and LEB128 numbers of Automerge's format, for the library's documents and the venue configuration."""

from typing import Final

_NUMBER_BYTES_MAX: Final = 10
_ENDS_EARLY: Final = "the change ends too early"


class Reader:
    """A position in bytes. Malformed input raises ValueError, whose message a ledger may store.

    Args:
        allow_padding: Also accept a number that is not in its shortest encoding.
    """

    __slots__ = ("_allow_padding", "_data", "offset")

    def __init__(self, data: bytes, offset: int = 0, *, allow_padding: bool = False) -> None:
        self._data = data
        self.offset = offset
        self._allow_padding = allow_padding

    def remaining(self) -> int:
        return len(self._data) - self.offset

    def take(self, size: int) -> bytes:
        start = self.offset
        if start + size > len(self._data):
            raise ValueError(_ENDS_EARLY)
        self.offset += size
        return self._data[start : self.offset]

    def sized(self) -> bytes:
        """Read a length, and that many bytes."""
        return self.take(self.number())

    def number(self, *, signed: bool = False) -> int:
        try:
            byte = self._data[self.offset]
        except IndexError:
            raise ValueError(_ENDS_EARLY) from None
        if byte & 0x80:
            return self._long_number(signed=signed)
        self.offset += 1
        return byte - 0x80 if signed and byte & 0x40 else byte

    def _long_number(self, *, signed: bool) -> int:
        number = 0
        previous = 0
        for index in range(_NUMBER_BYTES_MAX):
            (byte,) = self.take(1)
            number |= (byte & 0x7F) << 7 * index
            if not byte & 0x80:
                padding = 0x7F if signed and previous & 0x40 else 0
                if byte == padding and not self._allow_padding:
                    raise ValueError("a number is padded")
                return number - (0x80 << 7 * index) if signed and byte & 0x40 else number
            previous = byte
        raise ValueError("a number longer than ten bytes")
