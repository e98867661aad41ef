"""The faults that each device reported last, from HEALTH entries (docs/spec/health.md)."""

from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind
from mesh.core.revocation import encode_serial
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.payments.entries.health import Health, decode_health


class HealthView:
    def __init__(self, tables: Tables) -> None:
        self._newest: Table[tuple[int, int, bytes]] = tables.open("health", decode=tuple, cached=True)
        """The revision, timestamp and body, by the author's serial."""

    def fold(self, batch: EntryBatch, genesis: Genesis) -> None:
        """Add a batch of the telemetry lane. Malformed entries are ignored."""
        for _, _, _, _, time_ms, kind, body in batch.fields:
            if kind != Kind.HEALTH:
                continue
            try:
                entry = decode_health(body).revision, time_ms, body
            except PeerError:
                continue
            author = encode_serial(genesis.certificate.serial)
            self._newest[author] = max(entry, self._newest.get(author) or entry)

    def of(self, serial: int) -> Health | None:
        """Return a device's newest report, or None if it has never had a fault."""
        newest = self._newest.get(encode_serial(serial))
        return None if newest is None else decode_health(newest[2])
