"""Runs the selected measurements on a festival at a tenth of its size, and at full size."""

import shutil
from collections.abc import Awaitable, Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import trio

from mesh.bench.festival import startup
from mesh.bench.festival.clones.measure import measure_clones
from mesh.bench.festival.generator import generate_festival
from mesh.bench.festival.guest_page import measure_guest_page
from mesh.bench.festival.layout import DeviceName, FestivalDirectory, FestivalSize
from mesh.bench.festival.live import measure_live, measure_live_taps
from mesh.bench.festival.live_traffic import PEAK_SALES_PER_S
from mesh.bench.festival.metrics import measure_metrics
from mesh.bench.festival.night import measure_dashboard, measure_night
from mesh.bench.festival.phone import measure_phone
from mesh.bench.festival.programs import InvalidMeasurement, run_command
from mesh.bench.festival.running_office import copy_synced_office
from mesh.bench.festival.season import measure_season
from mesh.bench.festival.spare import measure_spare
from mesh.bench.festival.table import CLONE_ROWS, Figures, Row
from mesh.bench.machine import describe_machine
from mesh.bench.sync import measure_sync
from mesh.bench.tap import measure_tap
from mesh.bench.tap_process import TapWorkload
from mesh.bench.workload import WorkloadSize
from mesh.errors import LocalError
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.values import replace

Report = Callable[[str], None]

_WITH_PROGRAMS: Final[dict[Row, tuple[Callable[[FestivalDirectory], Awaitable[Figures]], tuple[DeviceName, ...]]]] = {
    Row.RESTART: (startup.measure_restart, (DeviceName.BAR,)),
    Row.UPGRADE: (startup.measure_upgrade, (DeviceName.BAR,)),
    Row.GATEWAY: (startup.measure_gateway_start, (DeviceName.GATEWAY, DeviceName.SETTLEMENT)),
    Row.SPARE: (measure_spare, (DeviceName.BAR, DeviceName.SPARE)),
    Row.PHONE: (measure_phone, (DeviceName.BAR,)),
    Row.NIGHT: (measure_night, (DeviceName.BAR, DeviceName.SETTLEMENT)),
    Row.DASHBOARD: (measure_dashboard, (DeviceName.BAR,)),
    Row.METRICS: (measure_metrics, (DeviceName.BAR, DeviceName.GATEWAY, DeviceName.SETTLEMENT)),
}
"""The measurements that start programs, and the devices that each needs a copy of."""


