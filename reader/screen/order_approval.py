"""Submit the checkout's commands to :meth:`reader.register.permissions.Permissions.authorise`."""

from collections.abc import Iterator
from typing import Final

from mesh.messages import _
from mesh.payments.entries.giveaway import Amounts, Giveaway
from mesh.payments.entries.sale import NONCE_BYTES
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device
from mesh.payments.views.wristbands.refunds import refundable_minor, refunded_minor
from mesh.payments.views.wristbands.view import WristbandsView
from mesh.values import replace
from reader.orders.giveaways import giveaway_of
from reader.orders.intent import Basket, Intent
from reader.orders.order import CheckoutOrder
from reader.orders.order_id import id_in_nonce
from reader.payments.refunds import plan_refund
from reader.register.drawer import RegisterError
from reader.register.permissions import Permissions
from reader.register.return_cap import require_within_cap
from reader.screen.origin import Origin
from reader.tap.commands import Command, NewOrder, RefundOrder, VoidLastSale
from reader.tap.phases import Aborting, Acknowledging, Armed, Committing, ConfirmingServed, Idle, IntentPending
from reader.tap.state import TapState

_ANY_NONCE: Final = bytes(NONCE_BYTES)


def may_give_away(command: Command) -> bool:
    """A correction that raises a top-up counts too, because it may have been approved as lowering an earlier one."""
    if isinstance(command, NewOrder):
        return command.corrects is not None or bool(_amounts(command))
    return isinstance(command, RefundOrder | VoidLastSale)


def authorise_order(command: Command, origin: Origin, permissions: Permissions, state: TapState) -> Command:
    """Return the command with its supervisor, or raise `PinNeeded`. `state` must include all earlier commands."""
    permissions.require_same_subject(origin.screen, _subject(command, state))
    references = (giveaway.reference for giveaway in unfinished_giveaways(state))
    amended = next((reference for reference in references if id_in_nonce(reference) == origin.amends), b"")

    def supervisor(amounts: Amounts) -> int:
        return permissions.authorise(origin.screen, amounts, amended).supervisor

    match command:
        case NewOrder():
            return replace(command, supervisor=supervisor(_amounts(command)))
        case RefundOrder(order=order):
            return replace(command, order=replace(order, supervisor=supervisor(giveaway_of(order).amounts)))
        case VoidLastSale() if (sale := _voidable_sale(state)) is not None:
            amounts = giveaway_of(plan_refund(sale, _ANY_NONCE)).amounts
            return replace(command, supervisor=supervisor(amounts), authorised=sale.nonce)
        case VoidLastSale():  # At most, it cancels an unpaid order.
            return replace(command, authorised=b"")
        case _:
            return command


def refuse_second_refund(command: Command, state: TapState, cards: WristbandsView, currency: Currency) -> None:
    """Raise `RegisterError` if the command would return money that a manager has refunded."""
    if isinstance(command, RefundOrder):
        refund = command.order
    elif (sale := _voidable_sale(state)) is not None:
        refund = plan_refund(sale, _ANY_NONCE)
    else:
        return
    # In a split refund, the ledger can refund whole taps in the place of a manager's refund.
    is_split = len(refund.refunds_due) > 1
    for card in sorted({due.card for due in refund.refunds_due if due.card and not (is_split and due.written_hash)}):
        account = cards.account(card)
        voids = {due.reference: -due.amount_minor for due in refund.refunds_due if due.card == card}
        records = {tap.written for tap in account.counted if tap.tap_id in voids}
        for body, *_position in account.adjustments:
            if not (body.wristband_minor and body.purchase and records.intersection(body.purchase.taps)):
                continue
            left_minor = refundable_minor(account, body.purchase, body.serial)
            if min(sum(voids.values()), -refund.goods_minor) > left_minor:
                amount_minor = refunded_minor(
                    account, (tap for tap in account.counted if tap.written in body.purchase.taps)
                )
                text = _(
                    "a manager has already refunded {amount} of this sale, which leaves {left} for its wristband. "
                    "Nothing was changed"
                )
                raise RegisterError(text.format(amount=currency.format(amount_minor), left=currency.format(left_minor)))


def check_return_cap(command: Command, amends: bytes, device: Device, state: TapState) -> None:
    """Raise `RegisterError` if its receipt would exceed the cap. A void undoes a whole order, so never can."""
    match command:
        case NewOrder():
            order = command.to_basket(_ANY_NONCE, 0).order
        case RefundOrder():
            order = command.order
        case _:
            order = None
    if order is not None:
        begun = (source if isinstance(source, CheckoutOrder) else source.order for source in _unfinished(state))
        others = {other.nonce: other for other in begun if other and id_in_nonce(other.nonce) != amends}
        with device.views.changing:
            require_within_cap(device.views, device.certificate, order, others.values())


def unfinished_giveaways(state: TapState) -> Iterator[Giveaway]:
    return map(giveaway_of, _unfinished(state))


def _unfinished(state: TapState) -> Iterator[CheckoutOrder | Basket | Intent]:
    """Yield everything that may still be committed without another order."""
    taps: list[Basket | Intent | None] = [opened.intent for opened in state.open_intents if not opened.intent.is_owed]
    match state.phase:
        case Armed(basket=basket) | Idle(unpaid=basket):
            taps.append(basket)
        case Committing() | Acknowledging() | Aborting() | ConfirmingServed():
            taps.append(state.phase.armed)
        case IntentPending(draft=draft):
            taps.append(draft.to_intent(draft.record.encode()))
        case _:
            pass
    yield from (tap for tap in taps if tap is not None)
    if state.partial is not None:
        yield state.partial.order


def _voidable_sale(state: TapState) -> CheckoutOrder | None:
    return state.last_sale if isinstance(state.phase, Idle) and state.partial is None else None


def _subject(command: Command, state: TapState) -> bytes:
    match command:
        case NewOrder(corrects=top_up) if top_up is not None:
            return top_up.tap_id
        case VoidLastSale() if (sale := _voidable_sale(state)) is not None:
            return sale.nonce
        case _:
            return b""


def _amounts(order: NewOrder) -> Amounts:
    return giveaway_of(order.to_basket(_ANY_NONCE, 0)).amounts
