"""Paper vouchers, verified offline by the MAC in their number (docs/spec/voucher.md).

1. A voucher pays once, up to its value, and gives no change. If the guest would lose value, staff must confirm.
2. Vouchers pay only for goods. A deposit that they paid could be returned for cash, and a tip is paid out to staff.
3. A voucher is spent if any log stored here redeems it. A double redemption while offline is reported later.
4. A rejected voucher leaves the order unchanged.
"""

from collections.abc import Callable, Sequence
from typing import Final

from mesh.core.kinds import Operation
from mesh.messages import _, sentences
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.formatting.labels import format_local_time
from mesh.payments.views.register.voucher_number import (
    VOUCHER_DIGITS,
    is_voucher_number,
    strip_separators,
    voucher_value,
)
from mesh.payments.views.register.vouchers import Redemption
from mesh.values import replace
from reader.messages import type_or_touch
from reader.orders.order import CheckoutOrder, OrderPayment
from reader.payments import handler
from reader.payments.abilities import Abilities

_CHOOSE: Final = type_or_touch("type 'voucher'", _("Voucher"))
WRONG_LENGTH: Final = handler.PaymentNotice(
    "voucher_digits",
    _("TRY AGAIN"),
    _("One moment, please."),
    _("Enter the number again: it must have 20 digits, not {note}. {amount} still to pay."),
)
NO_KEY: Final = handler.PaymentNotice(
    "voucher_unchecked",
    _("NO VOUCHERS"),
    _("This bar cannot accept vouchers yet."),
    _("Connect this reader to another device: it cannot check vouchers yet. {amount} still to pay."),
)
INVALID: Final = handler.PaymentNotice(
    "no_voucher",
    _("INVALID VOUCHER"),
    _("This voucher number is not valid."),
    _("Enter the number again, or take another payment: it is not valid for this event. {amount} still to pay."),
    is_decline=True,
)
ALREADY_APPLIED: Final = handler.PaymentNotice(
    "voucher_pays_already",
    _("ALREADY APPLIED"),
    _("This voucher has already been applied to your order."),
    _("This voucher has already been applied. {amount} still to pay."),
)
SPENT: Final = handler.PaymentNotice(
    "voucher_used",
    _("ALREADY USED"),
    _("This voucher has already been used."),
    _("Take another payment: this voucher has already been used ({note}). {amount} still to pay."),
    is_decline=True,
)
REMOVED: Final = handler.PaymentNotice(
    "voucher_removed",
    _("ALREADY USED"),
    _("This voucher has already been used."),
    _("Take another payment: a voucher on this order has been used elsewhere ({note}). {amount} still to pay."),
    is_decline=True,
)
GOODS_ONLY_TEXT: Final = _("Vouchers do not cover deposits or tips.")
GOODS_ONLY: Final = handler.PaymentNotice(
    "voucher_goods_only",
    _("GOODS ONLY"),
    GOODS_ONLY_TEXT,
    _("Take the remaining {amount} another way: vouchers do not cover deposits or tips."),
)
WORTH_MORE: Final = handler.PaymentNotice(
    "voucher_worth_more",
    _("VOUCHER"),
    "",
    _(
        "The voucher is worth {note}, but only {amount} is due, and no change is given. Type 'voucher' to accept it "
        "anyway, or take another payment."
    ),
    is_question=True,
)
WORTH_MORE_THAN_GOODS: Final = replace(
    WORTH_MORE,
    staff=_(
        "The voucher is worth {note}, but covers only the goods in the {amount} due, and no change is given. Type "
        "'voucher' to accept it anyway, or take another payment."
    ),
)


