"""``settlement-views.db``: a checkpoint of the night report's views, so that a query folds only the newest entries.

It is a cache, and can always be deleted. A running service refreshes it in a child process, which reads a snapshot of
the ledger and so delays no upload. A query refreshes it if it is far behind, as after a change of format.
"""

import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path
from typing import Final, NoReturn

import trio

from gateway.settlement.accounting.holdings import LedgerHoldings
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.child_process import ChildFailed, run_module
from gateway.settlement.opening import locate_ledger
from gateway.settlement.register_cache import cached_totals
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.tables import Tables
from mesh.errors import StorageError, TapmeshError
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.checkpoint_file import CheckpointFile, CheckpointUnusable
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.shell.system.lock import try_locking
from mesh.shell.system.process import belongs_to_another_user, lower_priority

VIEWS_FILE: Final = "settlement-views.db"
SERVICE_LAG_ENTRIES: Final = 4_000
QUERY_LAG_ENTRIES: Final = 20_000
"""The numbers of new entries at which the service, or else a query, refreshes the checkpoint."""
_LOCK_FILE: Final = "settlement-views.lock"
_UNSAVED_ENTRIES_MAX: Final = 250_000
_POLL_S: Final = 30.0
_LOWEST_PRIORITY: Final = 19


class ServiceHoldings:
    """A ledger's logs and takings, with the certificate that the ledger itself does not know."""

    def __init__(self, certificate: DeviceCertificate, ledger: VenueLedger, logs: LedgerHoldings) -> None:
        self.certificate, self.quotas, self.takings = certificate, logs.quotas, ledger.reports.takings
        self.views, self.geneses, self.last_ms = logs.views, logs.geneses, logs.last_ms
        self.held_seq, self.settled_seq, self.batches = logs.held_seq, logs.settled_seq, logs.batches
        self.is_verified, self.ledger = logs.is_verified, ledger


@contextmanager
def open_ledger_holdings(directory: Path, certificate: DeviceCertificate, root: VenueRoot) -> Iterator[ServiceHoldings]:
    """Read a snapshot of the ledger, which is not changed. The service may be running."""
    for may_refresh in (True, False):
        file = CheckpointFile(directory / VIEWS_FILE, read_only=True)
        with closing(file), _continue_from(file, directory, root) as (ledger, holdings, unfolded):
            if unfolded <= QUERY_LAG_ENTRIES or not may_refresh:
                holdings.fold_all()
                yield ServiceHoldings(certificate, ledger, holdings)
                return
        with suppress(StorageError, OSError):  # Without the cache, the query is only slower.
            refresh_checkpoint(directory, root)


def refresh_checkpoint(directory: Path, root: VenueRoot) -> None:
    """Fold the new entries into the checkpoint, unless another process is doing so or another user owns it."""
    if belongs_to_another_user(directory.stat()):
        return
    with try_locking(directory / _LOCK_FILE) as is_ours, closing(CheckpointFile(directory / VIEWS_FILE)) as file:
        if not is_ours:
            return
        with _continue_from(file, directory, root) as (_, holdings, _):
            unsaved = 0

            def limit_memory(entries: int) -> None:
                nonlocal unsaved
                if (unsaved := unsaved + entries) >= _UNSAVED_ENTRIES_MAX:
                    file.save_now(holdings.views.tables)
                    unsaved = 0

            holdings.fold_all(limit_memory)
            file.save_now(holdings.views.tables)


def sum_closed_registers(directory: Path, certificate: DeviceCertificate, root: VenueRoot) -> None:
    """Cache the totals of the registers that have closed the night. Those of the others would soon be out of date."""
    with open_ledger_holdings(directory, certificate, root) as holdings:
        parts = current_night(find_nights(holdings.views)).devices
        if any(part.close is not None for part in parts):
            cached_totals(holdings.ledger, directory, {part.device.serial for part in parts if part.close is None})


@contextmanager
def _continue_from(
    file: CheckpointFile, directory: Path, root: VenueRoot
) -> Iterator[tuple[VenueLedger, LedgerHoldings, int]]:
    """Yield the ledger, its logs with the views of `file` if it is usable, and the number of entries to fold."""
    try:
        file.open()  # Before the ledger, whose snapshot must not be older.
    except CheckpointUnusable:
        file.discard()
    with locate_ledger(directory, root).read() as ledger:
        holdings = ledger.reports.holdings(Tables(file))
        if (unfolded := holdings.count_unfolded()) is None:
            file.discard()
            holdings, unfolded = ledger.reports.holdings(Tables(file)), ledger.count_entries()
        yield ledger, holdings, unfolded


async def keep_checkpoint(
    directory: Path, count_entries: Callable[[], Awaitable[int]], report: Callable[[str], None]
) -> NoReturn:
    """Refresh the checkpoint as the ledger grows, until cancelled. `report` receives the reason for a failure."""
    covered = 0
    while True:
        if (entries := await count_entries()) - covered >= SERVICE_LAG_ENTRIES:
            covered = entries
            try:
                await run_module(__name__, directory)  # A checkpoint survives the child's termination.
            except ChildFailed as error:
                report(f"{VIEWS_FILE} was not updated ({error}). No sale is affected, but 'tapmesh night' is slower")
        await trio.sleep(_POLL_S)


def _main(directory: Path) -> None:
    lower_priority(_LOWEST_PRIORITY)
    freeze_loaded_objects()
    try:
        root, certificate = read_device_certificates(directory)
        refresh_checkpoint(directory, root)
        sum_closed_registers(directory, certificate, root)
    except (TapmeshError, OSError) as error:
        sys.exit(str(error))


if __name__ == "__main__":
    _main(Path(sys.argv[1]))
