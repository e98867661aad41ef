"""`tapmesh log verify`: a read-only audit of entries, hash links, signatures and roles against the root certificate.

Each finding blames one of two parties:

* The *file*: data is missing or altered. Hash links and batch tips were verified before storing, so the disk or
  somebody with access to it changed them. Peers can resend the entries that they have.
* The *author*: the chain is intact, but the device signed two entries with one seq, built on a bad signature, or wrote
  a kind that its role forbids. Such entries are kept as invalid or untrusted, and affect no other device's money.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass, field
from enum import Enum
from itertools import batched, groupby
from itertools import chain as chained
from pathlib import Path
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import Genesis, parse_genesis, split_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, Entry, decode_entry, entry_id, verify_signature
from mesh.errors import LocalError, PeerError
from mesh.payments.entries.table import validation_error
from mesh.payments.storage.salvage import BatchPlace, BranchRow, SourceFile
from mesh.payments.storage.stores import find_lost_entries, store_paths
from mesh.payments.storage.verify_cutoffs import CutoffChecker, LogPastCutoff
from mesh.payments.views.wristbands.evidence import verify_proof
from mesh.progress import Update, show_step
from mesh.shell.storage.store import OWN_FILE, StoredBatch
from mesh.shell.system.process import available_cores

FINDINGS_MAX: Final = 1000
_BATCH_ENTRIES: Final = 512
_CHUNK_ENTRIES: Final = 64
"""The number of entries per thread-pool job."""
type _LinkedEntry = tuple[Entry, bool]
"""An entry, and True if it links to the previous entry, so that its signature covers that entry too."""


class Blame(Enum):
    FILE = "the file was damaged or changed"
    AUTHOR = "the device signed invalid data"


@dataclass(frozen=True, slots=True)
class StoreFinding:
    file: str
    log_id: bytes | None
    device: str | None
    seq: int | None
    blame: Blame
    text: str


@dataclass(slots=True)
class VerificationReport:
    """Totals, and at most `FINDINGS_MAX` findings in file and log order."""

    logs: int = 0
    entries: int = 0
    signatures: int = 0
    unchecked: int = 0
    """Entries whose signing key is unknown because their log's genesis is unreadable."""
    detached_segments: int = 0
    """Log segments whose predecessors have not arrived. These are not defects."""
    findings: list[StoreFinding] = field(default_factory=list)
    omitted: int = 0

    def add(self, found: Sequence[StoreFinding]) -> None:
        room = max(0, FINDINGS_MAX - len(self.findings))
        self.findings += found[:room]
        self.omitted += len(found[room:])


@dataclass(slots=True)
class _LogWalk:
    """The state of one log's verification."""

    rows: SourceFile
    log_id: bytes
    genesis: Genesis | None
    report: VerificationReport
    cutoffs: CutoffChecker
    pool: ThreadPoolExecutor
    on_progress: Callable[[int], None]
    findings: list[StoreFinding] = field(default_factory=list)
    fork_point_seqs: dict[bytes, int] = field(default_factory=dict)
    """Entry id -> seq, for the `fork_points` reached so far."""
    fork_points: frozenset[bytes] = frozenset()
    first_seq: int | None = None
    """The lowest seq of a readable entry."""

    def add_finding(self, seq: int | None, blame: Blame, text: str) -> None:
        name = None if self.genesis is None else self.genesis.certificate.name
        self.findings.append(StoreFinding(self.rows.path.name, self.log_id, name, seq, blame, text))


def verify_store(path: Path, root: VenueRoot) -> VerificationReport:
    """Verify a device directory or one store file.

    Raises `LocalError` if there is no store. All other problems become findings.
    """
    paths = store_paths(path) if path.is_dir() else [path]
    if not paths or not path.exists():
        raise LocalError(f"no store found at {path}: pass a device directory, or a copy of its own.db or replica.db")
    report, cutoffs = VerificationReport(), CutoffChecker(root)
    report.add([StoreFinding(OWN_FILE, None, None, None, Blame.FILE, text) for text in find_lost_entries(path)])
    with ThreadPoolExecutor(available_cores()) as pool:
        for file in paths:
            problems: list[str] = []
            with closing(SourceFile(file, problems.append)) as rows, show_step(f"Verifying {file.name}") as update:
                if rows.is_store:
                    problems[:0] = _verify_file(rows, cutoffs, report, pool, update)
                else:
                    problems = [f"{problems[0] if problems else 'this is a ledger, not a store'}; nothing was changed"]
            report.add(
                [StoreFinding(file.name, None, None, None, Blame.FILE, text) for text in dict.fromkeys(problems)]
            )
    report.add([_cutoff_finding(found) for found in cutoffs.logs_past_cutoff()])
    return report


