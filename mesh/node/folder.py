"""Sync through a folder: import the chunks that this node lacks, then export those that the folder lacks.

Only a file that was authenticated counts as present, so a damaged one is replaced like a missing one.
"""

import os
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from pathlib import Path
from typing import Final

import trio

from mesh.core.chain import split_batch
from mesh.core.entry import entry_id
from mesh.core.kinds import Lane
from mesh.core.lineage import log_order
from mesh.courier.chunk_index import ChunkIndex
from mesh.courier.parcels import TIP_BYTES, ChunkName
from mesh.errors import LocalError, PeerError
from mesh.node.events import ExchangeResult
from mesh.node.folder_files import ChunkFile, FolderFiles, remove_files
from mesh.node.host import IndexHost
from mesh.node.index import APPLICATION_LANE
from mesh.node.keyring import ENCRYPTED_BYTES_MAX, MemberKeyring
from mesh.ports import Chunk
from mesh.replication.events import BatchImported
from mesh.replication.frontier import Branch, LogState, Segment, entry_count
from mesh.shell.storage.store import BatchStore
from mesh.shell.system.files import CannotRead, read_file
from mesh.values import replace

_SMALL_FILE_BYTES: Final = 32 * 1024
"""A smaller file is rewritten with the entries that follow it, so that frequent calls do not pile up files."""
_FOLDERS_CACHED_MAX: Final = 16
_SCANS_MAX: Final = 4
_REFUSED: Final = "not stored: its author is over a storage limit, or earlier entries are missing"


@dataclass(slots=True)
class _Cache:
    """What this run has verified about one folder."""

    stored: set[ChunkFile] = field(default_factory=set)
    """The intact files whose entries the node has."""
    exported: dict[bytes, tuple[int, list[ChunkFile]]] = field(default_factory=dict)
    """Each log's number of entries and its files when the folder last had all of it."""
    refused: dict[ChunkFile, tuple[int, int]] = field(default_factory=dict)
    """The intact files that the node did not store. They are tried again when their log or its trust changes."""


class Folders:
    """The state that one node keeps between exchanges. They run one at a time."""

    def __init__(self, host: IndexHost) -> None:
        self._host, self._lock = host, trio.Lock()
        self.keyring, self.chunks = MemberKeyring(host), ChunkIndex()
        self.cache_of = lru_cache(_FOLDERS_CACHED_MAX)(lambda path: _Cache())
        self.is_durable = True
        self._with_refusals: set[Path] = set()

    async def retry_refused(self) -> None:
        """Exchange again with the folders that had refused files, if they are still mounted."""
        for path in sorted(self._with_refusals):
            if await trio.Path(path).is_dir():
                self.cache_of(path).refused.clear()
                with suppress(LocalError):  # The status shows it. A read-only folder has been imported by then.
                    await self.exchange(path)
            else:
                self._host.errors.report(f"folder {path}", "it has more entries; exchange with it, and accept again")

    async def exchange(self, path: Path) -> ExchangeResult:
        host, source = self._host, f"folder {path}"
        try:
            async with self._lock:
                result = await _Exchange(host, self, path).run()
        except OSError as error:
            host.errors.report(source, cause := error.strerror or str(error))
            raise LocalError(
                f"cannot finish the exchange with {path}: {cause}. Entries that were imported are kept; try again when "
                "the folder is available, is writable and has room"
            ) from error
        finally:
            if self.cache_of(path).refused:
                self._with_refusals.add(path)
            else:
                self._with_refusals.discard(path)
        if result.problems:
            host.errors.report(source, result.problems[-1])
        else:
            host.errors.clear(source)
        return result


