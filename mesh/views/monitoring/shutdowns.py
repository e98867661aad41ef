"""What readers said last before they stopped: where their money ends, and taps whose end nobody saw. Pure.

::

    END body   = [money, [*unfinished]]
    money      = [log_id(16), seq, id(32)] or null
    unfinished = [tap_id(16), operation, amount_minor, card(8)]

An unfinished tap may have taken its amount off the wristband, or not: that shows when the wristband is held to the
same reader again. Until then nobody knows whose money it is, so it is listed, and debits nobody: a guest who
was served and never comes back is the venue's loss. A reader that has started again speaks for itself.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis, KnownHead
from mesh.core.kinds import SELLING
from mesh.entries.end import EndBody, UnfinishedTap, decode_end
from mesh.errors import PeerError


@dataclass(frozen=True, slots=True)
class StoppedReader:
    """A reader that stopped in good order and has not started since."""

    device: DeviceCertificate
    money: KnownHead | None
    unfinished: tuple[UnfinishedTap, ...]


class ShutdownsView:
    """Folds the genesis of every log, and END entries, in any order and any number of times."""

    def __init__(self) -> None:
        self._starts: dict[int, dict[bytes, Genesis]] = {}
        """By serial: what each genesis says was there before it."""
        self._ends: dict[bytes, dict[int, tuple[bytes, DeviceCertificate, EndBody]]] = {}
        """By log and seq."""

    def open_log(self, log_id: bytes, genesis: Genesis) -> None:
        """A selling device opened a log."""
        if genesis.certificate.roles & SELLING:
            self._starts.setdefault(genesis.certificate.serial, {})[log_id] = genesis

    def fold(self, log_id: bytes, seq: int, identifier: bytes, author: DeviceCertificate, body: bytes) -> None:
        """Take in one END entry of a control log; one that breaks its rules counts for nothing."""
        if not author.roles & SELLING:
            return
        try:
            end = decode_end(body)
        except PeerError:
            return
        # Where a log forked it has two entries at one seq, and neither counts: which one is kept does not matter.
        self._ends.setdefault(log_id, {})[seq] = identifier, author, end

    def ended(self, counts: Callable[[bytes, int, bytes], bool]) -> list[StoppedReader]:
        """Each reader that has stopped, by name; `counts` is asked with log, seq and id."""
        found, named = [], self._named_heads()
        for log_id, by_seq in self._ends.items():
            said = [by_seq[seq] for seq in sorted(by_seq) if counts(log_id, seq, by_seq[seq][0])]
            if said and named.get((said[0][1].serial, log_id), -1) < max(by_seq):
                unfinished = tuple(tap for _, _, end in said for tap in end.unfinished)
                found.append(StoppedReader(said[-1][1], said[-1][2].money, unfinished))
        return sorted(found, key=lambda one: (one.device.name, one.device.serial))

    def _named_heads(self) -> dict[tuple[int, bytes], int]:
        """By serial and log with an END: the highest seq that a genesis of that device names."""
        named: dict[tuple[int, bytes], int] = {}
        for serial, geneses in self._starts.items():
            for head in (head for genesis in geneses.values() for head in genesis.known_heads):
                if head.log_id in self._ends:
                    named[serial, head.log_id] = max(head.seq, named.get((serial, head.log_id), 0))
        return named
