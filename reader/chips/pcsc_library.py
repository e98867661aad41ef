"""A minimal ctypes binding of pcsc-lite's client library. pyscard has no Linux wheels.

The library waits for pcscd without a timeout, so calls run in a helper thread and are abandoned after
:data:`CALL_S_MAX`. A hung pcscd then stops wristband payments only, instead of the whole register.
"""

import ctypes
import threading
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import suppress
from ctypes import byref, c_char_p, c_long, c_ulong, create_string_buffer, sizeof
from dataclasses import dataclass
from enum import IntEnum
from functools import cache, partial
from queue import SimpleQueue
from typing import Final

LIBRARY: Final = "libpcsclite.so.1"
CALL_S_MAX: Final = 5.0

_SCOPE_SYSTEM: Final = 2
_SHARE_EXCLUSIVE: Final = 1
_SHARE_DIRECT: Final = 3
_PROTOCOL_ANY: Final = 3
_LEAVE_CARD: Final = 0
_RESET_CARD: Final = 1
_STATE_CHANGED: Final = 0x02
_STATE_GONE: Final = 0x04 | 0x08
"""SCARD_STATE_UNKNOWN or SCARD_STATE_UNAVAILABLE."""
_STATE_PRESENT: Final = 0x20
_CCID_ESCAPE: Final = 0x42000001
"""IOCTL_SMARTCARD_VENDOR_IFD_EXCHANGE of libccid."""
_NAMES_BYTES_MAX: Final = 16 * 128 + 1
_RESPONSE_BYTES_MAX: Final = 1024


class Code(IntEnum):
    """The results from pcsclite.h that callers distinguish."""

    UNKNOWN_READER = 0x80100009
    TIMEOUT = 0x8010000A
    SHARING_VIOLATION = 0x8010000B
    NO_SERVICE = 0x8010001D
    SERVICE_STOPPED = 0x8010001E
    NO_READERS = 0x8010002E
    SECURITY_VIOLATION = 0x8010006A


class PcscError(Exception):
    def __init__(self, code: int) -> None:
        super().__init__(f"PC/SC error {code:08X}")
        self.code = code


@dataclass(frozen=True, slots=True)
class SlotState:
    """The state of a reader's slot. The default differs from every real state."""

    flags: int = 0
    """SCARD_STATE bits. The upper half counts insertions and removals."""
    atr: bytes = b""

    @property
    def has_card(self) -> bool:
        return bool(self.flags & _STATE_PRESENT)

    @property
    def events(self) -> int:
        return self.flags >> 16


class _ReaderState(ctypes.Structure):
    # On Linux, DWORD is unsigned long.
    _fields_ = (
        ("reader", c_char_p),
        ("user_data", ctypes.c_void_p),
        ("current", c_ulong),
        ("event", c_ulong),
        ("atr_length", c_ulong),
        ("atr", ctypes.c_ubyte * 33),
    )


class _Library:
    """The loaded library and the thread that calls it."""

    def __init__(self) -> None:
        self._functions = ctypes.CDLL(LIBRARY)
        self._calls = SimpleQueue[tuple[Callable[[], int], Future[int]]]()
        self._abandoned: Future[int] | None = None
        # Unlike an executor's threads, a daemon thread does not delay the exit.
        threading.Thread(target=self._serve, name="pcsc", daemon=True).start()

    def _serve(self) -> None:
        while True:
            function, result = self._calls.get()
            result.set_result(function())

    def call(self, name: str, *arguments: object, is_cleanup: bool = False) -> None:
        """Call a function or raise :class:`PcscError`. While pcscd hangs, cleanup is queued and the rest fails."""
        is_hung = self._abandoned is not None and not self._abandoned.done()
        result = Future[int]()
        if is_cleanup or not is_hung:
            self._calls.put((partial(getattr(self._functions, name), *arguments), result))
        if is_hung:
            raise PcscError(Code.SERVICE_STOPPED)
        try:
            code = result.result(CALL_S_MAX) & 0xFFFFFFFF
        except TimeoutError:
            self._abandoned = result
            raise PcscError(Code.SERVICE_STOPPED) from None
        if code:
            raise PcscError(code)


