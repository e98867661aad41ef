"""The logs that a device writes: which entry comes next in each lane, signed and chained before a disk sees it.

Every process start opens new logs, one a lane and at first need; nothing ever appends to an older one. So a restored
backup or a second process cannot sign two entries at one seq by accident. A genesis names the heads of the earlier
logs of this device that are on its disk.

Only a commit that returned moves the heads. What was signed and never stored has spent its seqs for good: what follows
goes into a new log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from mesh.core.chain import NONCE_BYTES, EntryBatch, KnownHead, encode_genesis, validate_batch
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id
from mesh.core.kinds import Kind, Lane
from mesh.ports import EntrySigner


@dataclass(frozen=True, slots=True)
class EntryDraft:
    """An entry that is to be signed. One of kind GENESIS opens the log of its lane where there is none, and no more."""

    lane: Lane
    kind: int
    body: bytes


class OpenLogs:
    """The logs of one process, one a lane. Use under a lock, from signing to :meth:`committed`."""

    def __init__(self, certificate: bytes, signer: EntrySigner, earlier: Iterable[KnownHead]) -> None:
        """`certificate` is the device's own, as DER; `earlier` are the heads of the logs of its earlier processes."""
        self.earlier = list(earlier)
        self.heads: dict[Lane, KnownHead] = {}
        """Where the log of each lane ends on the disk."""
        self._certificate = certificate
        self._signer = signer
        self._prepared: dict[Lane, tuple[list[bytes], bytes]] = {}
        """Geneses that were signed in advance and are not stored, each after the ids of the logs that it names."""

    def prepare(self, lane: Lane, time_ms: int, random_bytes: Callable[[int], bytes]) -> None:
        """Sign a lane's genesis in advance. It is stored with the first entry, so an unused log costs no quota."""
        if lane in self.heads:
            return
        known = [*self.earlier, *self.heads.values()]
        names = [head.log_id for head in known]
        # Sign again if a log was opened since: two logs that do not name each other look like two machines.
        if lane not in self._prepared or self._prepared[lane][0] != names:
            body = encode_genesis(self._certificate, random_bytes(NONCE_BYTES), lane, known)
            self._prepared[lane] = names, self._sign(b"", 0, NO_PREV, max(0, time_ms), Kind.GENESIS, body)

    def sign(
        self, drafts: Sequence[EntryDraft], time_ms: int, random_bytes: Callable[[int], bytes]
    ) -> dict[Lane, EntryBatch]:
        """The entries that are to be committed next, all in one transaction; a new log begins with its genesis.

        `time_ms` is the time of day since 1970; `random_bytes` is asked for the nonce of each genesis.
        """
        time_ms = max(0, time_ms)
        entries: dict[Lane, list[bytes]] = {}
        heads: dict[Lane, KnownHead] = {}
        for draft in drafts:
            signed = entries.setdefault(draft.lane, [])
            head = heads.get(draft.lane) or self._usable_head(draft.lane)
            if head is None:
                self.prepare(draft.lane, time_ms, random_bytes)
                signed.append(self._prepared.pop(draft.lane)[1])
                identifier = entry_id(signed[0])
                head = KnownHead(identifier[:LOG_ID_BYTES], 0, identifier)
            if draft.kind != Kind.GENESIS:
                signed.append(self._sign(head.log_id, head.seq + 1, head.id, time_ms, draft.kind, draft.body))
                head = KnownHead(head.log_id, head.seq + 1, entry_id(signed[-1]))
            heads[draft.lane] = head
        return {lane: validate_batch(heads[lane].log_id, signed) for lane, signed in entries.items() if signed}

    def _usable_head(self, lane: Lane) -> KnownHead | None:
        """What the next entry of a lane follows; `None` where it opens a log."""
        head = self.heads.get(lane)
        if head is None or self._signer.next_seq(head.log_id) == head.seq + 1:
            return head
        # Signed and never stored: a transaction that was rolled back, a token that failed.
        self.earlier.append(self.heads.pop(lane))
        return None

    def _sign(self, log_id: bytes, seq: int, prev: bytes, time_ms: int, kind: int, body: bytes) -> bytes:
        return self._signer.sign_entry(log_id=log_id, seq=seq, prev=prev, time_ms=time_ms, kind=int(kind), body=body)

    def committed(self, runs: Mapping[Lane, EntryBatch]) -> None:
        """What :meth:`sign` returned is on the disk: the next entries follow it."""
        for lane, run in runs.items():
            self.heads[lane] = KnownHead(run.log_id, run.last_seq, run.tip_id)
