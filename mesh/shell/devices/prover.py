"""Conflicts are proven in the background: taps are read, cases kept in own.db, and people told.

What a proof needs and what comes of it is decided in :mod:`mesh.device.proofs`. Conflicts that surface while others are
being proven wait and then go together: a clone that went round while bars could not see each other costs one read and
one commit, not a hundred.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final

import trio

from mesh.device.proofs import DoubleSpendProofs, SignedTap, find_signed_tap
from mesh.shell.storage.store import BatchStore
from mesh.views.wristbands.evidence import DoubleSpendProof
from mesh.views.wristbands.view import Conflict, TapRef

if TYPE_CHECKING:
    from mesh.shell.devices.device import Device

_WRISTBANDS_PER_BATCH: Final = 64
_LogAndSeq = tuple[bytes, int]
"""Log and seq."""


class Prover:
    """One per device; `surface` is told of cards, the rest happens in a task of the device's."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self.proofs = DoubleSpendProofs(device.root)
        self._waiting: dict[bytes, None] = {}
        self._wake = trio.Event()

    def enqueue(self, cards: Iterable[bytes]) -> None:
        """These cards have a conflict now, and had none before."""
        self._waiting.update(dict.fromkeys(cards))
        if self._waiting:
            self._wake.set()

    async def run(self) -> None:
        """Prove what surfaces, for ever."""
        while True:
            await self._wake.wait()
            self._wake = trio.Event()
            while self._waiting:
                cards = list(islice(self._waiting, _WRISTBANDS_PER_BATCH))
                for card in cards:
                    del self._waiting[card]
                await self._prove([conflict for card in cards for conflict in self._device.cards.conflicts(card)])

    async def _prove(self, conflicts: Sequence[Conflict]) -> None:
        read = await self._read_taps(self.proofs.to_read(conflicts))
        proven: list[tuple[Conflict, DoubleSpendProof]] = []
        for conflict in conflicts:
            case, forged = self.proofs.prove(conflict, read)
            for event in forged:
                self._device.post(event)
            if case is not None:
                proven.append((conflict, case))
            elif conflict not in self._device.cards.conflicts(conflict.card):
                self.enqueue([conflict.card])
            await self._device.precedence.yield_to_tap()
            await trio.lowlevel.checkpoint()  # four signatures each: nobody else is to wait for all of them
        new = self.proofs.unstored(case for _, case in proven)
        if new:
            await self._device.write_own(partial(_store_proofs, new))
        for case in new.values():
            self.proofs.remember(case)
        for conflict, case in proven:
            self._device.conflict_proven(conflict, case)

    async def _read_taps(self, taps: Sequence[TapRef]) -> dict[TapRef, SignedTap]:
        held: dict[_LogAndSeq, list[bytes]] = {}
        for are_own in (True, False):
            places = [(tap.log_id, tap.seq) for tap in taps if (tap.log_id in self._device.own_logs) is are_own]
            if places:
                held |= await self._device.read_store(places[0][0], partial(_read_entries, places=places), hurry=False)
        logs = self._device.node.frontier.logs
        return {tap: find_signed_tap(tap, logs[tap.log_id].genesis.entry, held[tap.log_id, tap.seq]) for tap in taps}


def _read_entries(store: BatchStore, places: Iterable[_LogAndSeq]) -> dict[_LogAndSeq, list[bytes]]:
    return {(log_id, seq): store.read_at(log_id, seq) for log_id, seq in places}


def _store_proofs(cases: dict[bytes, DoubleSpendProof], store: BatchStore) -> None:
    for digest, case in cases.items():
        store.put_evidence(digest, case.data)
