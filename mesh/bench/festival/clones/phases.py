"""The measurements on running zones. With several zones, each figure is that of the worst."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from itertools import chain, cycle, islice
from statistics import median
from typing import Final

import trio

from mesh.bench.festival.clones.crowd import Crowd, LiveSales
from mesh.bench.festival.clones.history import CEILING_MINOR
from mesh.bench.festival.clones.link import Speed
from mesh.bench.festival.clones.zone import Zone
from mesh.bench.festival.live_traffic import AVERAGE_SALES_PER_S
from mesh.bench.festival.programs import Program, Usage
from mesh.bench.festival.table import Figures
from mesh.bench.festival.trading import Wristband

MOBILE: Final = Speed(1000, 0.1)
CONGESTED: Final = Speed(64, 0.1)
WIFI: Final = Speed(8000, 0.005)
BUSY_SALES_PER_S: Final = 30
WAIT_S_MAX: Final = 180.0
"""A figure that takes longer is not observed."""
_QUIET_WINDOW_S: Final = 60
_BUSY_WINDOW_S: Final = 30
_LEAD_IN_S: Final = 10
"""Updates and acknowledgements lag by up to this long after the rate of sales has changed."""
_WINDOW_S_MIN: Final = 2
_CHECKS: Final = 3
_CHECKED_MINOR: Final = CEILING_MINOR + 100


@dataclass(frozen=True, slots=True)
class Phases:
    server: Program
    zones: Sequence[Zone]
    crowd: Crowd
    sales: LiveSales
    scale: float
    """The festival's size as a share of the reference. Smaller ones get shorter windows."""

    async def catch_up(self, copies: Sequence[Wristband]) -> Figures:
        """Measure from now until all these copies are exposed. Then tap some of them, and an honest wristband."""
        before = self.server.usage()

        async def expose(zone: Zone) -> tuple[int, Usage]:
            bytes_before = zone.link.ip_bytes
            await zone.until_exposed(copies)
            result = zone.link.ip_bytes - bytes_before, self.server.usage()
            for copy in (copies[-1], copies[len(copies) // 2], copies[0]):
                await zone.require_decline(copy)
            await zone.require_sale(self.crowd.take_guest(_CHECKED_MINOR))
            return result

        self.sales.per_s = AVERAGE_SALES_PER_S
        results = await self._in_every_zone(expose)
        if results is None:
            return {}
        return {
            "outdated_wristbands": len({copy.card for copy in copies}),
            "catch_up_mb": round(max(size for size, _ in results) / 1e6, 3),
            "catch_up_s": round(max(usage.wall_s for _, usage in results) - before.wall_s, 1),
            "catch_up_server_cpu_s": round(max(usage.cpu_s for _, usage in results) - before.cpu_s, 2),
        }

    async def drain(self) -> Figures:
        """Stop the sales until the links are idle, so that no backlog counts towards the next phase."""
        self.sales.per_s = 0
        if await self._in_every_zone(Zone.until_idle) is None:
            return {}
        return {"idle_mb": round(max(zone.link.ip_bytes for zone in self.zones) / 1e6, 3)}

    async def quiet(self) -> Figures:
        """Measure the data of zones that sell nothing, while the festival sells at its average rate."""
        self.sales.per_s = AVERAGE_SALES_PER_S
        await trio.sleep(self.scale * _LEAD_IN_S)
        before, bytes_before = self.server.usage(), [zone.link.ip_bytes for zone in self.zones]
        await trio.sleep(self._scaled(_QUIET_WINDOW_S))
        after = self.server.usage()
        used = max(zone.link.ip_bytes - size for zone, size in zip(self.zones, bytes_before, strict=True))
        window_s = after.wall_s - before.wall_s
        return {
            "quiet_window_s": round(window_s, 1),
            "quiet_mb_per_hour": round(used / window_s * 3600 / 1e6, 2),
            "quiet_server_percent": _core_percent(before, after),
        }

    async def busy(self) -> Figures:
        """On congested links, follow every sale of a window to each bar. Then make online checks while sales go on."""
        for zone in self.zones:
            zone.link.speed = CONGESTED
        self.sales.per_s = BUSY_SALES_PER_S
        await trio.sleep(self.scale * _LEAD_IN_S)
        before, first = self.server.usage(), len(self.sales.settled)
        await trio.sleep(self._scaled(_BUSY_WINDOW_S))
        while len(self.sales.settled) == first:  # noqa: ASYNC110 - only on an overloaded machine
            await trio.sleep(1)
        figures = {"busy_server_percent": _core_percent(before, self.server.usage())}
        return figures | await self._follow_sales(first) | await self._check_in_turn() | await self._check_at_once()

    async def _follow_sales(self, first: int) -> Figures:
        sales = self.sales.settled[first:]

        async def follow(zone: Zone) -> tuple[list[float], float]:
            exposed_s = await zone.until_exposed([sale.copy for sale in sales])
            # The copy that was exposed last is tapped at once, which confirms that its time is not too early.
            tap_s = await zone.require_decline(sales[exposed_s.index(max(exposed_s))].copy)
            return [at_s - sale.settled_s for at_s, sale in zip(exposed_s, sales, strict=True)], tap_s

        results = await self._in_every_zone(follow)
        if results is None:
            return {}
        return {
            "sales_followed": len(sales),
            "declined_p50_s": round(max(median(delays_s) for delays_s, _ in results), 1),
            "declined_max_s": round(max(max(delays_s) for delays_s, _ in results), 1),
            "decline_tap_s": round(max(tap_s for _, tap_s in results), 1),
        }

    async def _check_in_turn(self) -> Figures:
        """Make one check after the other, at least one in each zone."""
        turns = islice(cycle(self.zones), max(_CHECKS, len(self.zones)))
        return _describe_checks([await self._check(zone) for zone in turns])

    async def _check_at_once(self) -> Figures:
        """Make checks without pause in all zones. Ten bars and their phones then need more than two cores."""

        async def check(zone: Zone) -> list[tuple[bool, float]]:
            return [await self._check(zone) for _ in range(_CHECKS)]

        results = await self._in_every_zone(check) if len(self.zones) > 1 else None
        if results is None:
            return {}
        return {f"rush_{key}": value for key, value in _describe_checks(list(chain(*results))).items()}

    async def _check(self, zone: Zone) -> tuple[bool, float]:
        return await zone.time_sale(self.crowd.take_guest(_CHECKED_MINOR), _CHECKED_MINOR)

    async def _in_every_zone[Result](self, action: Callable[[Zone], Awaitable[Result]]) -> list[Result] | None:
        """Run an action in all zones at once. Return the results in any order, or None if one takes too long."""
        results = []

        async def run(zone: Zone) -> None:
            results.append(await action(zone))

        with trio.move_on_after(WAIT_S_MAX):
            async with trio.open_nursery() as nursery:
                for zone in self.zones:
                    nursery.start_soon(run, zone)
            return results
        return None

    def _scaled(self, window_s: int) -> float:
        return max(_WINDOW_S_MIN, self.scale * window_s)


def _describe_checks(outcomes: Sequence[tuple[bool, float]]) -> Figures:
    return {
        "checks": len(outcomes),
        "checks_passed": sum(has_paid for has_paid, _ in outcomes),
        "check_max_s": round(max(seconds for _, seconds in outcomes), 1),
    }


def _core_percent(before: Usage, after: Usage) -> float:
    return round(100 * (after.cpu_s - before.cpu_s) / (after.wall_s - before.wall_s), 1)