def _cutoff_finding(found: LogPastCutoff) -> StoreFinding:
    first = 0 if found.trusted_to is None else found.trusted_to + 1
    counted = "no entry of this log is valid" if first == 0 else f"this log is valid only up to seq {found.trusted_to}"
    text = f"REVOKED: {counted}; later entries, up to seq {found.last_seq}, are kept and the bar is paid"
    return StoreFinding(found.file, found.log_id, found.device, first, Blame.AUTHOR, text)


def _verify_file(
    rows: SourceFile,
    cutoffs: CutoffChecker,
    report: VerificationReport,
    pool: ThreadPoolExecutor,
    update: Update,
) -> list[str]:
    """Add the findings about each log to `report`, and return those about the file."""
    rows.check()
    places, branches = defaultdict[int, list[BatchPlace]](list), defaultdict[int, dict[int, BranchRow]](dict)
    for place in sorted(rows.places(), key=lambda place: (place.branch, place.first_seq)):
        places[place.log].append(place)
    for branch in rows.branches():
        branches[branch.log][branch.number] = branch
    logs, faults, total = rows.log_rows(), [], sum(place.entries for log in places.values() for place in log)
    rows.end_snapshot()
    earlier = report.entries
    for number in sorted(logs.keys() | places.keys()):
        if number not in logs:
            faults.append(f"{len(places[number])} batches refer to log number {number}, which is missing from the file")
            seq, genesis = next(rows.read_entries(places[number][0].row), (None, b""))
            if seq != 0:
                continue
            logs[number] = entry_id(genesis)[:LOG_ID_BYTES], genesis
        log_id, genesis = logs[number]
        walk = _LogWalk(rows, log_id, None, report, cutoffs, pool, lambda done: update(done - earlier, total))
        _verify_genesis(walk, genesis)
        _walk_log(walk, branches[number], places[number])
        report.add(sorted(walk.findings, key=lambda finding: -1 if finding.seq is None else finding.seq))
    for _, body in rows.evidence():
        try:
            verify_proof(body, cutoffs.root)
        except PeerError as error:
            faults.append(f"a stored double-spend proof is invalid: {error}")
    for _, body in rows.statements():
        cutoffs.add_revocation(body)
    if rows.was_opened_meanwhile():
        faults.insert(0, "a program opened the file during verification: run this again")
    return faults


def _verify_genesis(walk: _LogWalk, genesis: bytes) -> None:
    """Verify the log's first entry, which identifies its author and signing key."""
    walk.report.logs += 1
    if entry_id(genesis)[:LOG_ID_BYTES] != walk.log_id:
        walk.add_finding(0, Blame.FILE, "the genesis entry does not match the log id")
        return
    try:
        walk.genesis = parse_genesis(genesis, walk.cutoffs.root)
        verify_signature(genesis, walk.genesis.certificate.log_key)
    except PeerError as error:
        walk.add_finding(0, Blame.AUTHOR, f"the genesis entry is not valid for this venue: {error}")


def _walk_log(walk: _LogWalk, branches: dict[int, BranchRow], places: list[BatchPlace]) -> None:
    forks = [branch for branch in branches.values() if branch.attached and branch.from_seq > 0]
    walk.fork_points = frozenset(branch.prev for branch in forks)
    walk.report.detached_segments += sum(not branch.attached for branch in branches.values())
    ends: set[bytes | None] = set()
    for number, group in groupby(places, key=lambda place: place.branch):
        branch = branches.get(number)
        if branch is None:
            walk.add_finding(None, Blame.FILE, f"entries refer to the missing branch {number}")
        ends.add(_walk_branch(walk, branch, list(group)))
    if walk.first_seq and walk.genesis and walk.findings:  # The first batch is lost, but the log's row has the genesis.
        walk.report.entries += 1
        walk.report.signatures += 1
    for branch in forks:
        if walk.fork_point_seqs.get(branch.prev) != branch.from_seq - 1:
            walk.add_finding(branch.from_seq, Blame.FILE, "a branch forks from an entry that is not in the file")
        elif branch.prev in ends:  # Peers have returned the end of a restored log. A second such branch is a fork.
            ends.remove(branch.prev)
            continue
        walk.add_finding(
            branch.from_seq,
            Blame.AUTHOR,
            "FORK: two different entries at this seq are signed with one key. From here on the log is untrusted: its "
            "sales are kept and the bars are paid, but no wristband is debited until the office decides",
        )


@dataclass(slots=True)
class _ChainCursor:
    """The seq and `prev` hash expected next on a branch; None after unreadable data."""

    next_seq: int | None
    prev: bytes | None
    bad_signatures: list[int] = field(default_factory=list)
    """Seqs with a bad signature that no validly signed successor covers yet."""


