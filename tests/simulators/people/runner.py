"""Run and shrink the histories of every check that follows people. Each `search.py` draws its own from a seed."""

import tempfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, contextmanager
from copy import replace
from dataclasses import dataclass, field
from enum import Enum, IntEnum
from pathlib import Path
from typing import Any

from mesh.testing.virtual.signatures import cheap_signatures
from tests.simulators.people.truth import Violation


@dataclass(frozen=True, slots=True)
class Outcome:
    story: list[str]
    violations: list[Violation]
    counts: dict[str, int] = field(default_factory=dict)
    excused: dict[Enum, int] = field(default_factory=dict)
    """The cents that each excuse has covered, if any."""
    paid_in: int = 0

    @property
    def broken(self) -> set[IntEnum]:
        return {violation.assertion for violation in self.violations}

    def __str__(self) -> str:
        return "\n".join([*(f"  {line}" for line in self.story), *map(str, self.violations)])


@contextmanager
def noting_story(story: list[str]) -> Iterator[None]:
    """Add the story so far to any exception, as a note."""
    try:
        yield
    except Exception as error:
        error.add_note(str(Outcome(story, [])))
        raise


@contextmanager
def open_devices(build: Callable[..., Any], *arguments: object) -> Iterator[tuple[Any, Path]]:
    """Yield a `Venue` or `Site` with cheap signatures, and its temporary directory, which is its last argument."""
    with (
        cheap_signatures(),
        tempfile.TemporaryDirectory() as directory,
        closing(build(*arguments, Path(directory))) as devices,
    ):
        yield devices, Path(directory)


def shrink[History: Any](
    history: History,
    assertion: IntEnum,
    run: Callable[[History], Outcome],
    simplify_step: Callable[[Any], Iterable[Any]] = lambda step: (),
    simplify_history: Callable[[History], Iterable[History]] = lambda history: (),
) -> History:
    """Remove steps, or try the simpler forms given, for as long as the history still violates the assertion."""

    def first_failing(candidates: Iterable[History]) -> History:
        return next((one for one in candidates if assertion in run(one).broken), history)

    while True:
        before = history
        for index in reversed(range(len(history.steps))):
            head, step, tail = history.steps[:index], history.steps[index], history.steps[index + 1 :]
            middles = [(), *((simpler,) for simpler in simplify_step(step))]
            history = first_failing(replace(history, steps=(*head, *middle, *tail)) for middle in middles)
        history = first_failing(simplify_history(history))
        if history == before:
            return history