@cache
def _library() -> _Library:
    return _Library()


class Context:
    """A connection to pcscd, which is unusable once pcscd has restarted. Raises `OSError` without the library."""

    def __init__(self) -> None:
        self._handle = c_long()
        _library().call("SCardEstablishContext", c_ulong(_SCOPE_SYSTEM), None, None, byref(self._handle))

    def reader_names(self) -> list[str]:
        names, size = create_string_buffer(_NAMES_BYTES_MAX), c_ulong(_NAMES_BYTES_MAX)
        try:
            _library().call("SCardListReaders", self._handle, None, names, byref(size))
        except PcscError as error:
            if error.code != Code.NO_READERS:
                raise
            return []
        return [name.decode(errors="surrogateescape") for name in names.raw[: size.value].split(b"\0") if name]

    def wait_for_change(self, reader: str, known: SlotState, timeout_ms: int) -> SlotState:
        """Return the slot's state as soon as it differs from `known`, or `known` after the timeout."""
        state = _ReaderState(reader=_encode(reader), current=known.flags)
        try:
            _library().call("SCardGetStatusChange", self._handle, c_ulong(timeout_ms), byref(state), c_ulong(1))
        except PcscError as error:
            if error.code != Code.TIMEOUT:
                raise
            return known
        if state.event & _STATE_GONE:
            raise PcscError(Code.UNKNOWN_READER)
        return SlotState(state.event & ~_STATE_CHANGED, bytes(state.atr[: state.atr_length]))

    def connect(self, reader: str) -> Connection:
        """Connect exclusively to the card in a slot."""
        return Connection(self._handle, reader, _SHARE_EXCLUSIVE, _PROTOCOL_ANY)

    def connect_directly(self, reader: str) -> Connection:
        """Connect to the reader itself, with or without a card."""
        return Connection(self._handle, reader, _SHARE_DIRECT, 0)

    def close(self) -> None:
        with suppress(PcscError):
            _library().call("SCardReleaseContext", self._handle, is_cleanup=True)


class Connection:
    def __init__(self, context: c_long, reader: str, share: int, protocols: int) -> None:
        self._handle, self._protocol = c_long(), c_ulong()
        self._mode = c_ulong(share), c_ulong(protocols)
        results = byref(self._handle), byref(self._protocol)
        _library().call("SCardConnect", context, _encode(reader), *self._mode, *results)

    def transmit(self, command: bytes) -> bytes:
        header = (c_ulong * 2)(self._protocol.value, 2 * sizeof(c_ulong))  # SCARD_IO_REQUEST
        response, size = create_string_buffer(_RESPONSE_BYTES_MAX), c_ulong(_RESPONSE_BYTES_MAX)
        sent = command, c_ulong(len(command))
        _library().call("SCardTransmit", self._handle, header, *sent, None, response, byref(size))
        return response.raw[: size.value]

    def escape(self, command: bytes) -> bytes:
        """Send a vendor's command to the reader."""
        response, size = create_string_buffer(_RESPONSE_BYTES_MAX), c_ulong()
        sent, received = (command, c_ulong(len(command))), (response, c_ulong(_RESPONSE_BYTES_MAX), byref(size))
        _library().call("SCardControl", self._handle, c_ulong(_CCID_ESCAPE), *sent, *received)
        return response.raw[: size.value]

    def reset(self) -> None:
        _library().call("SCardReconnect", self._handle, *self._mode, c_ulong(_RESET_CARD), byref(self._protocol))

    def close(self, *, reset: bool = False) -> None:
        with suppress(PcscError):
            _library().call("SCardDisconnect", self._handle, c_ulong(_RESET_CARD if reset else _LEAVE_CARD))


def _encode(reader: str) -> bytes:
    return reader.encode(errors="surrogateescape")