class VoucherHandler(handler.PaymentHandler):
    method = PaymentMethod.VOUCHER
    command = "voucher"
    example = "voucher 6500-0482-9301-6529-5926"
    prompt = "voucher number"
    prompt_example = "voucher 6500-..."
    label = _("Voucher")
    manner = "by voucher"
    amount_text = _("{amount} by voucher")
    refund_notice = handler.PaymentNotice(
        "only_voucher",
        _("BY VOUCHER"),
        _("It was paid by voucher."),
        _("{amount} was paid by voucher: return the voucher and {choose}. It can then be used again."),
        _CHOOSE,
    )
    refund_instruction = _("Return the voucher: it can be used again.")
    is_token = True
    return_token_text = _("Return the voucher.")

    def obstacle(self, abilities: Abilities) -> str:
        return "" if self.method in abilities.methods else _("this bar takes no vouchers")

    def can_settle(self, operation: Operation, abilities: Abilities) -> bool:
        return abilities.has_voucher_key and not self.obstacle(abilities)

    def payable_minor(self, order: CheckoutOrder) -> int:
        return min(order.remaining_minor, order.goods_minor - _redeemed_minor(order))

    def parse(self, words: list[str], parse_amount: Callable[[list[str]], int]) -> handler.Pay | None:
        if words[:1] == [self.command]:
            return handler.Pay(self.method, reference=strip_separators("".join(words[1:])))
        scanned = strip_separators("".join(words))  # A barcode scanner types only the number.
        return handler.Pay(self.method, reference=scanned) if is_voucher_number(scanned) else None

    def pay(
        self, request: handler.Pay, order: CheckoutOrder, context: handler.PaymentContext
    ) -> handler.PaymentDecision:
        if order.refunds_due:
            return order.refunds_due[0]
        number, terms = request.reference or (context.pending or request).reference, context.terms
        if len(number) != VOUCHER_DIGITS:
            return handler.PaymentRejected(WRONG_LENGTH, str(len(number)))
        if terms is None or terms.card_mac_key is None:
            return handler.PaymentRejected(NO_KEY)
        value_minor, reference = voucher_value(terms.card_mac_key, number), number.encode()
        if value_minor is None:
            return handler.PaymentRejected(INVALID)
        if any(payment.reference == reference for payment in order.payments):
            return handler.PaymentRejected(ALREADY_APPLIED)
        if uses := context.voucher_uses(reference):
            return handler.PaymentRejected(SPENT, describe_use(uses, context.name_of))
        payable_minor = self.payable_minor(order)
        if payable_minor <= 0:
            return handler.PaymentRejected(GOODS_ONLY)
        if value_minor > payable_minor and request.reference:
            value, loss = terms.currency.format(value_minor), terms.currency.format(value_minor - payable_minor)
            notice = WORTH_MORE if payable_minor == order.due_minor else WORTH_MORE_THAN_GOODS
            attendee = _("Your voucher is worth {value}. No change is given.").format(value=value)
            choice = _("The guest would lose {loss}: {choose} to accept it anyway, or take another payment.")
            staff = sentences("" if notice is WORTH_MORE else GOODS_ONLY_TEXT, choice.format(loss=loss, choose=_CHOOSE))
            return handler.PendingPayment(request, order, notice, value, attendee, staff)
        return OrderPayment(self.method, min(value_minor, payable_minor), reference)


def describe_use(uses: Sequence[Redemption], name_of: Callable[[bytes], str]) -> str:
    """Name the bar and time of a voucher's first redemption. Empty if there is none."""
    return f"{name_of(uses[0].log_id)}, {format_local_time(uses[0].time_ms)}" if uses else ""


def without_spent(order: CheckoutOrder, voucher_uses: Callable[[bytes], Sequence[Redemption]]) -> CheckoutOrder:
    """Return an unrecorded order without those of its vouchers that another sale has redeemed."""

    def is_spent(payment: OrderPayment) -> bool:
        is_redemption = payment.kind is PaymentMethod.VOUCHER and payment.amount_minor > 0
        return is_redemption and bool(voucher_uses(payment.reference))

    return replace(order, payments=tuple(payment for payment in order.payments if not is_spent(payment)))


def is_limited_to_goods(order: CheckoutOrder) -> bool:
    """Return True if vouchers have paid for all of the order's goods, and only deposits and tips remain."""
    return 0 < order.goods_minor <= _redeemed_minor(order) and order.remaining_minor > 0


def _redeemed_minor(order: CheckoutOrder) -> int:
    return sum(payment.amount_minor for payment in order.payments if payment.kind is PaymentMethod.VOUCHER)
