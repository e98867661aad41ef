"""Exclusive opening of a device's two stores and its checkpoint."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, replace

from mesh.shell.identity.keys import Identity
from mesh.shell.storage.bootstrap import seed_missing_replica
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE, CheckpointFile
from mesh.shell.storage.damage import (
    MARKER_SUFFIX,
    explain_own_damage,
    explain_replica_damage,
    is_missing_or_empty,
    open_own_store,
)
from mesh.shell.storage.high_water import HighWaterFile
from mesh.shell.storage.ownership import require_own_store
from mesh.shell.storage.replica import Replica
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from mesh.shell.system.lock import lock_directory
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
def open_device_files(identity: Identity, runtime: Runtime) -> Iterator[DeviceFiles]:
    """Lock the directory and open its files. Raises `LocalError` if it is in use, or a store is unusable."""
    directory, root, vfs = identity.directory, identity.root, runtime.vfs
    with lock_directory(directory), ExitStack() as files:
        _note_missing_store(identity)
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
        checkpoint = files.enter_context(closing(CheckpointFile(directory / CHECKPOINT_FILE, vfs=vfs)))
        yield DeviceFiles(own, own_reader, writer, replica, checkpoint)


def _note_missing_store(identity: Identity) -> None:
    """Record that own.db is lost if no high-water mark can show that later, as after an earlier release."""
    directory = identity.directory
    traces = (directory / (OWN_FILE + MARKER_SUFFIX), directory / CHECKPOINT_FILE)
    if is_missing_or_empty(directory / OWN_FILE) and not all(map(is_missing_or_empty, traces)):
        high_water = HighWaterFile(directory, identity.certificate.log_key)
        high_water.update(lambda mark: replace(mark, must_skip=mark.must_skip or mark.head is None))
