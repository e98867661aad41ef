"""When each forwarding device last sent the service a request, by the service's clock.

An idle uplink renews its long poll, so this tells an idle device from a dead one. It is advice for the operator and not
part of the ledger. Beside a SQLite ledger, ``contacts.json`` is replaced every few seconds without a sync, and an
unreadable one counts as empty. On PostgreSQL the contacts are published with the lease.
"""

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NoReturn

import trio

from mesh.errors import LocalError
from mesh.shell.system.clock import unix_ms
from mesh.shell.system.files import read_file, replace_advisory_file

CONTACTS_FILE: Final = "contacts.json"
_FILE_BYTES_MAX: Final = 4 * 2**20
_SAVE_INTERVAL_S: Final = 2.0


class ContactLog:
    """The contacts of a running service, continued from its last run: Unix milliseconds by serial number."""

    def __init__(self, last_ms: dict[int, int], now_ms: Callable[[], int] = unix_ms) -> None:
        self.last_ms, self._now_ms = last_ms, now_ms

    def record(self, serial: int) -> None:
        self.last_ms[serial] = self._now_ms()


def encode_contacts(last_ms: Mapping[int, int]) -> dict[str, int]:
    return {str(serial): time_ms for serial, time_ms in last_ms.items()}


def decode_contacts(saved: Mapping[str, object]) -> dict[int, int]:
    return {int(serial): time_ms for serial, time_ms in saved.items() if type(time_ms) is int}


def read_contacts(directory: Path) -> dict[int, int]:
    try:
        data = read_file(directory / CONTACTS_FILE, bytes_max=_FILE_BYTES_MAX, meaning="the contacts")
        return decode_contacts(json.loads(data))
    except LocalError, OSError, ValueError, AttributeError, RecursionError:
        return {}


async def keep_contacts_saved(directory: Path, contacts: ContactLog) -> NoReturn:
    saved: dict[int, int] = {}
    try:
        while True:
            await trio.sleep(_SAVE_INTERVAL_S)
            if saved != contacts.last_ms:
                saved = contacts.last_ms.copy()
                await trio.to_thread.run_sync(_save, directory, saved)
    finally:
        if contacts.last_ms:
            _save(directory, contacts.last_ms)


def _save(directory: Path, last_ms: dict[int, int]) -> None:
    replace_advisory_file(directory / CONTACTS_FILE, json.dumps(encode_contacts(last_ms)).encode())
