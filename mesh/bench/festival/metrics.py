"""Measures the cost of a scrape, and the taps of a reader that is scraped as often as has any effect."""

import statistics
import time
from contextlib import closing
from http.client import HTTPConnection
from typing import Final

import trio

from mesh.bench.festival.layout import DeviceName, FestivalDirectory
from mesh.bench.festival.night import time_sales
from mesh.bench.festival.programs import TIMEOUT_S, InvalidMeasurement, Program, open_programs
from mesh.bench.festival.table import Figures
from mesh.bench.tap import quantiles_ms
from mesh.demo.event import ANY_PORT, LOOPBACK
from mesh.shell.monitoring.monitor import SAMPLES_REUSED_S

_OPTION: Final = f"--metrics={ANY_PORT}"
_SCRAPES_MIN: Final = 2
_SALES_PER_SCRAPE: Final = 20_000


async def measure_metrics(directory: FestivalDirectory) -> Figures:
    """Sell without scrapes, twice with them, and again without. Then time scrapes of the idle programs."""
    count = max(_SCRAPES_MIN, directory.read_manifest().entries["SALE"] // _SALES_PER_SCRAPE)
    async with open_programs(directory) as programs:
        reader = await programs.reader(DeviceName.BAR, _OPTION)
        without = await time_sales(reader, directory)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(_keep_scraping, reader)
            scraped = await time_sales(reader, directory) + await time_sales(reader, directory)
            nursery.cancel_scope.cancel()
        without += await time_sales(reader, directory)
        figures: Figures = {"taps": len(without), "reader_ms": await _median_scrape_ms(reader, count)}
        await reader.quit()
        settlement = await programs.settlement(_OPTION)
        gateway = await programs.gateway(settlement, _OPTION)
        await gateway.first("reached")
        figures["gateway_ms"] = await _median_scrape_ms(gateway, count)
        figures["settlement_ms"] = await _median_scrape_ms(settlement, count)
    for name, taps in (("without", without), ("with", scraped)):
        figures |= {f"{name}_{quantile}_ms": value for quantile, value in quantiles_ms(taps, "total").items()}
    return figures


async def _keep_scraping(program: Program) -> None:
    while True:
        await _scrape(program)


async def _median_scrape_ms(program: Program, count: int) -> float:
    return round(1000 * statistics.median([await _scrape(program) for _ in range(count)]), 2)


async def _scrape(program: Program) -> float:
    """Wait until no sample can be reused, then scrape and return the response time in seconds."""
    await trio.sleep(SAMPLES_REUSED_S)
    began = time.perf_counter()
    lines = await trio.to_thread.run_sync(_fetch, (await program.first("metrics"))["port"])
    if failed := [line for line in lines if line.startswith("tapmesh_collector_success") and line.endswith(" 0.0")]:
        raise InvalidMeasurement(f"{program.child.name} reports {failed[0]}")
    return time.perf_counter() - began


def _fetch(port: int) -> list[str]:
    with closing(HTTPConnection(LOOPBACK, port, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", "/metrics")
        return connection.getresponse().read().decode().splitlines()
