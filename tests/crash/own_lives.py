"""own.db across process lifetimes ("lives"), each of which may end at any disk operation.

Each process opens the store, checks it against what earlier ones acknowledged, and runs a script of taps and intents.
Peers may have seen any acknowledged entry, so `shown` persists across lives to detect a seq that is used twice.
"""

from collections.abc import Sequence
from contextlib import nullcontext, suppress
from copy import replace
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from mesh.core.chain import KnownHead, validate_batch
from mesh.core.entry import NO_PREV, decode_entry
from mesh.core.kinds import Kind, Lane
from mesh.device.own_logs import EntryDraft
from mesh.errors import StorageError
from mesh.shell.identity.keys import LOG_KEY_FILE, Identity, load_signer
from mesh.shell.storage.own_logs import LogWriter, OwnLogs
from mesh.shell.storage.store import BatchStore, Durability
from mesh.testing.disk import Disk, DiskVfs
from tests.crash.seeding import seeded_runtime
from tests.crash.sweep import DurabilityViolation, require
from tests.support.devices.checkpoints import run_virtually

type Place = tuple[bytes, int]
"""Log id and seq."""
CHECKPOINT_PAGES: Final = 24
"""Small enough for the script to trigger checkpoints. Production uses 4096."""


@dataclass(frozen=True, slots=True)
class Step:
    """One transaction: entries, other writes, or both."""

    entries: tuple[EntryDraft, ...] = ()
    put: tuple[tuple[bytes, bytes], ...] = ()
    drop: tuple[bytes, ...] = ()
    evidence: bytes | None = None

    def after(self, store: BatchStore) -> None:
        for tap_id, body in self.put:
            store.put_intent(tap_id, body)
        for tap_id in self.drop:
            store.drop_intent(tap_id)
        if self.evidence is not None:
            store.put_evidence(self.evidence[:32], self.evidence)


@dataclass(slots=True)
class StoreContents:
    """The observable contents of own.db."""

    entries: dict[Place, bytes] = field(default_factory=dict)
    intents: dict[bytes, bytes] = field(default_factory=dict)
    evidence: dict[bytes, bytes] = field(default_factory=dict)

    def after(self, step: Step) -> tuple[dict[bytes, bytes], dict[bytes, bytes]]:
        """Return the intents and evidence after `step`."""
        intents = {key: body for key, body in {**self.intents, **dict(step.put)}.items() if key not in step.drop}
        added = {} if step.evidence is None else {step.evidence[:32]: step.evidence}
        return intents, {**self.evidence, **added}


def script(life: int) -> list[Step]:
    """Two committed taps, one aborted and one unresolved, plus proofs and a latency histogram."""
    taps = [bytes([life, number]) * 8 for number in range(4)]

    def tap(number: int, kind: Kind = Kind.TAP) -> EntryDraft:
        return EntryDraft(Lane.MONEY, kind, taps[number] + bytes(180))

    def intent(number: int, word: bytes) -> tuple[tuple[bytes, bytes], ...]:
        return ((taps[number], word * 60),)

    return [
        Step(put=intent(0, b"open")),
        Step((tap(0),), put=intent(0, b"done")),
        Step(put=intent(1, b"open")),
        Step((EntryDraft(Lane.CONTROL, Kind.FORK_PROOF, bytes([life]) * 700),)),
        Step((tap(1),), put=intent(1, b"done")),
        Step(evidence=bytes([life]) * 40 + bytes(9_000)),
        Step(drop=(taps[0],)),
        Step(put=intent(2, b"open")),
        Step((EntryDraft(Lane.TELEMETRY, Kind.DEVICE, bytes([life]) * 3_000),)),
        Step((tap(2, Kind.ABORT),), drop=(taps[2],)),
        Step(put=intent(3, b"open")),
        Step((tap(3), EntryDraft(Lane.CONTROL, Kind.FORK_PROOF, bytes([life]) * 900), tap(2)), put=intent(3, b"done")),
    ]