def _walk_branch(walk: _LogWalk, branch: BranchRow | None, places: list[BatchPlace]) -> bytes | None:
    """Check a branch, and return the id of its last entry if that is readable."""
    chain = _ChainCursor(0, None) if branch is None else _ChainCursor(branch.from_seq, branch.prev)
    if branch is not None and branch.from_seq == 0:
        chain.prev = NO_PREV
    entries = _read_branch(walk, chain, places)
    for batch in batched(entries, _BATCH_ENTRIES):
        _check_signatures(walk, chain, batch)
        walk.report.entries += len(batch)
        walk.on_progress(walk.report.entries)
    _report_corrupted_signatures(walk, chain)
    return chain.prev


def _read_branch(walk: _LogWalk, chain: _ChainCursor, places: list[BatchPlace]) -> Iterator[_LinkedEntry]:
    """Yield a branch's readable entries, and record findings for the rest."""
    for place in places:
        row = walk.rows.read_batch(place.row)
        if row is None:
            walk.add_finding(place.first_seq, Blame.FILE, "the batch that starts here cannot be read")
            chain.prev = chain.next_seq = None
            continue
        if chain.next_seq is None:
            chain.next_seq = row.first_seq
        if row.first_seq > chain.next_seq:
            last = row.first_seq - 1
            walk.add_finding(chain.next_seq, Blame.FILE, f"the entries from here to seq {last} are missing")
            chain.prev = None
        elif row.first_seq < chain.next_seq:
            walk.add_finding(row.first_seq, Blame.FILE, "the entries from here on are stored twice")
            chain.prev = None
        chain.next_seq = row.last_seq + 1
        yield from _read_row(walk, chain, row)


def _read_row(walk: _LogWalk, chain: _ChainCursor, row: StoredBatch) -> Iterator[_LinkedEntry]:
    try:
        raw = split_batch(row.last_seq - row.first_seq + 1, row.blob)
    except PeerError as error:
        text = f"the entries from here to seq {row.last_seq} cannot be read: {error}"
        walk.add_finding(row.first_seq, Blame.FILE, text)
        chain.prev = None
        return
    if entry_id(raw[-1]) != row.tip:
        walk.add_finding(row.last_seq, Blame.FILE, "the entry does not match the id recorded when it was accepted")
    for seq, data in enumerate(raw, row.first_seq):
        try:
            entry = decode_entry(data)
        except PeerError as error:
            walk.add_finding(seq, Blame.FILE, f"the entry cannot be read: {error}")
            chain.prev = None
            continue
        if entry.log_id != walk.log_id or entry.seq != seq:
            walk.add_finding(seq, Blame.FILE, f"this position contains entry {entry.seq} of log {entry.log_id.hex()}")
            chain.prev = None
            continue
        if chain.prev is not None and entry.prev != chain.prev:
            walk.add_finding(seq, Blame.FILE, "BROKEN LINK: the entry does not follow the one before it")
        walk.first_seq = seq if walk.first_seq is None else min(seq, walk.first_seq)
        linked = entry.prev == chain.prev
        chain.prev = entry.id
        if chain.prev in walk.fork_points:
            walk.fork_point_seqs[chain.prev] = seq
        yield entry, linked


def _check_signatures(walk: _LogWalk, chain: _ChainCursor, batch: Sequence[_LinkedEntry]) -> None:
    genesis = walk.genesis
    if genesis is None:
        walk.report.unchecked += len(batch)
        return
    chunks = list(batched(batch, _CHUNK_ENTRIES))
    results = walk.pool.map(_are_signed, chunks, [genesis.certificate.log_key] * len(chunks))
    walk.report.signatures += len(batch)
    walk.cutoffs.add_entries(walk.rows.path.name, genesis, batch)
    for (entry, linked), signed in zip(batch, chained.from_iterable(results), strict=True):
        if not linked:
            _report_corrupted_signatures(walk, chain)
        if not signed:
            chain.bad_signatures.append(entry.seq)
            continue
        for seq in chain.bad_signatures:
            walk.add_finding(seq, Blame.AUTHOR, "BAD SIGNATURE, though the device signed later entries on top of it")
        chain.bad_signatures.clear()
        violation = validation_error(entry, genesis, walk.cutoffs.root)
        if violation is not None:
            walk.add_finding(entry.seq, Blame.AUTHOR, violation)


def _report_corrupted_signatures(walk: _LogWalk, chain: _ChainCursor) -> None:
    """Blame the file for bad signatures without a valid successor: they would have been rejected on arrival."""
    for seq in chain.bad_signatures:
        walk.add_finding(seq, Blame.FILE, "BAD SIGNATURE: the entry is not what the device signed")
    chain.bad_signatures.clear()


def _are_signed(entries: list[_LinkedEntry], key: bytes) -> list[bool]:
    return [_is_signed(entry, key) for entry, _ in entries]


def _is_signed(entry: Entry, key: bytes) -> bool:
    try:
        verify_signature(entry.data, key)
    except PeerError:
        return False
    return True
