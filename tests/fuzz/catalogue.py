"""The registry of fuzz targets, their corpora, and cost measurement."""

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import FrameType
from typing import Any, Final

from tests.fuzz.signed import SIGNED
from tests.fuzz.stateful import STATEFUL
from tests.fuzz.targets import PLAIN, Target, check
from tests.support.memory import MemoryMeter

__all__ = ["CORPUS", "TARGETS", "Cost", "check", "corpus_of", "inputs_of", "measure_costs"]

TARGETS: Final[Mapping[str, Target]] = {**PLAIN, **SIGNED, **STATEFUL}
CORPUS: Final = Path(__file__).parent / "corpus"
_OURS: Final = tuple(str(Path(__file__).parents[2] / package) for package in ("mesh", "reader", "gateway"))


def corpus_of(name: str) -> Path:
    """Return the directory of a target's committed inputs."""
    return CORPUS / name.replace(" ", "_")


def inputs_of(name: str) -> list[bytes]:
    """Return a target's seed inputs and committed corpus, in a deterministic order."""
    return [*TARGETS[name].valid, *(path.read_bytes() for path in sorted(corpus_of(name).glob("*")))]


@dataclass(frozen=True)
class Cost:
    """The cost of one input: executed lines of production code, and peak allocated bytes."""

    steps: int
    memory: int

    def over(self, target: Target, size: int) -> str | None:
        """Describe the bound that an input of `size` bytes exceeded, or return None."""
        steps_max = target.steps_base + target.steps_per_byte * size
        memory_max = target.memory_base + target.memory_per_byte * size
        if self.steps > steps_max:
            return f"{self.steps} steps for {size} bytes, where {steps_max} are allowed"
        if self.memory > memory_max:
            return f"{self.memory} bytes of memory for {size} bytes, where {memory_max} are allowed"
        return None


class _Steps:
    def __init__(self) -> None:
        self.count = 0

    def trace(self, frame: FrameType, event: str, argument: Any) -> Any:
        """Trace only tapmesh's packages, not libraries."""
        return self._line if frame.f_code.co_filename.startswith(_OURS) else None

    def _line(self, frame: FrameType, event: str, argument: Any) -> Any:
        self.count += event == "line"
        return self._line


@contextmanager
def _counted(steps: _Steps) -> Iterator[None]:
    before = sys.gettrace()
    sys.settrace(steps.trace)
    try:
        yield
    finally:
        sys.settrace(before)


def _count_steps(name: str, data: bytes) -> int:
    steps = _Steps()
    with _counted(steps):
        check(TARGETS[name], data)
    return steps.count


def measure_costs(meter: MemoryMeter, name: str, inputs: Sequence[bytes]) -> list[Cost]:
    """Check a target's invariant on each input, and return their costs."""
    warm_up = TARGETS[name].valid[0]  # Excludes lazy initialisation from the measurement.
    _, *measurements = meter.measure(partial(_count_steps, name), [warm_up, *inputs])
    return [Cost(steps, peak_bytes) for steps, peak_bytes in measurements]
