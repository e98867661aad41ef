"""`reader run --detect-device`: open whichever NFC reader is plugged in."""

from __future__ import annotations

import sys
from contextlib import AbstractContextManager, nullcontext

from reader.board.machine import Machine
from reader.chips.profile import NoReaderDevice


class OwnComputer(Machine):
    """A machine whose register runs as the current user."""

    def as_service_user(self) -> AbstractContextManager[None]:  # type: ignore[override]
        return nullcontext()


def detect_reader(printer: str | None) -> str:
    """Return the path of the NFC reader, or raise :class:`NoReaderDevice`."""
    if sys.platform != "linux":
        return "pcsc"  # macOS and Windows have it built in.
    from reader.board.nfc import detect  # noqa: PLC0415 - it needs Linux

    found = detect(OwnComputer(say=lambda line: None), printer)
    if found.path is None:
        raise NoReaderDevice("; ".join(found.problems) or "no NFC reader was found: plug it in", is_opening=True)
    return found.path
