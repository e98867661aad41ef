"""The addresses at which a device has found the ledger or was told to, for when the current one fails.

The file is a disposable cache. Like an announcement, a saved address is only a hint, and is verified before each use.
"""

import json
from contextlib import suppress
from pathlib import Path
from typing import Final

import trio

from gateway.upstreams.settlement import SettlementAddress, parse_upstream
from mesh.errors import LocalError
from mesh.payments.formats.ledger_address import LEDGER_ADDRESSES_FILE
from mesh.shell.system.files import read_file, replace_advisory_file

LEDGER_ADDRESSES_MAX: Final = 16
UNVERIFIED: Final = 0
_FILE_BYTES_MAX: Final = 8192


class LedgerAddressCache:
    def __init__(self, directory: Path) -> None:
        self._path = directory / LEDGER_ADDRESSES_FILE
        self._saving = trio.Lock()
        self.serials: dict[SettlementAddress, int] = {}
        """The service that was last verified at each address, or `UNVERIFIED`, oldest first."""
        with suppress(LocalError, ValueError, TypeError, RecursionError):
            saved = json.loads(read_file(self._path, bytes_max=_FILE_BYTES_MAX, meaning="the ledger's addresses"))
            for url, serial in list(saved)[-LEDGER_ADDRESSES_MAX:]:
                address = parse_upstream(str(url))
                address.host.encode("idna")  # Raises for anything that could not be dialled.
                self.serials[address] = int(str(serial))

    async def add(self, address: SettlementAddress, serial: int) -> None:
        is_new = self.serials.pop(address, None) != serial
        self.serials = dict([*self.serials.items(), (address, serial)][-LEDGER_ADDRESSES_MAX:])
        if is_new:
            await self._save()

    async def _save(self) -> None:
        """Write the file. Only the next change writes it again, so no write may be cancelled or overtaken."""
        with trio.CancelScope(shield=True):
            async with self._saving:
                rows = [[str(address), str(serial)] for address, serial in self.serials.items()]
                await trio.to_thread.run_sync(replace_advisory_file, self._path, json.dumps(rows).encode())
