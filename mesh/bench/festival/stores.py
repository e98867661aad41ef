"""Writes generated commits to device stores, with one row per commit as over a working network."""

from __future__ import annotations

import shutil
from collections.abc import Iterable, Mapping, Sequence
from contextlib import closing
from pathlib import Path
from typing import Final

from mesh.bench.festival.authors import Author, Commit
from mesh.core.chain import PackedBatch, encode_batch
from mesh.core.codec import decode_array, encode
from mesh.core.entry import NO_PREV, entry_id
from mesh.errors import LocalError
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability

_TAIL_BYTES_MAX: Final = 64 * 1024 * 1024


class DeviceStores:
    """Fills the stores of several devices with the same entries.

    Most logs belong to none of these devices. They are written to one replica, which is copied at the end.
    """

    def __init__(self, directories: Mapping[Author, Path]) -> None:
        self._directories = directories
        self._shared_file = next(iter(directories.values())) / REPLICA_FILE
        self._shared: list[Commit] = []
        self._own: dict[Author, list[Commit]] = {author: [] for author in directories}

    def add(self, author: Author, commit: Commit) -> None:
        self._own.get(author, self._shared).append(commit)

    def flush(self) -> None:
        write_commits(self._shared_file, self._shared)
        self._shared.clear()

    def finish(self) -> None:
        self.flush()
        for directory in self._directories.values():
            if directory / REPLICA_FILE != self._shared_file:
                shutil.copy(self._shared_file, directory / REPLICA_FILE)
        for device, directory in self._directories.items():
            for author, commits in self._own.items():
                write_commits(directory / (OWN_FILE if author is device else REPLICA_FILE), commits)


def write_commits(file: Path, commits: Iterable[Commit]) -> None:
    with closing(BatchStore(file, Durability.PROCESS)) as store, store.transaction():
        for log_id, first_seq, entries in commits:
            if first_seq == 0:
                store.add_log(log_id, entries[0])
                store.add_branch(log_id, 0, 0, NO_PREV, parent=None, attached=True)
            last_seq = first_seq + len(entries) - 1
            # A store does not keep a batch's `prev`.
            batch = PackedBatch(log_id, first_seq, last_seq, b"", entry_id(entries[-1]), encode_batch(entries))
            store.append_batch(batch, 0, verified=True)


def save_tail(file: Path, commits: Sequence[Commit]) -> None:
    file.write_bytes(encode([[log_id, first_seq, list(entries)] for log_id, first_seq, entries in commits]))


def append_tail(file: Path, device: Path) -> None:
    """Add the saved commits to a stopped device's replica, as if they had arrived after its last checkpoint."""
    write_commits(device / REPLICA_FILE, map(_parse_commit, decode_array(file.read_bytes(), bytes_max=_TAIL_BYTES_MAX)))


def _parse_commit(value: object) -> Commit:
    match value:
        case [bytes(log_id), int(first_seq), list(entries)]:
            return Commit(log_id, first_seq, entries)
        case _:
            raise LocalError("the festival's tail is damaged: delete its directory and try again")
