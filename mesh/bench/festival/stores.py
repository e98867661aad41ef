"""Writes generated commits to device stores, with one row per commit as over a working network."""

import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

from mesh.bench.authors import Author, Commit, write_commits
from mesh.core.codec import decode_array, encode
from mesh.errors import LocalError
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE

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
