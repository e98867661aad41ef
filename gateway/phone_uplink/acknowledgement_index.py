"""Finds the entries that acknowledge a log, so that a metered zone can get them without the rest.

The index reads the acknowledgement logs backwards, and only until it has what is asked for. That is normally in their
newest entries, and a snapshot covers every log (docs/spec/settlement.md).
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from mesh.core.certificate import VenueRoot
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind
from mesh.core.log_flags import is_acknowledgement_log
from mesh.errors import PeerError
from mesh.payments.formats.acknowledgement import verify_acknowledgement
from mesh.payments.formats.acknowledgement_batch import AcknowledgementBatch, batch_of_one, verify_acknowledgement_batch
from mesh.payments.running.device import Device
from mesh.replication.frontier import Segment

_STEP_ENTRIES: Final = 8
_LOOKUP_ENTRIES_MAX: Final = 512
"""A lookup gives up after reading this many. The next one continues."""


class _Subject(NamedTuple):
    """A log in one epoch of one service's ledger. It is settled as far as every live epoch has acknowledged it."""

    certificate: bytes
    epoch: bytes
    log_id: bytes


class _Location(NamedTuple):
    """The entry `seq` of the log `log_id` acknowledges a subject up to `head_seq`."""

    head_seq: int
    log_id: bytes
    seq: int


class AcknowledgementIndex:
    """The highest acknowledgement of each log among the entries read so far."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self._locations: dict[_Subject, _Location] = {}
        self._listed_seqs: dict[bytes, int] = {}
        """The last seq of each acknowledgement log that is either read or in `_unread`."""
        self._unread: dict[bytes, list[range]] = {}
        """Ascending, by log id."""

    def settled_seqs(self, log_ids: Iterable[bytes]) -> dict[bytes, int]:
        """Return the last settled seq of each log, or -1."""
        views = self._device.views
        seqs = {}
        with views.changing:
            for log_id in log_ids:
                views.receipts.verify(log_id)
                seqs[log_id] = views.receipts.safe_seq(log_id)
        return seqs

    async def locate(self, known_seqs: Mapping[bytes, int]) -> dict[bytes, set[int]]:
        """Return the seqs, by acknowledgement log, of the entries that settle logs beyond their `known_seqs`."""
        wanted = self._list_subjects(known_seqs)
        if self._lacks_any(wanted):
            await self._read_until_found(wanted)
        seqs: defaultdict[bytes, set[int]] = defaultdict(set)
        for subject in wanted:
            location = self._locations.get(subject)
            if location is not None and location.head_seq > known_seqs[subject.log_id]:
                seqs[location.log_id].add(location.seq)
        return seqs

    def _list_subjects(self, known_seqs: Mapping[bytes, int]) -> dict[_Subject, int]:
        """Return the settled seq of each subject that is settled further than the zone knows."""
        views = self._device.views
        with views.changing:
            services = views.receipts.services()
            epochs = [(service.der, epoch) for service in services for epoch in views.receipts.live_epochs(service)]
        return {
            _Subject(certificate, epoch, log_id): settled_seq
            for log_id, settled_seq in self.settled_seqs(known_seqs).items()
            if settled_seq > known_seqs[log_id]
            for certificate, epoch in epochs
        }

    def _lacks_any(self, wanted: Mapping[_Subject, int]) -> bool:
        return any(
            subject not in self._locations or self._locations[subject].head_seq < settled_seq
            for subject, settled_seq in wanted.items()
        )

    async def _read_until_found(self, wanted: Mapping[_Subject, int]) -> None:
        self._list_new_entries()
        room = _LOOKUP_ENTRIES_MAX
        while self._unread and room > 0 and self._lacks_any(wanted):
            log_id, seqs = self._take_unread()
            room -= len(seqs)
            entries = await self._device.read_entries(log_id, [Segment(0, seqs[0], seqs[-1])])
            verify = partial(_verify_entries, entries, self._device.root)
            for seq, batch in await self._device.surroundings.in_thread(verify):
                self._add(batch, log_id, seq)

    def _list_new_entries(self) -> None:
        for log_id, log in self._device.node.frontier.logs.items():
            if not is_acknowledgement_log(log.genesis):
                continue
            listed_seq, last_seq = self._listed_seqs.get(log_id, 0), log.height or 0
            if last_seq > listed_seq:
                self._listed_seqs[log_id] = last_seq
                # A log that has grown is the likeliest to have the answer, so it goes to the front of the line.
                unread = [*self._unread.pop(log_id, ()), range(listed_seq + 1, last_seq + 1)]
                self._unread = {log_id: unread, **self._unread}

    def _take_unread(self) -> tuple[bytes, range]:
        """Remove and return the newest unread seqs of the next log. The logs take turns."""
        log_id = next(iter(self._unread))
        *older, newest = self._unread.pop(log_id)
        if len(newest) > _STEP_ENTRIES:
            older.append(newest[:-_STEP_ENTRIES])
        if older:
            self._unread[log_id] = older
        return log_id, newest[-_STEP_ENTRIES:]

    def _add(self, batch: AcknowledgementBatch, log_id: bytes, seq: int) -> None:
        for head in batch.heads:
            subject = _Subject(batch.certificate, batch.store_epoch, head.log_id)
            known = self._locations.get(subject)
            if known is None or known.head_seq < head.head_seq:
                self._locations[subject] = _Location(head.head_seq, log_id, seq)


def _verify_entries(entries: Iterable[bytes], root: VenueRoot) -> list[tuple[int, AcknowledgementBatch]]:
    """Return the valid acknowledgements with their seqs. Any device can write a forged one, which must hide none."""
    return [found for data in entries for found in _verify_entry(data, root)]


def _verify_entry(data: bytes, root: VenueRoot) -> Iterator[tuple[int, AcknowledgementBatch]]:
    with suppress(PeerError):
        entry = decode_entry(data)
        if entry.kind == Kind.ACK_BATCH:
            yield entry.seq, verify_acknowledgement_batch(entry.body, root).batch
        elif entry.kind == Kind.RECEIPT:
            yield entry.seq, batch_of_one(verify_acknowledgement(entry.body, root).receipt)
