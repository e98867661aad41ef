"""Commands and crash-safe file operations."""

import os
import subprocess
from contextlib import suppress
from pathlib import Path


class Refused(Exception):
    """The installation cannot begin. Nothing was changed."""


class Failed(Exception):
    """A step of the installation failed."""


def say(text: str) -> None:
    """Print progress. A closed terminal must not interrupt an upgrade or a rollback."""
    with suppress(OSError):
        os.write(1, f"{text}\n".encode(errors="replace"))


def run(step: str, *command: str | Path) -> str:
    """Return a command's output, or raise `Failed` with `step` and the end of that output."""
    done = subprocess.run(
        command, stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace", check=False
    )
    if done.returncode:
        details = (done.stderr or done.stdout).strip().splitlines()[-5:] or [f"exit code {done.returncode}"]
        raise Failed("\n  ".join([f"could not {step}:", *details]))
    return done.stdout


def replace_link(link: Path, target: Path) -> None:
    """Create or change a symbolic link, atomically and durably."""
    new = _temporary_name(link)
    new.symlink_to(target)
    new.replace(link)
    sync(link.parent)


def replace_script(path: Path, text: str) -> None:
    """Create or replace an executable file, atomically and durably."""
    new = _temporary_name(path)
    new.write_text(text, encoding="utf-8")
    new.chmod(0o755)
    sync(new)
    new.replace(path)
    sync(path.parent)


def sync(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def _temporary_name(path: Path) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    new = path.with_name(f".{path.name}.new")
    new.unlink(missing_ok=True)
    return new


def is_running_from(environment: Path, process: int | str = "[0-9]*") -> bool:
    """Return whether a process, by default any, runs the Python of a virtual environment."""
    prefix = os.fsencode(f"{environment}/bin/")
    for command_line in Path("/proc").glob(f"{process}/cmdline"):
        with suppress(OSError):  # The process has ended.
            if command_line.read_bytes().startswith(prefix):
                return True
    return False
