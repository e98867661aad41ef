"""``contacts.json``: when each forwarding device last sent the service a request, by the service's clock.

An idle uplink polls every second, so this tells an idle device from a dead one. It is advice for the operator and not
part of the ledger: the file is replaced every few seconds without a sync, and an unreadable one counts as empty.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn

import trio

from mesh.errors import LocalError
from mesh.shell.system.files import read_file

CONTACTS_FILE: Final = "contacts.json"
_FILE_BYTES_MAX: Final = 4 * 2**20
_SAVE_INTERVAL_S: Final = 2.0


def read_contacts(directory: Path) -> dict[int, int]:
    """Return the Unix time in milliseconds of each device's last request, by serial number."""
    try:
        saved = json.loads(read_file(directory / CONTACTS_FILE, bytes_max=_FILE_BYTES_MAX, meaning="the contacts"))
        return {int(serial): time_ms for serial, time_ms in saved.items() if type(time_ms) is int}
    except (LocalError, OSError, ValueError, AttributeError, RecursionError):
        return {}


class ContactLog:
    """The contacts of a running service, continued from its last run. Run :meth:`keep_saved` as a background task."""

    def __init__(self, directory: Path, unix_ms: Callable[[], int]) -> None:
        self._path, self._unix_ms = directory / CONTACTS_FILE, unix_ms
        self.last_ms = read_contacts(directory)

    def record(self, serial: int) -> None:
        self.last_ms[serial] = self._unix_ms()

    async def keep_saved(self) -> NoReturn:
        saved: dict[int, int] = {}
        try:
            while True:
                await trio.sleep(_SAVE_INTERVAL_S)
                if saved != self.last_ms:
                    saved = self.last_ms.copy()
                    await trio.to_thread.run_sync(self._save, saved)
        finally:
            if self.last_ms:
                self._save(self.last_ms)

    def _save(self, last_ms: dict[int, int]) -> None:
        partial = self._path.with_name(f".{CONTACTS_FILE}.partial")
        with suppress(OSError):  # A full or failing disk shows at the ledger's next commit.
            partial.write_text(json.dumps(last_ms))
            partial.replace(self._path)
