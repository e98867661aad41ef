"""Taps with a power cut at any disk operation and a wristband write torn at any byte.

No acknowledged tap is lost or charged twice, the log stays intact, and each open intent follows the resolution table
(docs/spec/tap.md). :mod:`tests.crash.tap_cases` has the invariants.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import product
from pathlib import Path
from typing import Final, TypeAlias

import pytest

from mesh.testing.disk import Disk, DiskVfs, Error, Fate
from reader.chips.timing import Chip
from tests.crash.bar_lives import Bar, Evening, before_doors, nothing
from tests.crash.tap_cases import Case, Ending, Found, Tap
from tests.tiers import first_is_quick

SMALL: Final = Chip.NTAG215
CHIPS: Final = {Chip.NTAG424: 106, SMALL: 24}
"""Bytes that a tap writes to each."""
EDGES: Final = [
    *((Chip.ISO_DEP, count) for count in (0, 42, 105)),
    *((Chip.NTAG424, count) for count in (1, 16, 64, 96, 106)),
    *((SMALL, count) for count in (0, 3, 12, 24)),
]
"""Between two blocks or pages of the chip, at the ends of record and seal, and a few bytes in between."""
EVERY_BYTE: Final = [(chip, count) for chip, size in {**CHIPS, Chip.ISO_DEP: 106}.items() for count in range(size + 1)]
FATES: Final = tuple(Fate)
ENDINGS: Final = tuple(Ending)

Doors: TypeAlias = Callable[[Chip], tuple[Bar, Evening]]


@pytest.fixture
def doors(vfs: DiskVfs, tmp_path: Path) -> Doors:
    """A bar and a wristband of this chip, with money on it."""

    def opened(chip: Chip) -> tuple[Bar, Evening]:
        bar = Bar(vfs, tmp_path)
        return bar, before_doors(bar, chip)

    return opened


def operations(bar: Bar, evening: Evening) -> int:
    """How many operations of the disk a tap takes whose wristband is held twice."""
    return Tap(bar, evening, Case(10, 1_000, Fate.DROPPED, Ending.NEVER_BACK)).play().operations


def played(bar: Bar, evening: Evening, cases: Iterator[Case]) -> set[Found]:
    """Play them all, and return what was found after the power cuts; a case that fails names itself."""
    found = set()
    for case in cases:
        try:
            found.add(Tap(bar, evening, case).play().found)
        except BaseException as error:
            error.add_note(str(case))
            raise
    return found


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize(("chip", "torn_after"), first_is_quick(EDGES))
def test_power_cut_at_any_operation_and_wristband_torn_at_an_edge_end_as_the_table_says(
    doors: Doors, chip: Chip, torn_after: int
) -> None:
    bar, evening = doors(chip)
    cuts: Sequence[int | None] = [None, *range(1, operations(bar, evening) + 2)]
    turn = EDGES.index((chip, torn_after))  # so that over all edges each cut meets every ending
    found = played(
        bar,
        evening,
        (
            Case(torn_after, cut, FATES[(number + turn) % len(FATES)], ENDINGS[(number + turn) % len(ENDINGS)])
            for number, cut in enumerate(cuts)
        ),
    )
    assert found >= {Found.NOTHING, Found.WRITTEN, Found.COMMITTED, Found.OVER}


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize(("chip", "written"), CHIPS.items())
@pytest.mark.full
def test_power_cut_again_at_any_operation_while_the_tap_is_finished_ends_as_the_table_says(
    doors: Doors, chip: Chip, written: int
) -> None:
    """The wristband was written, the sale is not booked; the power goes again as the bar opens and finishes it.

    Every second operation with one chip, and the others with the other.
    """
    bar, evening = doors(chip)
    bar.insert(Disk(evening.disk))
    assert bar.live(nothing)
    opening = bar.disk.operations
    cases = (
        Case(written, None, FATES[again % len(FATES)], ENDINGS[again % len(ENDINGS)], again_at=again)
        for again in range(1 + (chip is SMALL), opening + operations(bar, evening) + 2, 2)
    )
    assert played(bar, evening, cases) >= {Found.WRITTEN, Found.COMMITTED, Found.OVER}


@pytest.mark.proves("S1.17")
@pytest.mark.parametrize("error", list(Error))
@pytest.mark.full
def test_disk_that_fails_at_any_operation_of_a_tap_and_after_a_restart_loses_nothing(
    doors: Doors, error: Error
) -> None:
    bar, evening = doors(Chip.ISO_DEP)
    cases = (Case(60, at, error, ENDINGS[at % len(ENDINGS)]) for at in range(1, operations(bar, evening) + 1))
    assert played(bar, evening, cases) >= {Found.WRITTEN, Found.COMMITTED}


# -- The same everywhere -----------------------------------------------------------------------------------------------


@pytest.mark.soak
@pytest.mark.parametrize(("chip", "torn_after"), EVERY_BYTE)
def test_power_cut_at_any_operation_and_wristband_torn_at_any_byte_end_as_the_table_says(
    doors: Doors, chip: Chip, torn_after: int
) -> None:
    bar, evening = doors(chip)
    cuts: list[int | None] = [None, *range(1, operations(bar, evening) + 2)]
    cases = (
        Case(torn_after, cut, FATES[(number + torn_after) % len(FATES)], ending)
        for number, (cut, ending) in enumerate(product(cuts, ENDINGS))
    )
    assert len(played(bar, evening, cases)) >= len(Found) - 1


# -- The controlled failure: a sweep that finds nothing where there is something to find proves nothing ----------------


@pytest.mark.full
def test_sweep_finds_what_a_disk_that_lies_about_sync_has_lost(doors: Doors) -> None:
    bar, evening = doors(Chip.ISO_DEP)
    cuts = range(1, operations(bar, evening) + 2)
    broken = 0
    for cut in cuts:
        try:
            Tap(bar, evening, Case(60, cut, Fate.DROPPED, Ending.CANCELLED), lies_about_sync=True).play()
        except (AssertionError, BaseExceptionGroup):
            broken += 1
    assert broken > len(cuts) // 2
