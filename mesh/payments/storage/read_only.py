"""Read-only inspection of a device's stores, even if they are in use or damaged. Unreadable data is reported."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate, VenueRoot, parse_device_certificate, parse_venue_root
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, split_batch, validate_batch
from mesh.core.codec import array_header, decode_validated
from mesh.core.entry import Entry, decode_entry
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import RevocationStatement, parse_revocation
from mesh.errors import LocalError, PeerError, StorageError
from mesh.payments.entries.fields import KIND
from mesh.replication.frontier import Branch
from mesh.replication.trust import TrustView
from mesh.shell.identity.keys import CERTIFICATE_FILE, ROOT_FILE, read_certificate
from mesh.shell.storage.store import BatchStore, Durability, StoredBatch, StoredLog, forked_branches

STORE_FILES: Final = ("own.db", "replica.db")
_TRUST_KINDS: Final = frozenset({Kind.FORK_PROOF, Kind.REVOCATION})


class NotFoundInStore(LocalError):
    """The directory has no store, or no single log matches the given prefix."""


@dataclass(frozen=True, slots=True)
class InspectedLog:
    """A stored log. `genesis` is None if its first entry is invalid."""

    file: str
    log_id: bytes
    genesis: Genesis | None
    branches: list[Branch]
    size_bytes: int
    unverified: int

    @property
    def entries(self) -> int:
        return sum(branch.head.seq - branch.from_seq + 1 for branch in self.branches)

    @property
    def detached_segments(self) -> int:
        return sum(not branch.attached for branch in self.branches)

    @property
    def forks(self) -> list[Branch]:
        return forked_branches(self.branches)


@dataclass(frozen=True, slots=True)
class InspectedEntry:
    """The bytes at one log position, with either the decoded `entry` or the `problem` that prevented decoding."""

    branch: int
    seq: int
    data: bytes
    entry: Entry | None
    problem: str | None


@dataclass(frozen=True, slots=True)
class TrustEvidence:
    untrusted_from: dict[bytes, int]
    """The first untrusted seq of each forked log, from stored branches and fork proofs."""
    revocations: list[RevocationStatement]
    """The validly signed revocations in the control logs and in own.db's revocation table."""


