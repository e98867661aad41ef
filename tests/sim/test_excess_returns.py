"""Payout runs, for a guest who has returned cups at a reader that is above its cap."""

from mesh.office.payouts.planning import plan_run
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.payable import Hold
from tests.simulators.people.money.scenes import after, play
from tests.simulators.people.truth import Flow

CLAIMED = "top_up=50 return_cups@C end_event claim"


def cap_returns(festival, cap_minor):
    festival.venue.configure(ConfigEdit(limits=ConfiguredLimits(bar_returns_cap_minor=cap_minor)))


def transfers(festival):
    return [-deal.cents for deal in festival.truth.guests[0].of(Flow.BANK)]


def test_only_the_deposits_wait_for_the_manager():
    with after(CLAIMED) as festival:
        cap_returns(festival, 1_00)
        play(festival, "sign export")
        assert transfers(festival) == [50_00]
        (held,) = plan_run(festival.office, festival.claims).held
        assert (held.amount_minor, held.reasons) == (2_00, (Hold.EXCESS_RETURN,))
        cap_returns(festival, 2_00)
        play(festival, "sign export")
        assert transfers(festival) == [50_00, 2_00]


def test_signed_payout_that_includes_the_deposits_is_not_exported():
    with after(f"{CLAIMED} sign") as festival:
        cap_returns(festival, 1_00)
        play(festival, "export")
        assert transfers(festival) == []
