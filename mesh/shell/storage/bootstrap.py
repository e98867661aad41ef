"""Export and import of bootstrap bundles ("starters" on the command line).

A bundle gives a device what it needs to sell before its first sync: the manager's control logs, with the venue
configuration and every certificate issued so far. It is a list of batches, each CBOR `[log_id(16), count, entries]`
with `entries` in the wire format (mesh.core.chain). Every signature is verified before anything is stored.

Import is idempotent, and an older bundle changes nothing. The newest is saved in the device directory, so that an
isolated device can keep selling after losing replica.db.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Final

from mesh.advice import Advice
from mesh.core import chain
from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.codec import decode_array, encode
from mesh.core.enrolment import encode_bootstrap_bundle, parse_bootstrap_bundle
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, BadSignature
from mesh.core.kinds import Lane
from mesh.device.chunks import split_to_limits
from mesh.device.writing import write_batches
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX, BATCH_ENTRIES_MAX, ENROLMENT_BYTES_MAX
from mesh.replication.frontier import Branch, Segment
from mesh.shell.identity.keys import Identity
from mesh.shell.storage.damage import is_missing_or_empty
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, StoredLog
from mesh.shell.system.files import CannotRead, read_file, write_new_file
from mesh.shell.system.lock import lock_directory

SAVED_BOOTSTRAP_FILE: Final = "venue.starter"
_BATCH_FRAME_BYTES_MAX: Final = BATCH_BYTES_MAX + 64


class BootstrapConflict(PeerError):
    """A bundle and this device have different entries at one log position; nothing was stored."""


def export_bootstrap(identity: Identity) -> tuple[bytes, ...]:
    """Return this device's control logs as encoded batches. The device must not be open."""
    with open_own_logs(identity.directory, identity.root, identity.certificate, Lane.CONTROL) as logs:
        return tuple(
            encode([log_id, len(batch), chain.encode_batch(batch)])
            for log_id, entries in logs.items()
            for batch in _split_into_batches(entries)
        )


def import_bootstrap(identity: Identity, batches: Iterable[bytes]) -> int:
    """Verify a bundle, store its new entries atomically, and return their number."""
    batches = tuple(batches)
    with lock_directory(identity.directory):
        entries = _import_batches(batches, identity.directory / REPLICA_FILE, identity.root)
        save_bootstrap(identity.directory, batches, identity.root)
    return entries


def save_bootstrap(directory: Path, batches: tuple[bytes, ...], root: VenueRoot) -> None:
    """Keep a verified bundle for rebuilding replica.db, unless the saved one has all its entries."""
    path = directory / SAVED_BOOTSTRAP_FILE
    with suppress(PeerError, CannotRead):  # A missing or damaged bundle is replaced.
        saved = _group_by_log(_read_saved(path))
        if all(saved.get(log_id, [])[: len(new)] == new for log_id, new in _group_by_log(batches).items()):
            for log_id, entries in saved.items():
                _verify_log(log_id, entries, root)
            return
    path.unlink(missing_ok=True)
    write_new_file(path, encode_bootstrap_bundle(batches), private=True)


def _read_saved(path: Path) -> Sequence[bytes]:
    return parse_bootstrap_bundle(read_file(path, bytes_max=ENROLMENT_BYTES_MAX, meaning="the saved bootstrap bundle"))


def seed_missing_replica(directory: Path, root: VenueRoot) -> None:
    """Recreate a missing replica.db from the saved bundle. The caller must hold the directory lock."""
    if is_missing_or_empty(directory / REPLICA_FILE):
        import_saved_bootstrap(directory, directory / REPLICA_FILE, root)


def import_saved_bootstrap(directory: Path, replica: Path, root: VenueRoot) -> None:
    saved = directory / SAVED_BOOTSTRAP_FILE
    if saved.exists():
        with suppress(PeerError):  # The saved bundle is damaged too; peers will resend its entries.
            _import_batches(_read_saved(saved), replica, root)


def _import_batches(batches: Iterable[bytes], replica: Path, root: VenueRoot) -> int:
    verified_logs = [_verify_log(log_id, entries, root) for log_id, entries in _group_by_log(batches).items()]
    with closing(BatchStore(replica, Durability.POWER_CUT)) as store:
        stored = {log.log_id: log for log in store.logs()}
        additions = [_select_new_entries(store, stored.get(log.log_id), log) for log in verified_logs]
        with store.transaction():
            for new in additions:
                write_batches(store, split_to_limits(new))
        return sum(len(new.entries) for new in additions)


