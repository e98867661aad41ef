"""Open the configured NFC reader, or else whichever one is plugged in."""

import os
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Final

from mesh.payments.service.settings import machine_file, read_settings
from reader.board.machine import Machine
from reader.board.nfc import ReaderDetector
from reader.chips.link import HardwareAntenna
from reader.chips.radio import open_hardware

ROOT_VARIABLE: Final = "TAPMESH_HARDWARE_ROOT"
"""A directory whose dev and sys are searched instead of the real ones, so that tests touch no hardware."""


class OwnComputer(Machine):
    """A machine whose register runs as the current user."""

    def as_service_user(self) -> AbstractContextManager[None]:  # type: ignore[override]
        return nullcontext()


def create_detector(printer: str | None) -> ReaderDetector:
    """Return a detector for this computer, which leaves the port of `printer` alone."""
    computer = OwnComputer(lambda line: None, Path(os.environ.get(ROOT_VARIABLE) or "/"))
    return ReaderDetector(computer, printer, tries_usb_first=True)


def configured_printer(directory: Path | None = None) -> str | None:
    """Return the printer of the device in `directory`, or else this machine's."""
    return read_settings(directory or machine_file().parent).text("printer")


def open_reader(path: str | None, directory: Path | None = None) -> tuple[str, HardwareAntenna]:
    """Return the path and the antenna of a reader, which is detected if `path` is None. Raises `NoReaderDevice`."""
    if path is not None:
        return path, open_hardware(path)
    return create_detector(configured_printer(directory)).open()
