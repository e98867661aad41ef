"""`tapmesh bench settle`: ingestion throughput of the settlement ledger, without gateways.

Only the ledger's work is timed, with each upload durable before the next. Signature verification is timed separately.
"""

import tempfile
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.bench.machine import describe_machine
from mesh.bench.settle_timing import time_ledgers
from mesh.bench.settle_traffic import Traffic, backlog_traffic, live_traffic
from mesh.errors import LocalError


def measure_settle(
    entries: int,
    report: Callable[[str], None],
    *,
    upload_entries: int | None = None,
    address: str | None = None,
    venues: int = 1,
) -> dict[str, Any]:
    """Run the benchmark and return its JSON result. Raise `LocalError` if a ledger's totals are wrong.

    `upload_entries` selects live traffic. With the `address` of a PostgreSQL database, both stores are measured, and
    then several `venues` at once on PostgreSQL.
    """
    measure = _measure_sqlite if address is None else _connect(address, venues)
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-") as name:
        scratch = Path(name)
        if upload_entries is None:
            traffic = backlog_traffic(scratch, entries, report)
        else:
            traffic = live_traffic(scratch, entries, upload_entries, report)
        report(f"posting {len(traffic.uploads):,} uploads, and verifying their signatures")
        with closing(SqliteLedger(scratch / DATABASE_FILE, traffic.root)) as sqlite:
            result = measure(traffic, sqlite)
    sizes = {"entries": traffic.entries, "logs": traffic.logs, "cards": traffic.cards, "uploads": len(traffic.uploads)}
    return result | sizes | {"machine": describe_machine()}


def _measure_sqlite(traffic: Traffic, sqlite: VenueLedger) -> dict[str, Any]:
    return time_ledgers(traffic, [sqlite])[0]


def _connect(address: str, venues: int) -> Callable[[Traffic, VenueLedger], dict[str, Any]]:
    try:
        from mesh.bench.settle_postgres import StoreComparison  # noqa: PLC0415  (optional dependency)
    except ImportError as error:
        raise LocalError(f"--ledger needs a library ({error}): pip install 'tapmesh[postgres]'") from error
    return StoreComparison(address, venues).measure
