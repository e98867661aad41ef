"""Loads a venue's ledger from PostgreSQL for writing."""

from collections.abc import Callable
from typing import Final

from gateway.settlement.accounting.rebuild import POSTING_GENERATION
from gateway.settlement.accounting.rows import GenerationRow
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.postgres.connection import VenueDatabase
from gateway.settlement.postgres.rows import PostgresRows
from gateway.settlement.postgres.transactions import WriterSession
from gateway.settlement.storage.database import BACKUP_EPOCH
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError

_RESTORED: Final = "SELECT 1 FROM {schema}.store WHERE relation <> tableoid"


def load_ledger(
    session: WriterSession,
    root: VenueRoot,
    *,
    new_epoch: bool = False,
    progress: Callable[[str], None] = lambda message: None,
) -> VenueLedger:
    """Load the ledger that `session` has claimed, and rebuild it if it was posted under older rules.

    A new epoch begins if `new_epoch` is set, or if the schema was restored from a dump.
    """
    rows = PostgresRows(session)
    require_known_generation(rows, session.database)
    if new_epoch or rows.epoch == BACKUP_EPOCH or session.execute(_RESTORED):
        rows.begin_epoch()
    ledger = VenueLedger(rows, root)
    if ledger.needs_rebuild:
        ledger.book_anew(progress)
    return ledger


def require_known_generation(rows: PostgresRows, database: VenueDatabase) -> None:
    """Refuse a newer generation. An old standby and an upgraded one would rebuild the ledger at every takeover."""
    if any(row.number > POSTING_GENERATION for row in rows.held(GenerationRow)):
        raise LocalError(
            f"a newer version of tapmesh has written to the ledger in {database}. Nothing was changed: upgrade "
            f"tapmesh on this machine"
        )
