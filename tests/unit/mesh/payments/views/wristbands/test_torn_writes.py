"""Which unfinished top-ups a posted gap displaces, in the views and in the audit (spec/money.md, "Adjustments")."""

import pytest

from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, GapExtent, ManagerAdjustment, Reason
from mesh.payments.views.wristbands.account import SignedAdjustment, WristbandAccount
from mesh.payments.views.wristbands.adjustments import apply_adjustments
from tests.support.settlement.auditor import AUDITOR

ONE_WRITE, TWO_WRITES = GapExtent(3, 3), GapExtent(3, 4)


def top_up(subject, euros, gap=UNFINISHED_TOP_UP, night=1):
    return ManagerAdjustment(
        reason=Reason.MISSING_TAPS,
        subject=subject.encode() * 16,
        card=b"c" * 8,
        wristband_minor=100 * euros,
        top_ups_minor=100 * euros,
        serial=1,
        night=night,
        gap=gap,
    )


def audited(body):
    head = body.reason, body.subject, body.number, body.card, body.wristband_minor, 0, body.top_ups_minor, 0
    return AUDITOR.adjustment_audit.Adjustment(*head, body.serial, "", body.night, list(body.gap))


@pytest.mark.parametrize(
    ("rules", "second", "gap", "expected"),
    [
        (8, top_up("b", 50), top_up("g", 30, ONE_WRITE), "bg"),
        (8, top_up("b", 30), top_up("g", 30, ONE_WRITE), "bg"),
        (8, top_up("b", 30, night=2), top_up("g", 30, ONE_WRITE, night=2), "ag"),
        (8, top_up("b", 50), top_up("g", 80, ONE_WRITE), "g"),
        (8, top_up("b", 50), top_up("g", 30, TWO_WRITES), "g"),
        (8, top_up("b", 50), top_up("g", 40, ONE_WRITE), "abg"),
        (8, top_up("b", 50), top_up("g", 30, ONE_WRITE, night=2), "bg"),
        (7, top_up("b", 50), top_up("g", 30, ONE_WRITE), "g"),
    ],
    ids=[
        "other amount",
        "same amount",
        "other night",
        "sync of both",
        "several writes",
        "another payment",
        "guessed night",
        "earlier rules",
    ],
)
def test_one_write_is_one_payment(rules, second, gap, expected):
    bodies = gap, second, top_up("a", 30)
    signed = [SignedAdjustment(body, body.subject, 0, 1) for body in bodies]
    empty = WristbandAccount(0, (), (), (), rules=rules)
    account = apply_adjustments(empty, signed, (), None, lambda _: False, lambda _: False)
    by_audit = AUDITOR.adjustment_audit.in_effect(list(map(audited, bodies)), [], (), (), rules)
    for in_effect in ([one.body for one in account.adjustments], by_audit):
        assert bytes(sorted(one.subject[0] for one in in_effect)).decode() == expected
