"""Background task that builds double-spend proofs, stores them in own.db, and reports and publishes them.

:mod:`.device.proofs` has the logic; this module adds the I/O. Conflicts are processed in batches, so the many
that appear when a partition heals share one read and one commit. A proof that another device published is adopted if
it has taps that are missing here.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from functools import partial
from itertools import islice
from typing import Final

import trio

from mesh.core.quota import Usage
from mesh.errors import PeerError
from mesh.payments.device.proofs import DoubleSpendProofs, SignedTap, import_taps, missing_taps, should_publish
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.evidence import DoubleSpendProof, verify_proof
from mesh.payments.views.wristbands.standing import Conflict, TapRef
from mesh.replication.events import Event
from mesh.shell.storage.damage import explain_own_damage
from mesh.shell.storage.loading import LoadableStore
from mesh.shell.storage.store import BatchStore
from mesh.shell.storage.store_file import StoreDamaged

_WRISTBANDS_PER_BATCH: Final = 64


class Prover:
    """A device's work queue of wristbands with unproven conflicts."""

    def __init__(
        self,
        views: DeviceViews,
        *,
        read_taps: Callable[[Sequence[TapRef]], Awaitable[dict[TapRef, SignedTap]]],
        write_own: Callable[[Callable[[BatchStore], None]], Awaitable[None]],
        post: Callable[[Event], None],
        on_proven: Callable[[Conflict, DoubleSpendProof], None],
        control_usage: Callable[[], Usage],
        publish: Callable[[bytes], Awaitable[object]],
        yield_to_tap: Callable[[], Awaitable[None]],
    ) -> None:
        self.proofs = DoubleSpendProofs(views.root)
        self._views, self._control_usage = views, control_usage
        self._conflicts, self._read_taps, self._write_own = views.cards.conflicts, read_taps, write_own
        self._post, self._on_proven, self._yield_to_tap = post, on_proven, yield_to_tap
        self._publish = publish
        self._waiting: dict[bytes, None] = {}
        self._received: list[DoubleSpendProof] = []
        self._wake = trio.Event()

    def restore(self, proof: DoubleSpendProof) -> None:
        """Apply a proof that is stored in own.db."""
        self.proofs.remember(proof)
        self.enqueue(import_taps(proof, self._views, self._post))

    def receive(self, proof: DoubleSpendProof) -> None:
        """Queue a verified proof from a DOUBLE_SPEND entry."""
        self._received.append(proof)
        self._wake.set()

    def enqueue(self, wristbands: Iterable[bytes]) -> None:
        self._waiting.update(dict.fromkeys(wristbands))
        if self._waiting:
            self._wake.set()

    async def run(self) -> None:
        while True:
            await self._wake.wait()
            self._wake = trio.Event()
            while self._waiting or self._received:
                await self._adopt_received()
                wristbands = list(islice(self._waiting, _WRISTBANDS_PER_BATCH))
                for wristband in wristbands:
                    del self._waiting[wristband]
                conflicts: list[Conflict] = []
                for wristband in wristbands:
                    await self._end_step()
                    conflicts += self._conflicts(wristband)
                await self._prove(conflicts)

    async def _end_step(self) -> None:
        await trio.lowlevel.checkpoint()
        await self._yield_to_tap()

    async def _adopt_received(self) -> None:
        received, self._received = self._received, []
        news = []
        for proof in received:
            await self._end_step()
            if any(missing_taps(proof, self._views.cards)):
                news.append(proof)
        if new := self.proofs.unstored(news):
            await self._write_own(partial(_store_proofs, new))
        for proof in new.values():
            await self._end_step()
            self.restore(proof)

    async def _prove(self, conflicts: Sequence[Conflict]) -> None:
        try:
            taps = await self._read_taps(self.proofs.to_read(conflicts))
        except StoreDamaged:  # It has raised an alert. The views block the wristband even without a proof.
            if len(conflicts) > 1:
                for conflict in conflicts:
                    await self._prove([conflict])
            return
        proven: list[tuple[Conflict, DoubleSpendProof]] = []
        for conflict in conflicts:
            proof, forged = self.proofs.prove(conflict, taps)
            for event in forged:
                self._post(event)
            if proof is not None:
                proven.append((conflict, proof))
            elif conflict not in self._conflicts(conflict.card):
                self.enqueue([conflict.card])
            await self._end_step()  # Each proof verifies four signatures.
        new = self.proofs.unstored(proof for _, proof in proven)
        if new:
            await self._write_own(partial(_store_proofs, new))
        for proof in new.values():
            self.proofs.remember(proof)
        for conflict, proof in proven:
            self._on_proven(conflict, proof)
        for _, proof in proven:
            if should_publish(proof, self._views.proofs, self._control_usage()):
                await self._yield_to_tap()
                await self._publish(proof.data)


def _store_proofs(proofs: dict[bytes, DoubleSpendProof], store: BatchStore) -> None:
    for digest, proof in proofs.items():
        store.put_evidence(digest, proof.data)


def load_proofs(views: DeviceViews, own: LoadableStore) -> list[DoubleSpendProof]:
    """Return the double-spend proofs in own.db, and let the loaded views report each conflict anew.

    The caller must import the proofs' missing taps, so that wristbands stay blocked if replica.db was lost, and so that
    the taps are replicated again if their authors were lost too.
    """
    # Partly loaded logs can show spurious conflicts, which must not suppress the report of a real one later.
    views.cards.forget_reports()
    with explain_own_damage(own.path):
        try:
            return [verify_proof(body, views.root) for _, body in own.evidence()]
        except PeerError as error:
            raise StoreDamaged(
                f"{own.path}: a stored double-spend proof is invalid ({error}); the file was not modified"
            ) from error