@dataclass(slots=True)
class StoreInspector:
    """Reader of one device directory. Its methods skip unreadable data and add a message to `problems`."""

    root: VenueRoot
    directory: Path
    problems: list[str] = field(default_factory=list)

    def own_certificate(self) -> DeviceCertificate:
        der = read_certificate(self.directory / CERTIFICATE_FILE, "this device's certificate")
        return parse_device_certificate(der, self.root)

    def logs(self, *, measure: bool = True) -> list[InspectedLog]:
        """Return the logs of both stores, the device's own first. Sizes are 0 without `measure`, which is slow."""
        names = [name for name in STORE_FILES if (self.directory / name).exists()]
        return [log for name in names for log in self._read_logs(name, measure=measure)]

    def trust_evidence(self, logs: list[InspectedLog]) -> TrustEvidence:
        untrusted = {log.log_id: min(branch.from_seq for branch in log.forks) for log in logs if log.forks}
        revocations = []
        for kind, body in self._trust_entries(logs):
            with suppress(PeerError):
                if kind == Kind.REVOCATION:
                    revocations.append(parse_revocation(body, self.root))
                else:
                    proof = check_fork_proof(body, self.root)
                    untrusted[proof.log_id] = min(proof.seq, untrusted.get(proof.log_id, proof.seq))
        return TrustEvidence(untrusted, revocations)

    def trust(self, logs: list[InspectedLog], evidence: TrustEvidence) -> TrustView:
        """Build a trust view that covers `logs`."""
        trust = TrustView()
        known = [(log, log.genesis) for log in logs if log.genesis is not None]
        for log, genesis in known:
            trust.open_log(log.log_id, genesis.certificate.serial)
            if log.log_id in evidence.untrusted_from:
                trust.contest(log.log_id, evidence.untrusted_from[log.log_id])
        for statement in evidence.revocations:
            trust.revoke(statement)
        for log, genesis in known:
            if genesis.certificate.serial in trust.revocations:
                for inspected in self.entries(log):
                    if inspected.entry is not None:
                        trust.hold(log.log_id, inspected.seq, inspected.entry.prev, [inspected.entry.id])
        return trust

    def batches(self, log: InspectedLog) -> Iterator[EntryBatch]:
        try:
            with closing(self._open(log.file)) as store:
                for row in store.stored_batches(log.log_id):
                    try:
                        yield validate_batch(log.log_id, split_batch(row.last_seq - row.first_seq + 1, row.blob))
                    except PeerError as error:
                        self.problems.append(
                            f"the entries from seq {row.first_seq} to {row.last_seq} cannot be read: {error}"
                        )
        except StorageError as error:
            self.problems.append(str(error))

    def _trust_entries(self, logs: list[InspectedLog]) -> Iterator[tuple[int, bytes]]:
        """Yield the kind and body of each fork proof and revocation."""
        control = [log for log in logs if log.genesis is not None and log.genesis.lane is Lane.CONTROL]
        for name in (name for name in STORE_FILES if (self.directory / name).exists()):
            try:
                with closing(self._open(name)) as store:
                    for log in (log for log in control if log.file == name):
                        yield from self._trust_entries_of(store, log)
                    if name == STORE_FILES[0]:
                        yield from [(Kind.REVOCATION, body) for _, body in store.statements()]
            except StorageError as error:
                self.problems.append(f"{name}: {error}")

    def _trust_entries_of(self, store: BatchStore, log: InspectedLog) -> Iterator[tuple[int, bytes]]:
        try:
            for batch in filter(_may_affect_trust, store.stored_batches(log.log_id)):
                entries = (inspected.entry for inspected in self._decode_entries(batch, 0, None))
                yield from ((entry.kind, entry.body) for entry in entries if entry and entry.kind in _TRUST_KINDS)
        except StorageError as error:
            self.problems.append(str(error))

    def entries(self, log: InspectedLog, first_seq: int = 0, last_seq: int | None = None) -> Iterator[InspectedEntry]:
        """Yield the entries in an inclusive seq range, branch by branch."""
        try:
            with closing(self._open(log.file)) as store:
                for batch in store.stored_batches(log.log_id):
                    if batch.last_seq >= first_seq and (last_seq is None or batch.first_seq <= last_seq):
                        yield from self._decode_entries(batch, first_seq, last_seq)
        except StorageError as error:
            self.problems.append(str(error))

    def _open(self, name: str) -> BatchStore:
        return BatchStore(self.directory / name, Durability.PROCESS, read_only=True)

    def _read_logs(self, name: str, *, measure: bool) -> Iterator[InspectedLog]:
        try:
            with closing(self._open(name)) as store:
                for log in store.logs():
                    size, unverified = store.log_size(log.log_id) if measure else (0, 0)
                    yield InspectedLog(name, log.log_id, self._parse_genesis(name, log), log.branches, size, unverified)
        except (StorageError, PeerError) as error:
            self.problems.append(f"{name}: {error}")

    def _parse_genesis(self, name: str, log: StoredLog) -> Genesis | None:
        try:
            return parse_genesis(log.genesis, self.root)
        except PeerError as error:
            self.problems.append(f"{name}: the beginning of log {log.log_id.hex()} is corrupt: {error}")
            return None

    def _decode_entries(self, batch: StoredBatch, first_seq: int, last_seq: int | None) -> Iterator[InspectedEntry]:
        try:
            entries = split_batch(batch.last_seq - batch.first_seq + 1, batch.blob)
        except PeerError as error:
            self.problems.append(f"the entries from seq {batch.first_seq} to {batch.last_seq} cannot be read: {error}")
            return
        for seq, data in enumerate(entries, batch.first_seq):
            if seq < first_seq or (last_seq is not None and seq > last_seq):
                continue
            try:
                yield InspectedEntry(batch.branch, seq, data, decode_entry(data), None)
            except PeerError as error:
                self.problems.append(f"the entry at seq {seq} cannot be read: {error}")
                yield InspectedEntry(batch.branch, seq, data, None, str(error))


def _may_affect_trust(batch: StoredBatch) -> bool:
    """Return False if a quick look finds no fork proof or revocation. Most control entries are acknowledgements."""
    try:
        entries = decode_validated(array_header(batch.last_seq - batch.first_seq + 1) + batch.blob)
        return any(decode_validated(entry)[KIND] in _TRUST_KINDS for entry in entries)
    except (PeerError, LookupError, TypeError):
        return True


def inspect_directory(directory: Path) -> StoreInspector:
    """Return an inspector for a directory that has the venue's root certificate and at least one store."""
    if not any((directory / name).exists() for name in STORE_FILES):
        raise NotFoundInStore(
            f"no store found in {directory}: it is not a device directory, or the device was never started"
        )
    return StoreInspector(
        parse_venue_root(read_certificate(directory / ROOT_FILE, "the venue's root certificate")), directory
    )


def find_log(logs: list[InspectedLog], prefix: str) -> InspectedLog:
    """Return the only log whose id starts with the hexadecimal `prefix`, or raise :class:`NotFoundInStore`."""
    found = [log for log in logs if log.log_id.hex().startswith(prefix.lower())]
    if not found:
        raise NotFoundInStore(f"no log id begins with {prefix!r}; 'tapmesh log ls' lists them")
    if len({log.log_id for log in found}) > 1:
        names = ", ".join(sorted(log.log_id.hex() for log in found))
        raise NotFoundInStore(f"several logs begin with {prefix!r}: {names}; give more digits")
    return found[0]
