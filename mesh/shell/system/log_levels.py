"""The level of each event that a program prints. Pure."""

from collections.abc import Mapping
from enum import StrEnum
from typing import Final


class Level(StrEnum):
    INFO = "info"
    WARNING = "warning"
    """Something failed or is suspicious, and the program continues."""
    ERROR = "error"
    """The program or device cannot continue without an operator."""


_INFO: Final = """
    arrived backfilling batch carried catch_up checks declared fiscal_marks forwarded in_step loaded met nfc_opened
    nfc_restored parted plan reached rebuilding receipts recovered resent standby told
"""
_WARNING: Final = """
    conflict failed may_sleep network nfc_lost not_loaded note output_dropped refused revoked rolled_back trouble
    unreachable warning wrong_code
"""
LOG_EVENTS: Final = {
    **dict.fromkeys(_INFO.split(), Level.INFO),
    **dict.fromkeys(_WARNING.split(), Level.WARNING),
    **dict.fromkeys(("fatal", "fork"), Level.ERROR),
}
"""The usual level of each log event. Other events announce an address or reply to a command, and scripts parse them."""


def event_level(event: str, fields: Mapping[str, object]) -> Level:
    """Return an event's level. A `level` field overrides it, for example in a `note` that reports no problem."""
    match event, fields:
        case _, {"level": Level() as level}:
            return level
        case ("revoked", {"own": True}) | ("closed", {"reason": _}) | ("warm", {"obstacle": str()}):
            return Level.ERROR
        case "catch_up", {"stalled": True}:
            return Level.WARNING
        case _:
            return LOG_EVENTS.get(event, Level.INFO)
