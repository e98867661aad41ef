"""A far zone: one real bar, the link that is its only contact, and the guests who tap there."""

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from mesh.bench.festival.clones.link import Link
from mesh.bench.festival.clones.watcher import StoreWatcher
from mesh.bench.festival.programs import InvalidMeasurement, Programs, Reader
from mesh.bench.festival.trading import Wristband
from reader.chips.image import blank_image, save_image
from reader.wristbands.refusal import DeclineReason

_REASONS_FOR_COPY: Final = {
    DeclineReason.OLDER_STATE.value,
    DeclineReason.COPY.value,
    DeclineReason.CHECK_REFUSED.value,
    DeclineReason.CHECK_UNANSWERED.value,
}
"""A copy buys far less than the offline limits allow, so only its outdated record can cause an online check."""
_IDLE_S: Final = 6.0
"""Longer than a relaying phone's pause between downloads."""
_IDLE_BYTES_MAX: Final = 15_000


@dataclass(frozen=True, slots=True)
class Zone:
    bar: Reader
    link: Link
    watcher: StoreWatcher
    image: Path
    """The file of the wristband that is on the reader."""

    async def until_exposed(self, copies: Sequence[Wristband]) -> list[float]:
        """Wait until the bar can decline all these copies, and return for each the time since which it can."""
        return [await self.watcher.until_exposed(copy) for copy in copies]

    async def until_idle(self) -> None:
        while True:
            before = self.link.ip_bytes
            await trio.sleep(_IDLE_S)
            if self.link.ip_bytes - before <= _IDLE_BYTES_MAX:
                return

    async def require_decline(self, copy: Wristband) -> float:
        """Present a copy for the first time, and return the seconds until it was declined."""
        began_s = trio.current_time()
        reason = await self.bar.tap(self._save(copy))
        if reason not in _REASONS_FOR_COPY:
            outcome = "accepted" if reason is None else f"declined as '{reason}'"
            raise InvalidMeasurement(f"{self.bar.child.name} knew that a copy is outdated, but it was {outcome}")
        return self._seconds_to_outcome(began_s)

    async def require_sale(self, guest: Wristband) -> None:
        await self.bar.require_sale(self._save(guest))

    async def time_sale(self, guest: Wristband, amount_minor: int) -> tuple[bool, float]:
        """Return whether the guest paid, and the seconds from the order to its outcome."""
        began_s = trio.current_time()
        reason = await self.bar.tap(self._save(guest), f"sale {amount_minor / 100:.2f}")
        return reason is None, self._seconds_to_outcome(began_s)

    def _save(self, wristband: Wristband) -> Path:
        save_image(self.image, blank_image(wristband.serial).programmed(0, wristband.sealed))
        return self.image

    def _seconds_to_outcome(self, began_s: float) -> float:
        """Use the time of the reader's event, because the emulator takes a while to stop."""
        outcome = next(line for line in reversed(self.bar.child.output) if line.event in {"green", "red"})
        return outcome.at - began_s


async def open_zone(programs: Programs, nursery: trio.Nursery, name: str, link: Link, *options: str) -> Zone:
    """Start the bar with this name and these options. Its store is watched in `nursery`."""
    path = programs.directory.device(name)
    bar, watcher = await programs.reader(name, *options), StoreWatcher(path)
    await nursery.start(watcher.run)
    return Zone(bar, link, watcher, path.with_suffix(".wristband"))
