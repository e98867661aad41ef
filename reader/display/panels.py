"""The panel that the page and the terminal view display for a screen or a state of the tap machine.

A panel has a light, a title and an amount that are legible at arm's length, a sentence for the guest and an
instruction for staff. An event gets a *transient* panel for a few seconds. The *steady* panel follows; it is derived
from the machine's state alone, so it is also correct after a restart or a browser's reconnection.

Panels do not show the network's state, which makes no difference to a sale. A reader that is far behind says so in
place of READY.
"""

from typing import Final

from mesh.core.kinds import Operation, Role
from mesh.messages import _, adapt, capitalise, sentences, with_full_stop
from mesh.payments.entries.wristband_record import decode_record
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.number import wristband_number
from mesh.replication.backlog import Backlog
from mesh.values import replace
from reader.display import assistance, balance_text, payment_panels, payment_text, prompts
from reader.display.breakdown import break_down
from reader.display.correction_text import correction_prompt, correction_result
from reader.display.lines import (
    decline_text,
    is_served,
    notice_text,
    order_text,
    previous_order_text,
    products_of,
    remainder_notes,
)
from reader.display.notices import CONFIRM_SERVED, in_context, notice_style, operation_variant
from reader.display.panel_parts import Choice, Light, Panel, Sound, order_choices
from reader.messages import NOT_CHARGED, Situation
from reader.orders.intent import Basket, Intent, next_basket
from reader.orders.operations import BALANCE_SYNC, CREDIT, CREW_ALLOWANCE, PAYS_GUEST, SHOWS_NUMBER, TOP_UP_VOID
from reader.orders.order import CheckoutOrder
from reader.payments.abilities import ALL_ABILITIES, Abilities
from reader.payments.table import HANDLERS, payment_choices
from reader.tap.cancellation import is_started_refund
from reader.tap.events import Amber, Balance, CommandRejected, Green, OrderSettled, Red, Screen, TapNotice
from reader.tap.phases import (
    Acknowledging,
    Armed,
    AwaitingTerminal,
    ConfirmingCharge,
    ConfirmingServed,
    Idle,
    Phase,
    Unfinished,
)
from reader.tap.state import TapState, cancellation_notice, order_notice
from reader.tap.torn_credits import question_about
from reader.tap.venue_views import NO_CURRENCY
from reader.wristbands.authorisation import DeclineReason
from reader.wristbands.decline_text import override_command
from reader.wristbands.offline_limits import Doubt
from reader.wristbands.statement import MiniStatement

GREEN_S: Final = 4.0
RED_S: Final = 8.0
NOTICE_S: Final = 5.0
BALANCE_S: Final = 12.0
HELP_S: Final = 120.0
"""Long enough for staff and guest to go through disputed purchases."""
_ACCESS_CODE: Final = (_("Access code"), "code")
_SYNC_BALANCE: Final = (_("Sync balance"), "correct")


def transient_panel(
    screen: Screen, currency: Currency, abilities: Abilities = ALL_ABILITIES
) -> tuple[Panel, float] | None:
    """Return a screen's panel and its display time in seconds, or None if the steady panel covers it."""
    match screen:
        case Green():
            return _result(_green(screen, currency, abilities.cash_increment), screen.intent.order, currency)
        case OrderSettled():
            return _result(payment_panels.settled_panel(screen, currency), screen.order, currency)
        case Red(card=card, account=account) if offers := assistance.offers(card, account, currency):
            staff = assistance.sentence(card, account, currency)
            return Panel(Light.RED, _("NOT ACCEPTED"), "", _("You need a new wristband."), staff, offers=offers), HELP_S
        case Red():
            return _red(screen, currency, abilities), RED_S
        case Balance(card=card, account=account):
            table, staff = balance_text.table(account, currency), balance_text.sentence(card, account, currency)
            amount, staff = currency.format(screen.balance_minor), in_context(staff, None, abilities)
            offers = _balance_offers(account, abilities)
            panel = Panel(
                Light.PLAIN, _("BALANCE"), amount, _("This is your balance."), staff, offers=offers, table=table
            )
            return panel, BALANCE_S if table or offers else NOTICE_S
        case Amber(notice=TapNotice.TAKE_AWAY, operation=Operation() as operation) if not abilities.can_tap(operation):
            return None
        case Amber():
            return (_amber(screen, currency, abilities), NOTICE_S) if notice_style(screen.notice).title else None
        case CommandRejected():
            return rejection_panel(notice_text(screen, currency))


