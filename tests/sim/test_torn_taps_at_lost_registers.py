"""A register is lost with a torn tap open. The guest gets its money once, from whoever owes it."""

import pytest

from mesh.office.tickets.books import Fate
from tests.simulators.people.money import search, shop
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.scenes import after
from tests.simulators.people.money.standard_outcomes import close

pytestmark = pytest.mark.full


def run(story):
    outcome = search.run_history(search.parse_history(story))
    assert not outcome.violations, f"\n{outcome}"
    return outcome


@pytest.mark.parametrize("tear", ["!ac", "!bc", "!ax"], ids=["written", "not written", "power cut"])
@pytest.mark.parametrize("visit", ["check_balance partition", "partition check_balance"], ids=["synced", "lost"])
def test_count_of_a_lost_till_lacks_a_torn_top_up_of_an_earlier_night(tear, visit):
    run(f"top_up=30 top_up=5#4{tear} next_night {visit} top_up=20 lose buy@B hurried")


@pytest.mark.parametrize("manager", ["hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("guest", ["", "Bob."], ids=["signed", "unsigned"])
@pytest.mark.parametrize("later", ["", "buy@{0}=5"], ids=["one write", "two writes"])
@pytest.mark.parametrize("register", ["A", "C"], ids=["till", "bar"])
@pytest.mark.parametrize("refund", ["return_cups@{0}#0", "buy_cups@{0}#0 void_sale@{0}"], ids=["cups", "void"])
def test_torn_refund_at_a_lost_register_counts_once_for_the_right_party(refund, register, later, guest, manager):
    story = f"top_up {refund}!ac next_night partition@{{0}} {later} lose@{{0}} check_balance@B".format(register)
    outcome = run(" ".join(guest + word for word in story.split()) + f" {manager}")
    assert outcome.excused.keys() <= {Excuse.STALE_READER}


@pytest.mark.parametrize("manager", ["hurried", ""], ids=["hurried", "informed"])
@pytest.mark.parametrize("later", ["lose", "buy=2 lose check_balance@B"], ids=["never seen", "seen without it"])
def test_ticket_is_refunded_if_a_lost_till_never_wrote_its_load(later, manager):
    outcome = run(f"top_up=50 order_credit=30 import_list load=30!bc partition {later} {manager}")
    assert "The shop refunds EUR 30.00 to Ann" in outcome.story


def test_ticket_is_not_refunded_if_its_interrupted_load_may_be_a_posted_credit():
    with after("top_up=50 order_credit=30 import_list load=30!ac partition buy=2 lose check_balance@B") as festival:
        paid, _risks = close(festival)
        assert paid == 78
        assert not shop.ticket_books(festival).total(Fate.NEVER_LOADED, is_safe=True)
