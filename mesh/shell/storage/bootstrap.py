"""Starters: what a device must hold before doors, carried in its enrolment file instead of over the network.

A starter is a list of runs of the manager's control logs: the venue document, and the certificate of every device
enrolled so far. To the enrolment file a run is opaque; here it is CBOR `[log_id(16), count, entries]`, `entries` as
on the wire (mesh.core.chain). Runs are checked like any peer's, every signature included, before one of them is stored.

Loading a starter twice, or an older one after a newer, changes nothing. The newest one stays in the device's directory:
a bar that hears no other device sells on with it when replica.db is gone.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import closing, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from mesh.core import chain
from mesh.core.certificate import VenueRoot
from mesh.core.codec import decode_array, encode
from mesh.core.enrolment import encode_bootstrap_bundle, parse_bootstrap_bundle
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, BadSignature
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENROLMENT_BYTES_MAX
from mesh.replication.frontier import Branch, Segment
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.damage import is_missing_or_empty
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, StoredLog
from mesh.shell.system.files import read_file, write_new_file
from mesh.shell.system.lock import lock_directory

SAVED_BOOTSTRAP_FILE: Final = "venue.starter"
_BATCH_FRAME_BYTES_MAX: Final = BATCH_BYTES_MAX + 64


class BadBootstrapBundle(PeerError):
    """A starter's runs are not of a shape that is known here, or have a gap; nothing of them was stored."""


class BootstrapConflict(PeerError):
    """A starter and this device hold two different entries for one place in a log; nothing of it was stored."""


@dataclass(frozen=True, slots=True)
class _VerifiedLog:
    """One log of a starter, complete from its genesis, every signature verified."""

    genesis: chain.Genesis
    batch: chain.EntryBatch


def export_bootstrap(identity: Identity) -> tuple[bytes, ...]:
    """Every run of this device's own control logs, oldest log first. The device must not be open elsewhere."""
    with lock_directory(identity.directory):
        store = BatchStore(identity.directory / OWN_FILE, Durability.POWER_CUT)
        try:
            return tuple(_encode_control_logs(store, identity))
        finally:
            store.close()


def import_bootstrap(identity: Identity, runs: Iterable[bytes]) -> int:
    """Check a starter and store what is new of it; returns how many entries were. All of it or nothing."""
    runs = tuple(runs)
    with lock_directory(identity.directory):
        entries = _import_batches(runs, identity.directory / REPLICA_FILE, identity.root)
        copy = identity.directory / SAVED_BOOTSTRAP_FILE
        if entries or not copy.exists():
            copy.unlink(missing_ok=True)
            write_new_file(copy, encode_bootstrap_bundle(runs))
    return entries


def seed_missing_replica(directory: Path, root: VenueRoot) -> None:
    """Where replica.db is gone, begin it with the starter that is kept; the caller has the device for itself."""
    if is_missing_or_empty(directory / REPLICA_FILE):
        import_saved_bootstrap(directory, directory / REPLICA_FILE, root)


def import_saved_bootstrap(directory: Path, replica: Path, root: VenueRoot) -> None:
    """Put into a new replica.db what the starter has that this device was given last, if it was given one."""
    copy = directory / SAVED_BOOTSTRAP_FILE
    if copy.exists():
        data = read_file(copy, bytes_max=ENROLMENT_BYTES_MAX, meaning="the starter that this device was given")
        with suppress(PeerError):  # the copy is damaged too: other devices have it
            _import_batches(parse_bootstrap_bundle(data), replica, root)


def _import_batches(runs: Iterable[bytes], replica: Path, root: VenueRoot) -> int:
    checked = [_verify_log(log_id, entries, root) for log_id, entries in _group_by_log(runs).items()]
    with closing(BatchStore(replica, Durability.POWER_CUT)) as store:
        held = {log.log_id: log for log in store.logs()}
        news = [(log, _select_new_entries(store, held.get(log.batch.log_id), log.batch)) for log in checked]
        with store.transaction():
            for log, new in news:
                _store_batch(store, log.genesis, new)
        return sum(len(new.entries) for _log, new in news)


def _encode_control_logs(store: BatchStore, identity: Identity) -> Iterator[bytes]:
    for log in store.logs():
        if chain.parse_genesis(log.genesis, identity.root).lane is not Lane.CONTROL:
            continue
        for entries in _merge_batches(store.runs(log.log_id)):
            yield encode([log.log_id, len(entries), chain.encode_batch(entries)])


def _merge_batches(runs: Iterable[list[bytes]]) -> Iterator[list[bytes]]:
    """Join small runs up to the bounds of one."""
    packed: list[bytes] = []
    size = 0
    for run in runs:
        added = sum(map(len, run)) + 5 * len(run)
        if packed and (len(packed) + len(run) > BATCH_ENTRIES_MAX or size + added > BATCH_BYTES_MAX):
            yield packed
            packed, size = [], 0
        packed, size = packed + run, size + added
    if packed:
        yield packed


def _group_by_log(runs: Iterable[bytes]) -> dict[bytes, list[bytes]]:
    """The entries of each log, in the order in which its runs come."""
    joined: dict[bytes, list[bytes]] = {}
    for data in runs:
        match decode_array(data, bytes_max=_BATCH_FRAME_BYTES_MAX):
            case [bytes(log_id), int(count), bytes(blob)] if len(log_id) == LOG_ID_BYTES and count is not True:
                joined.setdefault(log_id, []).extend(chain.split_batch(count, blob))
            case _:
                raise BadBootstrapBundle("a run of a starter is [log_id, count, entries]")
    return joined


def _verify_log(log_id: bytes, entries: list[bytes], root: VenueRoot) -> _VerifiedLog:
    run = chain.validate_batch(log_id, entries)
    if run.first_seq != 0:
        raise BadBootstrapBundle("a starter holds each log from its beginning")
    genesis = chain.parse_genesis(entries[0], root)
    bad = chain.first_bad_signature(run, genesis.certificate.log_key)
    if bad is not None:
        raise BadSignature(f"the starter's entry at seq {bad} has a bad signature: ask the authority for a new file")
    return _VerifiedLog(genesis, run)


def _store_batch(store: BatchStore, genesis: chain.Genesis, new: chain.EntryBatch) -> None:
    if new.entries and new.first_seq == 0:
        store.add_log(new.log_id, genesis.entry)
        store.add_branch(new.log_id, 0, 0, NO_PREV, parent=None, attached=True)
    for start in range(0, len(new.entries), BATCH_ENTRIES_MAX):
        stop = start + BATCH_ENTRIES_MAX
        piece = chain.EntryBatch(new.log_id, new.entries[start:stop], new.fields[start:stop], new.ids[start:stop])
        store.append_batch(piece, 0, verified=True)


def _select_new_entries(store: BatchStore, held: StoredLog | None, run: chain.EntryBatch) -> chain.EntryBatch:
    """What `run` has beyond what is held. A log held in several pieces is left to the mesh, which can join them."""
    if held is None:
        return run
    match held.branches:
        case [Branch(number=0, from_seq=0, head=head)]:
            ours = store.read_entries(run.log_id, Segment(0, 0, head.seq))
        case _:
            return run.tail(len(run.entries))
    if any(mine != theirs for mine, theirs in zip(ours, run.entries, strict=False)):
        raise BootstrapConflict(
            f"this device and the starter hold different entries for one place of log {run.log_id.hex()}: the "
            f"manager's key signed twice. Nothing was stored; let the device sync, it keeps the proof."
        )
    return run.tail(min(len(ours), len(run.entries)))
