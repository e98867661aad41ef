"""Verify the logs of an archive, and fold them into views as a device would.

* Every entry is well-formed and belongs to the log of its file, whose first entry is a genesis of this venue.
* Every signature is valid, unless a successor has the entry's hash. The log is untrusted from such an entry on, and
  from a fork: these are its author's faults, which the archive must record.
* A log is held up to its first gap. Later entries are folded too, because their signatures are valid.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Generator, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from functools import partial
from itertools import islice
from typing import NamedTuple
from zipfile import ZipFile

from mesh.core.certificate import DeviceCertificate, VenueRoot
from mesh.core.chain import EntryBatch, Genesis, parse_genesis, validate_batch
from mesh.core.entry import ENTRY_VERSION, NO_PREV, find_bad_signatures
from mesh.core.fork import check_fork_proof
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.core.tables import Tables
from mesh.errors import PeerError
from mesh.limits import ENTRY_KIND_MAX
from mesh.payments.archive.container import BadArchive
from mesh.payments.archive.logs import archived_log_ids, read_lines, read_log
from mesh.payments.archive.manifest import Manifest, WithheldEntry
from mesh.payments.entries.fields import TIME_MS
from mesh.payments.views.config.document import VenueConfig, VenueConfigView
from mesh.payments.views.device_views import DeviceViews
from mesh.progress import track
from mesh.shell.system.workers import Task, run_on_all_cores


class _StatedConfigView(VenueConfigView):
    """The manifest's settings, in place of the withheld entries."""

    def __init__(self, config: VenueConfig) -> None:
        super().__init__()
        self._config = config

    def document(self) -> VenueConfig:
        return self._config


class _Link(NamedTuple):
    seq: int
    id: bytes
    prev: bytes


type _Check = Task[tuple[bytes, list[_Link]] | None, list[int]]
"""Finds the positions in a log's file that have bad signatures. The last of each log has its id and links as label."""


