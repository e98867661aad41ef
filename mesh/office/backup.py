"""The files that date an event's backups."""

from pathlib import Path
from typing import Final

LAST_EXPORT_FILE: Final = "last-payout-export"
"""An empty file in the event's directory. Each export of a payout run rewrites it, which makes a backup overdue."""
BACKUP_TIME_FILE: Final = "backup-time"
"""Unix milliseconds. It exists only in a backup, and in a restored event until that counts as up to date."""


def read_backup_time_ms(venue: Path) -> int | None:
    """Return None for a plain copy, or for a backup by an earlier release."""
    try:
        return int((venue / BACKUP_TIME_FILE).read_bytes())
    except OSError, ValueError:
        return None
