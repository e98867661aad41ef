"""Routing of staff input to the register (drawer, receipts) or to the checkout (orders, payments)."""

from collections.abc import Callable
from contextlib import nullcontext
from functools import partial
from typing import Final

import trio

from mesh.core.kinds import Operation, Role
from mesh.errors import LocalError
from mesh.limits import SCREENS_REMEMBERED_MAX
from mesh.messages import _, message_of
from mesh.payments.entries.adjustment import CreditReason
from mesh.payments.running.device import Device
from mesh.payments.service.notice_text import author_name
from mesh.values import replace
from reader.display.notices import in_context
from reader.orders.intent import Basket
from reader.orders.pricing import at_current_prices, price_open_amount
from reader.payments.abilities import Abilities
from reader.payments.handler import Pay
from reader.payments.table import HANDLERS
from reader.register import access_codes
from reader.register.allowances import prepare_allowance
from reader.register.bar import own_names, sold_out_products
from reader.register.commands import Register
from reader.register.drawer import FloatNeeded, RegisterError, WrongPin
from reader.register.fiscal_deadline import CLOCK_WAS_WRONG, FiscalDeadline
from reader.register.last_top_up import build_correction, ends_with_top_up
from reader.register.old_rules import rules_obstacle
from reader.register.own_sales import scan_own_entries
from reader.register.ownership import MANAGERS_PIN
from reader.register.permissions import PinNeeded, is_order
from reader.register.quota import SalesQuota
from reader.register.reissue import is_account_command, parse_account_command, with_sync_warning
from reader.register.reply import RegisterReply
from reader.register.revocation import REVOKED, starts_payment
from reader.register.tickets import build_load
from reader.screen.command_parser import normalise_command, parse_command, parse_correction
from reader.screen.displays import LineDisplay
from reader.screen.float_prompt import FLOAT_THEN_COMMAND, require_float
from reader.screen.live import LiveScreen
from reader.screen.night_commands import NightCommands
from reader.screen.order_approval import (
    authorise_order,
    check_return_cap,
    may_give_away,
    refuse_second_refund,
    unfinished_giveaways,
)
from reader.screen.origin import CONSOLE, TYPED, Origin, is_on_tablet
from reader.screen.ticket_scans import COMMAND as TICKET
from reader.screen.ticket_scans import find_ticket, find_voucher, scanned_words
from reader.secret_input import safe_error
from reader.tap.commands import Barrier, Command, NewOrder, RefundOrder, VoidLastSale
from reader.tap.events import Cancel, InvalidCommand
from reader.tap.payment_flow import cash_due_minor, required_method
from reader.tap.phases import Armed, Idle
from reader.wristbands.limit_checks import OUTAGES

SAME_AGAIN: Final = "same"
STAFF_POLL_S: Final = 1.0


