"""Which unfinished credits a posted gap displaces, in the views and in the audit (spec/money.md, "Adjustments")."""

import pytest

from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, GapExtent, ManagerAdjustment, Reason
from mesh.payments.views.wristbands.account import SignedAdjustment, WristbandAccount
from mesh.payments.views.wristbands.adjustments import apply_adjustments
from tests.support.settlement.auditor import AUDITOR

ONE_WRITE, TWO_WRITES = GapExtent(3, 3), GapExtent(3, 4)


def credit(subject, gap, *, top_ups=0, sales=0, serial=1):
    return ManagerAdjustment(
        reason=Reason.MISSING_TAPS,
        subject=subject * 16,
        card=b"c" * 8,
        wristband_minor=top_ups - sales,
        sales_minor=sales,
        top_ups_minor=top_ups,
        serial=serial,
        night=1,
        gap=gap,
    )


def audited(body):
    head = body.reason, body.subject, body.number, body.card, *body.amounts
    return AUDITOR.adjustment_audit.Adjustment(*head, body.serial, "", body.night, list(body.gap))


TORN = {
    "top-up": credit(b"t", UNFINISHED_TOP_UP, top_ups=30),
    "void": credit(b"t", UNFINISHED_TOP_UP, sales=-30),
    "load": credit(b"t", UNFINISHED_TOP_UP, top_ups=30, serial=None),
    "cups": credit(b"t", UNFINISHED_TOP_UP, sales=-30, serial=None),
}


@pytest.mark.parametrize("extent", [ONE_WRITE, TWO_WRITES], ids=["one write", "two writes"])
@pytest.mark.parametrize(
    ("rules", "amount", "displaced"),
    [(8, 30, {"void", "load"}), (8, 20, set()), (8, 50, set()), (7, 20, {"top-up", "void", "load"})],
    ids=["same amount", "less", "more", "earlier rules"],
)
@pytest.mark.parametrize("name", TORN)
def test_gap_displaces_no_payment(name, rules, amount, displaced, extent):
    bodies = credit(b"g", extent, top_ups=amount, serial=TORN[name].serial), TORN[name]
    signed = [SignedAdjustment(body, body.subject, 0, 1) for body in bodies]
    empty = WristbandAccount(0, (), (), (), rules=rules)
    account = apply_adjustments(empty, signed, (), None, lambda _: False, lambda _: False)
    by_audit = AUDITOR.adjustment_audit.in_effect(list(map(audited, bodies)), [], (), (), rules)
    for in_effect in ([one.body for one in account.adjustments], by_audit):
        assert {one.subject[:1] for one in in_effect} == ({b"g"} if name in displaced else {b"g", b"t"})
