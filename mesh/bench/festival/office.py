"""Measures the pages of `tapmesh office` at rest, while sales arrive through a reader, and after a restart.

While sales arrive, ten paired browsers also keep a page open each.
"""

import ssl
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import trio

from mesh.bench.festival.layout import DeviceName, FestivalDirectory, FestivalSize
from mesh.bench.festival.live import run_reader
from mesh.bench.festival.live_traffic import Phase
from mesh.bench.festival.programs import (
    open_programs,
    peer_option,
)
from mesh.bench.festival.run import Report, prepare_festival
from mesh.bench.festival.running_office import THINK_S, RunningOffice, copy_synced_office
from mesh.bench.machine import describe_machine
from mesh.office.manager import open_manager

_TRAFFIC: Final = Phase(sales_per_s=10, seconds=30)
_TEAM_PAGES: Final = (*("/", "/sales", "/wristbands?amount=70") * 2, "/sales/cashiers", "/lists", "/devices", "/cases")


def measure_office(size: FestivalSize, keep: Path | None, report: Report) -> dict[str, Any]:
    """Return the figures of each phase. The festival is generated under `keep`, unless it is there."""
    with TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        stores = prepare_festival(keep or Path(scratch), size, report)
        copy = stores.copy_to(Path(scratch, "copy"), DeviceName.BAR)
        stores.copy_keys_to(copy, DeviceName.GATEWAY, DeviceName.SETTLEMENT)
        copy_synced_office(stores, copy)
        return {"sales": size.sales, "phases": trio.run(_measure, copy, size, report), "machine": describe_machine()}


async def _measure(directory: FestivalDirectory, size: FestivalSize, report: Report) -> dict[str, Any]:
    report("preparing an office that has synced the festival, and a reader")
    async with open_manager(directory.office) as manager:
        await manager.checkpoints.wait_until_saved()
    async with run_reader(directory, size, [_TRAFFIC]) as live, open_programs(directory) as programs:
        peer = await peer_option(live.reader)
        report("first start")
        office = await RunningOffice.start(programs, peer)
        phases = {"first start": await office.visit_pages(until_s=0)}
        tls = ssl.create_default_context(cafile=directory.office / "office.pem")
        team = [await office.pair(f"Phone{number}", tls) for number in range(len(_TEAM_PAGES))]
        report(f"sales are arriving, and {len(team)} more browsers are open")
        until_s, team_ms = trio.current_time() + _TRAFFIC.seconds, dict[str, int]()
        async with trio.open_nursery() as nursery:
            nursery.start_soon(live.receive, live.traffic.phases[0])
            for browser, page in zip(team, _TEAM_PAGES, strict=True):
                nursery.start_soon(browser.keep_open, page, until_s, team_ms)
                await trio.sleep(THINK_S)
            phases["with sales arriving"] = await office.visit_pages(until_s)
        phases["with sales arriving"]["slowest_ms"] |= {f"{page} (paired)": ms for page, ms in team_ms.items()}
        await office.require_total(directory.device(DeviceName.BAR))
        await office.stop()
        report("restart")
        office = await RunningOffice.start(programs, peer)
        phases["restart"] = await office.visit_pages(until_s=0)
    return phases
