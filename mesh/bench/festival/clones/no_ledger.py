"""The clone row without a Server: only the taps that an empty phone carries between two bars can expose copies."""

from collections.abc import Sequence
from itertools import takewhile
from typing import Final

import trio

from mesh.bench.festival.clones.browser import open_browser
from mesh.bench.festival.clones.history import BARS, History
from mesh.bench.festival.clones.link import Link
from mesh.bench.festival.clones.phases import WIFI
from mesh.bench.festival.clones.zone import Zone, open_zone
from mesh.bench.festival.layout import FestivalDirectory
from mesh.bench.festival.live_traffic import AVERAGE_SALES_PER_S
from mesh.bench.festival.programs import TIMEOUT_S, open_programs
from mesh.bench.festival.table import Figures
from mesh.bench.festival.trading import Wristband
from mesh.demo.event import ANY_PORT
from mesh.demo.phone import find_browser

_RECENT_COPIES: Final = 3600 * AVERAGE_SALES_PER_S


async def measure_walk_without_ledger(history: History, directory: FestivalDirectory) -> Figures:
    """The first bar has every sale of the outage, and the second has none. The phone visits each once."""
    near, far = BARS[:2]
    history.fill_store_without_ledger(directory.device(near))
    history.fill_store(directory.device(far), is_metered=False, was_cut_off=True)
    async with open_programs(directory) as programs, trio.open_nursery() as nursery:
        source = await programs.reader(near, "--phones", ANY_PORT)
        wifi = Link(await source.port("phones"), WIFI)
        zone = await open_zone(programs, nursery, far, wifi, "--phones", ANY_PORT)
        wifi.bring_up()
        figures: Figures = {}
        async with open_browser(find_browser(), directory.path / "browser") as browser:
            phone = await browser.open_phone(await wifi.listen(nursery))
            with trio.move_on_after(TIMEOUT_S):
                await phone.until_visit_ends(near)
                figures["load_mb"] = round(wifi.ip_bytes / 1e6, 2)
                wifi.switch_to(await zone.bar.port("phones"))
                await phone.until_visit_ends(far)
        figures |= await _count_exposed(zone, history.copies)
        nursery.cancel_scope.cancel()
    return figures


async def _count_exposed(zone: Zone, copies: Sequence[Wristband]) -> Figures:
    """Count by the bar's store. Then tap the oldest, the middle and the newest of the recent copies that it exposes."""
    await zone.watcher.catch_up()

    def is_exposed(copy: Wristband) -> bool:
        return zone.watcher.exposed_at(copy) is not None

    recent = copies[-_RECENT_COPIES:]
    exposed = list(filter(is_exposed, recent))
    for copy in (exposed[0], exposed[len(exposed) // 2], exposed[-1]) if exposed else ():
        await zone.require_decline(copy)
    newest_exposed = list(takewhile(is_exposed, reversed(copies)))
    return {
        "recent_copies": len(recent),
        "recent_exposed": len(exposed),
        "exposed_min": round(len(newest_exposed) / AVERAGE_SALES_PER_S / 60, 1),
    }
