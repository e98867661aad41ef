"""The replication of the ledger's database, read on a connection that opens at the first scrape."""

from functools import partial
from typing import Final

from gateway.settlement.postgres.connection import Session, VenueDatabase
from mesh.shell.monitoring.samples import Metric, Sample

REPLICAS: Final = Metric("tapmesh_database_replicas", "Replicas connected to the ledger's database server.")
SYNCHRONOUS_REPLICAS: Final = Metric("tapmesh_database_synchronous_replicas", "Replicas that commits wait for.")
REPLICATION_LAG: Final = Metric("tapmesh_database_replication_lag_seconds", "The largest replay lag of any replica.")

_TIMEOUT_S: Final = 10.0
_REPLICATION: Final = """
SELECT pg_has_role('pg_read_all_stats', 'USAGE'), count(*), count(*) FILTER (WHERE sync_state IN ('sync', 'quorum')),
    coalesce(extract(epoch FROM max(replay_lag)), 0)::float8
FROM pg_stat_replication
WHERE pid IN (SELECT pid FROM pg_stat_activity WHERE datid IS NULL) AND CASE
    WHEN state IS NULL THEN application_name !~ '^(pg_basebackup|pg_receivewal|barman_)' ELSE replay_lsn IS NOT NULL
END
"""
"""Logical subscribers connect to a database. Backups and WAL archivers replay nothing; if the role may not see that,
their names must do."""


class ReplicationCollector:
    def __init__(self, database: VenueDatabase) -> None:
        self._session = Session(database)

    async def collect(self) -> list[Sample]:
        """Return the samples. Without `pg_read_all_stats`, a role sees the replicas but not their state."""
        if await self._session.run(self._session.is_stale, _TIMEOUT_S):
            self._session.close()
            self._session = Session(self._session.database)
        rows = await self._session.run(partial(self._session.execute, _REPLICATION), _TIMEOUT_S)
        ((sees_state, replicas, synchronous, lag_s),) = rows
        state = [SYNCHRONOUS_REPLICAS.sample(synchronous), REPLICATION_LAG.sample(lag_s)] if sees_state else []
        return [REPLICAS.sample(replicas), *state]