@contextmanager
def open_own_logs(
    directory: Path, root: VenueRoot, author: DeviceCertificate, lane: Lane
) -> Iterator[dict[bytes, Iterator[bytes]]]:
    """Lock a device's directory, and yield its own entries in a lane, by log. Their signatures are not verified.

    After a restore from a backup, the entries that peers have returned are in replica.db, and are included.
    """
    with lock_directory(directory), ExitStack() as stack:
        paths = [directory / OWN_FILE]
        if not is_missing_or_empty(replica := directory / REPLICA_FILE):
            paths.append(replica)
        parts: dict[bytes, list[tuple[BatchStore, Branch]]] = {}
        for path in paths:
            store = stack.enter_context(closing(BatchStore(path, Durability.POWER_CUT)))
            for log in store.logs():
                if _is_own_log(log, root, author, lane):
                    parts.setdefault(log.log_id, []).extend((store, branch) for branch in log.branches)
        yield {log_id: _read_chain(log_id, branches) for log_id, branches in parts.items()}


def _is_own_log(log: StoredLog, root: VenueRoot, author: DeviceCertificate, lane: Lane) -> bool:
    if author.der not in log.genesis:  # Saves verifying the genesis of every device's logs.
        return False
    genesis = chain.parse_genesis(log.genesis, root)
    return genesis.lane is lane and genesis.certificate.serial == author.serial


def _read_chain(log_id: bytes, branches: Iterable[tuple[BatchStore, Branch]]) -> Iterator[bytes]:
    """Yield a log's entries from its beginning, up to the first gap. Forks are left to replication."""
    tip = NO_PREV
    for store, branch in sorted(branches, key=lambda part: part[1].from_seq):
        if branch.prev == tip:
            yield from store.read_entries(log_id, Segment(branch.number, branch.from_seq, branch.head.seq))
            tip = branch.head.id


def _split_into_batches(entries: Iterable[bytes]) -> Iterator[list[bytes]]:
    batch: list[bytes] = []
    size = 0
    for entry in entries:
        added = len(entry) + 5
        if batch and (len(batch) == BATCH_ENTRIES_MAX or size + added > BATCH_BYTES_MAX):
            yield batch
            batch, size = [], 0
        batch.append(entry)
        size += added
    if batch:
        yield batch


def _group_by_log(batches: Iterable[bytes]) -> dict[bytes, list[bytes]]:
    by_log: dict[bytes, list[bytes]] = {}
    for data in batches:
        match decode_array(data, bytes_max=_BATCH_FRAME_BYTES_MAX):
            case [bytes(log_id), int(count), bytes(blob)] if len(log_id) == LOG_ID_BYTES and count is not True:
                by_log.setdefault(log_id, []).extend(chain.split_batch(count, blob))
            case _:
                raise PeerError("a batch in a bootstrap bundle must be [log_id, count, entries]")
    return by_log


def _verify_log(log_id: bytes, entries: list[bytes], root: VenueRoot) -> chain.EntryBatch:
    batch = chain.validate_batch(log_id, entries)
    if batch.first_seq != 0:
        raise PeerError("a bootstrap bundle must contain each log from its beginning")
    genesis = chain.parse_genesis(entries[0], root)
    bad = chain.first_bad_signature(batch, genesis.certificate.log_key)
    if bad is not None:
        raise BadSignature(
            f"the bootstrap bundle's entry at seq {bad} has a bad signature: {Advice.BAD_BOOTSTRAP.text()}"
        )
    return batch


def _select_new_entries(store: BatchStore, stored: StoredLog | None, batch: chain.EntryBatch) -> chain.EntryBatch:
    """Return the part of `batch` that is not stored yet. Logs with gaps or forks are left to replication."""
    if stored is None:
        return batch
    match stored.branches:
        case [Branch(number=0, from_seq=0, head=head)]:
            local_entries = store.read_entries(batch.log_id, Segment(0, 0, head.seq))
        case _:
            return batch.tail(len(batch.entries))
    if any(local != bundled for local, bundled in zip(local_entries, batch.entries, strict=False)):
        raise BootstrapConflict(
            f"this device and the bootstrap bundle have different entries at one position of log "
            f"{batch.log_id.hex()}: its author's key signed twice. Nothing was stored; sync the device so that it "
            f"records the fork proof."
        )
    return batch.tail(min(len(local_entries), len(batch.entries)))
