"""Name resolution that falls back on the IP address at which the ledger was last verified (docs/spec/uplink.md)."""

import json
import math
import socket
import threading
from contextlib import suppress
from ipaddress import ip_address
from pathlib import Path
from typing import Final

import trio

from mesh.errors import LocalError
from mesh.shell.system.files import read_file, replace_advisory_file

LEDGER_HOSTS_FILE: Final = "ledger-hosts.json"
_HOSTS_MAX: Final = 16
_FILE_BYTES_MAX: Final = 8192
_LOOKUP_S: Final = 2.0
_PATIENT_LOOKUP_S: Final = 7.0
"""After the saved address has failed, because the ledger may have moved. A second name server is asked after 5 s."""
_SAVING: Final = threading.Lock()


class FallbackResolver:
    """The resolver of one client. All clients of a device share a file in its directory, a disposable cache."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / LEDGER_HOSTS_FILE
        self._name = ""
        """The host name of the connection that is being made, if it has one."""
        self.problem = ""
        """Why DNS has given no address for that connection."""

    async def resolve(self, host: str) -> str | None:
        """Return the host to dial, or None if DNS fails and no address is saved."""
        with suppress(ValueError):
            ip_address(host)
            return host
        saved = (await trio.to_thread.run_sync(self._load)).get(host)
        lookup_s = _PATIENT_LOOKUP_S if self.problem else _LOOKUP_S
        self._name = host
        self.problem = f"the DNS lookup of {host} timed out"  # Set first, as the caller's deadline may end the lookup.
        with trio.move_on_after(lookup_s if saved else math.inf):
            try:
                found = await trio.socket.getaddrinfo(host, None, type=socket.SOCK_STREAM)
            except OSError as error:
                self.problem = f"the DNS lookup of {host} failed ({error.strerror})"
            else:
                self.problem = ""
                family, *_, address = found[0]
                # Only with the name can trio try several addresses, or keep the scope of an IPv6 address.
                return str(address[0]) if len(found) == 1 and family == socket.AF_INET else host
        return saved

    async def on_verified(self, address: str) -> None:
        """Save the IP address of the new connection, on which the ledger has identified itself."""
        self.problem = ""
        if self._name:
            await trio.to_thread.run_sync(self._save, address)

    def _load(self) -> dict[str, str]:
        with suppress(LocalError, ValueError, TypeError, RecursionError):
            rows = json.loads(read_file(self._path, bytes_max=_FILE_BYTES_MAX, meaning="the ledger's IP addresses"))
            return {str(name): str(ip_address(str(address))) for name, address in rows}
        return {}

    def _save(self, address: str) -> None:
        saved = self._load()
        if saved.pop(self._name, None) != address:
            rows = [*saved.items(), (self._name, address)]
            with _SAVING:
                replace_advisory_file(self._path, json.dumps(rows[-_HOSTS_MAX:]).encode())
