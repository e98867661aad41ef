"""Register commands: cashier sign-in, cash drawer, reports, receipts and refunds by receipt number.

::

    sign in 4711      sign out
    float 100         put in 20      take out 50 ice      report      count 82.50
    receipt           receipt 412    print                print 412
    receipt topup     print topup
    print report      print z        print z 3
    back 412          back 412 fries, 2 beer
    clock             clock 2026-07-04 21:30

`back` produces a refund order for the checkout. The other commands leave an armed order alone.

A register that took over another's name has its own receipt series, as in `2-412`. Its `back` needs the whole
identifier, so that a receipt of its predecessor cannot refund one of its sales.
"""

import re
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import Final

from mesh.errors import LocalError
from mesh.limits import TILL_NOTE_CHARS_MAX, TOTAL_MINOR_MAX
from mesh.messages import _
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import NONCE_BYTES
from mesh.payments.entries.staff import NO_CASHIER
from mesh.payments.entries.till import TillAction
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device
from mesh.payments.views.config.automerge_document import FiscalCountry
from mesh.payments.views.config.bars import Bar
from mesh.shell.system.output import Json
from reader.display.panel_parts import Light, Panel
from reader.display.translation import ENGLISH, Translator
from reader.payments.cash import NO_CASH
from reader.register.bar import own_methods
from reader.register.cashiers import Cashiers
from reader.register.clock import RegisterClock
from reader.register.drawer import Drawer, RegisterError
from reader.register.escpos import PAPER_COLUMNS
from reader.register.own_sales import RecordedSale, read_history, scan_own_entries
from reader.register.permissions import Permissions
from reader.register.print_queue import PrintQueue
from reader.register.receipt import CONSOLE_COLUMNS, Translate
from reader.register.receipt_issuer import NOT_FOUND, ReceiptIssuer
from reader.register.refund_selection import RefundRequest, build_refund
from reader.register.reply import SHEET_S, TAKE_A_PHOTO, RegisterReply, notice_reply
from reader.register.reports import RegisterReports
from reader.register.sightings import Sightings
from reader.register.state import CONSOLE
from reader.register.top_up_receipt import TopUpReceipts
from reader.secret_input import without_codes
from reader.tap.commands import RefundOrder

_REGISTER_COMMAND: Final = re.compile(
    r"(sign ?(in|out)|float|put in|take out|count|report|receipt|print|back|clock)( |$)"
)
_AMOUNT_AND_NOTE: Final = re.compile(r"(\S+)(?:\s+(.*))?")
_PRINT_REPORT: Final = re.compile(r"print (?:x|report|x[ -]?report|(?P<z>z|z[ -]?report) ?(?P<number>\d{1,20})?)")
_RECEIPT_ID: Final = re.compile(r"(?:(?P<series>\d{1,20})-)?(?P<number>\d{1,20})")


type RegisterResult = RegisterReply | RefundOrder


