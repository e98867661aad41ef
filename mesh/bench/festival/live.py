"""Measures what the rest of the venue costs a running reader: CPU time, disk writes, relay delay and slower taps."""

import os
import shutil
import time
import timeit
from collections.abc import AsyncIterator, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple

import trio

from mesh.bench.disk import BenchDisk, scratch_directory
from mesh.bench.festival.layout import (
    REFERENCE_SALES,
    SAMPLE_COUNTS,
    DeviceName,
    FestivalDirectory,
    FestivalSize,
    Sample,
)
from mesh.bench.festival.live_traffic import (
    AVERAGE_SALES_PER_S,
    PEAK_SALES_PER_S,
    Arrival,
    LiveTraffic,
    Phase,
    sign_live_traffic,
)
from mesh.bench.festival.neighbours import SERIALS, Neighbours, connect_neighbours
from mesh.bench.festival.programs import InvalidMeasurement, Reader, open_programs
from mesh.bench.festival.table import Figures, delay_figures
from mesh.bench.festival.venue import enrol_peer
from mesh.core.entry import decode_entry, verify_signature
from mesh.core.kinds import Kind
from mesh.payments.entries.latency_body import Distribution, Measure, decode_latency
from mesh.shell.identity.keys import read_device_certificates
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE, BatchStore, Durability
from reader.chips.emulator import REAL_CHIP

_PHASES: Final = {
    "idle": Phase(0, 15),
    "average": Phase(AVERAGE_SALES_PER_S, 30),
    "peak": Phase(PEAK_SALES_PER_S, 90),
}
_SALES_FOR_WRITES_MIN: Final = 8000
"""Fewer sales do not fill the write-ahead logs, so the cost of copying them into the databases would be missing."""
_TAPS: Final = 1000
"""The taps of one run at the reference size, and the fewest that have a 99.9th percentile."""
_SECONDS_PER_TAP_MAX: Final = 0.4
"""Bounds the traffic that is signed in advance. A slower machine gets fewer taps."""
_SETTLING_S: Final = 5
"""The time for the checkpoint and the verification that follow the reader's start."""
_WAITING_SHARE_MAX: Final = 0.1
"""A reader that waits longer for a core handles several messages per wake-up, and so appears cheaper than it is."""


class _Counters(NamedTuple):
    """A process's totals. `written_bytes` were passed to the kernel; `dirtied_bytes` are whole pages for the disk."""

    at_s: float
    cpu_s: float
    waiting_s: float
    written_bytes: float
    dirtied_bytes: float

    @classmethod
    def read(cls, reader: Reader) -> _Counters:
        proc = Path("/proc", str(reader.child.process.pid))
        io = dict(line.split(": ") for line in (proc / "io").read_text().splitlines())
        waiting_s = int((proc / "schedstat").read_text().split()[1]) / 1e9
        return cls(trio.current_time(), reader.usage().cpu_s, waiting_s, int(io["wchar"]), int(io["write_bytes"]))

    def since(self, earlier: _Counters) -> _Counters:
        return _Counters(*(now - before for now, before in zip(self, earlier, strict=True)))

    @property
    def is_too_busy(self) -> bool:
        return self.waiting_s > _WAITING_SHARE_MAX * self.at_s


@dataclass(frozen=True, slots=True)
class _LiveReader:
    reader: Reader
    neighbours: Neighbours
    traffic: LiveTraffic

    async def receive(self, arrivals: Iterable[Arrival]) -> None:
        began = trio.current_time()
        for at_s, commit in arrivals:
            await trio.sleep_until(began + at_s)
            self.neighbours.publish(commit)