def _result(green: Panel, order: CheckoutOrder | None, currency: Currency) -> tuple[Panel, float]:
    panel = payment_panels.with_sync_warning(green, order, currency)
    return panel, GREEN_S if panel.light is Light.GREEN else BALANCE_S


def _balance_offers(account: MiniStatement, abilities: Abilities) -> tuple[tuple[str, str], ...]:
    if not account.signed_record:
        return ()
    if account.shortfall_minor and Role.TILL in abilities.roles:
        return _SYNC_BALANCE, _ACCESS_CODE
    return (_ACCESS_CODE,)


def rejection_panel(text: str) -> tuple[Panel, float]:
    return Panel(Light.PLAIN, _("NOTICE"), staff=with_full_stop(capitalise(text)), is_rejection=True), NOTICE_S


def refused_chip_panel(reason: str) -> tuple[Panel, float]:
    """Return the panel for a chip that could not be read. The order stays open."""
    return Panel(Light.RED, _("NOT ACCEPTED"), staff=sentences(with_full_stop(capitalise(reason)), NOT_CHARGED)), RED_S


def sound_for(screen: Screen) -> Sound | None:
    match screen:
        case Green() | OrderSettled():
            return Sound.PAID
        case Red():
            return Sound.DECLINED
        case Amber(notice=notice):
            return notice_style(notice).sound
        case CommandRejected() | Balance():
            return None


def decided_tap_id(screen: Screen) -> bytes:
    """Return the id of the tap or order whose result this screen shows, or empty bytes."""
    match screen:
        case Green(intent=intent):
            return intent.tap_id
        case OrderSettled(order=order):
            return order.nonce
        case Red(basket=basket) if basket is not None:
            return basket.tap_id
        case _:
            return b""


def steady_panel(
    state: TapState,
    currency: Currency,
    abilities: Abilities,
    obstacle: str | None = None,
    backlog: Backlog | None = None,
) -> Panel:
    """Return the panel for the current state.

    An `obstacle` is a reason to take no orders. A `backlog` is not: it only changes the wording of the idle panel.
    """
    if currency is NO_CURRENCY and obstacle is None:
        staff = _("Connect this reader to another device: it has no venue configuration yet.")
        return Panel(Light.AMBER, _("NOT READY"), "", _("This bar opens soon."), staff)
    if state.partial is not None and state.partial.order.is_settled:
        return payment_panels.unseen_sale_panel(state.partial.order, currency)
    phase = _resting_phase(state)
    new_orders = () if state.partial else order_choices(abilities)
    if panel := payment_panels.open_order_panel(phase, currency, abilities, new_orders, state.pending_payment):
        return _with_breakdown(panel, phase, currency)
    match phase:
        case Unfinished(intent=waiting) | Armed(basket=Basket(order=None) as waiting) if abilities.is_antenna_lost:
            amount, staff = _amount(waiting.amount_minor, currency), prompts.RECONNECT
            return Panel(Light.AMBER, _("NO NFC READER"), amount, _("One moment, please."), staff, (Choice.CANCEL,))
        case Idle():
            return _idle(state, currency, abilities, obstacle, backlog)
        case Armed():
            return _with_breakdown(_armed(phase, currency, abilities), phase, currency)
        case Unfinished(intent=intent) if intent == state.given_up:
            panel = _amber(order_notice(TapNotice.CANNOT_FOLLOW, intent), currency, abilities)
            return replace(panel, choices=(Choice.CANCEL,))
        case Unfinished(intent=intent):
            amount, choices = _amount(intent.amount_minor, currency), (Choice.CANCEL,)
            attendee = _("Please tap the same wristband again. You will not be charged twice.").vary(
                no_charge="Please tap your wristband again."
            )
            staff = _("Tap the SAME wristband again, or cancel. It will not be charged twice.").vary(
                no_charge="Tap the SAME wristband again, or cancel. It will not count twice."
            )
            for_guest, for_staff = (in_context(text, intent, abilities) for text in (attendee, staff))
            return Panel(Light.AMBER, _("TAP AGAIN"), amount, for_guest, for_staff, choices)
        case ConfirmingServed(intent=intent):
            return _confirm_served(intent, currency)
        case _:
            attendee = _("Keep your wristband on the reader.")
            return Panel(Light.PLAIN, _("HOLD STILL"), "", attendee)


