"""Whether the event's last backup is up to date.

Archiving a night and exporting a payout run each rewrite a file. A backup notes the versions of those two files before
it copies anything, and is overdue once either has another. Versions are only compared for equality, so setting the
clock back hides nothing. A download counts only once the organiser confirms that it is on another disk.
"""

import tarfile
from contextlib import suppress
from pathlib import Path
from typing import Final

from mesh.errors import LocalError
from mesh.office.backup import LAST_EXPORT_FILE, add_marker
from mesh.payments.service.night_archive import ARCHIVED_FILE
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.system.files import explain_write_errors, replace_advisory_file, replace_file

BACKUP_PENDING_FILE: Final = "backup-pending"
"""Marks an event that was created in the office, until its first backup is confirmed."""
_CONFIRMED_FILE: Final = "backup-made"
"""The versions in the last confirmed backup. Earlier releases left it empty, and their backup may lack the sales."""
_DOWNLOADED_FILE: Final = "backup-downloaded"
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


def add_confirmation(archive: tarfile.TarFile, versions: dict[str, str]) -> None:
    """An event that is restored from a backup has one. Its files' times are then in whole seconds."""
    parts = (version.rpartition("@") for version in versions)
    unpacked = (f"{name}@{int(time_ns) // _NS_PER_S * _NS_PER_S}" for name, _, time_ns in parts)
    add_marker(archive, _CONFIRMED_FILE, "\n".join(unpacked).encode())


def overdue_reason(venue: Path) -> str | None:
    """Return a sentence if an archive or a payout run is newer than the last confirmed backup."""
    confirmed = _read_marker(venue / _CONFIRMED_FILE) or set()
    newer = [description for version, description in read_versions(venue).items() if version not in confirmed]
    return f"No backup has been confirmed since {' and '.join(newer)}." if newer else None


def awaits_first_backup(venue: Path) -> bool:
    return (venue / BACKUP_PENDING_FILE).exists()


def is_backed_up(venue: Path) -> bool:
    return (venue / _CONFIRMED_FILE).exists() and not awaits_first_backup(venue) and not overdue_reason(venue)


def record_download(venue: Path, versions: dict[str, str]) -> None:
    with explain_write_errors(venue / _DOWNLOADED_FILE):
        replace_file(venue / _DOWNLOADED_FILE, "\n".join(versions).encode())


def require_download(venue: Path) -> dict[str, str]:
    """Return the current versions, or raise `LocalError` unless the last download has them."""
    downloaded = _read_marker(venue / _DOWNLOADED_FILE)
    if downloaded is None:
        raise LocalError("download the backup first. Without it, losing this computer means losing the event")
    versions = read_versions(venue)
    if downloaded != versions.keys():
        raise LocalError("that backup is older than the last archive or payout run. Download a new one")
    return versions


def record_backup(venue: Path, versions: dict[str, str]) -> None:
    """Record that a backup with these versions is stored safely. If this is lost, the office asks for another."""
    replace_advisory_file(venue / _CONFIRMED_FILE, "\n".join(versions).encode())
    (venue / BACKUP_PENDING_FILE).unlink(missing_ok=True)


def _read_marker(path: Path) -> set[str] | None:
    try:
        return set(path.read_text("ascii", "replace").split())
    except FileNotFoundError:
        return None