class _Exchange:
    def __init__(self, host: IndexHost, folders: Folders, path: Path) -> None:
        self._host, self._folders, self._keyring, self._cache = host, folders, folders.keyring, folders.cache_of(path)
        self._logs, self._in_thread = host.node.frontier.logs, host.surroundings.in_thread
        self._files = FolderFiles(path, host.identity)
        self._imported = self._exported = 0
        self._problems: dict[ChunkFile, str] = {}

    async def run(self) -> ExchangeResult:
        created = await self._in_thread(self._files.create)
        problems: list[str] = []
        for _ in range(_SCANS_MAX):
            with self._host.importing():
                files, problems = await self._in_thread(self._files.scan)
                await self._import(files)
            if not await self._needs_rescan():
                break
        refused = tuple(sorted(file.path for file in self._cache.refused))
        result = partial(
            ExchangeResult, refused=refused, created=created, found_nothing=not (self._cache.stored or refused)
        )
        if self._host.is_revoked:
            return result(self._imported, 0, (f"{self._keyring.problem}, so it exports nothing",))
        present = await self._in_thread(lambda: [file for file in self._problems if os.path.lexists(file.path)])
        problems += [f"{file.path}: {self._problems[file]}" for file in present if not await self._is_surplus(file)]
        if not self._keyring.can_encrypt and not self._host.usage(Lane.CONTROL).logs:
            await self._host.open_lane(Lane.CONTROL)  # Its genesis shows an authority whom it has forgotten.
        await self._export()
        problems += [f"{alert.text}. {alert.todo}" for alert in self._host.damage.current()]
        return result(self._imported, self._exported, tuple(problems))

    async def _is_surplus(self, file: ChunkFile) -> bool:
        """Return True for a stray whose entries the node has, and for a revoked member's excess untrusted entries."""
        if file.is_stray and await self._find(file.name) is not None:
            return True
        log_id, host = file.name.log_id, self._host
        is_revoked = host.index.trust.author(log_id) in host.node.revocations
        return file in self._cache.refused and is_revoked and host.node.is_full(log_id)

    async def _needs_rescan(self) -> bool:
        """Return True if a refused file may be admitted now, or another node has merged a file since the scan."""
        if any(version != self._version(file.name.log_id) for file, version in self._cache.refused.items()):
            return True
        return not await self._in_thread(lambda: all(os.path.lexists(file.path) for file in self._problems))

    async def _import(self, files: list[ChunkFile]) -> None:
        self._problems.clear()
        self._cache.stored.intersection_update(files)
        self._cache.refused = {file: self._cache.refused[file] for file in self._cache.refused.keys() & files}
        new = [file for file in files if file not in self._cache.stored]
        await self._import_logs(file for file in new if file.lane is Lane.CONTROL)
        # Fork proofs may have needed a key from a later control log.
        await self._import_logs([*self._problems, *(file for file in new if file.lane is not Lane.CONTROL)])
        if not self._folders.is_durable:
            await self._host.make_durable(hurry=True)
            self._folders.is_durable = True

    async def _import_logs(self, files: Iterable[ChunkFile]) -> None:
        by_log = _by_log(files)
        geneses = {log_id: self._logs[log_id].genesis for log_id in by_log if log_id in self._logs}
        for log_id, group in by_log.items():
            for file in group:
                if log_id not in geneses and (chunk := await self._read(file)):
                    geneses[log_id] = chunk.genesis
        for log_id, _ in sorted(geneses.items(), key=lambda item: (item[1].lane, log_order(item[1]))):
            for file in by_log[log_id]:
                if self._cache.refused.get(file) == self._version(log_id):
                    self._problems[file] = _REFUSED
                elif chunk := await self._read(file):
                    await self._store(file, chunk)

    async def _read(self, file: ChunkFile) -> BatchImported | None:
        self._problems.pop(file, None)
        self._cache.refused.pop(file, None)
        read = partial(read_file, Path(file.path), bytes_max=ENCRYPTED_BYTES_MAX, meaning="a chunk")
        try:
            return await self._in_thread(self._keyring.decryptor(file.name, await self._in_thread(read)))
        except (OSError, CannotRead, PeerError) as error:
            self._problems[file] = f"unreadable: {error}"
            return None

    async def _store(self, file: ChunkFile, chunk: BatchImported) -> None:
        if await self._find(file.name) is None:
            before = self._count(file.name.log_id)
            self._folders.is_durable = False
            self._host.post(chunk)
            await self._host.wait_for_comparisons()
            if chunk.genesis.lane is APPLICATION_LANE:
                self._imported += self._count(file.name.log_id) - before
            await self._host.replica.wait_for_room()
        if await self._find(file.name) is None:
            self._problems[file], self._cache.refused[file] = _REFUSED, self._version(file.name.log_id)
        else:
            self._cache.stored.add(file)

    async def _export(self) -> None:
        if self._keyring.can_encrypt:  # Make room for the replacements.
            damaged = [
                one.path for one in self._problems if not one.is_stray and await self._find(one.name) is not None
            ]
            await self._in_thread(partial(remove_files, damaged))
        by_log, exported = _by_log(file for file in self._cache.stored if not file.is_stray), self._cache.exported
        changed = [log for key, log in self._logs.items() if exported.get(key) != (self._count(key), by_log[key])]
        for log in sorted(changed, key=lambda log: (log.genesis.lane, log_order(log.genesis))):
            count = self._count(log.log_id)
            located = [(await self._find(file.name), file) for file in by_log[log.log_id]]
            kept: list[ChunkFile] = []
            for branch in _snapshot(log).branches.values():
                kept += await self._export_branch(log, branch, [file for at, file in located if at == branch.number])
            if count == self._count(log.log_id) and self._keyring.can_encrypt:
                exported[log.log_id] = count, sorted(kept)
        if (problem := self._keyring.problem) is not None:
            raise LocalError(f"cannot export entries: {problem}")

    async def _export_branch(self, log: LogState, branch: Branch, files: list[ChunkFile]) -> list[ChunkFile]:
        """Fill the gaps between the files that end on a branch. Remove the superseded ones, and return the rest."""
        for seq, last_seq in list(_gaps(branch, files)):
            small = (file.name for file in files if file.size_bytes < _SMALL_FILE_BYTES)
            start = max(branch.from_seq, next((name.first_seq for name in small if name.last_seq == seq - 1), seq))
            while start <= last_seq:
                segment = Segment(branch.number, start, last_seq)
                read = partial(BatchStore.read_batch, log_id=log.log_id, segment=segment)
                if (batch := await self._host.read_store(log.log_id, read)) is None:
                    break  # The branch was joined to another meanwhile.
                if batch.next_seq > seq and (file := await self._write(log, start, batch)):
                    files.append(file)
                    if log.genesis.lane is APPLICATION_LANE:
                        self._exported += batch.next_seq - max(seq, start, 1)
                start = batch.next_seq
        kept = list(_outermost(files))
        if superseded := set(files).difference(kept):
            await self._in_thread(partial(remove_files, [file.path for file in superseded]))
        return kept

    async def _write(self, log: LogState, first_seq: int, batch: Chunk) -> ChunkFile | None:
        entries = split_batch(batch.count, batch.blob)
        name = ChunkName(log.log_id, first_seq, batch.next_seq - 1, entry_id(entries[-1])[:TIP_BYTES])
        if (encrypt := self._keyring.encryptor(name, log.genesis, entries)) is None:
            return None
        file = await self._in_thread(lambda: self._files.write(log.genesis.lane, name, encrypt()))
        self._cache.stored.add(file)
        return file

    async def _find(self, name: ChunkName) -> int | None:
        """Return the number of the branch on which a chunk ends, if the node has all its entries."""
        if name.log_id not in self._logs:
            return None
        log, chunks = _snapshot(self._logs[name.log_id]), self._folders.chunks
        candidates = [one for one in log.branches.values() if one.from_seq <= name.last_seq <= one.head.seq]
        branch = next((one for one in candidates if one.head.id.startswith(name.tip)), None)
        if candidates and (branch is None or branch.head.seq != name.last_seq):
            branch = await self._host.read_store(log.log_id, lambda store: chunks.find(lambda _: store, log, name))
        return branch.number if branch and (branch.attached or branch.from_seq <= name.first_seq) else None

    def _version(self, log_id: bytes) -> tuple[int, int]:
        return self._count(log_id), self._host.index.trust.version

    def _count(self, log_id: bytes) -> int:
        """Count a log's stored entries, without its genesis."""
        return entry_count([self._logs[log_id]]) - 1 if log_id in self._logs else 0


def _snapshot(log: LogState) -> LogState:
    return LogState(log.log_id, log.genesis, {number: replace(branch) for number, branch in log.branches.items()})


def _by_log(files: Iterable[ChunkFile]) -> defaultdict[bytes, list[ChunkFile]]:
    groups = defaultdict(list)
    for file in sorted(files):
        groups[file.name.log_id].append(file)
    return groups


def _outermost(files: Iterable[ChunkFile]) -> Iterator[ChunkFile]:
    """Yield the files of one branch that no other contains. Of two equal ones, every node keeps the same."""
    end = -1
    for file in sorted(files, key=lambda file: (file.name.first_seq, -file.name.last_seq, file.path)):
        if file.name.last_seq > end:
            end = file.name.last_seq
            yield file


def _gaps(branch: Branch, files: Iterable[ChunkFile]) -> Iterator[tuple[int, int]]:
    """Yield the first and last seq of each range of a branch that no file has."""
    seq = branch.from_seq
    for file in _outermost(files):
        if seq < file.name.first_seq:
            yield seq, file.name.first_seq - 1
        seq = file.name.last_seq + 1
    if seq <= branch.head.seq:
        yield seq, branch.head.seq
