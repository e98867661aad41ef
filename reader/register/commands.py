"""What a register does besides taps: who sells, its drawer, reports, receipts, and giving back what was sold before.

::

    sign in 4711      sign out
    float 100         put in 20      take out 50 ice      report      count 82.50
    receipt           receipt 412    print                print 412
    back 412          back 412 fries, 2 beer

None of these ends an order that waits. What they come to is shown like everything else (reader.screen).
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
from mesh.entries.sale import NONCE_BYTES, LineKind, OrderLine, PaymentMethod, SaleBody
from mesh.entries.till import TillAction
from mesh.limits import TILL_NOTE_CHARS_MAX
from mesh.shell.devices.device import Device
from mesh.shell.system.output import Json
from mesh.views.register import z_report
from mesh.views.register.day import BusinessDay
from mesh.web.qr import qr_svg
from reader.display.panel_parts import Light, Panel
from reader.orders.local_time import format_local_time
from reader.orders.order import CheckoutOrder
from reader.register.drawer import Drawer, RegisterError
from reader.register.escpos import encode_receipt
from reader.register.print_queue import PrintQueue
from reader.register.receipt import CustomerReceipt, ReceiptHeading, Say, build_receipt
from reader.tap.commands import RefundOrder

REGISTER_HELP: Final = (
    "order 2 beer, 1 cup back, same, cash 20.00, card, part 8.00, voucher 6500-0482-9301-6529-5926",
    "sign in 4711, float 100.00, put in 20, take out 50 safe, report, count 82.50",
    "receipt, print 412, back 412 fries",
)
"""How these and the payments are typed."""
SHEET_S: Final = 60.0
"""A report, or a receipt that the guest takes with a phone."""
REPLY_S: Final = 5.0
_COLUMNS: Final = 42
_KNOWN: Final = re.compile(r"(sign ?(in|out)|float|put in|take out|count|report|receipt|print|back)( |$)")
_AMOUNT: Final = re.compile(r"(\S+)(?:\s+(.*))?")
_SOME: Final = re.compile(r"(?:([0-9]{1,3})\s+)?(.+)")


@dataclass(frozen=True, slots=True)
class RegisterReply:
    """What it came to: for standard output, for programs, and for a screen."""

    event: str
    text: str
    panel: Panel
    seconds: float = REPLY_S
    fields: dict[str, Json] = field(default_factory=dict)


RegisterResult: TypeAlias = RegisterReply | RefundOrder


class Register:
    """One device's, over its drawer."""

    def __init__(
        self, device: Device, drawer: Drawer, currency: Callable[[], Currency], printing: PrintQueue | None
    ) -> None:
        self._device, self.drawer, self._currency, self._printing = device, drawer, currency, printing
        self.translate: Say = str
        """Translates what guests and staff get to see; standard output stays English."""

    @property
    def cashier(self) -> int:
        return self.drawer.state.cashier

    @property
    def cashier_name(self) -> str:
        """Who sells; empty for nobody."""
        staff = self._device.views.staff.current()
        return "" if staff is None else staff.name_of(self.cashier)

    @property
    def needs_sign_in(self) -> bool:
        """Whether this venue knows who sells, and nobody has said so here."""
        return self._device.views.staff.current() is not None and not self.cashier_name

    def handles(self, line: str) -> bool:
        """Whether :meth:`execute` has an answer to this line."""
        return _KNOWN.match(line) is not None

    async def execute(self, line: str) -> RegisterResult | None:
        """Carry out one line as :func:`reader.screen.command_parser.normalise_command` gives it; None where it is none
        of these.

        Raises `LocalError` where it cannot be done; then nothing was changed.
        """
        match line.split():
            case ["sign", "in", *pin] | ["signin", *pin]:
                return await self._sign_in("".join(pin))
            case ["sign", "out"] | ["signout"]:
                await self.drawer.sign_in(0)
                return _reply("signed_in", "SIGNED OUT", "Nobody sells here now.", cashier=0, name="")
            case ["float", *amount]:
                minor = self._amount(" ".join(amount), "float 100")
                await self.drawer.open(minor)
                self._kick_drawer()
                return _reply("drawer", "DRAWER OPEN", f"{self._money(minor)} is in the drawer.", float_minor=minor)
            case ["put", "in", *rest]:
                return await self._move_cash(TillAction.PUT_IN, "put in 20", rest)
            case ["take", "out", *rest]:
                return await self._move_cash(TillAction.TAKE_OUT, "take out 50 ice", rest)
            case ["count", *amount]:
                return self._report(await self.drawer.close(self._amount(" ".join(amount), "count 82.50")))
            case ["report"]:
                return self._report(await self.drawer.day())
            case ["receipt" | "print" as how, *number] if not number or number[0].isdecimal():
                return await self._receipt(int(number[0]) if number else 0, prints=how == "print")
            case ["back", number, *rest] if number.isdecimal():
                return await self._refund(int(number), " ".join(rest))
            case _:
                return None

    # -- Who sells -------------------------------------------------------------------------------------------------

    async def _sign_in(self, pin: str) -> RegisterReply:
        staff = self._device.views.staff.current()
        if staff is None:
            raise RegisterError("the venue has not said who sells: see 'tapmesh staff --help'. You can sell without")
        found = await self._device.surroundings.in_thread(partial(staff.with_pin, pin))
        if found is None:
            raise RegisterError("nobody has this PIN: type it again, or ask who made the list")
        await self.drawer.sign_in(found.number)
        return _reply("signed_in", "HELLO", f"{found.name} sells here now.", cashier=found.number, name=found.name)

    # -- Cash ------------------------------------------------------------------------------------------------------

    async def _move_cash(self, what: TillAction, example: str, rest: Sequence[str]) -> RegisterReply:
        match = _AMOUNT.fullmatch(" ".join(rest))
        minor, note = self._amount(match[1] if match else "", example), (match[2] or "") if match else ""
        if not minor:
            raise RegisterError(f"type how much, like {example!r}. Nothing was changed")
        await self.drawer.move(what, minor, note[:TILL_NOTE_CHARS_MAX])
        self._kick_drawer()
        way = "put into" if what is TillAction.PUT_IN else "taken out of"
        return _reply(
            "drawer",
            "PUT IN" if what is TillAction.PUT_IN else "TAKEN OUT",
            f"{self._money(minor)} {way} the drawer.",
            amount_minor=minor,
            note=note,
        )

    def _kick_drawer(self) -> None:
        if self._printing is not None:
            self._printing.open_drawer()

    def _amount(self, typed: str, example: str) -> int:
        if not typed:
            raise RegisterError(f"type the amount too, like {example!r}. Nothing was changed")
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
        text, shown = (
            "\n".join(z_report.z_report_lines(day, heading, self._currency(), say)) for say in (str, self.translate)
        )
        is_closed = day.drawer.counted_minor is not None
        panel = Panel(Light.PLAIN, f"Z {day.z}" if is_closed else "REPORT", sheet=shown)
        return RegisterReply("report", text, panel, SHEET_S, {**z_report.z_report_fields(day, heading)})

    # -- Receipts --------------------------------------------------------------------------------------------------

    async def _receipt(self, number: int, *, prints: bool) -> RegisterReply:
        entry, sale = await self._find_sale(number)
        corrected = await self.drawer.sale_by_nonce(sale.about) if sale.about else None
        corrects = 0 if corrected is None else corrected.number
        found, shown = (self._receipt_of(entry, sale, corrects, say) for say in (str, self.translate))
        said = ""
        if prints:
            if self._printing is None:
                raise RegisterError("no printer is set up here: the guest can take the receipt from the screen")
            self._printing.print(encode_receipt(shown))
            said = "It is being printed."
        code = qr_svg(shown.qr_text(), error="l")
        panel = Panel(Light.PLAIN, f"RECEIPT {sale.number}", "", "Scan it to take it with you.", said, qr=code)
        text = found.text(_COLUMNS) + (f"\n{said}" if said else "")
        return RegisterReply("receipt", text, panel, SHEET_S, {"receipt": sale.number, "text": found.text(_COLUMNS)})

    def _receipt_of(self, entry: Entry, sale: SaleBody, corrects: int, say: Say) -> CustomerReceipt:
        document, register = self._device.venue.document(), self._device.certificate.name
        # A stall is its own venue, and says its name once.
        seller = "" if document is None or document.name == register else document.name
        if self._device.identity.root.is_test:
            seller = f"{say('TEST EVENT')} {seller}"  # or it would pass for proof of a purchase
        heading = ReceiptHeading(seller, register, format_local_time(entry.time_ms), entry.id)
        return build_receipt(sale, heading, partial(self._name_of, sale), self._currency(), corrects, say)

    def _name_of(self, sale: SaleBody, line: OrderLine) -> str:
        """By the list that it was sold by; empty for an amount that was typed."""
        catalogue = self._device.views.catalogue.named(sale.order.catalogue.hex()) if sale.order.catalogue else None
        product = None if catalogue is None else catalogue.product(line.product)
        return "" if product is None else product.name

    async def _find_sale(self, number: int) -> tuple[Entry, SaleBody]:
        found = await self.drawer.sale(number)
        if found is None:
            which = f"receipt {number} is not one of this register's" if number else "nothing was sold here yet"
            raise RegisterError(f"{which}. Nothing was changed")
        return found

    # -- Giving back -----------------------------------------------------------------------------------------------

    async def _refund(self, number: int, what: str) -> RefundOrder:
        """Some lines of an earlier sale, or all that is left of it, on what paid it."""
        _, sale = await self._find_sale(number)
        if sale.about:
            raise RegisterError(
                f"receipt {number} gave money back itself: say the number of the sale. Nothing was changed"
            )
        parts, given_back = await self.drawer.refundable(sale)
        left = [
            (line, line.quantity - given_back[line.kind, line.product, line.unit_minor]) for line in sale.order.lines
        ]
        left = [(line, quantity) for line, quantity in left if quantity]
        if not left:
            raise RegisterError(f"all of receipt {number} was given back already. Nothing was changed")
        chosen = [(*one, one[1]) for one in left] if not what else self._select_lines(sale, left, what)
        said = ", ".join(f"{quantity} {self._line_name(sale, line)}" for line, _, quantity in chosen)
        nonce = self._device.surroundings.random_bytes(NONCE_BYTES)
        rung = CheckoutOrder(sale.nonce, sale.order, payments=parts)
        taken_back = rung.refund(nonce, [_prorate(*one) for one in chosen], said)
        whole = {(part.reference, -part.amount_minor) for part in parts}
        if any(
            one.kind is PaymentMethod.VOUCHER and (one.reference, one.amount_minor) not in whole
            for one in taken_back.refunds_due
        ):
            raise RegisterError(
                f"a voucher paid for that, and goes back whole: type 'back {number}', and ring up again what is kept. "
                f"Nothing was changed"
            )
        return RefundOrder(taken_back)

    def _select_lines(
        self, sale: SaleBody, left: Sequence[tuple[OrderLine, int]], what: str
    ) -> list[tuple[OrderLine, int, int]]:
        """Lines with how many are left of each, and how many come back."""
        found = []
        for part in filter(None, (one.strip() for one in what.split(","))):
            match = _SOME.fullmatch(part)
            assert match is not None, "anything is a name"
            named = [one for one in left if self._matches_line(match[2], sale, one[0])]
            if len(named) != 1:
                raise RegisterError(f"{match[2]!r} is not one line of receipt {sale.number}. Nothing was changed")
            ((line, have),) = named
            wanted = int(match[1] or have)
            if not 0 < wanted <= have:
                raise RegisterError(f"receipt {sale.number} has {have} of {match[2]!r} left. Nothing was changed")
            found.append((line, have, wanted))
        return found

    def _matches_line(self, text: str, sale: SaleBody, line: OrderLine) -> bool:
        """By a part of its name, or as the page says it: `#17` is the product of this number, and not its deposit."""
        if text.startswith("#"):
            return line.kind is LineKind.GOODS and text == f"#{line.product}"
        return text.casefold() in self._line_name(sale, line).casefold()

    def _line_name(self, sale: SaleBody, line: OrderLine) -> str:
        return self._name_of(sale, line) or "amount"


def _prorate(line: OrderLine, have: int, wanted: int) -> OrderLine:
    """So many of a line of which so many are left. Whatever the shares, together they come to the whole line."""

    def part(amount: int) -> int:
        return amount * have // line.quantity - amount * (have - wanted) // line.quantity

    net = None if line.net_minor is None else part(line.net_minor)
    gross, discount = part(line.gross_minor), part(line.discount_minor)
    return replace(line, quantity=wanted, discount_minor=discount, gross_minor=gross, net_minor=net)


def minute_now() -> int:
    """Of the day, by this machine's zone."""
    now = datetime.now(UTC).astimezone()
    return now.hour * 60 + now.minute


def _reply(event: str, word: str, text: str, **fields: Json) -> RegisterReply:
    return RegisterReply(event, text, Panel(Light.PLAIN, word, staff=text), fields=fields)
