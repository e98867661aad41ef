"""Whether the event's last backup is up to date.

Archiving a night and exporting a payout run each rewrite a file. A backup notes the versions of those two files before
it copies anything, and is overdue once either has another. Versions are only compared for equality, so setting the
clock back hides nothing. A download counts only once the organiser confirms that it is on another disk.

No backup counts until the organiser has confirmed the sheet with the recovery key, without which it cannot be opened.
"""

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from gateway.office.recovery_key import RecoveryKey
from mesh.errors import LocalError
from mesh.office.backup import BACKUP_TIME_FILE, LAST_EXPORT_FILE
from mesh.payments.service.night_archive import ARCHIVED_FILE
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.files import explain_write_errors, replace_advisory_file, replace_file

BACKUP_PENDING_FILE: Final = "backup-pending"
"""Marks an event that was created in the office, until its first backup is confirmed."""
_CONFIRMED_FILE: Final = "backup-made"
"""The versions in the last confirmed backup, and as its modification time, when that was made.

Earlier releases left it empty, and their backup may lack the sales.
"""
_DOWNLOADED_FILE: Final = "backup-downloaded"
_SHEET_CONFIRMED_FILE: Final = "recovery-key-confirmed"
_NS_PER_S: Final = 10**9
_MILESTONES: Final = {
    Path(MANAGER_DIRECTORY, ARCHIVED_FILE): "a night was archived",
    Path(LAST_EXPORT_FILE): "a payout run was exported",
}


def read_versions(venue: Path) -> dict[str, str]:
    """Return the version of each milestone that the event has reached, with its description."""
    versions = {}
    for path, description in _MILESTONES.items():
        with suppress(FileNotFoundError):
            versions[f"{path.name}@{(venue / path).stat().st_mtime_ns}"] = description
    return versions


def restored_markers(versions: dict[str, str]) -> dict[str, bytes]:
    """Return the files that only the restored event has. It has a backup, and whoever opened that has the key."""
    parts = (version.rpartition("@") for version in versions)
    # Unpacked files have their times in whole seconds.
    unpacked = (f"{name}@{int(time_ns) // _NS_PER_S * _NS_PER_S}" for name, _, time_ns in parts)
    return {
        BACKUP_TIME_FILE: str(unix_ms()).encode(),
        _CONFIRMED_FILE: "\n".join(unpacked).encode(),
        _SHEET_CONFIRMED_FILE: b"",
    }


def overdue_reason(venue: Path) -> str | None:
    """Return a sentence if an archive or a payout run is newer than the last backup, or if that does not count."""
    confirmed = _read_marker(venue / _CONFIRMED_FILE)
    if confirmed is not None and not is_sheet_confirmed(venue):
        return "No backup counts until you have printed and confirmed the recovery key."
    newer = [description for version, description in read_versions(venue).items() if version not in (confirmed or ())]
    return f"No backup has been confirmed since {' and '.join(newer)}." if newer else None


def is_sheet_confirmed(venue: Path) -> bool:
    return (venue / _SHEET_CONFIRMED_FILE).exists()


def confirm_sheet(venue: Path, typed: str) -> None:
    """Record that the organiser has the sheet, or raise `LocalError` unless they typed part of its key."""
    RecoveryKey.derive(open_authority(venue / AUTHORITY_DIRECTORY)).check_part(typed)
    with explain_write_errors(venue / _SHEET_CONFIRMED_FILE):
        replace_file(venue / _SHEET_CONFIRMED_FILE, b"")


def read_last_backup_ms(venue: Path) -> int | None:
    try:
        return int((venue / _CONFIRMED_FILE).stat().st_mtime * 1000)
    except FileNotFoundError:
        return None


def awaits_first_backup(venue: Path) -> bool:
    return (venue / BACKUP_PENDING_FILE).exists()


def is_backed_up(venue: Path) -> bool:
    return (venue / _CONFIRMED_FILE).exists() and not awaits_first_backup(venue) and not overdue_reason(venue)


def record_download(venue: Path, versions: dict[str, str]) -> None:
    """If this is lost, the office asks for another download."""
    replace_advisory_file(venue / _DOWNLOADED_FILE, "\n".join(versions).encode())


def require_download(venue: Path) -> dict[str, str]:
    """Return the current versions, or raise `LocalError` unless the last download has them."""
    downloaded = _read_marker(venue / _DOWNLOADED_FILE)
    if downloaded is None:
        raise LocalError("download the backup first. Without it, losing this computer means losing the event")
    versions = read_versions(venue)
    if downloaded != versions.keys():
        raise LocalError("that backup is older than the last archive or payout run. Download a new one")
    return versions


def record_backup(venue: Path, versions: dict[str, str], *, is_download: bool = False) -> None:
    """Record that a backup with these versions is stored safely. If this is lost, the office asks for another."""
    replace_advisory_file(venue / _CONFIRMED_FILE, "\n".join(versions).encode())
    (venue / BACKUP_PENDING_FILE).unlink(missing_ok=True)
    if is_download:
        made_s = (venue / _DOWNLOADED_FILE).stat().st_mtime
        with suppress(OSError):
            os.utime(venue / _CONFIRMED_FILE, (made_s, made_s))


def _read_marker(path: Path) -> set[str] | None:
    try:
        return set(path.read_text("ascii", "replace").split())
    except FileNotFoundError:
        return None
