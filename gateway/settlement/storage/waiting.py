"""The time limit on a command's wait for a lease. Services wait indefinitely."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

import trio

from mesh.errors import LocalError
from mesh.shell.system.log_levels import Level

COMMAND_WAIT_S: Final = 12.0
"""Long enough for the lease of a process that crashed to expire."""


def wait_briefly(remedy: str) -> Callable[[str, Level], None]:
    """Return an `on_waiting` callback that raises `LocalError`, with the reason and `remedy`, after the wait."""
    deadline = trio.current_time() + COMMAND_WAIT_S

    def on_waiting(reason: str, level: Level) -> None:
        if trio.current_time() > deadline:
            raise LocalError(f"{reason}. {remedy}")

    return on_waiting
