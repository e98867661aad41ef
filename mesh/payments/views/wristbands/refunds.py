"""Limit the managers' refunds of a purchase to what the guest still pays for its goods (spec/money.md, "Refunds").

A guest pays 11.00 for two beers at 4.50 and a deposit, and a manager refunds 9.00. If an offline register has also
refunded one beer, only 4.50 of that counts, whichever entry arrives first. If it has voided the sale, nothing counts.
"""

from collections import Counter
from collections.abc import Iterable

from mesh.payments.entries.manager_adjustment import Purchase, Reason
from mesh.payments.entries.transaction import Transaction
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formats.tap_labels import UNTAPPED_REST, goods_part
from mesh.payments.views.wristbands.account import SignedAdjustment, WristbandAccount
from mesh.payments.views.wristbands.claims import signed_adjustments
from mesh.values import replace


def limit_refunds(account: WristbandAccount, adjustments: Iterable[SignedAdjustment]) -> tuple[SignedAdjustment, ...]:
    """Return the adjustments, with each refund lowered to what those before it leave."""
    limited: list[SignedAdjustment] = []
    refunds_last = sorted(adjustments, key=lambda signed: signed.entry_id if signed.body.purchase else b"")
    for signed in refunds_last:
        body = signed.body
        if body.purchase is not None:
            so_far = replace(account, adjustments=tuple(limited))
            body = body.limited_to(refundable_minor(so_far, body.purchase, body.serial))
        limited.append(signed._replace(body=body))
    return tuple(limited)


def lapsed_refunds_minor(account: WristbandAccount) -> int:
    """Return the part of the managers' refunds that does not count, because a register has refunded it too."""
    as_signed = {signed.entry_id: signed.body for signed in signed_adjustments(account.claims)}
    refunds = (signed for signed in account.adjustments if signed.body.purchase)
    return sum(as_signed[signed.entry_id].wristband_minor - signed.body.wristband_minor for signed in refunds)


def refundable_minor(account: WristbandAccount, purchase: Purchase, serial: int | None) -> int:
    """Return how much more can be refunded of a purchase at the register with this serial."""
    stored = (*account.counted, *account.uncounted)
    sales = {(tap.author, tap.tap_id) for tap in stored if tap.written in purchase.taps}
    records = {*purchase.taps, *(tap.written for tap in stored if (tap.author, tap.voided) in sales)}
    charged_minor = -sum(tap.delta_minor for tap in account.counted if tap.written in records)
    for body in (signed.body for signed in account.adjustments):
        is_earlier_refund = body.purchase is not None and not records.isdisjoint(body.purchase.taps)
        is_settled_tap = body.reason is Reason.UNTRUSTED_TAP and body.subject in records
        voids_no_tap = body.subject.startswith(UNTAPPED_REST) and rules_of(account.rules).attributes_lost_taps
        if is_earlier_refund or is_settled_tap:
            charged_minor -= body.wristband_minor
        elif body.reason is Reason.MISSING_TAPS and body.serial == serial and body.sales_minor < 0 and not voids_no_tap:
            charged_minor += body.sales_minor  # A lost or torn void names no sale, so it may be this one's.
    voids = (tap for tap in account.counted if (tap.author, tap.voided) in sales)
    excluded_minor = max(0, purchase.excluded_minor - deposits_and_tips_minor(voids))
    return max(0, charged_minor - excluded_minor)


def deposits_and_tips_minor(taps: Iterable[Transaction]) -> int:
    """Return the part of these taps that their labels say is not for goods."""
    return sum(tap.amount_minor - goods_part(tap.tap_id, tap.amount_minor) for tap in taps)


def refunds_by_tap(account: WristbandAccount) -> Counter[bytes]:
    """Divide the refunds among their purchases' valid taps, which are named by the record that they wrote."""
    paid = {tap.written: tap.amount_minor for tap in account.counted}
    refunded = Counter[bytes]()
    for body in (signed.body for signed in account.adjustments):
        rest_minor = body.wristband_minor
        for record in body.purchase.taps if body.purchase else ():
            share_minor = min(rest_minor, paid.get(record, 0) - refunded[record])
            refunded[record] += share_minor
            rest_minor -= share_minor
    return +refunded


def refunded_minor(account: WristbandAccount, taps: Iterable[Transaction]) -> int:
    """Return what managers have refunded of these taps."""
    refunded = refunds_by_tap(account)
    return sum(refunded[tap.written] for tap in taps)
