"""The office's own device."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import TypeVar

import trio

from mesh.shell.devices.device import Device, open_device
from mesh.shell.identity.authority import MANAGER_DIRECTORY

_Result = TypeVar("_Result")


def open_manager(venue: Path) -> AbstractAsyncContextManager[Device]:
    """Open the manager device in a venue directory. The office reads and publishes everything through it."""
    return open_device(venue / MANAGER_DIRECTORY)


def as_manager(venue: Path, action: Callable[[Device], Awaitable[_Result]]) -> _Result:
    """Run an action that takes the open manager, as those that the simulators share do. Blocks."""

    async def run() -> _Result:
        async with open_manager(venue) as manager:
            return await action(manager)

    return trio.run(run)
