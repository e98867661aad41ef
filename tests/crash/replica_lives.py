"""replica.db across crashes: it may roll back to an earlier state, and must then catch up from a peer.

A real node receives an ordered log, a fork, a detached segment that is merged later, and one that proves to be a fork.
The first process gets them in that order; later ones sync with a peer that has everything.
"""

from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Final

from mesh.core.chain import parse_genesis, split_batch, validate_batch
from mesh.core.kinds import Kind, Role
from mesh.errors import PeerError, StorageError
from mesh.replication.events import Accepted, AppendProof, Attached, Effect, Event, Relabel
from mesh.replication.frontier import Frontier
from mesh.shell.storage.store import BatchStore, Durability
from mesh.testing.disk import Disk, DiskVfs
from tests.crash.sweep import DurabilityViolation, require
from tests.support.factory import EnrolledDevice, LogWriter, Venue
from tests.support.replication.network import TICK_S, MemoryHost, Puppet, World, runs_of

CHECKPOINT_PAGES: Final = 8
ROUNDS_MAX: Final = 200
EMPTY: Final = Frontier().digest()
VENUE: Final = Venue("Replica")
COURIER: Final = VENUE.device("courier", Role.COURIER)
BACKUP: Final = VENUE.device("backup", Role.COURIER)


def _written(name: str, entries: int) -> LogWriter:
    log = LogWriter(VENUE.device(name, Role.READER))
    for number in range(entries):
        log.append(Kind.ABORT, bytes([number]) + bytes(600))
    return log


PLAIN: Final = _written("bar A", 24)
LATE: Final = _written("bar B", 20)
FORKED: Final = _written("rogue", 12)
BRANCH: Final = FORKED.fork(8)
for _number in range(8):
    BRANCH.append(Kind.ABORT, b"other" + bytes(600))

ARRIVALS: Final = [
    *((PLAIN, 0, 5), (FORKED, 0, 12), (PLAIN, 6, 6), (LATE, 0, 3), (LATE, 10, 14), (BRANCH, 10, 12)),
    *((PLAIN, 7, 20), (LATE, 15, 20), (BRANCH, 13, 15), (BRANCH, 8, 9), (LATE, 4, 9), (PLAIN, 21, 24)),
]
"""Delivery order as (log, first seq, last seq). Detached segments and a fork's tip precede their ancestors."""


class StoredHost(MemoryHost):
    """A node that writes each event's effects to replica.db in one transaction."""

    def __init__(self, world: World, device: EnrolledDevice, disk: BatchStore) -> None:
        super().__init__(world, device, "")
        self.disk = disk
        self.digests = {EMPTY}
        self._writes: list[partial[None]] = []

    def restore(self) -> None:
        """Restore the node from its store, as at start-up, validating every hash chain."""
        for log in self.disk.logs():
            genesis = parse_genesis(log.genesis, VENUE.root)
            for branch in log.branches:
                tip = branch.prev
                seq = branch.from_seq
                for run in self.disk.stored_batches(log.log_id):
                    if run.branch == branch.number:
                        checked = validate_batch(log.log_id, split_batch(run.last_seq - run.first_seq + 1, run.blob))
                        require((checked.first_seq, checked.prev) == (seq, tip), "a branch with a hole")
                        tip, seq = checked.tip_id, checked.last_seq + 1
                        self.store._branches.setdefault((log.log_id, branch.number), []).append(checked)
                require(tip == branch.head.id, "a head that no run ends with")
            self.node.restore(log.log_id, genesis, log.branches, own=False)

    def post(self, event: Event) -> None:
        super().post(event)
        self.digests.add(self.node.frontier.digest())
        if self._writes:
            with self.disk.transaction():
                for write in self._writes:
                    write()
            self._writes.clear()

    def carry_out(self, effect: Effect) -> None:
        if isinstance(effect, AppendProof):
            # Proofs are own entries, which belong in own.db.
            return
        super().carry_out(effect)
        match effect:
            case Accepted():
                self._writes.append(partial(_write_run, self.disk, effect))
            case Relabel(log_id, branch, into):
                self._writes.append(partial(self.disk.relabel, log_id, branch, into))
            case Attached(log_id, branch, parent):
                self._writes.append(partial(self.disk.attach, log_id, branch, parent))
            case _:
                pass


def _write_run(store: BatchStore, accepted: Accepted) -> None:
    run = accepted.run
    store.add_log(run.log_id, accepted.genesis.entry)
    store.add_branch(
        run.log_id, accepted.branch, run.first_seq, run.prev, parent=accepted.parent, attached=accepted.attached
    )
    store.append_batch(run, accepted.branch, verified=accepted.signatures_verified)


def feed(host: MemoryHost) -> None:
    """Deliver `ARRIVALS` to a node in order."""
    peer = Puppet(host, BACKUP)
    authors = {log.log_id: Puppet(host, log.device) for log in (PLAIN, LATE, FORKED)}
    for log, first, last in ARRIVALS:
        authors[log.log_id].send_run(runs_of(log, first, last)[0])
        while host.questions:
            host.answer()
    peer.leave()


def _until_equal(host: StoredHost, digest: bytes) -> None:
    """Deliver messages and advance time until the node has caught up with the peer."""
    for _ in range(ROUNDS_MAX):
        host.world.settle()
        if host.node.frontier.digest() == digest:
            return
        host.world.tick(TICK_S)
    raise DurabilityViolation("not everything came back from the peer")


class ReplicaLives:
    """One replica across process lifetimes."""

    def __init__(self, vfs: DiskVfs, path: Path) -> None:
        self.vfs = vfs
        self.path = path
        self.opening_operations = 0
        self._lives = 0
        self._digests = {EMPTY}

    def live(self, disk: Disk, *, works: bool = True) -> bool:
        self.vfs.insert(disk)
        self._lives += 1
        try:
            self._live(works)
        except StorageError as error:
            if disk.is_off or disk.failed:
                return False
            raise DurabilityViolation("the store cannot be used, and it is not the disk's fault") from error
        except PeerError as error:
            raise DurabilityViolation("what is stored is no log") from error
        return True

    def _live(self, works: bool) -> None:
        store = BatchStore(self.path, Durability.PROCESS, vfs=self.vfs.name)
        try:
            store._db.execute(f"PRAGMA wal_autocheckpoint={CHECKPOINT_PAGES}").fetchall()
            store.check()
            host = StoredHost(World(seed=1), COURIER, store)
            host.restore()
            require(host.node.frontier.digest() in self._digests, "a state in which the node never was")
            self.opening_operations = self.vfs.disk.operations
            if works:
                self._fill(host)
            else:
                self.vfs.disk.cut_power()
        finally:
            with suppress(StorageError) if self.vfs.disk.is_off else nullcontext():
                store.close()

    def _fill(self, host: StoredHost) -> None:
        try:
            if self._lives == 1:
                feed(host)
                numbers = [number for number, _, _ in host.disk.unverified(0, 3)]
                with host.disk.transaction():
                    host.disk.mark_verified(numbers)
            else:
                peer = host.world.join(BACKUP)
                feed(peer)
                host.world.hosts.append(host)
                host.world.connect(host, peer)
                everything = peer.node.frontier.digest()
                _until_equal(host, everything)
                again = StoredHost(World(), COURIER, host.disk)
                again.restore()
                require(again.node.frontier.digest() == everything, "what came back is not in the store")
        finally:
            self._digests |= host.digests
