"""A copied wristband and a declined sale, for tests of the till's help page."""

from reader.tap.events import Red
from tests.support.register.checkout import Chip, Counter, World, reds
from tests.support.rules import make_wristbands_view


def copied(world: World) -> Chip:
    """EUR 20.00; its owner paid 1.00 at bar A, and the copy 2.00 and 4.00 at bar B. The bars have met since."""
    chip, partitioned = world.chip(2000), make_wristbands_view()
    world.fold(world._bank_log, 0, partitioned)
    copy, here, there = chip.clone(), world.counter("bar A"), world.counter("bar B", view=partitioned)
    for counter, band, amount in ((here, chip, 100), (there, copy, 200), (there, copy, 400)):
        counter.sale(amount)
        counter.hold(band)
    world.fold(there.log, 0)
    return chip


def refused(counter: Counter, chip: Chip) -> Red:
    (red,) = reds(counter.hold(chip))
    return red
