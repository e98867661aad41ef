"""Play a story, for tests that then look at the office themselves."""

from contextlib import contextmanager

from tests.simulators.people.money.festival import Festival
from tests.simulators.people.money.search import parse_history
from tests.simulators.people.runner import open_devices
from tests.simulators.people.venue import Venue

TICKET = "order_credit=30 import_list"


def play(festival, story):
    for step in parse_history(story).steps:
        festival.run(step)


@contextmanager
def after(story):
    with open_devices(Venue, parse_history("").layout, 0) as (venue, directory):
        play(festival := Festival(venue, 0, directory), story)
        yield festival