async def measure_live(directory: FestivalDirectory, size: FestivalSize) -> Figures:
    """Run an idle reader, then send it sales at the average and the peak rate. Smaller festivals get shorter phases."""
    scale = min(1, max(0.02, size.sales / REFERENCE_SALES))
    phases = [phase._replace(seconds=scale * phase.seconds) for phase in _PHASES.values()]
    figures: Figures = {"too_busy": False}
    async with run_reader(directory, size, phases) as live:
        for name, phase, arrivals in zip(_PHASES, phases, live.traffic.phases, strict=True):
            live.neighbours.relay_delays_s.clear()
            before = _Counters.read(live.reader)
            await live.receive(arrivals)
            await trio.sleep_until(before.at_s + phase.seconds)
            await live.neighbours.until_relayed()
            used = _Counters.read(live.reader).since(before)
            figures[f"{name}_core_percent"] = round(100 * used.cpu_s / used.at_s, 1)
            figures["too_busy"] |= used.is_too_busy
            if phase.sales:
                figures |= delay_figures(f"{name}_relay", live.neighbours.relay_delays_s)
            if phase.sales_per_s == PEAK_SALES_PER_S:
                figures |= _peak_figures(used, phase.sales, _time_signature_check_s(live.traffic))
    return figures


def _peak_figures(used: _Counters, sales: int, check_s: float) -> Figures:
    is_long_enough = sales >= _SALES_FOR_WRITES_MIN
    return {
        "sales": sales,
        "cpu_ms_per_sale": round(1000 * used.cpu_s / sales, 2),
        "signature_check_ms": round(1000 * check_s, 4),
        "signature_checks_per_sale": round(used.cpu_s / sales / check_s, 1),
        "written_kb_per_sale": round(used.written_bytes / sales / 1000, 1) if is_long_enough else None,
        "dirtied_kb_per_sale": round(used.dirtied_bytes / sales / 1000, 1) if is_long_enough else None,
    }


def _time_signature_check_s(traffic: LiveTraffic) -> float:
    """Time the fastest of many checks of a tap's entry, as a unit that makes machines comparable."""
    log_id, _, entries = next(commit for commit in traffic.history if decode_entry(commit.entries[0]).kind == Kind.TAP)
    return min(timeit.repeat(partial(verify_signature, entries[0], traffic.log_keys[log_id]), number=1, repeat=1000))


