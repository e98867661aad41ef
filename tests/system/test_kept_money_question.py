"""Real programs: nobody at a till gets around the question whether a torn top-up's money was kept."""

import pytest

from tests.support.processes.commands import STAFF
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle, publish_list

pytestmark = pytest.mark.full

ANSWER_FIRST = "first say whether you kept the money"


@pytest.fixture
def till(tmp_path, stack):
    """A till at which Anna has cancelled a torn top-up of 20.00."""
    office = create_office(tmp_path / "event")
    till = Reader(enrol(office, "Till", "reader", "till"), stack)
    publish_list(office, STAFF, "name,pin\nAnna,4711\nBen,4712\n")
    load_bootstrap_bundle(office, till.directory)
    till.start()
    till.request("sign in 4711", "signed_in")
    till.request("float 0", "drawer")
    till.present("band", "--tear-after", "8")
    till.program.type("topup 20.00")
    while till.program.until("amber")["notice"] != "hold_again":
        pass
    assert till.request("cancel")["notice"] == "not_without_wristband"
    return till


def test_till_insists_on_the_answer_across_a_sign_out(till):
    till.request("sign out", "signed_in")
    assert till.request("sign in 4712", "signed_in")["name"] == "Ben"
    assert ANSWER_FIRST in till.request("topup 5.00")["reason"]
    assert till.request("kept")["notice"] == "money_kept"
    assert till.request("topup 5.00")["notice"] == "armed"


@pytest.mark.parametrize(("answer", "cash", "counted_minor"), [("kept", "20.00", 20_00), ("not-kept", "0.00", 0)])
def test_till_refuses_a_count_until_the_answer(till, answer, cash, counted_minor):
    assert ANSWER_FIRST in till.request(f"count {cash}")["reason"]
    till.request(answer)
    assert till.request(f"count {cash}")["drawer"]["counted_minor"] == counted_minor
