"""Register commands: cashier sign-in, cash drawer, reports, receipts and refunds by receipt number.

::

    sign in 4711      sign out
    float 100         put in 20      take out 50 ice      report      count 82.50
    receipt           receipt 412    print                print 412
    back 412          back 412 fries, 2 beer

`back` produces a refund order for the checkout. The other commands leave an armed order alone.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from functools import partial
from typing import Final, TypeAlias

from mesh.core.currency import Currency
from mesh.core.entry import Entry
from mesh.entries.sale import NONCE_BYTES, LineKind, OrderLine, SaleBody
from mesh.entries.till import TillAction
from mesh.limits import TILL_NOTE_CHARS_MAX
from mesh.messages import _
from mesh.shell.devices.device import Device
from mesh.shell.system.output import Json
from mesh.views.register import z_report
from mesh.views.register.day import BusinessDay
from mesh.web.qr import qr_svg
from reader.display.panel_parts import Light, Panel
from reader.orders.local_time import format_local_time
from reader.orders.order import CheckoutOrder
from reader.payments.refunds import plan_refund, splits_token
from reader.payments.table import HANDLERS_BY_COMMAND
from reader.register.drawer import Drawer, RegisterError
from reader.register.escpos import encode_receipt
from reader.register.print_queue import PrintQueue
from reader.register.receipt import CustomerReceipt, ReceiptHeading, Translate, build_receipt
from reader.tap.commands import RefundOrder

REGISTER_HELP: Final = (
    "order 2 beer, 1 cup back, same, "
    + ", ".join(handler.example or handler.command for handler in HANDLERS_BY_COMMAND.values()),
    "sign in 4711, float 100.00, put in 20, take out 50 safe, report, count 82.50",
    "receipt, print 412, back 412 fries",
)
SHEET_S: Final = 60.0
"""Display time of a report or a receipt's QR code."""
REPLY_S: Final = 5.0
_COLUMNS: Final = 42
_REGISTER_COMMAND: Final = re.compile(r"(sign ?(in|out)|float|put in|take out|count|report|receipt|print|back)( |$)")
_AMOUNT_AND_NOTE: Final = re.compile(r"(\S+)(?:\s+(.*))?")
_QUANTITY_AND_NAME: Final = re.compile(r"(?:([0-9]{1,3})\s+)?(.+)")


@dataclass(frozen=True, slots=True)
class RegisterReply:
    """A command's result as a JSON event (`event`, `fields`), as console `text` and as a panel."""

    event: str
    text: str
    panel: Panel
    seconds: float = REPLY_S
    fields: dict[str, Json] = field(default_factory=dict)


RegisterResult: TypeAlias = RegisterReply | RefundOrder


