"""`python -m mesh.bench.timed_process DISK ...` is `tapmesh ...`, and reports its stalls when it ends.

Its last line is the JSON event `stalls`. For each tenth of a second of `time.monotonic`, that has the most CPU time
that a step of the event loop took, and the most that a sync wrote to simulated flash.
"""

import json
import math
import sys
import time
from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from typing import Final

import trio

from mesh.bench.disk import BenchDisk, FlashVfs
from mesh.cli import main

_INTERVALS_PER_S: Final = 10


class _Stalls(trio.abc.Instrument):
    def __init__(self) -> None:
        self.step_ms: defaultdict[int, float] = defaultdict(float)
        self.sync_kb: defaultdict[int, float] = defaultdict(float)
        self._began_s = 0.0

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self._began_s = time.thread_time()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        _record(self.step_ms, 1000 * (time.thread_time() - self._began_s))

    def on_sync(self, size_bytes: int) -> None:
        _record(self.sync_kb, size_bytes / 1000)


def _record(maxima: defaultdict[int, float], value: float) -> None:
    interval = int(time.monotonic() * _INTERVALS_PER_S)
    maxima[interval] = max(maxima[interval], round(value, 1))


def largest_between(maxima: Mapping[str, float], from_s: float, to_s: float) -> float:
    """Return the largest reported value in a period. Partial intervals could contain the start or the shutdown."""
    intervals = range(math.ceil(from_s * _INTERVALS_PER_S), math.floor(to_s * _INTERVALS_PER_S))
    return max((maxima.get(str(interval), 0.0) for interval in intervals), default=0.0)


def _run(disk: BenchDisk) -> None:
    stalls = _Stalls()
    if disk is BenchDisk.FLASH:
        flash = FlashVfs(seed=1, is_default=True)
        flash.queue.on_sync = stalls.on_sync
    trio.run = partial(trio.run, instruments=[stalls])  # type: ignore[assignment]
    try:
        main()
    finally:
        sys.stdout.write(json.dumps({"event": "stalls", "step_ms": stalls.step_ms, "sync_kb": stalls.sync_kb}) + "\n")


if __name__ == "__main__":
    _run(BenchDisk(sys.argv.pop(1)))