def _with_breakdown(panel: Panel, phase: Phase, currency: Currency) -> Panel:
    match phase:
        case (
            Idle(unpaid=Basket() as basket)
            | Armed(basket=basket)
            | AwaitingTerminal(basket=basket)
            | ConfirmingCharge(basket=basket)
        ):
            parts = break_down(basket) if panel.amount == currency.format(basket.amount_minor) else []
            return replace(panel, breakdown=tuple((label, currency.format_plain(minor)) for label, minor in parts))
        case _:
            return panel


def _resting_phase(state: TapState) -> Phase:
    """Return the current phase or, while the green screen is being displayed, the phase that follows."""
    match state.phase:
        case Acknowledging(armed=None):
            return (
                Idle() if state.partial is None or state.partial.is_aborted else Idle(next_basket(state.partial.order))
            )
        case Acknowledging(armed=Basket() as armed):
            return Armed(armed, since_us=0)
        case phase:
            return phase


def _idle(
    state: TapState, currency: Currency, abilities: Abilities, obstacle: str | None, backlog: Backlog | None
) -> Panel:
    new_orders = () if state.partial else order_choices(abilities)
    if (top_up := state.open_question) is not None:
        amount, answers = currency.format(top_up.cash_minor or top_up.amount_minor), (Choice.SERVED, Choice.NOT_SERVED)
        request = _("Please tap your wristband again.")
        title = _("MONEY KEPT?") if top_up.credit is None else _("WRISTBAND KEPT?")
        choices = answers if state.unanswered_top_up else (*answers, *new_orders)
        return Panel(Light.AMBER, title, amount, request, question_about(top_up), choices)
    if state.cancelled_order is not None:
        panel = _amber(cancellation_notice(state.cancelled_order), currency, abilities)
        return replace(panel, choices=(Choice.SERVED,))
    green_now = state.phase.intent.tap_id if isinstance(state.phase, Acknowledging) else b""
    if unseen := [intent for intent in state.committed_intents if intent.tap_id != green_now]:
        return _paid_before_restart(unseen[-1], currency, (Choice.SERVED, *new_orders))
    if obstacle is not None:
        return Panel(Light.AMBER, _("CLOSED"), "", _("Please order at another bar."), obstacle)
    choices = new_orders if state.last_sale is None else (*new_orders, Choice.VOID, Choice.RECEIPT)
    if abilities.is_antenna_lost:
        remedy = _("Take other payments, and check the NFC reader's cable.")
        return Panel(
            Light.AMBER, _("NO NFC READER"), "", _("Wristbands cannot be used here right now."), remedy, choices
        )
    attendee = _("Tap your wristband to see your balance.") if abilities.has_antenna else ""
    if backlog is None:
        title, staff = _("READY"), ""
    elif backlog.is_stalled:
        title, staff = _("CATCHING UP"), _("You can sell. Earlier sales will load when the network is back.")
    else:
        title, staff = _("CATCHING UP"), _("You can sell. Earlier sales are still loading.")
    return Panel(Light.PLAIN, title, "", attendee, staff, choices)


