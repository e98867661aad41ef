"""The authentic entries of an untrusted or damaged file, arranged into batches or into a new store."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from mesh.core.certificate import VenueRoot
from mesh.core.chain import EntryBatch, Genesis, validate_batch
from mesh.core.entry import decode_entry, verify_signature
from mesh.errors import PeerError
from mesh.limits import BATCH_BYTES_MAX
from mesh.payments.storage.salvage import SourceFile, SourceLog
from mesh.progress import show_step
from mesh.shell.storage.store import BatchStore, Durability
from mesh.values import replace

_WINDOW_ENTRIES: Final = 128
"""A receiver applies this many entries without yielding to a tap."""
_HEADER_BYTES_MAX: Final = 5
"""The CBOR header of an entry in a batch."""


def split_windows(entries: Iterable[tuple[int, bytes]]) -> Iterator[list[tuple[int, bytes]]]:
    """Split (seq, entry) pairs into sorted lists that each fit into a batch."""
    window: list[tuple[int, bytes]] = []
    size = 0
    for seq, entry in entries:
        if len(window) == _WINDOW_ENTRIES or (window and size + len(entry) + _HEADER_BYTES_MAX > BATCH_BYTES_MAX):
            yield sorted(window)
            window, size = [], 0
        window.append((seq, entry))
        size += len(entry) + _HEADER_BYTES_MAX
    if window:
        yield sorted(window)


def verify_entries(genesis: Genesis, entries: Sequence[bytes]) -> tuple[list[EntryBatch], int]:
    """Arrange a log's entries, in order of seq, into authentic batches. Also return the number of invalid entries.

    An entry with a bad signature is kept only if a valid one links to it. That is its author's fault, and the
    receiver then distrusts the rest of the log, as if a peer had sent it.
    """
    log_id, signed = decode_entry(genesis.entry).log_id, set[bytes]()
    chains: list[list[bytes]] = []
    by_tip: dict[tuple[int, bytes], list[bytes]] = {}
    for data in entries:
        with suppress(PeerError):
            if (entry := decode_entry(data)).log_id != log_id:
                continue
            if (chain := by_tip.pop((entry.seq - 1, entry.prev), None)) is None:
                chains.append(chain := [])
            chain.append(data)
            by_tip[entry.seq, entry.id] = chain
            verify_signature(data, genesis.certificate.log_key)
            signed.add(data)
    for chain in chains:
        while chain and chain[-1] not in signed:
            chain.pop()
    batches = [replace(validate_batch(log_id, chain), is_signed=signed.issuperset(chain)) for chain in chains if chain]
    return batches, len(entries) - len(signed)


@show_step("Reading a damaged store")
def copy_surviving(damaged: Path, new: Path, root: VenueRoot, *, only_prefixes: bool = False) -> None:
    """Durably create the store `new`. With `only_prefixes`, each log ends before its first gap, and has no forks."""
    with (
        closing(SourceFile(damaged, lambda _: None)) as source,
        closing(BatchStore(new, Durability.POWER_CUT)) as store,
    ):
        for log in source.logs(root):
            with store.transaction():
                _copy_log(log, store, only_prefix=only_prefixes)
        with store.transaction():
            for digest, body in source.statements():
                store.put_statement(digest, body)


def _copy_log(log: SourceLog, store: BatchStore, *, only_prefix: bool) -> None:
    """Rebuild the branches from the hash links, because the file's own record of them may be lost."""
    tips: list[bytes] = []
    attached: dict[bytes, int] = {}
    """The branch of each entry that is linked to the genesis, by id."""
    entries = dict.fromkeys(log.entries)
    if entries and not only_prefix:  # A receiver, too, gets the genesis with any batch.
        entries[0, log.genesis.entry] = None
    for window in split_windows(sorted(entries, key=lambda pair: pair[0])):
        for batch in verify_entries(log.genesis, [entry for _, entry in window])[0]:
            parent = attached.get(batch.prev)
            is_attached = parent is not None or batch.first_seq == 0
            if batch.prev in tips:
                branch = tips.index(batch.prev)
                tips[branch] = batch.tip_id
            elif only_prefix and batch.first_seq:
                continue
            else:
                branch = len(tips)
                tips.append(batch.tip_id)
                store.add_log(batch.log_id, log.genesis.entry)
                store.add_branch(batch.log_id, branch, batch.first_seq, batch.prev, parent=parent, attached=is_attached)
            store.append_batch(batch, branch, verified=batch.is_signed)
            attached |= dict.fromkeys(batch.ids if is_attached else (), branch)
