"""Taps with a power cut at any disk operation and a wristband write torn at any byte.

No acknowledged tap is lost or charged twice, the log stays intact, and each open intent follows the resolution table
(docs/spec/tap.md). :mod:`tests.crash.tap_cases` has the invariants.
"""

from collections.abc import Callable, Iterable, Sequence
from copy import replace
from itertools import product
from pathlib import Path
from typing import Final

import pytest

from mesh.testing.disk import Disk, DiskVfs, Error, Fate
from reader.chips.timing import Chip
from reader.tap.venue_views import VenueViews
from tests.crash.bar_lives import Bar, InitialState, nothing, prepare_venue
from tests.crash.tap_cases import IN_LAST_PAGE, KEYS, Case, CrashState, FollowUp, Tap
from tests.support.tiers import first_is_quick

SMALL: Final = Chip.NTAG215
CHIPS: Final = {Chip.NTAG424: 106, SMALL: 24}
"""Bytes written per tap."""
EDGES: Final = [
    *((Chip.ISO_DEP, count) for count in (0, 16, 42, 64, 96, 105)),
    *((Chip.NTAG424, count) for count in (1, 106)),  # It keeps all of a write or none.
    *((SMALL, count) for count in (0, 3, 12, 24)),
]
"""Tear positions: block and page boundaries, the ends of the record and signature, and a few in between."""
EVERY_BYTE: Final = [(chip, count) for chip, size in {**CHIPS, Chip.ISO_DEP: 106}.items() for count in range(size + 1)]
FATES: Final = tuple(Fate)
ENDINGS: Final = tuple(FollowUp)
NEVER: Final = 1_000
"""A command or a disk operation that no tap reaches."""

type Doors = Callable[[Chip], tuple[Bar, InitialState]]


@pytest.fixture
def doors(vfs: DiskVfs, tmp_path: Path) -> Doors:
    """Return a factory for a reader and a funded wristband with the given chip."""

    def opened(chip: Chip) -> tuple[Bar, InitialState]:
        bar = Bar(vfs, tmp_path)
        return bar, prepare_venue(bar, chip)

    return opened


def operations(bar: Bar, evening: InitialState) -> int:
    """Count the disk operations of a torn and retried tap."""
    return Tap(bar, evening, Case(10, NEVER, Fate.DROPPED, FollowUp.NEVER_BACK)).play().operations


def played(bar: Bar, evening: InitialState, cases: Iterable[Case]) -> set[CrashState]:
    """Run the cases and return the states found after their power cuts."""
    found = set()
    for case in cases:
        try:
            found.add(Tap(bar, evening, case).play().found)
        except BaseException as error:
            error.add_note(str(case))
            raise
    return found


def play_scripted(bar, evening, states=CrashState, *, troubles=FATES, turn=0):
    """Crash in each of these states. A numbered operation may miss one, because other tasks use the disk too."""
    for number, state in enumerate(states, turn):
        case = Case(0, state, troubles[number % len(troubles)], ENDINGS[number % len(ENDINGS)])
        assert played(bar, evening, [case]) == {state}


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize(("chip", "torn_after"), first_is_quick(EDGES))
def test_power_cut_at_any_operation_and_wristband_torn_at_an_edge_end_as_the_table_says(
    doors: Doors, chip: Chip, torn_after: int
) -> None:
    bar, evening = doors(chip)
    cuts: Sequence[int | None] = [None, *range(1, operations(bar, evening) + 2)]
    turn = EDGES.index((chip, torn_after))  # Rotate, so that each cut is combined with every ending.
    found = played(
        bar,
        evening,
        (
            Case(torn_after, cut, FATES[(number + turn) % len(FATES)], ENDINGS[(number + turn) % len(ENDINGS)])
            for number, cut in enumerate(cuts)
        ),
    )
    assert found > {CrashState.NOTHING}
    play_scripted(bar, evening, turn=turn)


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize(("chip", "written"), CHIPS.items())
@pytest.mark.full
def test_power_cut_again_at_any_operation_while_the_tap_is_finished_ends_as_the_table_says(
    doors: Doors, chip: Chip, written: int
) -> None:
    """The power fails between write and commit, and again during recovery. The two chips alternate operations."""
    bar, evening = doors(chip)
    bar.insert(Disk(evening.disk))
    assert bar.live(nothing)
    opening = bar.disk.operations
    cases = (
        Case(written, None, FATES[again % len(FATES)], ENDINGS[again % len(ENDINGS)], again_at=again)
        for again in range(1 + (chip is SMALL), opening + operations(bar, evening) + 2, 2)
    )
    assert played(bar, evening, cases) > {CrashState.WRITTEN}
    for state in (CrashState.WRITTEN, CrashState.COMMITTED, CrashState.OVER):
        scripted = Case(written, None, Fate.DROPPED, FollowUp.SAME_ORDER, again_at=state)
        assert played(bar, evening, [scripted]) == {state}


