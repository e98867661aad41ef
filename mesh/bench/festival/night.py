"""Measures `tapmesh night`, and the taps of a reader whose dashboard is open."""

import json
from contextlib import closing
from http.client import HTTPConnection
from typing import Final
from urllib.parse import urlsplit

import trio

from mesh.bench.festival.layout import SAMPLE_COUNTS, DeviceName, FestivalDirectory, Sample
from mesh.bench.festival.programs import (
    TIMEOUT_S,
    InvalidMeasurement,
    Program,
    Reader,
    Usage,
    open_programs,
    run_command,
)
from mesh.bench.festival.stores import append_tail
from mesh.bench.festival.table import Figures
from mesh.bench.tap import quantiles_ms
from mesh.commands.night import EXIT_INCOMPLETE
from mesh.dashboard.server import REPORT_PATH

_POLL_S: Final = 1.0
"""The interval of a page that is visible."""
_TAPS_MIN: Final = 5
_SALES_PER_TAP: Final = 2000


async def measure_night(directory: FestivalDirectory) -> Figures:
    """Report on a killed reader, on the same reader running, and twice on the ledger, which caches its views."""
    append_tail(directory.tail, directory.device(DeviceName.BAR))
    sales_minor = directory.read_manifest().all_sales_minor
    usages = {"stopped": _run_night(directory, DeviceName.BAR, sales_minor)}
    async with open_programs(directory) as programs:
        await programs.reader(DeviceName.BAR)
        usages["running"] = await trio.to_thread.run_sync(_run_night, directory, DeviceName.BAR, sales_minor)
    for name in ("first_ledger", "ledger"):
        usages[name] = _run_night(directory, DeviceName.SETTLEMENT, None)
    return {
        key: figure
        for name, usage in usages.items()
        for key, figure in ((f"{name}_cpu_s", usage.cpu_s), (f"{name}_mb", usage.peak_mb))
    }


def _run_night(directory: FestivalDirectory, name: DeviceName, sales_minor: int | None) -> Usage:
    """Fail unless the night is open and, if they are given, has these sales."""
    usage, result = run_command("night", "--dir", str(directory.device(name)), "--json")
    if result.returncode != EXIT_INCOMPLETE:
        raise InvalidMeasurement(f"'night' on {name} exited with {result.returncode}: {result.stderr}")
    reported_minor = sum(device["money"]["sales_minor"] for device in json.loads(result.stdout)["devices"])
    if sales_minor not in {None, reported_minor}:
        raise InvalidMeasurement(f"'night' on {name} reports sales of {reported_minor}, not {sales_minor}")
    return usage


async def measure_dashboard(directory: FestivalDirectory) -> Figures:
    """Sell to the same wristbands without a dashboard, twice with one, and again without. The order cancels drift."""
    async with open_programs(directory) as programs:
        reader = await programs.reader(DeviceName.BAR)
        without = await time_sales(reader, directory)
        dashboard = await programs.dashboard(DeviceName.BAR)
        versions: set[str] = set()
        async with trio.open_nursery() as nursery:
            await nursery.start(_poll, dashboard, versions)
            with_dashboard = await time_sales(reader, directory) + await time_sales(reader, directory)
            nursery.cancel_scope.cancel()
        usage = dashboard.usage()
        await dashboard.child.kill()
        without += await time_sales(reader, directory)
    figures: Figures = {"taps": len(without), "reports": len(versions), "peak_mb": usage.peak_mb}
    for name, taps in (("without", without), ("with", with_dashboard)):
        figures |= {f"{name}_{quantile}_ms": value for quantile, value in quantiles_ms(taps, "total").items()}
    return figures


async def time_sales(reader: Reader, directory: FestivalDirectory) -> list[dict[str, float]]:
    """Return the durations of some sales to valid wristbands, in microseconds by the reader's own stopwatch."""
    taps: list[dict[str, float]] = []
    count = max(_TAPS_MIN, directory.read_manifest().entries["SALE"] // _SALES_PER_TAP)
    for number in range(min(count, SAMPLE_COUNTS[Sample.VALID])):
        await reader.require_sale(directory.wristband(Sample.VALID, number))
        green = reader.latest("green")
        assert green is not None
        taps.append({"total": 1000 * sum(green["stages_ms"].values())})
    return taps


async def _poll(dashboard: Program, versions: set[str], task_status: trio.TaskStatus[None]) -> None:
    """Poll like a browser, and collect the reports' versions. Starts once the first report is there."""
    address = (await dashboard.first("ready"))["address"]
    while True:
        if (version := await trio.to_thread.run_sync(_fetch_version, address)) is not None:
            if not versions:
                task_status.started()
            versions.add(version)
        await trio.sleep(_POLL_S)


def _fetch_version(address: str) -> str | None:
    url = urlsplit(address)
    with closing(HTTPConnection(url.netloc, timeout=TIMEOUT_S)) as connection:
        connection.request("GET", REPORT_PATH, headers={"Authorization": f"Bearer {url.fragment}"})
        answer = json.load(connection.getresponse())
    if answer["error"] is not None:
        raise InvalidMeasurement(f"the dashboard failed: {answer['error']}")
    return None if answer["report"] is None else str(answer["report"]["version"])