class StaffInput:
    def __init__(
        self,
        device: Device,
        register: Register,
        lines: LineDisplay,
        live: LiveScreen,
        checkout: trio.MemorySendChannel[Command],
        abilities: Callable[[], Abilities],
        fiscal: FiscalDeadline,
        night: NightCommands,
    ) -> None:
        self._device, self._register, self._lines, self._live = device, register, lines, live
        self._checkout, self._abilities = checkout, abilities
        self._fiscal, self._night = fiscal, night
        register.permissions.unfinished = lambda: unfinished_giveaways(live.machine)
        register.top_ups.is_at_counter = lines.is_at_counter
        register.cashiers.on_signed_out = self._cancel_abandoned_order
        self._quota = SalesQuota(device)
        self._last_orders: dict[str, str] = {}
        """By screen, the most recent last."""

    async def handle_line(self, line: str, origin: Origin = TYPED) -> None:
        """Execute one command. An invalid line or a refused order ends the armed one; a drawer command does not."""
        if answer := FLOAT_THEN_COMMAND.fullmatch(line):
            await self.handle_line(answer["float"], origin)
            if not self._abilities().has_open_drawer:
                return
            line = answer["command"]
        line, ticket = self._resolve_scan(line)
        try:
            command = await self._execute_or_parse(line, origin, ticket)
        except LocalError as error:
            reason = safe_error(message_of(error), line)
            if origin.screen == CONSOLE and is_order(normalise_command(line)) and await self._has_unpaid_order():
                await self._checkout.send(InvalidCommand(reason))  # Or the next tap would complete the earlier order.
                return
            self._lines.show_rejection(reason)
            self._live.show_rejection(reason, origin.screen, _prompt_for(error))
            return
        if isinstance(command, RegisterReply):
            self.show_reply(command, origin.screen)
            return
        self._live.payments.operator = origin.screen
        await self._checkout.send(command)
        if origin.screen != CONSOLE:
            await self._until_processed()

    def _resolve_scan(self, line: str) -> tuple[str, bytes | None]:
        """Return the command that a line stands for, and a ticket's hash. No error can then repeat a ticket's code."""
        views, is_paying = self._device.views, cash_due_minor(self._live.machine) is not None
        with views.changing:
            if (scan := scanned_words(views, line)) is None:
                return line, None
            ticket = find_ticket(views, scan)
            voucher = None if ticket else find_voucher(views, line, is_paying=is_paying)
        return f"voucher {voucher}" if voucher else TICKET, ticket

    async def _has_unpaid_order(self) -> bool:
        await self._until_processed()
        state = self._live.machine
        has_order = isinstance(state.phase, Armed) or (isinstance(state.phase, Idle) and state.phase.unpaid is not None)
        return has_order and state.partial is None

    async def _execute_or_parse(self, line: str, origin: Origin, ticket: bytes | None) -> RegisterReply | Command:
        """Return the reply to a register command, or a command for the checkout. Raise `LocalError` to refuse it."""
        if line == TICKET and Role.TILL not in self._abilities().roles and not self._device.views.tickets.is_used:
            raise RegisterError(_("this barcode is not a voucher"))
        await self._register.cashiers.sign_out_removed()
        admitted = await self._register.permissions.admit(normalise_command(line), origin.screen)
        line = line if admitted == normalise_command(line) else admitted  # Errors quote a line as it was typed.
        if normalise_command(line) == CLOCK_WAS_WRONG:
            return self._fiscal.clock_was_wrong()
        if normalise_command(line) in access_codes.COMMANDS:
            await self._until_processed()
            return access_codes.show_access_code(self._device, self._lines.just_shown)
        if normalise_command(line) == SAME_AGAIN:
            line = self._last_order(origin.screen)
        result = await self._run_register_command(normalise_command(line), origin.screen)
        if isinstance(result, RegisterReply):
            return result
        command = result or await self._parse(line, origin.screen, ticket)
        if isinstance(command, Pay) and command.method not in self._abilities().methods:
            await self._until_processed()  # It may complete a refund that was just entered.
        if self._device.is_revoked and starts_payment(command, self._live.machine):
            raise RegisterError(REVOKED)
        if isinstance(command, NewOrder | RefundOrder | VoidLastSale) and (closed := rules_obstacle(self._device)):
            raise RegisterError(closed)
        if origin.screen != CONSOLE:  # Programs that type orders cannot answer a question.
            command = require_float(command, self._live.machine.phase, self._abilities())
        if (obstacle := self._quota_obstacle(command) or self._obstacle(command)) is not None:
            raise RegisterError(obstacle)
        if isinstance(command, RefundOrder | VoidLastSale):
            refuse_second_refund(command, self._live.machine, self._device.cards, self._lines.currency)
        if may_give_away(command):
            command = await self._authorise(command, origin)
        if isinstance(command, NewOrder) and command.reason is CreditReason.CREW:
            command = await self._authorise_allowance(command, origin.screen)
        if isinstance(command, VoidLastSale):
            return replace(command, cashier=self._register.cashiers.at(origin.screen))
        return self._complete_order(command, line, origin) if isinstance(command, NewOrder) else command

    async def _authorise(self, command: Command, origin: Origin) -> Command:
        await self._until_processed()
        check_return_cap(command, origin.amends, self._device, self._live.machine)
        permissions = self._register.permissions
        if permissions.has_supervisors:
            command = authorise_order(command, origin, permissions, self._live.machine)
            permissions.save_shift_approval(origin.screen)
        return command

    async def _authorise_allowance(self, order: NewOrder, screen: str) -> NewOrder:
        text = _("Crew allowances of {amount} each") if order.is_queue else _("Crew allowance of {amount}")
        action = text.format(amount=self._lines.currency.format(order.amount_minor))
        supervisor = self._register.permissions.require_supervisor(screen, action)
        await prepare_allowance(self._device)
        return replace(order, supervisor=supervisor)

    def _complete_order(self, order: NewOrder, line: str, origin: Origin) -> NewOrder:
        cashier = self._register.cashiers.at(origin.screen)
        order = replace(order, order_id=origin.order_id, amends=origin.amends, cashier=cashier)
        if order.products is not None:
            others = [item for item in self._last_orders.items() if item[0] != origin.screen]
            self._last_orders = dict([*others, (origin.screen, at_current_prices(line))][-SCREENS_REMEMBERED_MAX:])
        elif order.operation is Operation.SALE and self._is_fiscal:
            prices = self._device.views.catalogue.current()
            order = replace(order, products=price_open_amount(order.amount_minor, prices))
        if order.operation is Operation.SALE and (urgent := self._fiscal.warning_at_sale()) is not None:
            self.show_reply(urgent, origin.screen)
        return order

    def _last_order(self, screen: str) -> str:
        """Return this screen's last order. A console that has none repeats the latest of any screen."""
        if screen in self._last_orders:
            return self._last_orders[screen]
        if screen == CONSOLE and self._last_orders:
            return next(reversed(self._last_orders.values()))
        raise RegisterError(_("there is no earlier order to repeat"))

    async def forget_tablet(self, tablet: int) -> None:
        """Sign a tablet's screens out, and drop their last orders."""
        is_gone = partial(is_on_tablet, tablet)
        self._last_orders = {screen: line for screen, line in self._last_orders.items() if not is_gone(screen)}
        await self._register.cashiers.forget_screens(is_gone)

    async def follow_staff_list(self) -> None:
        """Cancel the order of a cashier whom a new list has signed out. Run this as a background task."""
        while True:
            await trio.sleep(STAFF_POLL_S)
            if isinstance(self._live.machine.phase, Armed) and self._register.cashiers.find_removed():
                await self._cancel_abandoned_order()

    async def _cancel_abandoned_order(self) -> None:
        """Cancel an order for which nothing was paid, so that no passer-by completes it in an absent cashier's name."""
        state = self._live.machine
        if isinstance(state.phase, Armed) and state.partial is None:
            basket = state.phase.basket
            cashier = basket.cashier if basket.order is None else basket.order.content.cashier
            if cashier and cashier not in self._register.cashiers.signed_in:
                await self._checkout.send(Cancel())
                await self._until_processed()

    def show_reply(self, reply: RegisterReply, screen: str) -> None:
        """Show a reply on the console, and on the screen that asked for it."""
        self._lines.show_reply(reply)
        self._live.show_reply(reply, screen)

    async def _until_processed(self) -> None:
        """Wait until the checkout has processed all earlier commands."""
        reached = trio.Event()
        await self._checkout.send(Barrier(reached))
        await reached.wait()

    @property
    def _is_fiscal(self) -> bool:
        config = self._device.venue.document()
        return config is not None and config.fiscal is not None

    async def _run_register_command(self, line: str, screen: str) -> RegisterReply | RefundOrder | None:
        """Run a register command after all earlier commands, so that a report includes the sale just entered."""
        if not self._night.handles(line):
            return None
        await self._until_processed()
        return await self._night.execute(line, screen)

    async def _parse(self, line: str, screen: str, ticket: bytes | None) -> Command:
        device = self._device
        try:
            if line == TICKET:
                return await self._load_ticket(ticket)
            if (corrected_minor := parse_correction(line, self._lines.currency)) is not None:
                return await self._correct_top_up(corrected_minor)
            if is_account_command(normalise_command(line)):
                self._require_tap(Operation.REISSUE)  # First, because parsing may record a reimbursement.
            order = await self._parse_account_command(normalise_command(line), screen)
            order = order and with_sync_warning(order, device, trio.current_time())
            currency, prices = self._lines.currency, device.views.catalogue
            minute, names = self._register.clock.pricing_minute(), own_names(device)
            command = order or parse_command(
                line,
                currency,
                prices,
                minute,
                is_fiscal=self._is_fiscal,
                names=names,
                sold_out=sold_out_products(device),
            )
            if isinstance(command, NewOrder) and command.operation is not Operation.SALE:
                self._require_tap(command.operation)
                self._require_within_limits(command)
            if isinstance(command, VoidLastSale):
                await self._until_processed()  # A program may have only just typed the last sale.
            if isinstance(command, VoidLastSale) and await self._is_about_top_up():
                return await self._correct_top_up(0)
            if isinstance(command, VoidLastSale) and (sale := self._live.machine.last_sale):
                await self._register.issuer.require_own_sale(sale.nonce)
        except PinNeeded:
            raise
        except LocalError as error:
            if screen != CONSOLE and not is_order(normalise_command(line)):
                raise  # A mistyped share or banknote must not end the order that it is for.
            return InvalidCommand(safe_error(message_of(error), line))
        return command

    async def _parse_account_command(self, line: str, screen: str) -> NewOrder | None:
        if is_account_command(line):
            await self._until_processed()  # An order that was just entered ends the previous guest's turn.
        register, last = self._register, self._lines.last_seen
        try:
            async with register.cashiers.pin_attempt(screen) if "override" in line.split() else nullcontext():
                return await parse_account_command(
                    line,
                    self._device,
                    last,
                    register.sightings.of,
                    partial(register.permissions.authorise, screen),
                    has_left=self._lines.just_shown is not last,
                    is_offline=self._device.site.connection in OUTAGES,
                )
        except WrongPin as error:
            verb = f"{line.partition(' override')[0]} override"
            raise PinNeeded(message_of(error), verb, error.title or MANAGERS_PIN) from None

    async def _load_ticket(self, ticket: bytes | None) -> NewOrder:
        self._require_tap(Operation.TOP_UP)
        await self._until_processed()
        with self._device.views.changing:
            order = build_load(self._device, ticket, partial(author_name, self._device))
        self._require_within_limits(order)
        return order

    async def _correct_top_up(self, corrected_minor: int) -> NewOrder:
        self._require_tap(Operation.PAYOUT)
        await self._until_processed()
        order = await build_correction(self._device, corrected_minor, self._lines.currency)
        self._require_within_limits(order)
        return order

    async def _is_about_top_up(self) -> bool:
        """Return True if a bare `void` means the last top-up. At a reader, a sale that can be voided comes first."""
        if not (abilities := self._abilities()).can_tap(Operation.PAYOUT):
            return False
        state = self._live.machine
        if state.phase != Idle() or state.partial or (state.last_sale and Role.READER in abilities.roles):
            return False
        return await scan_own_entries(self._device, ends_with_top_up)

    def _require_tap(self, operation: Operation) -> None:
        """Refuse an order that only a tap completes if every tap would be declined, before staff take any money."""
        if closed := rules_obstacle(self._device):
            raise RegisterError(closed)
        if obstacle := self._abilities().tap_obstacle(operation):
            raise LocalError(_("{reason}. Nothing was changed").format(reason=obstacle))

    def _require_within_limits(self, order: NewOrder) -> None:
        basket = Basket(order.operation, order.amount_minor, b"", order.about, order.card, corrects=order.corrects)
        abilities = self._abilities()
        if obstacle := abilities.limit_obstacle(basket):
            raise LocalError(in_context(obstacle, basket, abilities))

    def _quota_obstacle(self, command: Command) -> str | None:
        match command:
            case NewOrder() | RefundOrder() | VoidLastSale():
                return self._quota.order_obstacle()
            case Pay(method=method) if not HANDLERS[method].uses_antenna:  # The tap machine checks taps.
                return self._quota.payment_obstacle()
            case _:
                return None

    def _obstacle(self, command: Command) -> str | None:
        """Return the precondition that the command lacks, as a message, or None."""
        match command:
            case NewOrder(operation=Operation.SALE) if (closed := self._fiscal.obstacle()) is not None:
                return closed
            case Pay(method=method):
                abilities, is_refund = self._abilities(), required_method(self._live.machine) is method
                return HANDLERS[method].obstacle(abilities.for_refund() if is_refund else abilities) or None
            case _:
                return None


def _prompt_for(error: LocalError) -> tuple[str, str] | None:
    """Return the verb and the title of the input that a page asks for after this refusal."""
    if isinstance(error, PinNeeded):
        return error.verb, error.title
    return ("float", "") if isinstance(error, FloatNeeded) else None