def _armed(phase: Armed, currency: Currency, abilities: Abilities) -> Panel:
    basket, pays_guest = phase.basket, phase.basket.operation in PAYS_GUEST
    title = basket.info.waiting_title
    split, limit = prompts.split_prompt(basket, currency, abilities), prompts.over_limit(basket, abilities)
    attendee = split or _("Tap your wristband.")
    by_tap = basket.refund_method is None and abilities.can_tap(basket.operation) and not limit
    previous = previous_order_text(phase.previous, currency, is_replaced=True)
    if not by_tap and pays_guest:
        items = "" if basket.is_refund else products_of(basket)
        how = payment_panels.give_back_text(basket, currency, abilities)
        attendee, staff = _("You will get this amount back."), sentences(how, items, previous)
        if limit and not abilities.takes_cash:
            attendee = _("Please return your deposit at another bar, or at a till.")
    elif not by_tap and basket.is_refund:
        attendee, staff = _("Please repay the refunded deposit."), _("Collect this amount from the guest.")
    elif not by_tap:
        why = limit or prompts.cannot_charge(basket.operation, abilities)
        attendee, staff = _("Please pay."), sentences(why, products_of(basket), previous)
    elif basket.corrects is not None:
        staff = correction_prompt(basket, currency)
    elif basket.credit is not None:
        staff = sentences(basket.info.instruction, basket.note, previous)
    elif basket.served is not None:
        staff = _("Given so far: {count}. Tap the next wristband, or cancel to finish.").format(
            count=len(basket.served)
        )
    elif basket.info is CREDIT:
        staff = sentences(_("Credit without receipt: this adds to the balance."), previous)
    elif basket.card and basket.is_refund and not pays_guest:
        staff = _("Tap the guest's own wristband.")
    elif basket.info is BALANCE_SYNC:
        staff = basket.note or _("Tap the same wristband again to update its balance.")
    elif basket.card and basket.operation is Operation.VOID:
        staff = _("Tap the wristband that paid.") if basket.order else prompts.CANCELLATION
    elif basket.card:
        staff = _("Tap the same wristband as before.")
    elif method := prompts.top_up_method(basket, abilities):
        attendee, staff = _("Pay in cash, then tap your wristband."), sentences(method, previous)
    elif split and abilities.terms:
        cap = currency.format(abilities.terms.per_tap_cap_minor)
        staff = sentences(_("Split into taps of up to {cap}.").format(cap=cap), previous)
    else:
        staff = sentences(basket.note or products_of(basket), previous)
    staff = payment_panels.with_cash_text(staff, basket, currency)
    choices = (*payment_choices(basket, abilities), Choice.CANCEL)
    amount = _amount(basket.amount_minor, currency)
    return Panel(Light.PLAIN, title, amount, attendee, staff, choices, cash_minor=basket.cash_minor)


def _confirm_served(intent: Intent, currency: Currency) -> Panel:
    order, amount = order_text(intent, currency), currency.format(intent.amount_minor)
    about_cash = operation_variant(TapNotice.ASK_SERVED, intent.operation, order)
    about_goods = _("the {order} was charged earlier. Was the guest served?").format(order=order)
    title, staff = _("CASH HANDED OVER?") if about_cash else _("SERVED?"), capitalise(about_cash or about_goods)
    return Panel(Light.AMBER, title, amount, _("One moment, please."), staff, (Choice.SERVED, Choice.NOT_SERVED))


def _paid_before_restart(intent: Intent, currency: Currency, choices: tuple[str, ...]) -> Panel:
    order, amount = order_text(intent, currency), _amount(intent.amount_minor, currency)
    notice, is_void = TapNotice.PAID_BEFORE_RESTART, intent.info is TOP_UP_VOID
    if variant := operation_variant(notice, intent.operation, order, is_refund=intent.is_refund, is_void=is_void):
        variant = adapt(variant, Situation.FOR_TICKET) if intent.credit else variant
        staff = sentences(capitalise(variant), payment_text.cash_text(intent.cash_minor, currency))
        return Panel(Light.AMBER, _("ALREADY DONE"), amount, _("Already completed."), staff, choices)
    text = _("Serve the order, then {confirm}. The {order} was paid before the restart.")
    staff = capitalise(text.format(order=order, confirm=CONFIRM_SERVED))
    return Panel(Light.AMBER, _("PAID: SERVE"), amount, _("Already paid."), staff, choices)


