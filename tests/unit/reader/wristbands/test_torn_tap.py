"""Two consecutive torn writes to the same slot, at different readers.

The slot may then mix two records. With a mixed key id and their common parent, it resembles the next record of an
unknown writer.
"""

import pytest

from mesh.core.kinds import Operation
from mesh.payments.entries.wristband_record import SIGNED_RECORD_BYTES
from reader.card import BlankWristband, ValidWristband
from tests.support.register.checkout import greens

FIRST_TEARS = (34, 42, 60, 98)
"""Tear offsets of the first write: inside the record, at its end, and inside the signature."""
SECOND_TEARS = range(2 * SIGNED_RECORD_BYTES - 8)
"""Tear offsets of the second erase and write. The last bytes are omitted: a signature may end in zeros."""


@pytest.mark.parametrize("before", FIRST_TEARS)
@pytest.mark.parametrize(
    ("operation", "initial", "kind", "final"),
    [(Operation.SALE, 2000, ValidWristband, 1500), (Operation.TOP_UP, 0, BlankWristband, 500)],
)
@pytest.mark.full
def test_wristband_torn_at_two_readers_works_at_a_third(world, before, operation, initial, kind, final):
    first, second, third = (world.counter(name) for name in ("bar A", "bar B", "bar C"))
    for torn_after in SECOND_TEARS:
        chip = world.chip(initial)
        for bar, amount, count in ((first, 300, before), (second, 400, torn_after)):
            bar.ring(operation, amount)
            assert not greens(bar.hold(chip, torn_after=count))
            bar.cancel()
        assert isinstance(third.presented(chip).view, kind), f"torn after {torn_after} bytes"
        third.ring(operation, 500)
        [green] = greens(third.hold(chip))
        assert green.balance_minor == final


@pytest.mark.full
def test_torn_tap_completes_over_the_remains_of_an_earlier_tear(world):
    one, other = world.counter("bar A"), world.counter("bar B")
    for torn_after in SECOND_TEARS:
        chip = world.chip(2000)
        one.sale(300)
        one.hold(chip, torn_after=60)
        one.cancel()
        other.sale(400)
        other.hold(chip, torn_after=torn_after)
        [green] = greens(other.hold(chip))
        assert green.balance_minor == 1600


def test_only_after_a_tear_is_a_slot_erased_first(world):
    bar, chip = world.counter("bar A"), world.chip(2000)
    for _ in range(4):
        bar.sale(100)
        bar.hold(chip)
    assert chip.erased == 0
    bar.sale(100)
    bar.hold(chip, torn_after=60)
    assert chip.erased == 0
    assert greens(bar.hold(chip)) and chip.erased == 1
