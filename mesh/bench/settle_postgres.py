"""The PostgreSQL side of `tapmesh bench settle`. Each ledger is a schema with a random name, dropped afterwards."""

import multiprocessing
import secrets
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from threading import Barrier
from typing import Any, Final

from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.postgres.connection import Session, VenueDatabase
from gateway.settlement.postgres.ledger import load_ledger
from gateway.settlement.postgres.schema import create_ledger
from gateway.settlement.postgres.transactions import WriterSession
from mesh.bench.settle_timing import time_ledgers
from mesh.bench.settle_traffic import Traffic
from mesh.core.certificate import VenueRoot

_START_TIMEOUT_S: Final = 300
_SETTINGS: Final = """
SELECT name, current_setting(name) FROM unnest(
    ARRAY['server_version', 'fsync', 'synchronous_standby_names', 'shared_buffers']
) AS name
"""
_DISK_BYTES: Final = """
SELECT sum(pg_total_relation_size(oid))::bigint FROM pg_class
WHERE relnamespace = '{schema}'::regnamespace AND relkind = 'r'
"""


class StoreComparison:
    def __init__(self, address: str, venues: int) -> None:
        """Connect at once, so that a wrong address fails before any entries are generated."""
        self._address, self._venues = address, venues
        with closing(Session(VenueDatabase(address, b""))) as session:
            self._settings: dict[str, str] = dict(session.execute(_SETTINGS))

    def measure(self, traffic: Traffic, sqlite: VenueLedger) -> dict[str, Any]:
        """Return the figures of `sqlite`, with those of PostgreSQL for the same uploads."""
        with _temporary_schema(self._address) as database, _open_ledger(database, traffic.root) as (session, ledger):
            result, remote = time_ledgers(traffic, [sqlite, ledger])
            ((disk_bytes,),) = session.execute(_DISK_BYTES)
        result["postgresql"] = remote | {
            "share_of_sqlite": round(remote["entries_per_s"] / result["entries_per_s"], 2),
            "disk_bytes_per_entry": round(disk_bytes / traffic.entries),
            "server": self._settings,
        }
        if self._venues > 1:
            result["venues"] = _measure_venues(traffic, self._address, self._venues)
        return result


def _measure_venues(traffic: Traffic, address: str, venues: int) -> dict[str, Any]:
    """Post and verify the traffic in a process per venue, all at once. Return the rate of all together."""
    context = multiprocessing.get_context("spawn")
    with ExitStack() as stack:
        databases = [stack.enter_context(_temporary_schema(address)) for _ in range(venues)]
        start = stack.enter_context(context.Manager()).Barrier(venues, timeout=_START_TIMEOUT_S)
        pool = stack.enter_context(ProcessPoolExecutor(venues, mp_context=context))
        runs = [pool.submit(_run_venue, database, traffic, start) for database in databases]
        durations_s = [run.result() for run in runs]
    return {
        "count": venues,
        "verified_entries_per_s": round(venues * traffic.entries / max(durations_s)),
        "fastest_s": round(min(durations_s), 1),
        "slowest_s": round(max(durations_s), 1),
    }


def _run_venue(database: VenueDatabase, traffic: Traffic, start: Barrier) -> float:
    start.wait()
    began = time.perf_counter()
    with _open_ledger(database, traffic.root) as (_, ledger):
        time_ledgers(traffic, [ledger])
    return time.perf_counter() - began


@contextmanager
def _temporary_schema(address: str) -> Iterator[VenueDatabase]:
    database = VenueDatabase(address, secrets.token_bytes(16))
    with closing(Session(database)) as session:
        create_ledger(session)
    try:
        yield database
    finally:
        with closing(Session(database)) as session:
            session.execute("DROP SCHEMA {schema} CASCADE")


@contextmanager
def _open_ledger(database: VenueDatabase, root: VenueRoot) -> Iterator[tuple[Session, VenueLedger]]:
    with closing(WriterSession(database, secrets.token_hex())) as session:
        session.claim()
        yield session, load_ledger(session, root)
