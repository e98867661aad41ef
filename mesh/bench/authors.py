"""Signs and stores the logs of generated devices, without the validation and syncs of a real device."""

from collections.abc import Iterable, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import NONCE_BYTES, KnownHead, PackedBatch, encode_batch, encode_genesis
from mesh.core.entry import LOG_ID_BYTES, NO_PREV, entry_id, sign_entry
from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import LogFlag, flagged_nonce
from mesh.payments.entries.wristband_record import key_id
from mesh.shell.identity.keys import FileKey
from mesh.shell.storage.store import BatchStore, Durability

type Draft = tuple[Kind, bytes]


class Commit(NamedTuple):
    """Consecutive entries that were written together. Over a working network, each commit is stored as one row."""

    log_id: bytes
    first_seq: int
    entries: list[bytes]


@dataclass(slots=True, eq=False)
class OpenLog:
    lane: Lane
    genesis: bytes = b""
    log_id: bytes = b""
    seq: int = -1
    tip_id: bytes = NO_PREV
    last_commit: Sequence[bytes] = ()
    sales_minor: int = 0
    """Sales less voids, the control total of the log's acknowledgements."""

    @property
    def head(self) -> KnownHead:
        return KnownHead(self.log_id, self.seq, self.tip_id)


class Author:
    """A device that signs entries. Like a real one, it opens a log per lane on first use after each start."""

    def __init__(self, certificate: DeviceCertificate, key: FileKey) -> None:
        self.certificate, self.key = certificate, key
        self.key_id = key_id(certificate.log_key)
        self.logs: dict[tuple[Lane, bool], OpenLog] = {}
        """By lane, and by whether the log is reserved for acknowledgements."""
        self.night: int | None = None
        self._closed: list[KnownHead] = []

    @property
    def money_log(self) -> OpenLog | None:
        return self.logs.get((Lane.MONEY, False))

    def restart(self) -> None:
        self._closed += [log.head for log in self.logs.values()]
        self.logs = {}

    def open_log(self, lane: Lane, rng: Random, *, for_acknowledgements: bool) -> Draft:
        """Open a log, and return the draft of its genesis."""
        known = [*self._closed, *(log.head for log in self.logs.values())]
        self.logs[lane, for_acknowledgements] = OpenLog(lane)
        flags = LogFlag.READS_ACK_BATCHES | (LogFlag.ACKNOWLEDGEMENTS if for_acknowledgements else LogFlag(0))
        nonce = flagged_nonce(flags, rng.randbytes(NONCE_BYTES), self.night)
        return Kind.GENESIS, encode_genesis(self.certificate.der, nonce, lane, known)

    def sign(self, log: OpenLog, drafts: tuple[Draft, ...], time_ms: int) -> Commit:
        first_seq, entries = log.seq + 1, []
        for kind, body in drafts:
            log.seq += 1
            entry = sign_entry(
                self.key.sign,
                log_id=log.log_id,
                seq=log.seq,
                prev=log.tip_id,
                time_ms=time_ms,
                kind=int(kind),
                body=body,
            )
            log.tip_id = entry_id(entry)
            if log.seq == 0:
                log.genesis, log.log_id = entry, log.tip_id[:LOG_ID_BYTES]
            entries.append(entry)
        log.last_commit = entries
        return Commit(log.log_id, first_seq, entries)


def write_commits(file: Path, commits: Iterable[Commit]) -> None:
    """Append each commit to a store as one row, marked as verified."""
    with closing(BatchStore(file, Durability.PROCESS)) as store, store.transaction():
        for log_id, first_seq, entries in commits:
            if first_seq == 0:
                store.add_log(log_id, entries[0])
                store.add_branch(log_id, 0, 0, NO_PREV, parent=None, attached=True)
            last_seq = first_seq + len(entries) - 1
            # A store does not keep a batch's `prev`.
            batch = PackedBatch(log_id, first_seq, last_seq, b"", entry_id(entries[-1]), encode_batch(entries))
            store.append_batch(batch, 0, verified=True)
