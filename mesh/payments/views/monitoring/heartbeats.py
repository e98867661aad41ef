"""The newest heartbeat of each log, and the contacts that its heartbeats have reported (docs/spec/heartbeat.md)."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Final, NamedTuple

from msgspec import Struct, field

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import EntryBatch, Genesis
from mesh.core.kinds import Kind, Lane
from mesh.core.tables import Table, Tables
from mesh.errors import PeerError
from mesh.limits import HEARTBEAT_CONTACTS_MAX
from mesh.payments.entries.clocks import ClockOffset, decode_clocks
from mesh.payments.entries.heartbeat import ContactType, Heartbeat, decode_heartbeat
from mesh.payments.entries.release import UNSTATED, ReleaseReport, decode_release_report
from mesh.replication.trust import TrustView

_NO_REPORT: Final = ReleaseReport(UNSTATED, {})


class ReportedContact(NamedTuple):
    """The end of a contact. Its time is corrected for the reporter's clock skew."""

    party: bytes
    time_ms: int
    type: ContactType


class LogHeartbeats(Struct, frozen=True):
    """The heartbeats of one process."""

    log_id: bytes
    genesis: Genesis
    signed_ms: int
    """The timestamp of the newest."""
    newest: Heartbeat
    contacts: tuple[ReportedContact, ...]
    clocks: tuple[ClockOffset, ...] = ()
    """The readings that came with the newest."""
    is_metered: bool = False
    releases: ReleaseReport = _NO_REPORT

    @property
    def device(self) -> DeviceCertificate:
        return self.genesis.certificate

    @property
    def has_uplink(self) -> bool:
        """True if the newest reports a working uplink."""
        return self.newest.has_uplink

    @property
    def is_carrier(self) -> bool:
        """True if that uplink is the device's own, and not a phone's."""
        return self.has_uplink and not self.newest.is_relayed

    @property
    def time_ms(self) -> int:
        """The time of the newest, corrected for the author's clock skew."""
        return self.signed_ms - 1000 * self.newest.skew_s


class _Log(Struct):
    newest: tuple[int, bytes, int, bytes] = (-1, b"", 0, b"")
    """The seq, id, timestamp and body."""
    contacts: dict[bytes, tuple[int, int]] = field(default_factory=dict)
    """The time and type of the last contact with each party."""
    clocks: tuple[int, bytes] = (-1, b"")
    """The seq and body of the newest CLOCKS entry."""
    is_metered: bool = False
    releases: tuple[int, bytes] = (-1, b"")
    """The seq and body of the newest RELEASE entry."""


class HeartbeatsView:
    def __init__(self, trust: TrustView, tables: Tables) -> None:
        self._trust = trust
        self._geneses: dict[bytes, Genesis] = {}
        self._logs: Table[_Log] = tables.open(
            "heartbeats",
            decode=lambda data: _Log(
                tuple(data[0]),
                {one: tuple(last) for one, last in data[1].items()},
                tuple(data[2]),
                data[3],
                tuple(data[4]),
            ),
            encode=lambda log: [log.newest, log.contacts, log.clocks, log.is_metered, log.releases],
            cached=True,
        )
        self._decoded: dict[bytes, LogHeartbeats] = {}
        """A cache for status queries, which are frequent and run beside taps."""

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        if genesis.lane is Lane.TELEMETRY:
            self._geneses[log_id] = genesis

    def fold(self, batch: EntryBatch) -> None:
        """Add a batch of the telemetry lane. Malformed heartbeats are ignored."""
        for (_, _, seq, _, time_ms, kind, body), entry_id in zip(batch.fields, batch.ids, strict=True):
            if kind == Kind.CLOCKS:
                log = self._logs.edit(batch.log_id, _Log)
                log.clocks = max(log.clocks, (seq, body))
                self._decoded.pop(batch.log_id, None)
            if kind == Kind.RELEASE:
                log = self._logs.edit(batch.log_id, _Log)
                log.releases = max(log.releases, (seq, body))
                self._decoded.pop(batch.log_id, None)
            if kind == Kind.METERED:
                self._logs.edit(batch.log_id, _Log).is_metered = True
                self._decoded.pop(batch.log_id, None)
            if kind != Kind.HEARTBEAT:
                continue
            try:
                heartbeat = decode_heartbeat(body)
            except PeerError:
                continue
            log = self._logs.edit(batch.log_id, _Log)
            log.newest = max(log.newest, (seq, entry_id, time_ms, body))
            for contact in heartbeat.contacts:
                ended = time_ms - 1000 * (heartbeat.skew_s + contact.age_s), int(contact.type)
                log.contacts[contact.party] = max(ended, log.contacts.get(contact.party, ended))
            if len(log.contacts) > HEARTBEAT_CONTACTS_MAX:
                newest_first = sorted(log.contacts.items(), key=lambda item: (item[1], item[0]), reverse=True)
                log.contacts = dict(newest_first[:HEARTBEAT_CONTACTS_MAX])
            self._decoded.pop(batch.log_id, None)

    def logs(self) -> Iterator[LogHeartbeats]:
        """Yield the logs whose newest heartbeat is trusted, in no particular order."""
        return filter(None, map(self.of, self._geneses))

    def logs_with_offsets(self, serial: int) -> Iterator[tuple[bytes, Genesis]]:
        """Yield a device's logs that have a CLOCKS entry or end with a skew. Most have neither."""
        for log_id, genesis in self._geneses.items():
            if genesis.certificate.serial == serial and (log := self._logs.get(log_id)) is not None:
                heartbeats = self.of(log_id)
                if log.clocks[0] >= 0 or (heartbeats is not None and heartbeats.newest.skew_s):
                    yield log_id, genesis

    def of(self, log_id: bytes) -> LogHeartbeats | None:
        """Return the heartbeats of a telemetry log, if its newest is trusted."""
        log = self._logs.get(log_id)
        if log is None or log.newest[0] < 0 or not self._trust.counts(log_id, *log.newest[:2]):
            return None
        if log_id not in self._decoded:
            self._decoded[log_id] = _decode(log_id, self._geneses[log_id], log)
        return self._decoded[log_id]


def _decode(log_id: bytes, genesis: Genesis, log: _Log) -> LogHeartbeats:
    seq, _, time_ms, body = log.newest
    contacts = sorted(ReportedContact(party, ms, ContactType(n)) for party, (ms, n) in log.contacts.items())
    clocks: tuple[ClockOffset, ...] = ()
    if log.clocks[0] >= seq - 1:
        with suppress(PeerError):
            clocks = decode_clocks(log.clocks[1])
    releases = _NO_REPORT
    with suppress(PeerError):
        releases = decode_release_report(log.releases[1])
    heartbeat = decode_heartbeat(body)
    return LogHeartbeats(log_id, genesis, time_ms, heartbeat, tuple(contacts), clocks, log.is_metered, releases)
