"""An `Antenna` over PC/SC, for USB readers such as the ACR1252U.

The reader polls for chips by itself, and pcscd reports insertions and removals. This antenna connects exclusively to
each new chip and stays connected until it leaves. A chip that is activated a second time is reset first.
"""

import hashlib
import socket
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from typing import Final

from mesh.messages import _
from reader.chips.link import ChipLink, open_driver, stable_uid
from reader.chips.opening import setup_command
from reader.chips.pcsc_library import Code, Connection, Context, PcscError, SlotState
from reader.chips.pcsc_readers import (
    GET_UID,
    OK,
    VIRTUAL_READER,
    Type2Session,
    choose_reader,
    has_buzzer,
    is_type_2,
    silence_buzzer,
)
from reader.chips.profile import ChipLost, ChipProfile, DetectedChip, NoReaderDevice

POLL_MS: Final = 30
"""Longest wait for a chip in one poll, and thus the longest that a staff command waits."""
BUSY_POLLS_MAX: Final = 30
"""Desktops probe every new card briefly. A program that keeps it for longer than this is reported."""
_NO_RESPONSE: Final = b"\x63\x00"
"""The status with which a reader answers for a chip that is silent."""
_BEEPS: Final = (
    "the NFC reader beeps before a payment is written, so guests will pull away too early",
    "set ifdDriverOptions to 0x0001 in /etc/libccid_Info.plist, then run 'systemctl restart pcscd'",
)
NEEDS_LINUX: Final = "NFC readers on PC/SC, such as the ACR1252U, need Linux"
_VIRTUAL: Final = (
    "this is a virtual reader that accepts cards from the network",
    "use it for testing only, and remove the package vsmartcard-vpcd afterwards",
)


