"""The guide finds a way on from wherever a visitor has strayed. The system tests play its direct route."""

from copy import replace
from types import SimpleNamespace

import pytest

from mesh.demo.festival.festival import Case, Festival
from mesh.demo.festival.guide import STEPS
from mesh.demo.festival.network import Network
from mesh.demo.festival.observer import Observation, Payment
from mesh.demo.festival.programs import Power
from mesh.demo.festival.site import BARS, BEACH_BAR, GATEWAY, MAIN_BAR, REGISTERS, TILL
from mesh.demo.festival.tray import Clone, NotPossible
from mesh.payments.running.alerts import REVOKED_CODE

CARD = bytes(8)


def cloned(tmp_path, original_paid_at, copy_paid_at, balance_minor=5000):
    """Return a festival whose south is cut off, and in which Blue was topped up and cloned."""
    children = dict.fromkeys(REGISTERS, SimpleNamespace(output=[]))
    programs = SimpleNamespace(site=tmp_path, children=children, power=dict.fromkeys(REGISTERS, Power.ON))
    festival = Festival(programs, Network(), None, seed=1)
    festival.network.set_connected("south", False)
    original = festival.tray.add()
    original.card, original.balance_minor, original.approvals = CARD, balance_minor, (TILL, *original_paid_at)
    festival.tray.wristbands["Blue clone"] = copy = replace(
        original, name="Blue clone", approvals=(TILL, *copy_paid_at)
    )
    festival.tray.clones.append(Clone(original, copy, 1))
    return festival


def advice(festival, title):
    hint = next(step for step in STEPS if step.title == title).hint(festival)
    return hint and (hint.control, hint.wristband)


@pytest.mark.parametrize(
    ("original", "copy", "balance_minor", "expected"),
    [
        ((), (), 450, ("screen Till", "Blue")),
        ((), (BEACH_BAR,), 5000, ("screen Main Bar", "Blue")),
        ((TILL,), (), 5000, ("screen Beach Bar", "Blue clone")),
        ((), BARS, 5000, ("clone", "Blue clone")),
        ((MAIN_BAR,), (BEACH_BAR,), 0, None),
    ],
)
def test_clone_is_sent_only_where_it_can_pay(tmp_path, original, copy, balance_minor, expected):
    assert advice(cloned(tmp_path, original, copy, balance_minor), "Clone") == expected


def test_mobile_data_is_switched_off_before_the_clone_pays(tmp_path):
    festival = cloned(tmp_path, [MAIN_BAR], [])
    festival.network.set_mobile_data(True)
    assert advice(festival, "Clone") == ("mobile data", "")


def test_courier_fetches_a_tap_that_only_the_till_has(tmp_path):
    festival = cloned(tmp_path, [TILL], [BEACH_BAR])
    festival.observed = Observation(payments=[Payment(0, b"till", 2, TILL, 2000, CARD)])
    assert advice(festival, "Courier") == ("walk Till", "")


def test_catch_over_the_network_does_not_tick_the_courier(tmp_path):
    festival = cloned(tmp_path, [MAIN_BAR], [BEACH_BAR])
    festival.cases["case"] = Case({"card": CARD.hex()}, dict.fromkeys(BARS, False))
    assert advice(festival, "Courier") == ("add", "")


def test_original_is_tried_if_the_office_has_unblocked_the_clone(tmp_path):
    festival = cloned(tmp_path, [MAIN_BAR], [BEACH_BAR, BEACH_BAR])
    festival.cases["case"] = Case({"card": CARD.hex()}, dict.fromkeys(BARS, True))
    assert advice(festival, "Decline") == ("screen Beach Bar", "Blue")
    festival.tray.outcomes.add("copy")
    assert advice(festival, "Decline") is None


def test_nobody_is_sent_to_a_revoked_bar(tmp_path):
    festival = cloned(tmp_path, [MAIN_BAR], [])
    festival.observed = Observation({BEACH_BAR: {"warnings": [{"code": REVOKED_CODE}]}})
    assert advice(festival, "Clone") == ("restart", "")
    assert advice(festival, "Settlement") == ("network south", "")
    festival.network.set_connected("south", True)
    festival.tray.outcomes.add("sale")
    assert advice(festival, "Settlement") == ("resend", "")


async def test_revoked_gateway_refuses_to_resend(tmp_path):
    festival = cloned(tmp_path, [MAIN_BAR], [])
    festival.network.set_connected("south", True)
    festival.observed = Observation({GATEWAY: {"warnings": [{"code": REVOKED_CODE}]}})
    assert advice(festival, "Settlement") == ("restart", "")
    with pytest.raises(NotPossible, match="revoked"):
        await festival.resend()
