"""An archive that is called current has the office's books, whatever has happened since it was written."""

from collections import Counter

import pytest

from gateway.settlement.journal.reading import read_journal
from mesh.payments.views.night.final_archive import FinalArchive
from tests.simulators.people.money import closing
from tests.simulators.people.money.festival import Festival
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.search import draw_history
from tests.simulators.people.runner import open_devices
from tests.simulators.people.venue import Venue


def books_of(festival):
    journal = read_journal(festival.office)
    return +journal.balances(), -journal.balances(), journal.risks


@pytest.mark.full
@pytest.mark.parametrize("seed", range(1, 7))
def test_books_never_change_while_the_archive_is_current(seed):
    history, answers = draw_history(seed, is_hurried=bool(seed % 2)), Counter()
    with open_devices(Venue, history.layout, 0) as (venue, directory):
        festival = Festival(venue, 0, directory)
        festival.is_hurried = history.is_hurried
        for step in history.steps:
            archive, archived_books = FinalArchive.of("night.zip", festival.office), books_of(festival)
            festival.run(step)
            answers[is_current := archive.is_current(festival.office)] += 1
            assert not is_current or books_of(festival) == archived_books, step
    assert answers[True] and answers[False]


@pytest.mark.parametrize(
    ("later", "is_current"),
    [("restart restart@B", True), ("expire", False), ("claim sign", False), ("pay_out", False)],
    ids=["restarts", "expiry", "bank", "cash"],
)
def test_packing_up_outdates_no_archive_but_a_payout_or_an_expiry_does(later, is_current):
    with after("top_up=50 buy=10") as event:
        closing.gather(event)
        archive, archived_books = FinalArchive.of("night.zip", event.office), books_of(event)
        play(event, later)
        assert archive.is_current(event.office) == is_current == (books_of(event) == archived_books)
