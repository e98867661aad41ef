from types import SimpleNamespace

from gateway.office.payout_steps import Status, payout_steps
from mesh.payments.views.wristbands.payouts import PayoutState


def run(name, state, claim):
    payouts = [SimpleNamespace(state=state, body=SimpleNamespace(card=claim, claim=claim))]
    return SimpleNamespace(
        name=name, has_valid_file=True, payouts=payouts, in_state=lambda wanted: payouts * (wanted is state)
    )


def test_return_of_an_earlier_transfer_needs_a_claim_but_does_not_hold_up_an_export():
    runs = [run("one", PayoutState.RETURNED, b"a"), run("two", PayoutState.RELEASED, b"a")]
    assert payout_steps({b"a"}, runs, ["two"], {b"a"}, can_sign=True)["claims"].status is Status.NEXT
    runs += [run("three", PayoutState.RETURNED, b"b"), run("four", PayoutState.PENDING, b"c")]
    steps = payout_steps({b"a", b"b", b"c"}, runs, ["two"], {b"a", b"b"}, can_sign=True)
    assert steps["export"].status is Status.NEXT and steps["submit"].text.endswith("three.")