async def measure_live_taps(directory: FestivalDirectory, size: FestivalSize, sales_per_s: int) -> Figures:
    """Sell on simulated flash while the sales of other bars arrive, and return the times that the reader reports."""
    taps = min(_TAPS, max(5, _TAPS * size.sales // REFERENCE_SALES))
    phase, bar = Phase(sales_per_s, taps * _SECONDS_PER_TAP_MAX), directory.device(DeviceName.BAR)
    earlier_logs = _own_log_ids(bar)
    async with run_reader(directory, size, [phase], BenchDisk.FLASH) as live, trio.open_nursery() as nursery:
        before, began_s = _Counters.read(live.reader), time.monotonic()
        nursery.start_soon(live.receive, live.traffic.phases[0])
        sold = await _sell(live.reader, directory, taps, before.at_s + phase.seconds)
        is_too_busy, ended_s = _Counters.read(live.reader).since(before).is_too_busy, time.monotonic()
        nursery.cancel_scope.cancel()
    own = _read_own_latency(bar, _own_log_ids(bar) - earlier_logs)
    if own.count != sold:
        raise InvalidMeasurement(f"the reader reported the latency of {own.count} taps, not {sold}")
    return {
        "taps": sold,
        **_quantiles_ms("", own),
        **_quantiles_ms("total_", _times_from_detection(live.reader)),
        "longest_step_ms": await live.reader.largest_stall("step_ms", began_s, ended_s),
        "largest_sync_kb": await live.reader.largest_stall("sync_kb", began_s, ended_s),
        "has_priority": live.reader.has_priority,
        "too_busy": is_too_busy,
    }


async def _sell(reader: Reader, directory: FestivalDirectory, taps: int, deadline_s: float) -> int:
    """Sell until the deadline at most, and return the number of taps. They take as long as with a real chip."""
    # The emulator saves each write to a file, which must not wait for this machine's disk.
    with scratch_directory(BenchDisk.MEMORY) as scratch:
        samples = (directory.wristband(Sample.VALID, number) for number in range(SAMPLE_COUNTS[Sample.VALID]))
        wristbands = [Path(shutil.copy(sample, scratch)) for sample in samples]
        for sold in range(taps):
            await reader.require_sale(wristbands[sold % len(wristbands)], REAL_CHIP)
            if trio.current_time() >= deadline_s:
                break
    return sold + 1


def _times_from_detection(reader: Reader) -> Distribution:
    """Return the durations of its sales without their polls, which may have begun before the emulator did."""
    times = Distribution()
    for stages in (line.fields["stages_ms"] for line in reader.child.output if line.event == "green"):
        times.add(round(1000 * (sum(stages.values()) - stages["sense"])))
    return times


def _quantiles_ms(prefix: str, taps: Distribution) -> Figures:
    return {
        f"{prefix}p50_ms": round(taps.quantile_us(0.5) / 1000, 2),
        f"{prefix}p99_ms": round(taps.quantile_us(0.99) / 1000, 2),
        f"{prefix}p99_9_ms": round(taps.quantile_us(0.999) / 1000, 2) if taps.count >= _TAPS else None,
    }


def _own_log_ids(device: Path) -> set[bytes]:
    with closing(BatchStore(device / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
        return {log.log_id for log in store.logs()}


def _read_own_latency(device: Path, log_ids: Iterable[bytes]) -> Distribution:
    own = Distribution()
    with closing(BatchStore(device / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
        for entry in (decode_entry(data) for log_id in log_ids for batch in store.runs(log_id) for data in batch):
            if entry.kind == Kind.LATENCY:
                own.add_bins(decode_latency(entry.body).bins.get(Measure.OWN, {}))
    return own


@asynccontextmanager
async def run_reader(
    directory: FestivalDirectory, size: FestivalSize, phases: Sequence[Phase], timed_on: BenchDisk | None = None
) -> AsyncIterator[_LiveReader]:
    """Start the bar among its neighbours. Afterwards, fail unless it has stored and verified all their entries."""
    bar = directory.device(DeviceName.BAR)
    traffic = await sign_live_traffic(directory, size.readers, phases)
    identities = [enrol_peer(directory, f"neighbour {number}", serial) for number, serial in enumerate(SERIALS)]
    _sync_files(bar)
    async with open_programs(directory) as programs:
        reader = await programs.reader(DeviceName.BAR, timed_on=timed_on)
        port, (_, certificate) = (await reader.first("ready"))["port"], read_device_certificates(bar)
        async with connect_neighbours(identities, port, certificate.serial) as neighbours:
            await neighbours.build_trees(traffic.history)
            await reader.until_verified()
            await trio.sleep(_SETTLING_S * min(1, size.sales / REFERENCE_SALES))
            yield _LiveReader(reader, neighbours, traffic)
            await neighbours.until_relayed()
            await reader.until_verified()
        await reader.quit()
    require_stored(bar, neighbours.published_seqs())


def _sync_files(device: Path) -> None:
    """Write a fresh copy to disk, so that the reader's own syncs do not wait for it."""
    for path in filter(Path.is_file, device.iterdir()):
        with path.open("rb") as file:
            os.fsync(file.fileno())


def require_stored(device: Path, sent: Mapping[bytes, int]) -> None:
    """Raise `InvalidMeasurement` unless a stopped device stores each log up to the given seq."""
    with closing(BatchStore(device / REPLICA_FILE, Durability.PROCESS, read_only=True)) as store:
        stored = {log.log_id: log.held_seq for log in store.logs()}
    if missing := sum(max(0, seq - stored.get(log_id, -1)) for log_id, seq in sent.items()):
        raise InvalidMeasurement(f"the reader did not store {missing:,} of the entries that it was sent")