class Register:
    def __init__(
        self, device: Device, drawer: Drawer, currency: Callable[[], Currency], print_queue: PrintQueue | None
    ) -> None:
        self._device, self.drawer, self._currency, self._print_queue = device, drawer, currency, print_queue
        self.translate: Translate = str
        """Translation for displayed and printed receipts and reports. Standard output stays English."""

    @property
    def cashier(self) -> int:
        return self.drawer.state.cashier

    @property
    def cashier_name(self) -> str:
        """The signed-in cashier's name, or empty."""
        staff = self._device.views.staff.current()
        return "" if staff is None else staff.name_of(self.cashier)

    @property
    def needs_sign_in(self) -> bool:
        """True if the venue has a staff list and nobody on it is signed in."""
        return self._device.views.staff.current() is not None and not self.cashier_name

    def handles(self, line: str) -> bool:
        return _REGISTER_COMMAND.match(line) is not None

    async def execute(self, line: str) -> RegisterResult | None:
        """Execute a normalised line, or return None if it is not a register command.

        Raise `LocalError`, with nothing changed, if the command fails.
        """
        match line.split():
            case ["sign", "in", *pin] | ["signin", *pin]:
                return await self._sign_in("".join(pin))
            case ["sign", "out"] | ["signout"]:
                await self.drawer.sign_in(0)
                return _reply("signed_in", _("SIGNED OUT"), _("Nobody sells here now."), cashier=0, name="")
            case ["float", *amount]:
                minor = self._amount(" ".join(amount), "float 100")
                await self.drawer.open(minor)
                self._kick_drawer()
                text = _("{amount} is in the drawer.").format(amount=self._money(minor))
                return _reply("drawer", _("DRAWER OPEN"), text, float_minor=minor)
            case ["put", "in", *rest]:
                return await self._move_cash(TillAction.PUT_IN, "put in 20", rest)
            case ["take", "out", *rest]:
                return await self._move_cash(TillAction.TAKE_OUT, "take out 50 ice", rest)
            case ["count", *amount]:
                return self._report(await self.drawer.close(self._amount(" ".join(amount), "count 82.50")))
            case ["report"]:
                return self._report(await self.drawer.day())
            case ["receipt" | "print" as verb, *number] if not number or number[0].isdecimal():
                return await self._receipt(int(number[0]) if number else 0, prints=verb == "print")
            case ["back", number, *rest] if number.isdecimal():
                return await self._refund(int(number), " ".join(rest))
            case _:
                return None

    async def _sign_in(self, pin: str) -> RegisterReply:
        staff = self._device.views.staff.current()
        if staff is None:
            raise RegisterError(
                _("the venue has no staff list: see 'tapmesh staff --help'. You can sell without signing in")
            )
        cashier = await self._device.surroundings.in_thread(partial(staff.with_pin, pin))
        if cashier is None:
            raise RegisterError(_("nobody has this PIN: type it again, or ask who made the list"))
        await self.drawer.sign_in(cashier.number)
        text = _("{name} sells here now.").format(name=cashier.name)
        return _reply("signed_in", _("HELLO"), text, cashier=cashier.number, name=cashier.name)

    async def _move_cash(self, action: TillAction, example: str, rest: Sequence[str]) -> RegisterReply:
        match = _AMOUNT_AND_NOTE.fullmatch(" ".join(rest))
        minor, note = self._amount(match[1] if match else "", example), (match[2] or "") if match else ""
        if not minor:
            raise RegisterError(_("type how much, like {example}. Nothing was changed").format(example=repr(example)))
        await self.drawer.move(action, minor, note[:TILL_NOTE_CHARS_MAX])
        self._kick_drawer()
        if action is TillAction.PUT_IN:
            title, text = _("PUT IN"), _("{amount} put into the drawer.")
        else:
            title, text = _("TAKEN OUT"), _("{amount} taken out of the drawer.")
        return _reply("drawer", title, text.format(amount=self._money(minor)), amount_minor=minor, note=note)

    def _kick_drawer(self) -> None:
        if self._print_queue is not None:
            self._print_queue.open_drawer()

    def _amount(self, typed: str, example: str) -> int:
        if not typed:
            raise RegisterError(
                _("type the amount too, like {example}. Nothing was changed").format(example=repr(example))
            )
        return self._currency().parse(typed)

    def _money(self, minor: int) -> str:
        return self._currency().format(minor)

    def _report(self, day: BusinessDay) -> RegisterReply:
        staff = self._device.views.staff.current()
        heading = z_report.ReportHeading(
            self._device.certificate.name,
            format_local_time,
            lambda number: "" if staff is None else staff.name_of(number),
        )
        text, translated = (
            "\n".join(z_report.z_report_lines(day, heading, self._currency(), translate))
            for translate in (str, self.translate)
        )
        is_closed = day.drawer.counted_minor is not None
        panel = Panel(Light.PLAIN, f"Z {day.z}" if is_closed else _("REPORT"), sheet=translated)
        return RegisterReply("report", text, panel, SHEET_S, {**z_report.z_report_fields(day, heading)})

    async def _receipt(self, number: int, *, prints: bool) -> RegisterReply:
        entry, sale = await self._find_sale(number)
        corrected = await self.drawer.sale_by_nonce(sale.about) if sale.about else None
        corrects = 0 if corrected is None else corrected.number
        english, translated = (
            self._receipt_of(entry, sale, corrects, translate) for translate in (str, self.translate)
        )
        status = ""
        if prints:
            if self._print_queue is None:
                raise RegisterError(_("no printer is set up here: the guest can take the receipt from the screen"))
            self._print_queue.print(encode_receipt(translated))
            status = _("It is being printed.")
        code = qr_svg(translated.qr_text(), error="l")
        title = _("RECEIPT {number}").format(number=sale.number)
        panel = Panel(Light.PLAIN, title, "", _("Scan it to take it with you."), status, qr=code)
        text = english.text(_COLUMNS) + (f"\n{status}" if status else "")
        return RegisterReply("receipt", text, panel, SHEET_S, {"receipt": sale.number, "text": english.text(_COLUMNS)})

    def _receipt_of(self, entry: Entry, sale: SaleBody, corrects: int, translate: Translate) -> CustomerReceipt:
        document, register = self._device.venue.document(), self._device.certificate.name
        # A stall's venue and register have the same name, which is printed once.
        seller = "" if document is None or document.name == register else document.name
        if self._device.identity.root.is_test:
            seller = translate(_("TEST EVENT")) + f" {seller}"  # It must not pass for proof of purchase.
        heading = ReceiptHeading(seller, register, format_local_time(entry.time_ms), entry.id)
        return build_receipt(sale, heading, partial(self._name_of, sale), self._currency(), corrects, translate)

    def _name_of(self, sale: SaleBody, line: OrderLine) -> str:
        """Return the product's name in the sale's own price list; empty for a typed amount."""
        catalogue = self._device.views.catalogue.named(sale.order.catalogue.hex()) if sale.order.catalogue else None
        product = None if catalogue is None else catalogue.product(line.product)
        return "" if product is None else product.name

    async def _find_sale(self, number: int) -> tuple[Entry, SaleBody]:
        found = await self.drawer.sale(number)
        if found is None and number:
            raise RegisterError(
                _("receipt {number} is not one of this register's. Nothing was changed").format(number=number)
            )
        if found is None:
            raise RegisterError(_("nothing was sold here yet. Nothing was changed"))
        return found

    async def _refund(self, number: int, selection: str) -> RefundOrder:
        """Build the refund of the selected lines of a receipt, or of all that is not refunded yet."""
        _entry, sale = await self._find_sale(number)
        if sale.about:
            raise RegisterError(
                _("receipt {number} gave money back itself: say the number of the sale. Nothing was changed").format(
                    number=number
                )
            )
        payments, refunded = await self.drawer.refundable(sale)
        remaining = [
            (line, line.quantity - refunded[line.kind, line.product, line.unit_minor]) for line in sale.order.lines
        ]
        remaining = [(line, quantity) for line, quantity in remaining if quantity]
        if not remaining:
            raise RegisterError(
                _("all of receipt {number} was given back already. Nothing was changed").format(number=number)
            )
        chosen = (
            self._select_lines(sale, remaining, selection) if selection else [(*item, item[1]) for item in remaining]
        )
        summary = ", ".join(f"{quantity} {self._line_name(sale, line)}" for line, _available, quantity in chosen)
        nonce = self._device.surroundings.random_bytes(NONCE_BYTES)
        original = CheckoutOrder(sale.nonce, sale.order, payments=payments)
        refund = plan_refund(original, nonce, [_prorate(*item) for item in chosen], summary)
        if splits_token(refund, original):
            raise RegisterError(
                _(
                    "a voucher paid for that, and goes back whole: type 'back {number}', and ring up again what is "
                    "kept. Nothing was changed"
                ).format(number=number)
            )
        return RefundOrder(refund)

    def _select_lines(
        self, sale: SaleBody, remaining: Sequence[tuple[OrderLine, int]], selection: str
    ) -> list[tuple[OrderLine, int, int]]:
        """Parse "fries, 2 beer" into triples of line, refundable quantity and requested quantity."""
        selected = []
        for part in filter(None, (item.strip() for item in selection.split(","))):
            match = _QUANTITY_AND_NAME.fullmatch(part)
            assert match is not None, "the pattern matches any non-empty text"
            matches = [item for item in remaining if self._matches_line(match[2], sale, item[0])]
            if len(matches) != 1:
                raise RegisterError(
                    _("{name} is not one line of receipt {number}. Nothing was changed").format(
                        name=repr(match[2]), number=sale.number
                    )
                )
            ((line, available),) = matches
            wanted = int(match[1] or available)
            if not 0 < wanted <= available:
                raise RegisterError(
                    _("receipt {number} has {available} of {name} left. Nothing was changed").format(
                        number=sale.number, available=available, name=repr(match[2])
                    )
                )
            selected.append((line, available, wanted))
        return selected

    def _matches_line(self, text: str, sale: SaleBody, line: OrderLine) -> bool:
        """Match by part of the name, or by `#17` for product 17 without its deposit."""
        if text.startswith("#"):
            return line.kind is LineKind.GOODS and text == f"#{line.product}"
        return text.casefold() in self._line_name(sale, line).casefold()

    def _line_name(self, sale: SaleBody, line: OrderLine) -> str:
        return self._name_of(sale, line) or "amount"


def _prorate(line: OrderLine, available: int, wanted: int) -> OrderLine:
    """Return the share of a line for `wanted` of its `available` units. Successive shares sum exactly to the line."""

    def share(amount: int) -> int:
        return amount * available // line.quantity - amount * (available - wanted) // line.quantity

    net = None if line.net_minor is None else share(line.net_minor)
    gross, discount = share(line.gross_minor), share(line.discount_minor)
    return replace(line, quantity=wanted, discount_minor=discount, gross_minor=gross, net_minor=net)


def minute_now() -> int:
    """Return the minute of the day in this machine's time zone."""
    now = datetime.now(UTC).astimezone()
    return now.hour * 60 + now.minute


def _reply(event: str, title: str, text: str, **fields: Json) -> RegisterReply:
    return RegisterReply(event, text, Panel(Light.PLAIN, title, staff=text), fields=fields)
