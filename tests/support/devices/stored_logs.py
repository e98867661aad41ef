"""The logs and entries in a device's directory. Each call reads the files anew, so the device may be running."""

from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from mesh.core.chain import Genesis, parse_genesis, validate_batch
from mesh.core.entry import Entry, decode_entry
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability, forked_branches


class SeenLog(NamedTuple):
    file: str
    log_id: bytes
    genesis: Genesis
    entries: int
    forks: list


class SeenEntry(NamedTuple):
    data: bytes
    entry: Entry


@dataclass
class StoredLogs:
    directory: Path

    def logs(self):
        root, found = read_device_certificates(self.directory)[0], []
        for name in (name for name in (OWN_FILE, REPLICA_FILE) if (self.directory / name).exists()):
            with self._open(name) as store:
                for log in store.logs():
                    count = sum(branch.head.seq - branch.from_seq + 1 for branch in log.branches)
                    genesis = parse_genesis(log.genesis, root)
                    found.append(SeenLog(name, log.log_id, genesis, count, forked_branches(log.branches)))
        return found

    def batches(self, log):
        with self._open(log.file) as store:
            return [validate_batch(log.log_id, entries) for entries in store.runs(log.log_id)]

    def entries(self, log):
        return [SeenEntry(data, decode_entry(data)) for batch in self.batches(log) for data in batch.entries]

    def _open(self, name):
        return closing(BatchStore(self.directory / name, Durability.PROCESS, read_only=True))


inspect_directory = StoredLogs