def _green(screen: Green, currency: Currency, cash_increment: int) -> Panel:
    intent, operation = screen.intent, screen.intent.info
    title, staff, amount = operation.done_title, operation.instruction, intent.amount_minor
    if result := correction_result(screen, currency, cash_increment):
        title, staff = _("ALREADY DONE") if screen.already_paid else title, result
    elif screen.already_paid and is_served(intent):
        title = _("ALREADY PAID")
        staff = _("Serve it if you have not already. It was not charged twice.")
    elif screen.already_paid:
        title, staff = _("ALREADY DONE"), _("The earlier tap went through, and was not repeated.")
        if intent.operation is Operation.PAYOUT:
            staff = sentences(staff, _("Hand over the cash if you have not already."))
    elif intent.is_paid_by_card:
        staff = _("Paid by card: take no cash.")
    elif intent.order is not None and (is_served(intent) or payment_text.has_goods(intent.order)):
        staff = payment_text.serve_text(intent.order)
    if intent.cash_minor is not None and intent.operation is Operation.PAYOUT:
        amount = intent.cash_minor
    elif not result:
        staff = sentences(staff, payment_text.cash_text(intent.cash_minor, currency))
    if intent.order is not None and intent.order.payments and is_served(intent):
        staff = sentences(staff, _("Total paid: {amount}.").format(amount=currency.format(intent.order.total_minor)))
    elif intent.order is not None and intent.order.payments and intent.order.total_minor < 0:
        refunded = currency.format(-intent.order.total_minor)
        staff = sentences(staff, _("Total refunded: {amount}.").format(amount=refunded))
    if notes := remainder_notes(screen, currency):
        staff = sentences(staff, *notes)
    if intent.operation in SHOWS_NUMBER or operation is CREW_ALLOWANCE:
        staff = sentences(staff, _("Wristband {number}").format(number=wristband_number(intent.card)))
    attendee = _("Your balance: {amount}").format(amount=currency.format(screen.balance_minor))
    if screen.warning:  # Staff may have taken money for an order that was not carried out.
        return Panel(Light.AMBER, title, _amount(amount, currency), attendee, screen.warning)
    return Panel(Light.GREEN, title, _amount(amount, currency), attendee, staff)


def _red(screen: Red, currency: Currency, abilities: Abilities) -> Panel:
    basket, staff = screen.basket, decline_text(screen, abilities)
    attendee = in_context(screen.refusal.attendee, basket, abilities)
    title, amount = (_("DECLINED"), _amount(basket.amount_minor, currency)) if basket else (_("NOT ACCEPTED"), "")
    if staff == attendee and basket and basket.operation is Operation.SALE and not basket.is_refund:
        staff = sentences(_("Do not serve."), staff)
    is_barred = screen.refusal.reason is DeclineReason.NOT_THIS_DEVICES_ROLE
    if is_barred and basket and basket.order and not basket.is_paid_by_card:
        attendee = _("Your wristband was not changed. One moment, please.")
    if basket is None and screen.refusal.reason is DeclineReason.PAID_OUT:
        return Panel(Light.RED, title, amount, attendee, staff, offers=(_ACCESS_CODE,))
    if basket is not None and screen.refusal.cause is Doubt.UNAPPROVED:
        card = decode_record(basket.about).card if basket.about else screen.card
        prompt = override_command(basket.operation, card), _("Manager's PIN")
        return Panel(Light.RED, title, amount, attendee, staff, pin_prompt=prompt)
    balance = currency.format(screen.available_minor)
    offer = (_("Charge {balance} and split").format(balance=balance), f"part {balance}")
    return Panel(Light.RED, title, amount, attendee, staff, offers=(offer,) if screen.available_minor else ())


def _amber(screen: Amber, currency: Currency, abilities: Abilities) -> Panel:
    style = notice_style(screen.notice, screen.operation)
    amount = "" if screen.operation is None else _amount(payment_text.notice_amount_minor(screen), currency)
    payments = () if screen.order is None else screen.order.payments
    if screen.notice in {TapNotice.CANCELLED, TapNotice.PART_CREDITED} and payments:
        by_hand = [payment for payment in payments if not HANDLERS[payment.kind].uses_antenna]
        amount, style = (
            payment_text.payments_total_text(by_hand or payments, currency),
            replace(style, light=Light.AMBER),
        )
    title, attendee = (in_context(text, screen, abilities) for text in (style.title, style.attendee))
    if screen.notice is TapNotice.CANCELLED and screen.previous.unfinished is not None:
        attendee = _("If your balance has gone down, please ask at a till.")
    elif screen.notice is TapNotice.CANCELLED and (screen.is_paid_by_card or payments):
        is_refund = is_started_refund(screen.order)
        attendee = _("Please return this amount.") if is_refund else _("You will get this amount back.")
    return Panel(style.light, title, amount, attendee, capitalise(notice_text(screen, currency, abilities)))


def _amount(minor: int, currency: Currency) -> str:
    """Format an amount, leaving it blank for 0 (a payout or an empty new wristband)."""
    return currency.format(minor) if minor else ""