def measure_festival(size: FestivalSize, rows: Collection[Row], keep: Path | None, report: Report) -> dict[str, Any]:
    """Run the benchmark and return its JSON result. Stores are generated under `keep`, unless they are there."""
    if not Path("/proc/self/stat").exists():
        raise LocalError("this benchmark needs Linux, because it reads CPU time and memory from /proc")
    with ExitStack() as stack:
        parent = keep or Path(stack.enter_context(TemporaryDirectory(prefix="tapmesh-bench-")))
        parent.mkdir(parents=True, exist_ok=True)
        tenth = FestivalBenchmark(parent, replace(size, sales=size.sales // 10), report).measure(set(rows) - CLONE_ROWS)
        full = FestivalBenchmark(parent, size, report).measure(rows)
    return {"sizes": [tenth, full], "machine": describe_machine()}


def prepare_festival(parent: Path, size: FestivalSize, report: Report) -> FestivalDirectory:
    """Return the festival of this size under `parent`, generating it if it is absent."""
    directory = FestivalDirectory.under(parent, size)
    if not directory.path.exists():
        report(f"generating {directory.path}")
        try:
            generate_festival(directory, size, report)
        except BaseException:
            shutil.rmtree(directory.path, ignore_errors=True)
            raise
    directory.read_manifest()
    return directory


class FestivalBenchmark:
    """The measurements at one size. They change nothing in the generated stores but their checkpoints."""

    def __init__(self, parent: Path, size: FestivalSize, report: Report) -> None:
        self._parent, self._size = parent, size
        self._report: Report = lambda text: report(f"{size.sales:,} sales: {text}")

    def measure(self, rows: Collection[Row]) -> dict[str, Any]:
        results = {}
        for row in Row:
            if row in rows and row not in CLONE_ROWS:
                self._report(f"measuring {row}")
                results[row.value] = self._measure_row(row)
        results |= measure_clones(self._parent, self._size, CLONE_ROWS.intersection(rows), self._report)
        return {"sales": self._size.sales, "readers": self._size.readers, "rows": results}

    def _measure_row(self, row: Row) -> Figures:  # noqa: PLR0911  (one for each row)
        if row in _WITH_PROGRAMS:
            measure, devices = _WITH_PROGRAMS[row]
            with self._copy(*devices) as copy:
                return trio.run(measure, copy)
        match row:
            case Row.FIRST_START:
                return trio.run(startup.measure_first_start, self._stores())
            case Row.LIVE:
                with self._copy_with_keys() as copy:
                    return trio.run(measure_live, copy, self._size)
            case Row.LIVE_TAP:
                return self._measure_live_taps()
            case Row.STORAGE:
                return _measure_storage(self._stores())
            case Row.STOPPED:
                with self._copy(DeviceName.BAR) as copy:
                    return startup.measure_inspection(copy)
            case Row.REPORTS:
                with self._copy(DeviceName.BAR, DeviceName.SETTLEMENT) as copy:
                    return _measure_reports(copy)
            case Row.GUEST_PAGE:
                with self._copy_ledger() as copy:
                    return trio.run(measure_guest_page, copy, self._size)
            case Row.SEASON:
                with self._copy(DeviceName.BAR) as copy:
                    copy_synced_office(self._stores(), copy)
                    return trio.run(measure_season, copy, self._size)
            case Row.SYNC:
                return _measure_sync(self._size, self._report)
            case Row.TAP:
                return _measure_tap(self._size, self._report)
            case _:
                raise AssertionError(f"no measurement for {row}")

    def _measure_live_taps(self) -> Figures:
        figures: Figures = {}
        for name, sales_per_s in (("quiet", 0), ("peak", PEAK_SALES_PER_S)):
            with self._copy_with_keys() as copy:
                taps = trio.run(measure_live_taps, copy, self._size, sales_per_s)
            figures |= {f"{name}_{key}": value for key, value in taps.items()}
        return figures | {"too_busy": figures["quiet_too_busy"] or figures["peak_too_busy"]}

    def _stores(self) -> FestivalDirectory:
        return prepare_festival(self._parent, self._size, self._report)

    @contextmanager
    def _copy(self, measured: DeviceName, *others: DeviceName) -> Iterator[FestivalDirectory]:
        stores = self._stores()
        trio.run(startup.ensure_checkpoint, stores, measured)
        with TemporaryDirectory(prefix="copy-", dir=self._parent) as scratch:
            yield stores.copy_to(Path(scratch), measured, *others)

    @contextmanager
    def _copy_ledger(self) -> Iterator[FestivalDirectory]:
        """Copy the settlement service, the office and the gateway's keys."""
        stores = self._stores()
        with TemporaryDirectory(prefix="copy-", dir=self._parent) as scratch:
            copy = stores.copy_to(Path(scratch), DeviceName.SETTLEMENT)
            stores.copy_keys_to(copy, DeviceName.GATEWAY)
            shutil.copytree(stores.office / MANAGER_DIRECTORY, copy.office / MANAGER_DIRECTORY)
            yield copy

    @contextmanager
    def _copy_with_keys(self) -> Iterator[FestivalDirectory]:
        """Copy the bar, and the keys that are needed to continue the festival."""
        with self._copy(DeviceName.BAR) as copy:
            self._stores().copy_keys_to(copy, DeviceName.GATEWAY, DeviceName.SETTLEMENT)
            yield copy


def _measure_storage(directory: FestivalDirectory) -> Figures:
    trio.run(startup.ensure_checkpoint, directory, DeviceName.BAR)
    manifest = directory.read_manifest()
    files = [file for file in directory.device(DeviceName.BAR).rglob("*") if file.is_file()]
    return {
        "acknowledgements_mb": round(manifest.acknowledgement_bytes / 1e6, 2),
        "with_heartbeats_mb": round(
            (manifest.acknowledgement_bytes + manifest.entry_bytes.get("HEARTBEAT", 0)) / 1e6, 2
        ),
        "reader_mb": round(sum(file.stat().st_size for file in files) / 1e6, 1),
        "entries": manifest.entries,
        "entry_bytes": manifest.entry_bytes,
    }


def _measure_sync(size: FestivalSize, report: Report) -> Figures:
    """Run `bench sync`, with its default workload at the reference size."""
    entries = max(1000, size.sales // 2)
    result = measure_sync(WorkloadSize(entries, 50, entries * 2 // 5, clones=100), rounds=3, seed=1, report=report)
    keys = ("share_of_limit", "entries_per_s", "bare_share_of_limit", "bare_entries_per_s", "entries")
    return {key: result[key] for key in keys}


def _measure_tap(size: FestivalSize, report: Report) -> Figures:
    """Run `bench tap`, with 5,000 taps at the reference size, then half as many with frequent checkpoints."""
    workload = TapWorkload(max(20, size.sales // 80), max(1000, size.sales // 20), max(5000, size.sales // 4))
    result = measure_tap(workload, report)
    stressed = measure_tap(replace(workload, taps=workload.taps // 2, frequent_checkpoints=True), report)
    during = stressed["own_during_checkpoint_ms"] or {}
    return {
        "taps": result["taps"],
        "p50_ms": result["own_ms"]["p50"],
        "p99_9_ms": result["own_ms"]["p99_9"],
        "checkpoint_taps": stressed["taps_during_checkpoint"],
        "checkpoint_p50_ms": during.get("p50"),
        "checkpoint_p99_9_ms": during.get("p99_9"),
    }


def _measure_reports(directory: FestivalDirectory) -> Figures:
    """Run the ledger's sales report and a bar's. The bar stores every log, and fails if its Z reports do not match."""
    figures: Figures = {}
    for *command, device in (("settlement", "takings", DeviceName.SETTLEMENT), ("report", DeviceName.BAR)):
        usage, result = run_command(*command, "--dir", str(directory.device(device)))
        if result.returncode != 0:
            raise InvalidMeasurement(f"'{' '.join(command)}' failed: {result.stderr}")
        figures |= {f"{command[-1]}_cpu_s": usage.cpu_s, f"{command[-1]}_mb": usage.peak_mb}
    return figures
