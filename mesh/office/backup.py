"""What an event's backups have in common, and the files that date them."""

import io
import tarfile
from pathlib import Path
from typing import Final

from mesh.shell.system.process import user_id
from mesh.shell.system.runtime import unix_ms

LAST_EXPORT_FILE: Final = "last-payout-export"
"""An empty file in the event's directory. Each export of a payout run rewrites it, which makes a backup overdue."""
BACKUP_TIME_FILE: Final = "backup-time"
"""Unix milliseconds. It exists only in a backup, and in a restored event until that counts as up to date."""


def add_backup_time(archive: tarfile.TarFile) -> None:
    add_marker(archive, BACKUP_TIME_FILE, str(unix_ms()).encode())


def add_marker(archive: tarfile.TarFile, name: str, content: bytes) -> None:
    """Add a file that only the restored event has."""
    member = tarfile.TarInfo(f"event/{name}")
    member.size = len(content)
    member.mode = 0o600
    member.mtime = unix_ms() // 1000
    archive.addfile(member, io.BytesIO(content))


def read_backup_time_ms(venue: Path) -> int | None:
    """Return None for a plain copy, or for a backup by an earlier release."""
    try:
        return int((venue / BACKUP_TIME_FILE).read_bytes())
    except OSError, ValueError:
        return None


def make_portable(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """A `tarfile` filter. The file will belong to whoever unpacks it, on any system."""
    member.mtime = int(member.mtime)  # Programs that unpack it differ in what they keep of a fraction.
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    member.mode &= 0o700 if user_id() is None else 0o7777  # Linux would refuse keys with the modes from Windows.
    return member