class ArchiveHoldings:
    """The `Holdings` of an archive's signer. Call :meth:`load` before any query."""

    def __init__(
        self, archive: ZipFile, root: VenueRoot, signer: DeviceCertificate, manifest: Manifest, tables: Tables
    ) -> None:
        self._archive, self._root, self.certificate = archive, root, signer
        self.views = DeviceViews(root, tables=tables, archive_format=manifest.format)
        self.views.venue = _StatedConfigView(manifest.config)
        self.geneses: dict[bytes, Genesis] = {}
        self.last_ms: dict[bytes, int] = {}
        self.entries = 0
        """The number of entries, without the withheld ones."""
        self.untrusted_from: dict[bytes, int] = {}
        """The seq of the first fork or bad signature, by log id."""
        self._held: dict[bytes, int] = {}
        self._batch_seqs = defaultdict[bytes, list[range]](list)
        """For each log, in the order of its file. A report reads a few entries per case, and decodes only those."""
        self._withheld: defaultdict[bytes, list[WithheldEntry]] = defaultdict(list)
        for entry in manifest.withheld:
            self._withheld[entry.log_id].append(entry)

    def load(self, after_log: Callable[[], None], verified_logs: Container[bytes]) -> None:
        """Verify and fold every log, or raise :class:`BadArchive`.

        In `verified_logs`, only the last signature of each batch is checked. That reveals any damage since they were
        verified, because the hash chain covers the earlier entries with their signatures.
        """
        unsigned: list[int] = []
        checks = self._fold_logs(after_log, verified_logs)
        with closing(checks), closing(run_on_all_cores(checks)) as results:
            for whole_log, positions in results:
                unsigned += positions
                if whole_log is not None:
                    log_id, links = whole_log
                    with _naming_the_log(log_id):
                        self._check_chain(log_id, links, [links[position] for position in unsigned])
                    unsigned.clear()
        if not all(one in self.geneses and self.geneses[one].lane is Lane.CONTROL for one in self._withheld):
            raise BadArchive("its manifest lists a withheld entry that is in none of its control logs")
        self.untrusted_from = {one: seq for one, seq in self.untrusted_from.items() if one in self.geneses}
        for log_id, from_seq in self.untrusted_from.items():
            self.views.contest(log_id, self.geneses[log_id], from_seq)

    def held_seq(self, log_id: bytes) -> int:
        return self._held.get(log_id, -1)

    def settled_seq(self, log_id: bytes) -> int:
        """The settlement service's signature on the archive acknowledges all of its entries."""
        if Role.SETTLEMENT in self.certificate.roles:
            return self.held_seq(log_id)
        self.views.receipts.verify(log_id)
        return self.views.receipts.safe_seq(log_id)

    def batches(self, log_id: bytes, first_seq: int, last_seq: int) -> Iterator[EntryBatch]:
        with closing(read_lines(self._archive, log_id)) as lines:
            to_skip = 0
            for seqs in self._batch_seqs[log_id]:
                wanted = range(max(seqs.start, first_seq), min(seqs.stop, last_seq + 1))
                if not wanted:
                    to_skip += len(seqs)
                    continue
                to_skip += wanted.start - seqs.start
                yield validate_batch(log_id, list(islice(lines, to_skip, to_skip + len(wanted))))
                to_skip = seqs.stop - wanted.stop

    def _fold_logs(self, after_log: Callable[[], None], verified_logs: Container[bytes]) -> Generator[_Check]:
        """Folding need not wait for the signatures: a bad one either rejects the archive, or is applied at the end."""
        for log_id in track(archived_log_ids(self._archive), "Verifying entries"):
            with _naming_the_log(log_id):
                yield from self._fold_log(log_id, is_verified=log_id in verified_logs)
            after_log()

    def _fold_log(self, log_id: bytes, *, is_verified: bool) -> Iterator[_Check]:
        links: list[_Link] = []
        for batch in read_log(self._archive, log_id):
            if not links:
                self.geneses[log_id] = parse_genesis(batch.entries[0], self._root)
            self._batch_seqs[log_id].append(range(batch.first_seq, batch.last_seq + 1))
            links += _links(batch)
            to_check = batch.entries[-1:] if is_verified else batch.entries
            key = self.geneses[log_id].certificate.log_key
            yield Task(None, partial(find_bad_signatures, len(links) - len(to_check), to_check, key), len(to_check))
            self.entries += len(batch.ids)
            self._fold(batch)
        if not links:
            raise BadArchive("its file is empty")
        for batch in map(_placeholder, self._withheld.get(log_id, ())):
            links += _links(batch)
            self._fold(batch)
        yield Task((log_id, links), list)

    def _check_chain(self, log_id: bytes, links: list[_Link], unsigned: Sequence[_Link]) -> None:
        if len({link.id for link in links}) != len(links):
            raise BadArchive("it contains an entry twice")
        vouched = {(link.seq - 1, link.prev) for link in links} if unsigned else set()
        for link in unsigned:
            if (link.seq, link.id) not in vouched:
                raise BadArchive(f"its entry {link.seq} has a bad signature")
            self._distrust(log_id, link.seq)
        attached, held_seq = {NO_PREV: -1}, -1
        for link in sorted(links):
            if attached.get(link.prev) == link.seq - 1:
                if link.seq == held_seq:
                    self._distrust(log_id, link.seq)
                attached[link.id] = held_seq = link.seq
        self._held[log_id] = held_seq

    def _fold(self, batch: EntryBatch) -> None:
        log_id, genesis = batch.log_id, self.geneses[batch.log_id]
        self.last_ms[log_id] = max(batch.fields[-1][TIME_MS], self.last_ms.get(log_id, 0))
        self.views.fold(batch, genesis, None)
        for _, _, _, _, _, kind, body in batch.fields if genesis.lane is Lane.CONTROL else ():
            with suppress(PeerError):  # Devices relay an entry with an invalid body, and ignore it.
                if kind == Kind.REVOCATION:
                    self.views.cards.revoke(parse_revocation(body, self._root))
                elif kind == Kind.FORK_PROOF:
                    proof = check_fork_proof(body, self._root)
                    self._distrust(proof.log_id, proof.seq)

    def _distrust(self, log_id: bytes, from_seq: int) -> None:
        self.untrusted_from[log_id] = min(from_seq, self.untrusted_from.get(log_id, from_seq))


def _links(batch: EntryBatch) -> list[_Link]:
    return [_Link(fields[2], entry_id, fields[3]) for fields, entry_id in zip(batch.fields, batch.ids, strict=True)]


@contextmanager
def _naming_the_log(log_id: bytes) -> Iterator[None]:
    try:
        yield
    except PeerError as error:
        raise BadArchive(f"log {log_id.hex()} is invalid: {error}") from error


def _placeholder(entry: WithheldEntry) -> EntryBatch:
    """Return a batch that links the chain like the withheld entry, and has a kind without any effect."""
    fields = (ENTRY_VERSION, entry.log_id, entry.seq, entry.prev, entry.time_ms, ENTRY_KIND_MAX, b"")
    return EntryBatch(entry.log_id, [b""], [fields], [entry.id])