@pytest.mark.proves("S1.17")
@pytest.mark.parametrize("error", list(Error))
@pytest.mark.full
def test_disk_that_fails_at_any_operation_of_a_tap_and_after_a_restart_loses_nothing(
    doors: Doors, error: Error
) -> None:
    bar, evening = doors(Chip.ISO_DEP)
    cases = (Case(60, at, error, ENDINGS[at % len(ENDINGS)]) for at in range(1, operations(bar, evening) + 1))
    assert played(bar, evening, cases) > {CrashState.NOTHING}
    play_scripted(bar, evening, [CrashState.WRITTEN, CrashState.COMMITTED], troubles=[error])


def test_wristband_is_not_charged_before_its_intent_is_durable(doors):
    """The disk is slower than the wristband, and the power fails after each command in turn."""
    bar, evening = doors(Chip.NTAG213)
    bar.machine.beside_finishes_last = True
    whole = Tap(bar, evening, Case(0, NEVER, Fate.DROPPED, FollowUp.NEVER_BACK, command=NEVER)).play()
    commands = range(1, whole.commands + 1)
    cases = (Case(IN_LAST_PAGE, None, Fate.DROPPED, FollowUp.SAME_ORDER, command=command) for command in commands)
    assert CrashState.NOTHING in played(bar, evening, cases)


def interruptions(bar, evening, endings):
    """Yield a power cut and a removal after each command of a sale, and a power cut at each disk operation."""
    whole = Tap(bar, evening, Case(0, NEVER, Fate.DROPPED, FollowUp.NEVER_BACK, command=NEVER)).play()
    points = [
        *product(range(1, whole.commands + 1), (None, NEVER)),
        *product([NEVER], range(1, whole.operations + 2)),
        (None, None),  # The power fails in the write, once the intent is durable.
    ]
    for number, (command, at) in enumerate(points):
        for ending in endings(number):
            yield Case(IN_LAST_PAGE, at, FATES[number % len(FATES)], ending, command=command)


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize(
    "every_ending", [pytest.param(False, marks=pytest.mark.full), pytest.param(True, marks=pytest.mark.soak)]
)
@pytest.mark.parametrize("kind", ["slow sync", "fast sync", "unkeyed", "keyed"])
def test_power_cut_or_removal_after_any_command_ends_as_the_table_says(doors, monkeypatch, kind, every_ending):
    """An NTAG213's first pages are written before or after its intent is durable. The others are NTAG 424 DNA."""
    if kind == "keyed":
        terms = VenueViews.terms
        monkeypatch.setattr(VenueViews, "terms", lambda views: terms(views) and replace(terms(views), chip_keys=KEYS))
    bar, evening = doors(Chip.NTAG213 if kind.endswith("sync") else Chip.NTAG424)
    assert evening.band.image.is_keyed == (kind == "keyed")
    bar.machine.beside_finishes_last = kind == "slow sync"
    cases = interruptions(
        bar, evening, lambda number: ENDINGS if every_ending else [ENDINGS[number // 2 % len(ENDINGS)]]
    )
    assert played(bar, evening, cases) > {CrashState.NOTHING}
    play_scripted(bar, evening)


# -- Exhaustive sweeps ----------------------------------------------------------------------------------------------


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
    assert len(played(bar, evening, cases)) >= len(CrashState) - 1


# -- Negative control: the sweep must detect a known fault ----------------------------------------------------------


@pytest.mark.full
def test_sweep_finds_what_a_disk_that_lies_about_sync_has_lost(doors: Doors) -> None:
    bar, evening = doors(Chip.ISO_DEP)
    cuts = range(1, operations(bar, evening) + 2)
    broken = 0
    for cut in cuts:
        try:
            Tap(bar, evening, Case(60, cut, Fate.DROPPED, FollowUp.CANCELLED), lies_about_sync=True).play()
        except AssertionError, BaseExceptionGroup:
            broken += 1
    assert broken > len(cuts) // 2
