"""A sample wristband on the NFC reader: recorded exchanges, simulated tears, the ownership check and the reset."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final

from mesh.errors import LocalError
from mesh.payments.entries.packed_record import derive_chip_password
from mesh.payments.entries.wristband_record import BadWristbandRecord
from mesh.values import replace
from reader.card import BLANK_SLOT, record_of
from reader.chips.iso_dep import SLOTS
from reader.chips.link import ChipLink, HardwareAntenna, open_driver
from reader.chips.ntag21x import GET_VERSION, PWD_AUTH, VERSIONS, Ntag21xChip
from reader.chips.ntag424 import Ntag424Chip
from reader.chips.ntag424_layout import Native
from reader.chips.profile import ChipLost, ChipRefused, DetectedChip
from reader.hardware_test.event import EVENT, KEYS, MAC_KEY, TERMS
from reader.hardware_test.report import Exchange
from reader.wristbands.provisioning import read_wristband, wristband_context

WAIT_S: Final = 120.0
"""How long the test waits for the operator."""
ATTEMPTS_MAX: Final = 20
"""Activations for one operation. Most of them are for a wristband at the edge of the field."""
POLL_S: Final = 0.02
_STORAGE_SIZE: Final = 6
"""Index in the response to GET_VERSION."""

type Tear = Callable[[bytes, bytes], bool]
"""Decides from the previous and the next command whether the connection breaks between them."""


class StepFailed(LocalError):
    """The wristband or the NFC reader did not behave as required."""


class NoWristband(LocalError):
    """The operator did not present the wristband in time."""


class Sample:
    """One wristband. Every other chip is invisible through this object, so a mix-up cannot touch a guest's."""

    def __init__(self, antenna: HardwareAntenna, uid: bytes) -> None:
        self._antenna, self.uid = antenna, uid
        self.exchanges: list[Exchange] = []
        self.tear: Tear | None = None
        """Cleared when it has happened."""

    def poll(self, *, keep_field: bool = False) -> DetectedChip | None:
        found = self._antenna.poll(keep_field=keep_field)
        return found if found is not None and found.uid == self.uid else None

    def connect(self, found: DetectedChip) -> ChipLink:
        link, previous = self._antenna.connect(found), b""

        def transceive(command: bytes) -> bytes:
            nonlocal previous
            if self.tear is not None and self.tear(previous, command):
                self.tear = None
                raise ChipLost("the test has cut the connection")
            previous, response, began_s = command, None, time.monotonic()
            try:
                response = link.transceive(command)
            finally:
                ms = round((time.monotonic() - began_s) * 1000, 2)
                self.exchanges.append(Exchange.record(link, command, response, ms))
            return response

        return replace(link, transceive=transceive)

    def run[Result](self, operation: Callable[[ChipLink], Result], wait_s: float = WAIT_S) -> Result:
        """Run an idempotent operation on a fresh activation, again if the wristband slips."""
        for _attempt in range(ATTEMPTS_MAX):
            with suppress(ChipLost):
                return operation(self.connect(wait_for(self.poll, wait_s)))
        raise StepFailed("the wristband keeps losing its connection")


def wait_for(poll: Callable[[], DetectedChip | None], wait_s: float = WAIT_S) -> DetectedChip:
    deadline_s = time.monotonic() + wait_s
    while (found := poll()) is None:
        if time.monotonic() > deadline_s:
            raise NoWristband("no wristband was presented in time")
        time.sleep(POLL_S)
    return found


def identify(link: ChipLink) -> tuple[str, bool]:
    """Return the chip's model, and whether it supports keys."""
    chip = open_driver(link)
    chip.select()
    if isinstance(chip, Ntag21xChip):
        size = link.transceive(bytes([GET_VERSION]))[_STORAGE_SIZE]
        return next(layout.name for version, layout in VERSIONS.items() if version[_STORAGE_SIZE] == size), False
    if chip.supports_keys:  # The hardware and software versions and the batch are only for the report.
        for frame in (Native.GET_VERSION, Native.CONTINUE, Native.CONTINUE):
            link.transceive(frame.apdu())
    return "NTAG 424 DNA" if chip.supports_keys else "ISO-DEP chip", chip.supports_keys


def is_fresh(link: ChipLink) -> bool:
    chip = open_driver(link)
    chip.select()
    if isinstance(chip, Ntag424Chip) and not chip.supports_keys:
        return chip.read_slots() == (BLANK_SLOT, BLANK_SLOT)
    return chip.is_factory_fresh()


def is_from_test(link: ChipLink) -> bool:
    """Return True if a used wristband proves that it was last written by a hardware test. Writes nothing."""
    chip = open_driver(link)
    identity = chip.select()
    if isinstance(chip, Ntag21xChip):
        password, acknowledge = derive_chip_password(MAC_KEY, wristband_context(TERMS, identity).card)
        try:
            return link.transceive(bytes([PWD_AUTH]) + password) == acknowledge
        except ChipLost:
            if link.is_present():  # A chip may answer a wrong password with silence.
                return False
            raise
    try:
        if chip.supports_keys and any(chip.check_key_versions(KEYS)):
            chip.enter(wristband_context(TERMS, identity))
            return chip.generation is not None or not any(b"".join(chip.read_slots()))
        return any(map(_is_test_record, chip.read_slots()))
    except ChipRefused:
        return False


def _is_test_record(slot: bytes) -> bool:
    try:
        return record_of(slot).event == EVENT
    except BadWristbandRecord:
        return False


def reset(link: ChipLink) -> None:
    """Erase the records and remove the keys or password, whatever an earlier attempt has left."""
    chip = open_driver(link)
    read_wristband(chip, TERMS)
    if isinstance(chip, Ntag21xChip):
        chip.reset()
    elif chip.supports_keys:
        chip.reset(KEYS)
    else:
        for index in range(SLOTS):
            chip.write_slot(index, BLANK_SLOT)


def key_generation(link: ChipLink) -> int | None:
    chip = open_driver(link)
    chip.select()
    return chip.generation if isinstance(chip, Ntag424Chip) else None
