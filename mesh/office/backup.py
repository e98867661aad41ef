"""The backup of an event's root key and manager device."""

from __future__ import annotations

import io
import tarfile
from functools import partial
from pathlib import Path
from typing import Final

from mesh.office.tickets.orders import TICKETS_DIRECTORY
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY
from mesh.shell.storage.store import OWN_FILE
from mesh.shell.system.lock import lock_directory
from mesh.shell.system.process import user_id
from mesh.shell.system.runtime import unix_ms

BACKUP_MADE_FILE: Final = "backup-made"
"""An empty file in the event's directory, for the checklist."""
BACKUP_TIME_FILE: Final = "backup-time"
"""Unix milliseconds. It exists only in a backup, and in a restored event until that counts as up to date."""


def pack_backup(venue: Path) -> bytes:
    """Pack the authority, the manager and the tickets' orders, as `tar` would, while nothing writes to them."""
    buffer = io.BytesIO()
    with lock_directory(venue / MANAGER_DIRECTORY), tarfile.open(fileobj=buffer, mode="w:gz") as archive:
        add = partial(archive.add, filter=make_portable)
        add(venue, "event", recursive=False)
        add_backup_time(archive)
        add(venue / AUTHORITY_DIRECTORY, f"event/{AUTHORITY_DIRECTORY}")
        add(venue / MANAGER_DIRECTORY, f"event/{MANAGER_DIRECTORY}", recursive=False)
        for path in sorted((venue / MANAGER_DIRECTORY).iterdir()):
            if path.is_file() and _is_backed_up(path.name):
                add(path, f"event/{MANAGER_DIRECTORY}/{path.name}")
        if (venue / TICKETS_DIRECTORY).exists():
            add(venue / TICKETS_DIRECTORY, f"event/{TICKETS_DIRECTORY}")
    (venue / BACKUP_MADE_FILE).touch(mode=0o600)
    return buffer.getvalue()


def add_backup_time(archive: tarfile.TarFile) -> None:
    now_ms = unix_ms()
    content = str(now_ms).encode()
    member = tarfile.TarInfo(f"event/{BACKUP_TIME_FILE}")
    member.size = len(content)
    member.mode = 0o600
    member.mtime = now_ms // 1000
    archive.addfile(member, io.BytesIO(content))


def read_backup_time_ms(venue: Path) -> int | None:
    """Return None for a plain copy, or for a backup by an earlier release."""
    try:
        return int((venue / BACKUP_TIME_FILE).read_bytes())
    except (OSError, ValueError):
        return None


def make_portable(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """A `tarfile` filter. The file will belong to whoever unpacks it, on any system."""
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    member.mode &= 0o700 if user_id() is None else 0o7777  # Linux would refuse keys with the modes from Windows.
    return member


def _is_backed_up(name: str) -> bool:
    """Omit what a restored office fetches or builds again, which is nearly all of a large event."""
    return name in {OWN_FILE, f"{OWN_FILE}-wal"} or not (".db" in name or name.startswith("lock"))
