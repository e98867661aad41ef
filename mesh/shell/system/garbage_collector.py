"""Python's garbage collector, set for programs that hold much for long and must answer a tap at any time.

Measured (experiments/001_sync_ceiling): with the defaults it took a twelfth of the time in which a node catches up,
half of it in collections of everything there is, each of which stopped the loop for 25 ms.
"""

from __future__ import annotations

import gc
import time
from typing import Final, Literal, Self

_GEN0_THRESHOLD: Final = 20_000
"""Containers made and not yet let go before a collection: a few megabytes at most, where there are cycles at all."""


def freeze_loaded_objects() -> None:
    """Call once the program is loaded: what is there now stays, and no collection looks through it again."""
    gc.freeze()
    gc.set_threshold(_GEN0_THRESHOLD)


class GcPauseTimer:
    """How long the collector worked while this was entered: nobody else got anywhere meanwhile."""

    def __init__(self) -> None:
        self.total_us = 0
        self._began_ns = 0

    def __enter__(self) -> Self:
        gc.callbacks.append(self._on_collection)
        return self

    def __exit__(self, *_: object) -> None:
        gc.callbacks.remove(self._on_collection)

    def _on_collection(self, phase: Literal["start", "stop"], _info: dict[str, int]) -> None:
        if phase == "start":
            self._began_ns = time.perf_counter_ns()
        else:
            self.total_us += (time.perf_counter_ns() - self._began_ns) // 1000
