"""Signs and chains a device's own entries before they are stored.

Each process lazily opens a new log per lane and never appends to an older one, so a restored backup or a second process
cannot equivocate by accident. Each genesis lists heads of the device's earlier logs (`mesh.core.lineage`). Settlement
acknowledgements go to a control log of their own, so that revocations and keys never queue behind them.

Heads advance only after a commit. If signed entries are never committed, their seqs are spent and a new log is opened.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, Literal

from msgspec import Struct

from mesh.core.chain import NONCE_BYTES, EntryBatch, Genesis, KnownHead, encode_genesis, validate_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id
from mesh.core.kinds import Kind, Lane
from mesh.core.lineage import Lineage
from mesh.core.log_flags import ACKNOWLEDGEMENT_KINDS, is_decision_log, numbered_nonce, with_prefix
from mesh.ports import EntrySigner

ACKNOWLEDGEMENTS: Final = "acknowledgements"
type LogSlot = Lane | Literal["acknowledgements"]
"""Names one of a process's open logs: the ordinary log of a lane, or the acknowledgement log."""


class EntryDraft(Struct, frozen=True):
    """An unsigned entry. A draft of kind GENESIS only ensures that its lane has a log."""

    lane: Lane
    kind: int
    body: bytes

    @property
    def slot(self) -> LogSlot:
        """The log that the entry goes to."""
        return ACKNOWLEDGEMENTS if self.lane is Lane.CONTROL and self.kind in ACKNOWLEDGEMENT_KINDS else self.lane


class RecoveredLogs(Struct, frozen=True):
    """The logs of a device of which peers have returned entries."""

    heads: tuple[KnownHead, ...] = ()
    """Oldest first."""
    money_heads: frozenset[KnownHead] = frozenset()
    predecessors: frozenset[bytes] = frozenset()
    """The logs that their geneses list."""
    entries: int = 0
    money_entries: int = 0

    def merge_into(self, own_heads: Sequence[KnownHead]) -> list[KnownHead]:
        """Return the heads for a new genesis, oldest first, given those that the device wrote to own.db."""
        recovered = {head.log_id: head for head in self.heads}
        merged = [max(head, recovered.pop(head.log_id, head), key=lambda one: one.seq) for head in own_heads]
        split = max((index + 1 for index, head in enumerate(merged) if head.log_id in self.predecessors), default=0)
        return [*merged[:split], *recovered.values(), *merged[split:]]


