"""A guest's statement names the organiser's decisions that change no term."""

import pytest

from gateway.office.text.cases import history_lines
from gateway.office.text.cases_json import history_document
from gateway.office.text.guest_statement import payout_fields
from mesh.payments.views.night.cases import HeldCases
from tests.simulators.people.money import closing
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.money.steps import Step

DEAD_BAR = "top_up=50 partition@C buy@C=7 lose@C buy=5"
CLONE = "top_up=50 copy partition@C thief.buy@C=9 buy=6"
REPLACED = "lose_wristband ask_at_till@B"
UNCHARGED = "The guest is not charged EUR 7.00 that was taken from the wristband"
UNDECIDED = "has yet to decide whether to reimburse"


def settled_history(story):
    with after(story) as event:
        closing.gather(event)
        play(event, "confirm_outcomes")
        card = event.counters.cards[event.person(Step("")).chips[-1].wristband]
        history = history_document(HeldCases(event.office), card)
        return " ".join(history_lines(history | {"payout": payout_fields(event.office, card, [])}))


def test_rejected_purchase_explains_why_the_payout_is_above_the_chip():
    text = settled_history(f"{DEAD_BAR} revoke")
    assert "would pay EUR 45.00" in text and UNCHARGED in text and UNDECIDED not in text


def test_accepted_purchase_needs_no_note():
    text = settled_history(DEAD_BAR)
    assert "would pay EUR 38.00" in text and "not charged" not in text


@pytest.mark.parametrize("later", ["", REPLACED], ids=["own", "previous"])
def test_postponed_reimbursement_is_named(later):
    text = settled_history(f"{CLONE} {later} defer_clones")
    assert f"{UNDECIDED} EUR 9.00" in text


def test_empty_wristband_is_not_called_finished_while_a_reimbursement_is_undecided():
    text = settled_history("top_up=50 copy partition@C thief.buy@C=40 buy=10 defer_clones")
    assert "would pay nothing now" in text and f"{UNDECIDED} EUR 30.00" in text