class PcscAntenna:
    """Implements `HardwareAntenna`. `wanted` is a part of the reader's name, or empty for the only NFC reader."""

    def __init__(self, wanted: str) -> None:
        self._state = SlotState()
        self._card: Connection | None = None
        self._session: Type2Session | None = None
        self._uid = b""
        self._is_activated = False
        self._busy_polls = BUSY_POLLS_MAX  # A card that is already there has been probed by now.
        with ExitStack() as resources:
            try:
                self._context = resources.enter_context(closing(Context()))
                self.model = choose_reader(self._context.reader_names(), wanted)
                resources.enter_context(_claim(self.model))
            except (OSError, PcscError, NoReaderDevice) as error:
                raise NoReaderDevice(_explain(error), is_opening=True) from error
            self.warnings = self._configure()
            self._resources = resources.pop_all()

    def _configure(self) -> tuple[tuple[str, str], ...]:
        if not has_buzzer(self.model):
            return (_VIRTUAL,) if VIRTUAL_READER in self.model else ()
        with suppress(PcscError), closing(self._context.connect_directly(self.model)) as reader:
            if silence_buzzer(self.model, reader.escape):
                return ()
        return (_BEEPS,)

    def poll(self, *, keep_field: bool = False) -> DetectedChip | None:
        self._end_session()
        self._refresh_state(POLL_MS if self._card is None else 0)
        if not self._state.has_card:
            self._busy_polls = 0
            return None
        began_us = time.monotonic_ns() // 1000
        if self._card is None and not self._connect_card():
            time.sleep(POLL_MS / 1000)
            return None
        return DetectedChip(self._uid, self._state.atr, began_us)

    def _refresh_state(self, timeout_ms: int) -> None:
        try:
            state = self._context.wait_for_change(self.model, self._state, timeout_ms)
        except PcscError as error:
            raise NoReaderDevice(_explain(error)) from error
        if not state.has_card or state.events != self._state.events:
            self._disconnect()
            self._is_activated = False
        self._state = state

    def _connect_card(self) -> bool:
        try:
            self._card, self._busy_polls = self._context.connect(self.model), 0
            self._uid = self._read_uid()
        except PcscError as error:
            self._busy_polls = self._busy_polls + 1 if error.code == Code.SHARING_VIOLATION else 0
            if error.code == Code.SECURITY_VIOLATION or self._busy_polls > BUSY_POLLS_MAX:
                raise NoReaderDevice(_explain(error)) from error
            return False
        except ChipLost:
            return False
        return True

    def _read_uid(self) -> bytes:
        response = self._transmit(GET_UID)
        return stable_uid(response[:-2]) if response.endswith(OK) else b""

    def activate(self, found: DetectedChip) -> ChipProfile:
        return open_driver(self.connect(found))

    def connect(self, found: DetectedChip) -> ChipLink:
        has_pages = is_type_2(found.target)
        if self._is_activated and not self._is_present(found):
            raise ChipLost(_("the wristband was removed too early"))
        self._is_activated = True
        if not has_pages:
            return ChipLink(found.uid, False, self._transmit, lambda: self._is_present(found))
        session = self._session = Type2Session(self.model, self._transmit)
        session.start()

        def reactivate() -> bool:
            if is_present := self._is_present(found):
                self._session = session
                session.start()
            return is_present

        return ChipLink(found.uid, True, session.transceive, reactivate, last_wrapped=lambda: session.last_wrapped)

    def _is_present(self, found: DetectedChip) -> bool:
        """Reset the chip, and check that it has not been replaced by another."""
        self._end_session()
        with suppress(ChipLost):
            with self._connected() as card:
                card.reset()
            if self._read_uid() == found.uid:
                return True
        self._disconnect()
        return False

    def _transmit(self, command: bytes) -> bytes:
        with self._connected() as card:
            response = card.transmit(command)
            # After a removal, pcscd may report success with no data.
            if len(response) < len(OK) or response == _NO_RESPONSE:
                raise PcscError(Code.TIMEOUT)
            return response

    @contextmanager
    def _connected(self) -> Iterator[Connection]:
        """Yield the connection. An error closes it and becomes `ChipLost`, or `NoReaderDevice` without a reader."""
        if self._card is None:
            raise ChipLost(_("the wristband was removed too early"))
        try:
            yield self._card
        except PcscError as error:
            self._disconnect()  # A reset of an absent chip can make pcscd overlook its return.
            self._refresh_state(0)
            raise ChipLost(_("the wristband was removed too early")) from error

    def _end_session(self) -> None:
        session, self._session = self._session, None
        if session is not None:
            with suppress(ChipLost, NoReaderDevice):  # The next call reports these again.
                session.end()

    def _disconnect(self, *, reset: bool = False) -> None:
        self._end_session()
        card, self._card = self._card, None
        if card is not None:
            card.close(reset=reset)

    def close(self) -> None:
        self._disconnect(reset=True)  # No other program may inherit an authenticated session.
        self._resources.close()


@contextmanager
def _claim(reader: str) -> Iterator[None]:
    """Reserve a reader with an abstract socket. pcscd would let two registers compete for each wristband."""
    if sys.platform != "linux":
        raise NoReaderDevice(NEEDS_LINUX)
    with socket.socket(socket.AF_UNIX) as claim:
        try:
            claim.bind(f"\0tapmesh-pcsc-{hashlib.sha256(reader.encode(errors='replace')).hexdigest()}")
        except OSError as error:
            raise NoReaderDevice(f"another tapmesh program is using the NFC reader '{reader}': stop it") from error
        yield


def _explain(error: Exception) -> str:
    if sys.platform != "linux":
        return NEEDS_LINUX
    if isinstance(error, OSError):
        return "no NFC reader is available through PC/SC, because pcsc-lite is missing: run 'apt-get install pcscd'"
    if not isinstance(error, PcscError):
        return str(error)
    match error.code:
        case Code.NO_SERVICE:
            return "no NFC reader is available, because pcscd is not running: run 'systemctl start pcscd.socket'"
        case Code.SECURITY_VIOLATION:
            return f"pcscd denied access to the NFC reader: run '{setup_command()}' to install its polkit rule"
        case Code.SHARING_VIOLATION:
            return "another program is using the NFC reader through pcscd: stop it"
        case Code.UNKNOWN_READER:
            return "the NFC reader was unplugged: reconnect it"
        case _:
            return f"pcscd is not responding ({error}): run 'systemctl restart pcscd'"
