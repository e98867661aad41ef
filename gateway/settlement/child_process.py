"""Child processes for long reads of the ledger. Unlike threads, they do not compete with uploads for the GIL."""

import sys
from pathlib import Path

import trio

from mesh.errors import LocalError
from mesh.shell.system.process import shielded_from_ctrl_c


class ChildFailed(LocalError):
    """A child process could not start, or ended with an error."""


async def run_module(module: str, directory: Path) -> bytes:
    """Run a module with a service's directory as its argument, and return its output. Cancellation terminates it."""
    command = [sys.executable, "-P", "-m", module, str(directory)]
    try:
        child = await trio.run_process(
            command, capture_stdout=True, capture_stderr=True, check=False, **shielded_from_ctrl_c()
        )
    except OSError as error:
        raise ChildFailed(str(error)) from error
    if child.returncode:
        last_line = child.stderr.decode(errors="replace").strip().rpartition("\n")[2]
        raise ChildFailed(last_line or f"exit code {child.returncode}")
    return child.stdout
