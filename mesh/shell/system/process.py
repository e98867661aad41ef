"""This process's user, priority, limits and output encoding, which all work differently on Windows."""

import io
import os
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any

if sys.platform == "win32":
    import atexit
    import ctypes
    import subprocess
else:
    import pwd
    import resource


def user_id() -> int | None:
    """Return the effective user id, or None on Windows, where access lists take the place of owners and modes."""
    if sys.platform == "win32":
        return None
    return os.geteuid()


def belongs_to_another_user(status: os.stat_result) -> bool:
    return user_id() not in {None, status.st_uid}


def user_name(uid: int | None) -> str:
    if sys.platform != "win32" and uid is not None:
        with suppress(KeyError):
            return pwd.getpwuid(uid).pw_name
    return str(uid)


def user_groups(uid: int) -> set[int]:
    if sys.platform != "win32":
        if uid == os.geteuid():
            return {os.getegid(), *os.getgroups()}
        with suppress(KeyError):
            account = pwd.getpwuid(uid)
            return set(os.getgrouplist(account.pw_name, account.pw_gid))
    return set()


def give_to_owner_of(directory: Path, *paths: Path) -> None:
    """If root has created `paths`, hand them to the owner of `directory`."""
    if sys.platform != "win32" and os.geteuid() == 0:
        owner = directory.stat()
        for path in paths:
            os.chown(path, owner.st_uid, owner.st_gid)


def available_cores() -> int:
    """Return the number of cores on which this process may run."""
    if sys.platform == "linux":
        return len(os.sched_getaffinity(0))
    else:
        return os.cpu_count() or 1


def lower_priority(niceness: int) -> None:
    if sys.platform != "win32":
        os.nice(niceness)


def raise_descriptor_limit(wanted: int) -> int:
    """Raise the soft limit on open files, usually 1,024, as far as wanted and allowed. Return the new limit."""
    if sys.platform == "win32":
        return wanted  # Sockets are not file descriptors there.
    else:
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        with suppress(ValueError):  # macOS may allow less than its hard limit.
            resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, wanted)), hard))
        return resource.getrlimit(resource.RLIMIT_NOFILE)[0]


def shielded_from_ctrl_c() -> dict[str, Any]:
    """Return the `subprocess` options for a child that the terminal's Ctrl-C does not reach."""
    if sys.platform == "win32":
        return {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}
    return {"start_new_session": True}


def write_utf8() -> None:
    """Make the standard streams UTF-8 on Windows, whose default for pipes and files lacks most letters."""
    if sys.platform == "win32":
        for stream in (sys.stdout, sys.stderr):
            if isinstance(stream, io.TextIOWrapper):
                stream.reconfigure(encoding="utf-8", errors=stream.errors)
        kernel = ctypes.windll.kernel32  # Queued output bypasses Python's console stream.
        atexit.register(kernel.SetConsoleOutputCP, kernel.GetConsoleOutputCP())
        kernel.SetConsoleOutputCP(65001)
