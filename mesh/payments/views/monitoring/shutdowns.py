"""Readers that shut down cleanly, with their final money log heads and unfinished taps (:mod:`.entries.end`).

An unfinished tap may or may not have debited the wristband, which becomes known only when it is presented to the same
reader again. Until then the tap is listed but not posted, so a guest who was served and never returns is the venue's
loss. A restart of the reader supersedes its END entries.
"""

from collections.abc import Callable, Iterable
from contextlib import suppress

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis, KnownHead
from mesh.core.kinds import SELLING
from mesh.errors import PeerError
from mesh.payments.entries.end import EndBody, UnfinishedTap, decode_end


class StoppedReader(Struct, frozen=True):
    """A reader that shut down cleanly and has not restarted. `money` is the final head of its money log, if any."""

    device: DeviceCertificate
    money: KnownHead | None
    unfinished: tuple[UnfinishedTap, ...]


class ShutdownsView:
    """The END entries and geneses of all selling devices."""

    def __init__(self) -> None:
        self._starts: dict[int, dict[bytes, Genesis]] = {}
        """Geneses by device serial and log id."""
        self._ends: dict[bytes, dict[int, tuple[bytes, DeviceCertificate, EndBody]]] = {}
        """(entry id, author, body) by log id and seq."""

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """Record a genesis, which may show that its device restarted."""
        if genesis.certificate.roles & SELLING:
            self._starts.setdefault(genesis.certificate.serial, {})[log_id] = genesis

    def fold(self, log_id: bytes, seq: int, identifier: bytes, author: DeviceCertificate, body: bytes) -> None:
        """Add an END entry. It is ignored if it is malformed or not from a selling device."""
        if author.roles & SELLING:
            with suppress(PeerError):
                end = decode_end(body)
                # Two entries at one seq are a fork and both untrusted, so it does not matter which is kept.
                self._ends.setdefault(log_id, {})[seq] = identifier, author, end

    def ended(self, counts: Callable[[bytes, int, bytes], bool]) -> list[StoppedReader]:
        """Return the stopped readers, ordered by name. `counts(log_id, seq, entry_id)` is True for trusted entries."""
        return self._stopped(self._starts.keys(), self._ends, counts)

    def has_ended(self, serial: int, counts: Callable[[bytes, int, bytes], bool]) -> bool:
        """Return True if :meth:`ended` lists this device, at a cost that does not depend on the others."""
        log_ids = [log_id for log_id in self._starts.get(serial, ()) if log_id in self._ends]
        return bool(log_ids and self._stopped([serial], log_ids, counts))

    def _stopped(
        self, serials: Iterable[int], log_ids: Iterable[bytes], counts: Callable[[bytes, int, bytes], bool]
    ) -> list[StoppedReader]:
        stopped, named = [], self._named_heads(serials)
        for log_id in log_ids:
            by_seq = self._ends[log_id]
            first = max(seq for seq in by_seq if seq - 1 not in by_seq)  # A process may close several nights.
            trusted = [by_seq[seq] for seq in sorted(by_seq) if seq >= first and counts(log_id, seq, by_seq[seq][0])]
            if trusted and named.get((trusted[0][1].serial, log_id), -1) < max(by_seq):
                unfinished = tuple(dict.fromkeys(tap for _, _, end in trusted for tap in end.unfinished))
                stopped.append(StoppedReader(trusted[-1][1], trusted[-1][2].money, unfinished))
        return sorted(stopped, key=lambda reader: (reader.device.name, reader.device.serial))

    def _named_heads(self, serials: Iterable[int]) -> dict[tuple[int, bytes], int]:
        """Return the highest seq that a device's geneses list for each log with an END, by serial and log id."""
        named: dict[tuple[int, bytes], int] = {}
        for serial in serials:
            for head in (head for genesis in self._starts[serial].values() for head in genesis.known_heads):
                if head.log_id in self._ends:
                    named[serial, head.log_id] = max(head.seq, named.get((serial, head.log_id), 0))
        return named
