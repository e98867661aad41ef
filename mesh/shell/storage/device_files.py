"""Opening of a device's two stores and its checkpoint."""

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass

from mesh.shell.identity.keys import Identity
from mesh.shell.storage.bootstrap import seed_missing_replica
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile
from mesh.shell.storage.damage import explain_own_damage, explain_replica_damage, open_own_store
from mesh.shell.storage.ownership import require_own_store
from mesh.shell.storage.replica import Replica
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.runtime import Runtime


@dataclass(frozen=True, slots=True)
class DeviceFiles:
    own: BatchStore
    own_reader: BatchStore
    replica_writer: BatchStore
    """For loading only. Afterwards it belongs to `replica`."""
    replica: Replica
    checkpoint: CheckpointFile
    """Not opened yet, because that reads the whole file."""


@contextmanager
def open_device_files(identity: Identity, runtime: Runtime, program: str | None) -> Iterator[DeviceFiles]:
    """Open the files of a directory that the caller has locked. `program` is that of `CheckpointFile`."""
    directory, root, vfs = identity.directory, identity.root, runtime.vfs
    with ExitStack() as files:
        own = files.enter_context(closing(open_own_store(directory / OWN_FILE, vfs=vfs)))
        with explain_own_damage(own.path):
            require_own_store(own, identity.certificate, root)
        own_reader = BatchStore(directory / OWN_FILE, Durability.POWER_CUT, vfs=vfs, read_only=True)
        files.enter_context(closing(own_reader))
        with explain_replica_damage(directory / REPLICA_FILE):
            seed_missing_replica(directory, root)
            writer = files.enter_context(closing(BatchStore(directory / REPLICA_FILE, Durability.PROCESS, vfs=vfs)))
            reader = BatchStore(directory / REPLICA_FILE, Durability.PROCESS, vfs=vfs, read_only=True)
            files.enter_context(closing(reader))
        replica = files.enter_context(closing(Replica(writer, reader, runtime.in_thread)))
        checkpoint = files.enter_context(closing(CheckpointFile(directory / CHECKPOINT_FILE, program=program, vfs=vfs)))
        yield DeviceFiles(own, own_reader, writer, replica, checkpoint)
