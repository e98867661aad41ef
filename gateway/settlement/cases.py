"""Opens the ledger for `tapmesh cases`."""

from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path

from gateway.settlement.accounting.rebuild import REBUILD_NEEDED
from gateway.settlement.audit import LedgerOutdated
from gateway.settlement.opening import locate_ledger
from gateway.settlement.storage.store import LedgerStore
from mesh.core.certificate import VenueRoot
from mesh.payments.views.wristbands.cases import CaseSource


def open_ledger_cases(directory: Path, root: VenueRoot) -> AbstractContextManager[CaseSource] | None:
    """Open the ledger of a settlement service's directory, or return None if it has none yet. The service may run."""
    store = locate_ledger(directory, root)
    return _read_cases(store) if store.exists() else None


@contextmanager
def _read_cases(store: LedgerStore) -> Iterator[CaseSource]:
    with store.read() as ledger:
        if not ledger.is_up_to_date:
            raise LedgerOutdated(REBUILD_NEEDED)
        yield ledger.reports.cases()
