"""The office's own device."""

from __future__ import annotations

from contextlib import AbstractAsyncContextManager
from pathlib import Path

from mesh.shell.devices.device import Device, open_device
from mesh.shell.identity.authority import MANAGER_DIRECTORY


def open_manager(venue: Path) -> AbstractAsyncContextManager[Device]:
    """Open the manager device in a venue directory. The office reads and publishes everything through it."""
    return open_device(venue / MANAGER_DIRECTORY)
