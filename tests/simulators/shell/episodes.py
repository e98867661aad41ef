"""Scripted episodes, which inject each kind of fault into a calm venue so that no run depends on drawing it."""

import random
from collections.abc import Sequence
from typing import Final

from tests.simulators.shell.checkout import EmulatedWristband, TearPoint
from tests.simulators.shell.device import ShellHost
from tests.simulators.shell.final_checks import FinalChecks
from tests.simulators.shell.people import present, resolve_open_taps, ring_up, sale, top_up, visit
from tests.simulators.shell.transport import MemoryNetwork

TOP_UP_MINOR: Final = 2_000
SALE_MINOR: Final = 100


class ScriptedEpisodes:
    def __init__(
        self, bars: Sequence[ShellHost], network: MemoryNetwork, checks: FinalChecks, rng: random.Random
    ) -> None:
        self._till, self._bar = bars[:2]
        self._network = network
        self._checks = checks
        self._rng = rng

    async def play(self, band: EmulatedWristband) -> None:
        """Take a blank wristband through every episode. The devices are in sync before and afterwards."""
        await visit(self._till, band, top_up(TOP_UP_MINOR), self._rng)
        await self._checks.wait_for_convergence()
        await self._tear_write_and_reset_stream(band)
        await self._cut_power_before_commit(band)
        await self._checks.check_honest_balance(band)
        await self._double_spend(band)
        await self._checks.check_blocked_if_double_spent(band)
        await self._checks.wait_for_convergence()

    async def _tear_write_and_reset_stream(self, band: EmulatedWristband) -> None:
        self._network.reset_some(share=0.0)  # It resets at least one.
        await visit(self._bar, band, sale(SALE_MINOR), self._rng, tear_at=TearPoint.WRITING, abandon_probability=0.0)

    async def _cut_power_before_commit(self, band: EmulatedWristband) -> None:
        await ring_up(self._bar, sale(SALE_MINOR))
        await present(self._bar, band, TearPoint.READING_BACK)
        self._bar.machine.cut_power()
        await self._checks.wait_for_convergence()
        await resolve_open_taps(self._bar, [band])
        await self._checks.wait_for_convergence()

    async def _double_spend(self, band: EmulatedWristband) -> None:
        clone = band.clone("scripted clone")
        self._network.partition([[self._bar.name]])
        await visit(self._till, band, sale(SALE_MINOR), self._rng)
        await visit(self._bar, clone, sale(SALE_MINOR), self._rng)
        self._network.heal()
        await self._checks.wait_for_convergence()
