"""The interface to the place where a settlement service keeps its ledger. `opening` selects the implementation."""

from collections.abc import Callable
from contextlib import AbstractAsyncContextManager, AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Final, Protocol

import trio

from gateway.settlement.accounting.rows import LedgerRows
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.storage.contacts import ContactLog
from gateway.settlement.storage.fiscal_connection import FiscalConnection
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.errors import LocalError
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.system.log_levels import Level

COMMAND_WAIT_S: Final = 12.0
"""Long enough for the lease of a process that crashed to expire. Services wait indefinitely."""


@dataclass(frozen=True, slots=True)
class ActiveLedger:
    """A ledger that this process alone writes."""

    ledger: VenueLedger
    contacts: ContactLog
    check_lease: Callable[[], None] = lambda: None
    """Raises `LedgerUnavailable` if another process may be the writer by now, or the database does not respond."""


class LedgerStore(Protocol):
    """A ledger's storage. Reading works while the service runs, and raises `LocalError` if there is no ledger."""

    directory: Path
    root: VenueRoot
    kind: str
    """``sqlite`` or ``postgresql``."""

    def add_collectors(self, monitor: Monitor) -> None:
        """Register the metrics of the storage itself, if it has any."""
        ...

    def exists(self) -> bool: ...

    def warning(self) -> str | None:
        """Return why the ledger may lack its newest entries."""
        ...

    def read(self) -> AbstractContextManager[VenueLedger]:
        """Open a consistent, read-only snapshot."""
        ...

    def read_rows(self) -> AbstractContextManager[LedgerRows]:
        """Open a snapshot without loading its logs, which takes milliseconds."""
        ...

    def connect_fiscal(self, *, allows_read_only: bool = False) -> FiscalConnection:
        """Return a connection for the fiscal agent or its acknowledgements, which opens on first use.

        `allows_read_only` accepts a read-only server if there is no other.
        """
        ...

    def contacts(self) -> dict[int, int]:
        """Return the Unix time in milliseconds of each forwarding device's last request, by serial number."""
        ...

    def back_up(self, path: Path) -> int:
        """Write a snapshot to the new SQLite file `path`, and return its entry count."""
        ...

    def write(
        self,
        service: DeviceCertificate,
        report: Callable[[str], None],
        on_waiting: Callable[[str, Level], None],
        *,
        new_epoch: bool,
    ) -> AbstractAsyncContextManager[ActiveLedger]:
        """Wait until this process is the only writer, and open or create the ledger. Needs the directory's lock.

        `report` receives messages for the operator from a worker thread, and `on_waiting` the reason for waiting. After
        `LedgerUnavailable`, which may be in an exception group, the caller may try again.
        """
        ...


def wait_briefly(remedy: str) -> Callable[[str, Level], None]:
    """Return an `on_waiting` callback that raises `LocalError`, with the reason and `remedy`, after the wait."""
    deadline = trio.current_time() + COMMAND_WAIT_S

    def on_waiting(reason: str, level: Level) -> None:
        if trio.current_time() > deadline:
            raise LocalError(f"{reason}. {remedy}")

    return on_waiting
