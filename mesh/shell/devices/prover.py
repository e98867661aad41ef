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

from mesh.device.proofs import Proofs, SignedTap, pick
from mesh.shell.storage.store import RunStore
from mesh.views.wristbands.evidence import Case
from mesh.views.wristbands.view import Conflict, TapRef

if TYPE_CHECKING:
    from mesh.shell.devices.device import Device

_CARDS_AT_ONCE: Final = 64
_Place = tuple[bytes, int]
"""Log and seq."""


class Prover:
    """One per device; `surface` is told of cards, the rest happens in a task of the device's."""

    def __init__(self, device: Device) -> None:
        self._device = device
        self.proofs = Proofs(device.root)
        self._waiting: dict[bytes, None] = {}
        self._wake = trio.Event()

    def surface(self, cards: Iterable[bytes]) -> None:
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
                cards = list(islice(self._waiting, _CARDS_AT_ONCE))
                for card in cards:
                    del self._waiting[card]
                await self._prove([conflict for card in cards for conflict in self._device.cards.conflicts(card)])

    async def _prove(self, conflicts: Sequence[Conflict]) -> None:
        read = await self._read(self.proofs.to_read(conflicts))
        proven: list[tuple[Conflict, Case]] = []
        for conflict in conflicts:
            case, forged = self.proofs.prove(conflict, read)
            for event in forged:
                self._device.post(event)
            if case is not None:
                proven.append((conflict, case))
            elif conflict not in self._device.cards.conflicts(conflict.card):
                self.surface([conflict.card])
            await self._device.precedence.give_way()
            await trio.lowlevel.checkpoint()  # four signatures each: nobody else is to wait for all of them
        new = self.proofs.new(case for _, case in proven)
        if new:
            await self._device.write_own(partial(_put_all, new))
        for case in new.values():
            self.proofs.keep(case)
        for conflict, case in proven:
            self._device.conflict_proven(conflict, case)

    async def _read(self, taps: Sequence[TapRef]) -> dict[TapRef, SignedTap]:
        held: dict[_Place, list[bytes]] = {}
        for are_own in (True, False):
            places = [(tap.log_id, tap.seq) for tap in taps if (tap.log_id in self._device.own_logs) is are_own]
            if places:
                held |= await self._device.read_store(places[0][0], partial(_read_all, places=places), hurry=False)
        logs = self._device.node.frontier.logs
        return {tap: pick(tap, logs[tap.log_id].genesis.entry, held[tap.log_id, tap.seq]) for tap in taps}


def _read_all(store: RunStore, places: Iterable[_Place]) -> dict[_Place, list[bytes]]:
    return {(log_id, seq): store.read_at(log_id, seq) for log_id, seq in places}


def _put_all(cases: dict[bytes, Case], store: RunStore) -> None:
    for digest, case in cases.items():
        store.put_evidence(digest, case.data)