class OpenLogs:
    """The current log of each slot. The caller must hold a lock from :meth:`sign` to :meth:`committed`."""

    def __init__(
        self, certificate: bytes, signer: EntrySigner, earlier: Iterable[KnownHead], lineage: Lineage | None = None
    ) -> None:
        """`certificate` is the device's own, as DER; `earlier` are the heads of the logs of its earlier processes."""
        self.earlier = list(earlier)
        self.heads: dict[LogSlot, KnownHead] = {}
        """The last committed entry of each slot."""
        self.lineage = lineage
        """If set, it numbers each new log and chooses the heads that its genesis lists. Fill it with :meth:`record`."""
        self._is_overtaken = False
        """True if decisions that were signed elsewhere have arrived since the control log was opened."""
        self._nonce_prefixes: dict[LogSlot, bytes] = {}
        self._recovered = RecoveredLogs()
        self._geneses: dict[LogSlot, KnownHead] = {}
        self._certificate = certificate
        self._signer = signer
        self._prepared: dict[LogSlot, tuple[list[bytes], bytes]] = {}
        """By slot: the ids of the logs that a pre-signed genesis lists, and that genesis."""

    def set_nonce_prefix(self, slot: LogSlot, prefix: bytes) -> None:
        """Begin the nonce of the slot's further logs with the application's bytes."""
        if prefix != self._nonce_prefixes.get(slot):
            self._nonce_prefixes[slot] = prefix
            self._prepared.pop(slot, None)

    def record(self, genesis: Genesis, head: KnownHead) -> None:
        """Tell `lineage` of entries that this process did not sign: stored earlier, or returned by a peer."""
        assert self.lineage is not None
        self.lineage.record(genesis, head)
        self._is_overtaken |= Lane.CONTROL in self.heads and is_decision_log(genesis)

    def follow_returned(self) -> None:
        """Make further decisions follow those that peers have returned, so that a cutoff after them keeps both.

        Call it only between actions, because some bodies name the log that was open when they were drafted.
        """
        if self._is_overtaken:
            self.finish(Lane.CONTROL)

    def take_over(self, previous: OpenLogs) -> None:
        """Continue the chained logs that this process had open when it last used the device, if the store ends there.

        Otherwise another process has written since, or a backup was restored. A new log then lists what is stored, so
        that hash links order all of the device's entries. Even a wrong decision here could not fork a log, because
        only the signer that opened a log continues it, and never at a seq that it has signed.
        """
        open_heads = set(previous.heads.values())
        if self.lineage is None or self.heads or previous._is_overtaken or not open_heads:
            return
        if open_heads.issubset(self.earlier) and open_heads.issuperset(self.lineage.predecessors(Lane.CONTROL)):
            self.earlier, self.heads, self._signer = previous.earlier, previous.heads, previous._signer

    def recover(self, recovered: RecoveredLogs) -> None:
        """List the logs that peers have returned in each money genesis, so that further money entries follow them."""
        if recovered.heads != self._recovered.heads:
            if recovered.money_heads != self._recovered.money_heads:
                self.finish(Lane.MONEY)
            self._prepared.pop(Lane.MONEY, None)
            self._recovered = recovered

    def prepare(self, slot: LogSlot, time_ms: int, random_bytes: Callable[[int], bytes]) -> None:
        """Sign a log's genesis in advance. It is stored with the first entry, so an unused log costs no quota."""
        if slot in self.heads:
            return
        lane = slot if isinstance(slot, Lane) else Lane.CONTROL
        known = self._all_heads(slot) if self.lineage is None else self.lineage.predecessors(lane)
        log_ids = [head.log_id for head in known]
        # Sign again if a log was opened since: two logs that do not name each other look like two machines.
        if slot not in self._prepared or self._prepared[slot][0] != log_ids:
            nonce = with_prefix(self._nonce_prefixes.get(slot, b""), random_bytes(NONCE_BYTES))
            if self.lineage is not None:
                nonce = numbered_nonce(nonce, self.lineage.next_number)
            body = encode_genesis(self._certificate, nonce, lane, known)
            self._prepared[slot] = log_ids, self._sign_genesis(max(0, time_ms), body)

    def _all_heads(self, slot: LogSlot) -> list[KnownHead]:
        heads = self.heads
        if slot in {ACKNOWLEDGEMENTS, Lane.TELEMETRY} and Lane.CONTROL in heads:
            # A genesis that lists an END entry marks a restart, but acknowledgements and heartbeats follow a close.
            heads = heads | {Lane.CONTROL: self._geneses[Lane.CONTROL]}
        known = [*self.earlier, *heads.values()]
        return self._recovered.merge_into(known) if slot is Lane.MONEY else known

    def sign(
        self, drafts: Sequence[EntryDraft], time_ms: int, random_bytes: Callable[[int], bytes]
    ) -> dict[LogSlot, EntryBatch]:
        """Sign drafts, adding a genesis where needed. Return the batches to commit in one transaction.

        `time_ms` is Unix time, and `random_bytes` supplies the genesis nonces.
        """
        by_slot: dict[LogSlot, list[EntryDraft]] = {}
        for draft in drafts:
            by_slot.setdefault(draft.slot, []).append(draft)
        batches = {slot: self._sign_batch(slot, some, max(0, time_ms), random_bytes) for slot, some in by_slot.items()}
        return {slot: batch for slot, batch in batches.items() if batch.entries}

    def _sign_batch(
        self, slot: LogSlot, drafts: Sequence[EntryDraft], time_ms: int, random_bytes: Callable[[int], bytes]
    ) -> EntryBatch:
        contents = [(int(draft.kind), draft.body) for draft in drafts if draft.kind != Kind.GENESIS]
        if (head := self._usable_head(slot)) is not None:
            return self._signer.sign_batch(head, time_ms, contents)
        self.prepare(slot, time_ms, random_bytes)
        _, genesis = self._prepared.pop(slot)
        first = validate_batch(entry_id(genesis)[:LOG_ID_BYTES], [genesis])
        rest = self._signer.sign_batch(KnownHead(first.log_id, 0, first.tip_id), time_ms, contents)
        return EntryBatch(
            first.log_id, [genesis, *rest.entries], [*first.fields, *rest.fields], [*first.ids, *rest.ids]
        )

    def _usable_head(self, slot: LogSlot) -> KnownHead | None:
        """Return the head to append to, or None if the slot needs a new log."""
        head = self.heads.get(slot)
        if head is None or self._signer.next_seq(head.log_id) == head.seq + 1:
            return head
        # The signer is out of step with the disk, after a rollback or a hardware token failure.
        self.finish(slot)
        return None

    def finish(self, slot: LogSlot) -> None:
        """Append no more to a slot's log, if it has one. The slot's next entry opens a new log."""
        if slot in self.heads:
            self.earlier.append(self.heads.pop(slot))

    def _sign_genesis(self, time_ms: int, body: bytes) -> bytes:
        kind = int(Kind.GENESIS)
        return self._signer.sign_entry(log_id=b"", seq=0, prev=NO_PREV, time_ms=time_ms, kind=kind, body=body)

    def committed(self, batches: Mapping[LogSlot, EntryBatch]) -> None:
        """Advance the heads once the result of :meth:`sign` is durable."""
        for slot, batch in batches.items():
            self.heads[slot] = KnownHead(batch.log_id, batch.last_seq, batch.tip_id)
            if batch.first_seq == 0:
                self._geneses[slot] = KnownHead(batch.log_id, 0, batch.ids[0])
                if slot is Lane.CONTROL:
                    self._is_overtaken = False
            if self.lineage is not None:
                self.lineage.record_batch(batch)
