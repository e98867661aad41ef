"""The framework of `tapmesh doctor`, which checks that a device is ready to sell.

A check takes an :class:`ExaminedDevice` and returns a list of :class:`Diagnosis`. Checks change nothing, and work while
the device is running. Other packages add checks through the entry point group `tapmesh.checks`.
"""

from __future__ import annotations

import fcntl
import os
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property
from pathlib import Path
from typing import Final, TypeAlias

from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.errors import LocalError, PeerError, StorageError, TapmeshError
from mesh.replication.frontier import Segment
from mesh.shell.identity.keys import Identity, load_identity
from mesh.shell.service.settings import DeviceSettings, read_settings
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, StoredLog
from mesh.shell.system.output import Json
from mesh.views.config.document import VenueConfigView
from mesh.views.membership.devices import DevicesView
from mesh.views.membership.trust import TrustView


class Severity(Enum):
    """The severity of a diagnosis. Only BAD makes the device NOT READY."""

    GOOD = "ok"
    REMARK = "note"
    BAD = "BAD"


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """A check's result: `found` describes it, `todo` is the remedy, and `facts` is its machine-readable detail."""

    name: str
    severity: Severity
    found: str
    todo: str | None = None
    facts: Mapping[str, Json] = field(default_factory=dict)
    storage: bool = False
    """True if the disk or a store is at fault."""


@dataclass(frozen=True, slots=True)
class NewestEntry:
    """The author and time of the latest stored entry from another device."""

    device: str
    time_ms: int


@dataclass(slots=True)
class StoreSummary:
    trust: TrustView
    document: VenueConfigView
    devices: DevicesView
    entries: int = 0
    authors: set[str] = field(default_factory=set)
    """Names of the other devices whose logs are here."""
    newest: NewestEntry | None = None


@dataclass
class ExaminedDevice:
    """The device under examination. Its properties are cached, and return errors instead of raising them."""

    directory: Path
    device_path: str | None
    """The NFC device given on the command line, or None to use the settings."""
    now_s: float

    @cached_property
    def identity(self) -> Identity | TapmeshError:
        try:
            return load_identity(self.directory)
        except TapmeshError as error:
            return error

    @cached_property
    def settings(self) -> DeviceSettings | LocalError:
        try:
            return read_settings(self.directory)
        except LocalError as error:
            return error

    @cached_property
    def stored(self) -> StoreSummary | TapmeshError:
        if isinstance(self.identity, TapmeshError):
            return self.identity
        try:
            return _summarise_stores(self.directory, self.identity)
        except TapmeshError as error:
            return error

    @cached_property
    def running(self) -> str | None:
        """The id of the process that has the device open, if any."""
        return _read_lock_owner(self.directory)

    def has_role(self, *roles: Role) -> bool:
        """Return True if the device has any of these roles."""
        return isinstance(self.identity, Identity) and bool(self.identity.certificate.roles & set(roles))


DoctorCheck: TypeAlias = Callable[[ExaminedDevice], list[Diagnosis]]


def from_error(name: str, error: TapmeshError) -> Diagnosis:
    """Convert an error to a diagnosis. Its message already includes the remedy."""
    return Diagnosis(name, Severity.BAD, str(error), storage=isinstance(error, StorageError))


def _read_lock_owner(directory: Path) -> str | None:
    try:
        descriptor = os.open(directory / "lock", os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        # Released immediately, because a program that starts meanwhile would find its device in use.
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return os.pread(descriptor, 32, 0).decode("ascii", "replace").strip() or "unknown"
    finally:
        os.close(descriptor)
    return None


def _summarise_stores(directory: Path, identity: Identity) -> StoreSummary:
    trust = TrustView()
    summary = StoreSummary(trust, VenueConfigView(trust), DevicesView(identity.root))
    for name in (OWN_FILE, REPLICA_FILE):
        if (directory / name).exists():
            with closing(BatchStore(directory / name, Durability.PROCESS, read_only=True)) as store:
                summary.entries += store.size()[0]
                for _, body in store.statements():
                    _apply_revocation(body, identity, summary)
                for log in store.logs():
                    _fold_log(store, log, identity, summary)
    return summary


def _fold_log(store: BatchStore, log: StoredLog, identity: Identity, summary: StoreSummary) -> None:
    try:
        genesis = parse_genesis(log.genesis, identity.root)
    except PeerError:
        return  # Skip invalid logs; 'tapmesh log verify' reports them.
    author = genesis.certificate
    if author.serial != identity.certificate.serial:
        summary.authors.add(author.name)
        for time_ms in _head_times(store, log):
            if summary.newest is None or time_ms > summary.newest.time_ms:
                summary.newest = NewestEntry(author.name, time_ms)
    if genesis.lane is not Lane.CONTROL:
        return
    summary.devices.add(author)
    summary.trust.open_log(log.log_id, author.serial)
    for entries in store.runs(log.log_id):
        try:
            batch = validate_batch(log.log_id, entries)
        except PeerError:
            return
        summary.trust.fold(batch)
        for seq, (fields, identifier) in enumerate(zip(batch.fields, batch.ids, strict=True), batch.first_seq):
            body = fields[6]
            assert isinstance(body, bytes)
            if fields[5] == Kind.VENUE_CHANGE:
                summary.document.fold(batch.log_id, seq, identifier, author.roles, body)
            elif fields[5] == Kind.DEVICE and Role.MANAGER in author.roles:
                summary.devices.fold(body)
            elif fields[5] == Kind.REVOCATION:
                _apply_revocation(body, identity, summary)


def _apply_revocation(body: bytes, identity: Identity, summary: StoreSummary) -> None:
    with suppress(PeerError):
        summary.trust.revoke(parse_revocation(body, identity.root))


def _head_times(store: BatchStore, log: StoredLog) -> Iterator[int]:
    for branch in log.branches:
        seq = branch.head.seq
        for entry in store.read_entries(log.log_id, Segment(branch.number, seq, seq)):
            try:
                yield decode_entry(entry).time_ms
            except PeerError:
                continue


READY: Final = "READY"
NOT_READY: Final = "NOT READY"


def is_ready(checks: list[Diagnosis]) -> bool:
    return all(check.severity is not Severity.BAD for check in checks)