class Register:
    def __init__(
        self, device: Device, drawer: Drawer, currency: Callable[[], Currency], print_queue: PrintQueue | None
    ) -> None:
        self._device, self.drawer, self.currency, self._print_queue = device, drawer, currency, print_queue
        self.issuer = ReceiptIssuer(device, currency, print_queue)
        self._reports = RegisterReports(device, drawer, currency, print_queue)
        self._translator = ENGLISH
        self.top_ups = TopUpReceipts(device, currency, print_queue)
        self.sightings, self.clock = Sightings(device), RegisterClock(device)
        self.cashiers = Cashiers(device, drawer)
        self.permissions = Permissions(device, self.cashiers)
        self.before_float: Callable[[], Awaitable[object]] | None = None
        """Called once a float has been accepted, and before it is recorded."""

    def set_translator(self, translator: Translator) -> None:
        """Set the language of displayed and printed receipts and reports. Standard output stays English."""
        self._translator, self._reports.translate = translator, translator.translate

    async def receipt_language(self) -> Translate:
        """Return the translation for a guest's receipt, which is French under French fiscal rules."""
        config = self._device.venue.document()
        if config is None or config.fiscal is not FiscalCountry.FR:
            return self._translator.translate
        return (await self._device.surroundings.in_thread(self._translator.in_french)).translate

    def bar(self) -> Bar | None:
        return self._device.venue.bars().of(self._device.certificate.name, self._device.bar)

    def payment_methods(self) -> frozenset[PaymentMethod]:
        """Return the methods that this register's bar takes."""
        return own_methods(self._device)

    async def end_shift(self, cashier: int = NO_CASHIER, screen: str = CONSOLE) -> RegisterReply | None:
        """Sign the Z report of a shift without cash. None if it is empty, needs a count or has an unfinished order."""
        await self.drawer.follow_history()
        try:
            return await self._reports.close_day(None, cashier, screen)
        except LocalError:  # The night closes regardless, and the next Z report covers this shift.
            return None

    def handles(self, line: str) -> bool:
        return _REGISTER_COMMAND.match(line) is not None

    async def execute(self, line: str, screen: str = CONSOLE) -> RegisterResult | None:
        """Execute a line that `permissions` has admitted, or return None if it is not a register command.

        Raise `LocalError`, with nothing changed, if the command fails.
        """
        await self.drawer.follow_history()
        self._check_cash_command(line.partition(" ")[0])
        match line.split():
            case ["sign", "in", *pin] | ["signin", *pin]:
                cashier = await self.cashiers.sign_in(screen, "".join(pin))
                text = _("{name} is signed in.").format(name=cashier.name)
                return notice_reply("signed_in", _("SIGNED IN"), text, cashier=cashier.number, name=cashier.name)
            case ["sign", "out"] | ["signout"]:
                await self.cashiers.sign_out(screen)
                return notice_reply("signed_in", _("SIGNED OUT"), _("Nobody is signed in here."), cashier=0, name="")
            case ["clock", *words]:
                return await self.clock.execute(" ".join(words), partial(self.permissions.require_supervisor, screen))
            case ["float", amount, "then"]:  # It must not change the night of the order that asked for it.
                return await self._open_drawer(amount, screen, None)
            case ["float", *words]:
                return await self._open_drawer(" ".join(words), screen, self.before_float)
            case ["put", "in", *rest]:
                return await self._move_cash(TillAction.PUT_IN, "put in 20", rest, screen)
            case ["take", "out", *rest]:
                return await self._move_cash(TillAction.TAKE_OUT, "take out 50 ice", rest, screen)
            case ["count", *words]:
                minor = self._amount(" ".join(words), "count 82.50")
                return await self._reports.close_day(minor, self.cashiers.at(screen), screen)
            case _:
                return await self._look_up(line, screen)

    async def _open_drawer(
        self, amount: str, screen: str, before: Callable[[], Awaitable[object]] | None
    ) -> RegisterReply:
        minor = self._amount(amount, "float 100")
        await self.drawer.open(minor, self.cashiers.at(screen), before)
        self._kick_drawer()
        text = _("Opening float: {amount}.").format(amount=self._money(minor))
        return notice_reply("drawer", _("DRAWER OPEN"), text, float_minor=minor)

    def _check_cash_command(self, verb: str) -> None:
        """Refuse cash at a bar that takes none. A drawer that is still open can be emptied and counted."""
        is_cash = verb in {"float", "put"} or (verb in {"take", "count"} and not self.drawer.state.is_open)
        if is_cash and PaymentMethod.CASH not in self.payment_methods():
            raise RegisterError(_("{reason}. Nothing was changed").format(reason=NO_CASH))

    async def _look_up(self, line: str, screen: str) -> RegisterResult | None:
        """Execute a command about reports or earlier sales."""
        match line.split():
            case ["report"]:
                return await self._reports.show_open_day()
            case ["print", *_words] if report := _PRINT_REPORT.fullmatch(line):
                return await self._print_report(report, screen)
            case ["receipt" | "print" as verb, *typed] if "".join(typed) in {"topup", "top-up"} or (
                not typed and await self.top_ups.has_only_top_ups()
            ):
                if not typed:
                    await self.top_ups.check_same_guest()
                return await self.top_ups.issue(screen, await self.receipt_language(), prints=verb == "print")
            case ["receipt" | "print" as verb, *typed] if not typed or _RECEIPT_ID.fullmatch(typed[0]):
                number = self._receipt_number(typed[0], needs_series=False) if typed else 0
                return await self._receipt(number, screen, prints=verb == "print")
            case ["back", receipt_id, *rest] if _RECEIPT_ID.fullmatch(receipt_id):
                number = self._receipt_number(receipt_id, needs_series=True)
                return await self._refund(number, " ".join(rest), self.cashiers.at(screen))
            case _:
                return None

    async def _move_cash(self, action: TillAction, example: str, rest: Sequence[str], screen: str) -> RegisterReply:
        match = _AMOUNT_AND_NOTE.fullmatch(" ".join(rest))
        amount, note = match.groups("") if match else ("", "")
        minor, note = self._amount(amount, example), without_codes(note)
        if not minor:
            raise RegisterError(
                _("enter an amount above zero, like {example}. Nothing was changed").format(example=repr(example))
            )
        authorise = partial(self.permissions.authorise, screen)
        await self.drawer.move(action, minor, note[:TILL_NOTE_CHARS_MAX], authorise)
        self._kick_drawer()
        if action is TillAction.PUT_IN:
            title, text = _("CASH IN"), _("{amount} added to the drawer.")
        else:
            title, text = _("CASH OUT"), _("{amount} removed from the drawer.")
        return notice_reply("drawer", title, text.format(amount=self._money(minor)), amount_minor=minor, note=note)

    def _kick_drawer(self) -> None:
        if self._print_queue is not None:
            self._print_queue.open_drawer()

    def _amount(self, typed: str, example: str) -> int:
        if not typed:
            raise RegisterError(_("enter an amount, like {example}. Nothing was changed").format(example=repr(example)))
        return self.currency().parse(typed, maximum_minor=TOTAL_MINOR_MAX)

    def _money(self, minor: int) -> str:
        return self.currency().format(minor)

    async def _print_report(self, command: re.Match[str], screen: str) -> RegisterReply:
        if not command["z"]:
            return await self._reports.print_open_day(screen)
        return await self._reports.print_closed_day(int(command["number"]) if command["number"] else None, screen)

    def _receipt_number(self, receipt_id: str, *, needs_series: bool) -> int:
        """Return the number within this register's series, or raise if the identifier belongs to another."""
        match, own_series = _RECEIPT_ID.fullmatch(receipt_id), self._device.certificate.receipt_series
        assert match is not None, "the caller has matched it"
        if int(match["series"] or (1 if needs_series else own_series)) != own_series:
            text = _(
                "receipt {number} is from another register: receipts from this one look like {example}. Nothing was "
                "changed"
            )
            raise RegisterError(text.format(number=receipt_id, example=self._device.certificate.receipt_id(412)))
        return int(match["number"])

    async def find_receipt(self, receipt_id: str) -> RecordedSale:
        """Return the sale that staff may go on to refund, so the series is required. Raises `RegisterError`."""
        number = self._receipt_number(receipt_id, needs_series=True) if _RECEIPT_ID.fullmatch(receipt_id) else 0
        if not number:  # It would stand for the latest sale.
            raise RegisterError(NOT_FOUND.format(number=receipt_id))
        return await self.issuer.find_sale(number)

    async def _receipt(self, number: int, screen: str, *, prints: bool) -> RegisterReply:
        recorded = await self.issuer.find_sale(number)
        english, translated = await self.issuer.build(recorded, str, await self.receipt_language())
        status = ""
        if prints:
            copy = self.issuer.print(recorded, translated, self.cashiers.at(screen))
            english, translated, status = english.as_copy(copy), translated.as_copy(copy), _("Printing.")
        receipt_id = self._device.certificate.receipt_id(english.number)
        title = _("RECEIPT {number}").format(number=receipt_id)
        panel = Panel(Light.PLAIN, title, staff=status or TAKE_A_PHOTO, receipt=translated.text(PAPER_COLUMNS))
        text = english.text(CONSOLE_COLUMNS) + (f"\n{status}" if status else "")
        fields: dict[str, Json] = {
            "receipt": english.number,
            "receipt_id": receipt_id,
            "text": english.text(CONSOLE_COLUMNS),
        }
        return RegisterReply("receipt", text, panel, SHEET_S, fields)

    async def _refund(self, number: int, selection: str, cashier: int) -> RefundOrder:
        version = self._device.history.version
        sale, runtime = (await self.issuer.find_refundable(number)).sale, self._device.surroundings
        history = await scan_own_entries(self._device, partial(read_history, sale))
        receipt_id, nonce = self._device.certificate.receipt_id(sale.number), runtime.random_bytes(NONCE_BYTES)
        has_allowances = self._device.views.has_allowances()
        request = RefundRequest(
            receipt_id, selection, nonce, cashier, runtime.unix_ms(), self.currency(), has_allowances
        )
        return RefundOrder(build_refund(history, request, partial(self.issuer.product_name, sale)), version)
