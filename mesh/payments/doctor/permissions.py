"""The `tapmesh doctor` check that the programs' user can use the device's files, typically after a `sudo`."""

import os
import shlex
import stat
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from mesh.core.text import printable
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity
from mesh.payments.service.settings import board_file, machine_file
from mesh.shell.system.process import user_groups, user_id, user_name

_WRITTEN_SUFFIXES: Final = frozenset({".db", ".db-wal", ".db-shm"})
_NAMES_SHOWN: Final = 5


def check_permissions(device: ExaminedDevice) -> list[Diagnosis]:
    """Check for the current user or, when root runs the check, for the directory's owner."""
    directory = device.directory
    if (own_id := user_id()) is None or not directory.is_dir():
        return []
    uid = own_id or directory.stat().st_uid
    if uid == 0:
        return []
    groups, user, checks = user_groups(uid), user_name(uid), []
    if denied := [path for path in _walk(directory) if not _is_usable(path, uid, groups)]:
        names = [str(path.relative_to(directory)) if path != directory else str(path) for path in denied]
        listed = printable(", ".join(names[:_NAMES_SHOWN])) + (", …" if names[_NAMES_SHOWN:] else "")
        quoted = shlex.quote(str(directory))
        todo = f"sudo chown -R {user}: {quoted} && sudo chmod -R u+rwX {quoted}"
        checks.append(Diagnosis("permissions", Severity.BAD, f"the user {user} lacks access to {listed}", todo))
    for shared in (path for path in (board_file(), machine_file()) if not _is_usable(path, uid, groups)):
        todo = f"sudo chmod 644 {shlex.quote(str(shared))}"
        checks.append(Diagnosis("permissions", Severity.BAD, f"the user {user} cannot read {shared}", todo))
    return checks


def _walk(directory: Path) -> Iterator[Path]:
    yield directory
    for parent, directories, files in os.walk(directory):
        directories[:] = sorted(set(directories) - {"lost+found"})
        yield from (Path(parent, name) for name in (*directories, *sorted(files)))


def _is_usable(path: Path, uid: int, groups: set[int]) -> bool:
    try:
        status = path.stat()
    except OSError:
        return True  # It is absent, or its directory is reported.
    if stat.S_ISDIR(status.st_mode):
        needed = os.R_OK | os.W_OK | os.X_OK
    elif stat.S_ISREG(status.st_mode):
        needed = os.R_OK | (os.W_OK if path.suffix in _WRITTEN_SUFFIXES or path.stem == "lock" else 0)
    else:
        return True  # A program replaces a leftover socket.
    shift = 6 if status.st_uid == uid else 3 if status.st_gid in groups else 0
    return status.st_mode >> shift & needed == needed
