"""Measures the end of a festival, from writing off its lost readers to the reports after its balances have expired."""

import json
import time
import timeit
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory
from typing import Any, Final

import trio

from gateway.office.replica import Loader
from gateway.office.sync import BackgroundSync
from mesh.bench.festival.layout import DeviceName, FestivalDirectory, FestivalSize
from mesh.bench.festival.organiser import Organiser, open_organiser
from mesh.bench.festival.payouts import SALES_PER_CLAIM, pay_claims
from mesh.bench.festival.programs import TIMEOUT_S, InvalidMeasurement
from mesh.bench.festival.run import Report, prepare_festival
from mesh.bench.festival.running_office import RunningOffice
from mesh.bench.machine import describe_machine
from mesh.demo.event import LOOPBACK
from mesh.shell.identity.keys import ROOT_FILE
from mesh.shell.net.network import Endpoint, NetworkSettings

_REFRESHES: Final = 3


def measure_closing(sales: int, readers: int, keep: Path | None, report: Report) -> dict[str, Any]:
    """Return the usage of each step. The festival is generated under `keep`, unless it is there."""
    with TemporaryDirectory(prefix="tapmesh-bench-") as scratch:
        stores = prepare_festival(keep or Path(scratch), FestivalSize(sales, readers, has_ended=True), report)
        steps = trio.run(_measure, stores, Path(scratch), sales // SALES_PER_CLAIM, report)
        return {"sales": sales, "steps": steps, "machine": describe_machine()}


async def _measure(stores: FestivalDirectory, scratch: Path, claims: int, report: Report) -> dict[str, Any]:
    async with open_organiser(stores, scratch, report) as organiser:
        await organiser.end_event()
        await _start_office(organiser)
        await _settle_open_items(organiser)
        await _archive(organiser)
        await _report_ledger(organiser)
        await pay_claims(organiser, claims)
        before = await _read_reports(organiser, "before expiry")
        await organiser.run_connected("adjust", "expire", "--no-page", measured_as="adjust expire")
        after = await _read_reports(organiser, "after expiry")
    if after["adjusted"]["expired_minor"] != before["money"]["on_wristbands_minor"]:
        raise InvalidMeasurement("the expired amount differs from what was left on the wristbands")
    return organiser.usages


async def _start_office(organiser: Organiser) -> None:
    office = await RunningOffice.start(organiser.programs, organiser.peer)
    organiser.record("the office's first start", office.program.usage())
    await office.stop()


async def _settle_open_items(organiser: Organiser) -> None:
    finish = ("night", "finish", "--clones=reimburse")
    await organiser.run_connected(*finish, "--dry-run", measured_as="night finish --dry-run")
    await organiser.run_connected(*finish, measured_as="night finish")


async def _wait_for_ledger(organiser: Organiser) -> None:
    gateway = organiser.directory.device(DeviceName.GATEWAY)
    await organiser.run("night", "show", str(gateway), f"--wait={TIMEOUT_S:.0f}")


async def _archive(organiser: Organiser) -> None:
    await _wait_for_ledger(organiser)
    gateway = organiser.directory.device(DeviceName.GATEWAY)
    archive = str(organiser.directory.path / "night.zip")
    await organiser.run("night", "close", str(gateway), "--out", archive, measured_as="night close")
    await organiser.run("night", "verify", archive, f"--root={gateway / ROOT_FILE}", measured_as="night verify")


async def _report_ledger(organiser: Organiser) -> None:
    """Measure the report of ``GET /v1/ledger``, in a process whose usage can be read."""
    ledger = organiser.directory.device(DeviceName.SETTLEMENT)
    await organiser.run("settlement", "show", f"--dir={ledger}", "--json", measured_as="settlement show --json")


async def _read_reports(organiser: Organiser, when: str) -> Any:
    """Measure the night report and the office's refresh, and return the report."""
    await _wait_for_ledger(organiser)
    await organiser.run_connected("venue", "publish")
    report = await organiser.run("night", "show", str(organiser.manager), "--json", measured_as=f"night, {when}")
    cpu_s = await trio.to_thread.run_sync(_time_refresh, organiser.directory.office)
    organiser.usages[f"the office's refresh, {when}"] = {"cpu_s": round(cpu_s, 2)}
    return json.loads(report)


def _time_refresh(office: Path) -> float:
    """Return a snapshot's median CPU time. It is taken here, because a running office refreshes when it chooses."""
    loader = Loader(office, BackgroundSync(office, NetworkSettings(Endpoint(LOOPBACK, 0))))
    return median(timeit.repeat(loader.load, "gc.enable()", time.thread_time, _REFRESHES, number=1))