class OwnLives:
    """One device across process lifetimes. `pragmas` weaken the store for negative controls."""

    def __init__(self, vfs: DiskVfs, path: Path, identity: Identity, *, pragmas: Sequence[str] = ()) -> None:
        self.vfs = vfs
        self.path = path
        self.identity = identity
        self.shown: dict[Place, bytes] = {}
        self.acknowledged = StoreContents()
        self.lives = 0
        self._under_way: Step | None = None
        self._pragmas = pragmas
        self.opening_operations = 0

    def live(self, disk: Disk, *, works: bool = True) -> bool:
        self.vfs.insert(disk)
        self.lives += 1
        try:
            run_virtually(self._live, works)
        except StorageError as error:
            if disk.is_off or disk.failed:
                return False
            raise DurabilityViolation("the store cannot be used, and it is not the disk's fault") from error
        return True

    async def _live(self, works: bool) -> None:
        store = BatchStore(self.path, Durability.POWER_CUT, vfs=self.vfs.name)
        try:
            for pragma in (f"PRAGMA wal_autocheckpoint={CHECKPOINT_PAGES}", *self._pragmas):
                store._db.execute(pragma).fetchall()
            self._compare(store)
            self.opening_operations = self.vfs.disk.operations
            # Each process gets a new signer, with no memory of earlier signatures.
            identity = replace(self.identity, signer=load_signer(self.identity.directory / LOG_KEY_FILE))
            logs = OwnLogs(identity, store, known_heads(store), seeded_runtime(self.lives))
            if not works:
                # Peers may have seen the recovered entries, so these must be durable without a further commit.
                self.vfs.disk.cut_power()
                return
            for step in script(self.lives):
                await self._do(logs, step)
        finally:
            with suppress(StorageError) if self.vfs.disk.is_off else nullcontext():
                store.close()

    async def _do(self, logs: OwnLogs, step: Step) -> None:
        self._under_way = step
        intents, evidence = self.acknowledged.after(step)
        if not step.entries:
            LogWriter(logs).write(step.after)
        else:
            runs = [appended.run for appended in LogWriter(logs).append_all(step.entries, also=step.after)]
            self._acknowledge(
                {(run.log_id, seq): entry for run in runs for seq, entry in enumerate(run.entries, run.first_seq)}
            )
        self.acknowledged.intents, self.acknowledged.evidence = intents, evidence
        self._under_way = None

    def _acknowledge(self, entries: dict[Place, bytes]) -> None:
        for place, entry in entries.items():
            require(self.shown.setdefault(place, entry) == entry, "one seq has two entries: the device convicts itself")
        self.acknowledged.entries |= entries

    def _compare(self, store: BatchStore) -> None:
        """Check that the store has the acknowledged state plus all or none of the interrupted step, and adopt it."""
        store.check()
        whole = store._db.execute("PRAGMA integrity_check").fetchall()
        require(whole == [("ok",)], f"the store does not hold together: {whole}")
        found = read_contents(store)
        lost = [place for place, entry in self.acknowledged.entries.items() if found.entries.get(place) != entry]
        require(not lost, f"{len(lost)} acknowledged entries are gone")
        more = {place: entry for place, entry in found.entries.items() if place not in self.acknowledged.entries}
        after = (found.intents, found.evidence)
        step = self._under_way
        if more:
            require(step is not None and step.entries != (), "an entry that nobody was writing")
            assert step is not None
            self._require_all_of(step.entries, more)
            require(after == self.acknowledged.after(step), "the entry is there without what was to be written with it")
        else:
            allowed = [(self.acknowledged.intents, self.acknowledged.evidence)]
            if step is not None and not step.entries:
                allowed.append(self.acknowledged.after(step))
            require(after in allowed, "intents or evidence are neither as acknowledged nor as after the step under way")
        self._acknowledge(found.entries)
        self.acknowledged.intents, self.acknowledged.evidence = after
        self._under_way = None

    def _require_all_of(self, wanted: Sequence[EntryDraft], more: dict[Place, bytes]) -> None:
        decoded = [decode_entry(more[place]) for place in sorted(more)]
        found = sorted((entry.kind, entry.body) for entry in decoded if entry.kind != Kind.GENESIS)
        require(found == sorted((draft.kind, draft.body) for draft in wanted), "not all that was under way, or more")
        logs = {log_id for log_id, _ in more}
        require(len(logs) == len({draft.lane for draft in wanted}), "entries in another number of logs")


def read_contents(store: BatchStore) -> StoreContents:
    """Read all of own.db, validating each log's hash chain."""
    held = StoreContents(intents=dict(store.intents()), evidence=dict(store.evidence()))
    for log in store.logs():
        require([branch.number for branch in log.branches] == [0], "a log of this device forked")
        entries = [entry for run in store.runs(log.log_id) for entry in run]
        run = validate_batch(log.log_id, entries)
        require((run.first_seq, run.prev) == (0, NO_PREV), "a log without its beginning")
        require(run.tip_id == log.branches[0].head.id, "a head that is not the newest entry")
        held.entries |= {(log.log_id, seq): entry for seq, entry in enumerate(entries)}
    return held


def known_heads(store: BatchStore) -> list[KnownHead]:
    return [KnownHead(log.log_id, log.branches[0].head.seq, log.branches[0].head.id) for log in store.logs()]
