"""Follows the mesh through the programs' status sockets and stores, without taking part in it."""

from collections.abc import Mapping, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from mesh.core.chain import parse_genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.demo.event import directory_of
from mesh.demo.festival.site import GATEWAY, LEDGER, SERVER, ZONES
from mesh.errors import TapmeshError
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.running.alerts import REVOKED_CODE
from mesh.payments.service.status_socket import NoStatusResponse, NotRunning, connect_status
from mesh.payments.views.monitoring.money_at_risk import sum_money_at_risk
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, StoredLog

_STATUS_S_MAX: Final = 5.0


class Payment(NamedTuple):
    """An entry that moves money: a sale by any method, a top-up, a refund or a payout."""

    time_ms: int
    log_id: bytes
    seq: int
    register: str
    amount_minor: int
    card: bytes
    """The wristband's id, or empty for another payment method."""


@dataclass(frozen=True, slots=True)
class Observation:
    statuses: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    """What `tapmesh status --json` prints for each running program."""
    heads: Mapping[str, Mapping[bytes, int]] = field(default_factory=dict)
    """For each device and the ledger, the seq up to which it has each log."""
    payments: Sequence[Payment] = ()
    """Oldest first."""

    def has(self, name: str, payment: Payment) -> bool:
        return self.heads.get(name, {}).get(payment.log_id, -1) >= payment.seq

    def has_all(self, name: str, source: str | None = None) -> bool:
        """Return True if a device has every payment, or every one that `source` has."""
        return all(self.has(name, one) for one in self.payments if source is None or self.has(source, one))

    def is_linked(self, name: str, other: str) -> bool:
        status = self.statuses.get(name, {})
        if other == LEDGER:
            return any(upstream["reached"] for upstream in status.get("upstreams", ()))
        return any(peer["name"] == other for peer in status.get("peers", ()))

    def is_revoked(self, name: str) -> bool:
        return any(warning["code"] == REVOKED_CODE for warning in self.statuses.get(name, {}).get("warnings", ()))

    @property
    def ledger(self) -> dict[str, Any] | None:
        """The ledger's own totals, or None if it did not respond."""
        return self.statuses[LEDGER]["settlement"]["ledger"] if LEDGER in self.statuses else None


class Observer:
    def __init__(self, site: Path, extra_device: str) -> None:
        self._directory = partial(directory_of, site)
        self._devices = (*ZONES, extra_device)
        self._root = load_identity(directory_of(site, GATEWAY)).root
        self._digests: dict[str, str | None] = {}
        self._heads: dict[str, dict[bytes, int]] = {}
        self._read_to: dict[bytes, int] = {}
        self._payments: set[Payment] = set()

    def observe(self) -> Observation:
        """Query every program, and read the stores that have changed. Blocks."""
        statuses = {}
        for name in (*self._devices, LEDGER):
            with suppress(NotRunning, NoStatusResponse), connect_status(self._directory(name), _STATUS_S_MAX) as client:
                statuses[name] = client.request()
        for gateway in (GATEWAY, SERVER):
            for upstream in statuses.get(gateway, {}).get("upstreams", ()):
                if not upstream["remaining"] and not upstream["refused"]:
                    self._mark_uploaded(self._heads.get(gateway, {}))  # These were read before that status.
        for name in self._devices:
            digest = statuses[name]["held"]["digest"] if name in statuses else None
            if digest != self._digests.get(name):
                with suppress(TapmeshError):  # A restarting reader may be recovering its files. Try again next time.
                    self._heads[name] = self._read_store(name, OWN_FILE) | self._read_store(name, REPLICA_FILE)
                    self._digests[name] = digest
        return Observation(statuses, dict(self._heads), sorted(self._payments))

    def _mark_uploaded(self, heads: Mapping[bytes, int]) -> None:
        known = self._heads.get(LEDGER, {})
        self._heads[LEDGER] = known | {log_id: seq for log_id, seq in heads.items() if seq > known.get(log_id, -1)}

    def _read_store(self, name: str, file: str) -> dict[bytes, int]:
        with closing(BatchStore(self._directory(name) / file, Durability.PROCESS, read_only=True)) as store:
            logs = store.logs()
            for log in logs:
                self._read_payments(store, log)
        return {log.log_id: log.held_seq for log in logs}

    def _read_payments(self, store: BatchStore, log: StoredLog) -> None:
        first_seq = self._read_to.get(log.log_id, 0) + 1
        if log.held_seq < first_seq:
            return
        genesis = parse_genesis(log.genesis, self._root)
        if genesis.lane is Lane.MONEY:
            for entry in map(decode_entry, store.read_around(log.log_id, first_seq, log.held_seq)):
                if amount := sum_money_at_risk([entry.data]).amount_minor:
                    register = genesis.certificate.name
                    self._payments.add(Payment(entry.time_ms, log.log_id, entry.seq, register, amount, _card(entry)))
        self._read_to[log.log_id] = log.held_seq


def _card(entry: Entry) -> bytes:
    return decode_record(decode_tap(entry.body).written[:RECORD_BYTES]).card if entry.kind == Kind.TAP else b""
