"""`tapmesh bench tap`: how long a tap takes while the reader takes in everything that the venue holds.

A reader joins again and again, each time a new one that has the venue's state of the day before on its disk, and sells
while it catches up with a peer over TLS. When it has caught up it is over, and the next one begins: so nearly every tap
competes with replication. What a tap is made of, and what is added to it, says :mod:`mesh.bench.tap_process`.
"""

from __future__ import annotations

import json
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final

from mesh.bench.disk import SYNC_MS_P50, SYNC_MS_P99_9, BenchDisk
from mesh.bench.machine import describe_machine
from mesh.bench.tap_process import ReaderJob
from mesh.bench.workload import EVENT, BenchVenue, BenchWristband, WorkloadSize
from mesh.bench.wristband import CARD_MAC_KEY
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.shell.storage.store import OWN_FILE, REPLICA_FILE
from mesh.views.config.automerge_document import CARD_ID_KEY_BYTES, ConfigFields
from reader.card import card_id
from reader.chips.image import blank_image
from reader.chips.timing import LAYOUTS, Chip

QUANTILES: Final = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}
MEMORY: Final = Path("/dev/shm")
CARD_ID_KEY: Final = bytes(CARD_ID_KEY_BYTES)
DOCUMENT: Final = ConfigFields("bench", "EUR", 2, ("north",), 50_000, EVENT, CARD_ID_KEY, card_mac_key=CARD_MAC_KEY)
LOGS: Final = 100
"""Readers whose logs there are, half of them in the state of the day before."""


@dataclass(frozen=True, slots=True)
class TapWorkload:
    """How much: taps, and entries that are there before and that arrive in each life of the reader."""

    taps: int
    stored: int
    arriving: int
    disk: BenchDisk = BenchDisk.HERE
    gives_way: bool = True
    """Whether replication gives way to taps, as it does at a bar."""
    seed: int = 1
    chip: Chip = Chip.ISO_DEP


def measure_tap(work: TapWorkload, say: Callable[[str], None]) -> dict[str, Any]:
    """Run the measurement; the result is what `--json` prints."""
    if work.disk is not BenchDisk.HERE and not MEMORY.is_dir():
        raise LocalError(f"this machine has no {MEMORY}, so its disk cannot be left out: measure with --disk here")
    place = None if work.disk is BenchDisk.HERE else MEMORY
    with tempfile.TemporaryDirectory(prefix="tapmesh-bench-", dir=place) as scratch:
        say(f"signing {work.stored + work.arriving} entries")
        bench = BenchVenue(Path(scratch), CARD_MAC_KEY if work.chip in LAYOUTS else None)
        base, sender = bench.device("before"), bench.device("sender")
        bench.publish(base, DOCUMENT)
        wristbands = bench.fill(base, _scale(work.stored), work.seed, partial(_card_id, work.chip)).wristbands
        if len(wristbands) < work.taps:
            raise LocalError(f"each wristband is used once, and there are {len(wristbands)}: ask for more --held")
        bench.fill(sender, _scale(work.arriving), work.seed + 1)
        with _serving(sender) as port:
            return _summarise(work, list(_run_readers(bench, port, wristbands, work, say)))


def _scale(entries: int) -> WorkloadSize:
    return WorkloadSize(entries, LOGS // 2, entries * 2 // 5, clones=0)


def _card_id(chip: Chip, serial: bytes) -> bytes:
    image = blank_image(serial, chip)
    return card_id(CARD_ID_KEY, image.uid, image.serial)


@contextmanager
def _serving(directory: Path) -> Iterator[int]:
    """A peer that holds everything, at the port that this gives."""
    command = [sys.executable, "-m", "mesh.bench.sync_process", "send", str(directory)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as peer:
        assert peer.stdin is not None and peer.stdout is not None
        try:
            yield json.loads(peer.stdout.readline())["port"]
        finally:
            peer.stdin.close()
            peer.stdout.read()


def _run_readers(
    bench: BenchVenue, port: int, wristbands: Sequence[BenchWristband], work: TapWorkload, say: Callable[[str], None]
) -> Iterator[dict[str, Any]]:
    """One reader after the other, until there are enough taps."""
    done, lives = 0, 0
    while done < work.taps:
        bar = bench.device(f"bar {lives}", Role.READER)
        for name in (REPLICA_FILE, OWN_FILE):
            shutil.copy(bench.directory / "before" / name, bar / name)
        held = [[one.serial.hex(), one.sealed.hex()] for one in wristbands[done : work.taps]]
        flash, seed = work.disk is BenchDisk.FLASH, work.seed + lives
        life = ReaderJob(str(bar), port, work.arriving, held, seed, flash, work.gives_way, work.chip.value)
        lived = _run_reader(life, bar / "life.json")
        shutil.rmtree(bar)
        done, lives = done + len(lived["taps"]), lives + 1
        say(f"{done} of {work.taps} taps, while {lived['taken_in']} entries were taken in")
        yield lived


def _run_reader(life: ReaderJob, file: Path) -> dict[str, Any]:
    file.write_text(json.dumps(asdict(life)), encoding="ascii")
    command = [sys.executable, "-m", "mesh.bench.tap_process", str(file)]
    ended = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
    if ended.returncode != 0:
        raise LocalError("the measurement was given up: its reader ended with an error, which it printed")
    result: dict[str, Any] = json.loads(ended.stdout)
    return result


def _summarise(work: TapWorkload, lives: list[dict[str, Any]]) -> dict[str, Any]:
    taps = [tap for life in lives for tap in life["taps"]]
    firsts = [life["taps"][0] for life in lives]
    names = [name for name in taps[0] if name not in {"overlaps", "own", "total"}]
    flash = f"flash: sync p50 {SYNC_MS_P50} ms, p99.9 {SYNC_MS_P99_9} ms"
    return {
        "own_ms": quantiles_ms(taps, "own"),
        "total_ms": quantiles_ms(taps, "total"),
        "stages": {name: quantiles_ms(taps, name) for name in names},
        "overlap_share": round(sum(tap["overlaps"] for tap in taps) / len(taps), 4),
        "first_tap_own_ms": quantiles_ms(firsts, "own"),
        "taken_in_entries_per_s": round(
            sum(life["taken_in"] for life in lives) / sum(life["seconds"] for life in lives)
        ),
        "chip": work.chip.value,
        "taps": len(taps),
        "lives": len(lives),
        "entries_before": work.stored,
        "entries_arriving": work.arriving,
        "disk": flash if work.disk is BenchDisk.FLASH else work.disk.value,
        "gives_way": work.gives_way,
        "machine": describe_machine(),
    }


def quantiles_ms(taps: Sequence[dict[str, Any]], name: str) -> dict[str, float]:
    """Exact quantiles (nearest rank) of one figure."""
    values = sorted(tap[name] for tap in taps)
    return {key: round(values[int(part * (len(values) - 1))] / 1000, 3) for key, part in QUANTILES.items()}
