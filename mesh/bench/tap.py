"""`tapmesh bench tap`: tap latency while the reader catches up with a peer.

A reader starts with the previous day's logs and sells while replicating the rest over TLS. Once it has caught up, a
fresh reader replaces it, so nearly every tap competes with replication. :mod:`mesh.bench.tap_process` times the taps.
"""

import json
import pickle
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

from mesh.bench.disk import scratch_directory
from mesh.bench.machine import describe_machine, prioritise_reader
from mesh.bench.sync import serve_logs
from mesh.bench.tap_process import TapWorkload
from mesh.bench.workload import CARD_ID_KEY, CONFIG, BenchVenue, WorkloadSize
from mesh.bench.wristband import CARD_MAC_KEY
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.payments.formats.wristband_id import KEYED_SERIAL, card_id
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE
from mesh.values import replace
from reader.chips.image import blank_image
from reader.chips.timing import LAYOUTS

QUANTILES: Final = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}
LOGS: Final = 100
"""Number of reader logs. Half are stored beforehand and half are replicated."""


def measure_tap(workload: TapWorkload, report: Callable[[str], None]) -> dict[str, Any]:
    """Run the benchmark and return its JSON result."""
    with scratch_directory(workload.disk) as scratch:
        report(f"signing {workload.stored + workload.arriving} entries")
        venue = BenchVenue(Path(scratch), CARD_MAC_KEY if workload.chip in LAYOUTS else None)
        base, sender = venue.device("before"), venue.device("sender")
        venue.publish(base, fields=replace(CONFIG, card_mac_key=CARD_MAC_KEY))
        wristbands = venue.fill(base, _scale(workload.stored), workload.seed, partial(_card_id, workload)).wristbands
        if len(wristbands) < workload.taps:
            raise LocalError(f"each tap needs its own wristband, but there are only {len(wristbands)}: increase --held")
        venue.fill(sender, _scale(workload.arriving), workload.seed + 1)
        with serve_logs(sender) as peer:
            return _summarise(workload, list(_run_readers(venue, peer["port"], wristbands, workload, report)))


def _scale(entries: int) -> WorkloadSize:
    return WorkloadSize(entries, LOGS // 2, entries * 2 // 5, clones=0)


def _card_id(workload: TapWorkload, serial: bytes) -> bytes:
    image = blank_image(serial, workload.chip)
    return card_id(CARD_ID_KEY, image.uid, KEYED_SERIAL if workload.is_keyed else image.serial)


def _run_readers(
    venue: BenchVenue,
    port: int,
    wristbands: Sequence[tuple[bytes, bytes]],
    workload: TapWorkload,
    report: Callable[[str], None],
) -> Iterator[dict[str, Any]]:
    """Run fresh readers in sequence until enough taps are measured."""
    done, readers = 0, 0
    while done < workload.taps:
        bar = venue.device(f"bar {readers}", Role.READER)
        for name in (REPLICA_FILE, OWN_FILE):
            shutil.copy(venue.directory / "before" / name, bar / name)
        unused = wristbands[done : workload.taps]
        measurement = _run_reader(replace(workload, seed=workload.seed + readers), bar, port, unused)
        shutil.rmtree(bar)
        done, readers = done + len(measurement["taps"]), readers + 1
        report(f"{done} of {workload.taps} taps, while {measurement['taken_in']} entries were replicated")
        yield measurement


def _run_reader(*arguments: object) -> dict[str, Any]:
    command = [sys.executable, "-m", "mesh.bench.tap_process"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        has_priority = prioritise_reader(process.pid)
        output, _ = process.communicate(pickle.dumps(arguments))
    if process.returncode != 0:
        raise LocalError("the benchmark was aborted: the reader process failed with the error above")
    result: dict[str, Any] = json.loads(output)
    return result | {"has_priority": has_priority}


def _summarise(workload: TapWorkload, readers: list[dict[str, Any]]) -> dict[str, Any]:
    taps = [tap for reader in readers for tap in reader["taps"]]
    first_taps = [reader["taps"][0] for reader in readers]
    names = [name for name in taps[0] if name not in {"overlaps", "in_checkpoint", "own", "total"}]
    in_checkpoint = [tap for tap in taps if tap["in_checkpoint"]]
    return {
        "own_ms": quantiles_ms(taps, "own"),
        "total_ms": quantiles_ms(taps, "total"),
        "own_during_checkpoint_ms": quantiles_ms(in_checkpoint, "own") if in_checkpoint else None,
        "taps_during_checkpoint": len(in_checkpoint),
        "stages": {name: quantiles_ms(taps, name) for name in names},
        "overlap_share": round(sum(tap["overlaps"] for tap in taps) / len(taps), 4),
        "first_tap_own_ms": quantiles_ms(first_taps, "own"),
        "taken_in_entries_per_s": round(
            sum(reader["taken_in"] for reader in readers) / sum(reader["seconds"] for reader in readers)
        ),
        "chip": workload.chip.value,
        "keyed": workload.is_keyed,
        "taps": len(taps),
        "lives": len(readers),
        "entries_before": workload.stored,
        "entries_arriving": workload.arriving,
        "disk": workload.disk.description,
        "gives_way": workload.gives_way,
        "has_priority": readers[0]["has_priority"],
        "machine": describe_machine(),
    }


def quantiles_ms(taps: Sequence[dict[str, Any]], name: str) -> dict[str, float]:
    """Return the nearest-rank quantiles of the timing `name`, converted from microseconds."""
    values = sorted(tap[name] for tap in taps)
    return {key: round(values[int(fraction * (len(values) - 1))] / 1000, 3) for key, fraction in QUANTILES.items()}
