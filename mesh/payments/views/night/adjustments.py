"""Managers' adjustments in the reports of nights (docs/spec/adjustments.md)."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from mesh.core.kinds import Operation
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.entries.manager_adjustment import EXCEPT_EXPIRY, UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.registers import LogTotals
from mesh.payments.views.night.report import AdjustedTotals
from mesh.payments.views.register.vat import apportion, net_amount
from mesh.payments.views.sales.postings import Posting, Postings, SalesAccount
from mesh.payments.views.sales.running_totals import Totals
from mesh.payments.views.wristbands.allowance import adjusts_allowance


class NightAdjustment(NamedTuple):
    night: int
    log_id: bytes
    seq: int
    entry_id: bytes
    """A 16-byte prefix."""
    body: ManagerAdjustment


def night_adjustments(
    views: DeviceViews, nights: Sequence[Night], *reasons: Reason, only: Iterable[bytes] | None = None
) -> list[NightAdjustment]:
    """Return the adjustments in effect except expiries, by night and position.

    One of a night that has not begun is in the last. `only` limits the wristbands.
    """
    log_ids = views.cards.log_ids()
    return sorted(
        NightAdjustment(min(body.night, nights[-1].number), log_ids[log], seq, entry_id, body)
        for body, entry_id, log, seq in views.cards.adjustments(*(reasons or EXCEPT_EXPIRY), only=only)
    )


def adjusts_credits(views: DeviceViews, body: ManagerAdjustment) -> bool:
    """Return True if its `sales_minor` is for an allowance or another credit without receipt, and so is no sale.

    An unfinished credit has the same adjustment as an unfinished void, so read the operation that its till listed.
    Returned deposits are listed like credits, but their adjustment names no register.
    """
    if adjusts_allowance(body):
        return True
    if body.gap != UNFINISHED_TOP_UP or body.serial is None:
        return False
    listed = (tap for end in views.closes.shutdowns(body.serial) for tap in end.body.unfinished)
    return any(tap.tap_id == body.subject and tap.operation is Operation.REFUND for tap in listed)


def adjusted_takings(holdings: Holdings, adjustments: Iterable[NightAdjustment]) -> Iterator[LogTotals]:
    """Yield what each adjustment adds to a register's night. The organiser's have the serial 0."""
    for night, log_id, seq, _, body in adjustments:
        credits_minor = -body.sales_minor if adjusts_credits(holdings.views, body) else 0
        totals = Totals(body.sales_minor, body.top_ups_minor, credits_minor=credits_minor)
        is_settled = seq <= holdings.settled_seq(log_id)
        settled = totals if is_settled else Totals()
        unsettled = Totals() if is_settled else totals
        yield LogTotals(body.serial or 0, night, settled, unsettled, Totals())


def adjusted_sales(body: ManagerAdjustment, *, is_credit: bool) -> Postings:
    """Return the postings of an adjustment's sales. `is_credit` comes from :func:`adjusts_credits`.

    The office posts returned deposits without a register.
    """
    if is_credit:
        reason = CreditReason.CREW if adjusts_allowance(body) else CreditReason.UNSTATED
        return (Posting(SalesAccount.CREDITS, -body.sales_minor, PaymentMethod.WRISTBAND, reason=reason),)
    if body.purchase is None:
        is_return = body.reason is Reason.MISSING_TAPS and body.serial is None and body.sales_minor < 0
        account = SalesAccount.DEPOSITS_RETURNED if is_return else SalesAccount.UNITEMISED
        return (Posting(account, -body.sales_minor, PaymentMethod.WRISTBAND),)
    goods = dict(body.purchase.goods)
    postings = []
    for rate, minor in zip(goods, apportion(body.wristband_minor, list(goods.values())), strict=True):
        net_minor = None if rate is None else net_amount(minor, rate)
        postings.append(Posting(SalesAccount.REFUNDS, minor, PaymentMethod.WRISTBAND, net_minor=net_minor, rate=rate))
    return tuple(postings)


def sum_adjustments(
    views: DeviceViews, adjustments: Sequence[NightAdjustment], night: int | None, expired_minor: int
) -> AdjustedTotals:
    bodies = [adjustment.body for adjustment in adjustments]
    in_scope = [adjustment.body for adjustment in adjustments if night in {None, adjustment.night}]
    return AdjustedTotals(
        sales_minor=sum(body.sales_minor for body in in_scope),
        top_ups_minor=sum(body.top_ups_minor for body in in_scope),
        paid_by_hand_minor=-sum(body.wristband_minor for body in bodies if body.reason is Reason.PAID_BY_HAND),
        expired_minor=expired_minor,
        traders_minor=sum(body.trader_minor for body in bodies),
        credits_minor=-sum(body.sales_minor for body in in_scope if adjusts_credits(views, body)),
    )
