"""Issues a register's receipts on screen and on paper, and numbers the printed copies.

The first print of a receipt is the original. Each print is committed as a PRINT entry after the printer has reported
that it is ready, and before it gets the receipt. A print that certainly failed therefore uses up no number, and one
with an unknown outcome does. Showing a receipt on screen records nothing.
"""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

import trio

from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import LogFlag, has_flag, stated_night
from mesh.messages import _
from mesh.payments.entries.receipt_print import COPY_MAX, PrintBody
from mesh.payments.entries.sale import LineKind, OrderLine, SaleBody
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_time
from mesh.payments.running.device import Device
from mesh.payments.views.config.automerge_document import FiscalCountry
from mesh.payments.views.config.seller import seller_lines, trader_lines
from reader.register.bar import own_trader, trader_at
from reader.register.drawer import RegisterError
from reader.register.escpos import encode_receipt
from reader.register.own_sales import RecordedSale, find_receipt_number, find_sales, scan_own_entries
from reader.register.print_queue import PrintQueue, ReceiptJob
from reader.register.receipt import CustomerReceipt, ReceiptHeading, Translate, build_receipt

NOT_FOUND: Final = _("receipt {number} was not found at this register. Nothing was changed")


def letterhead(device: Device, translate: Translate, places: Iterable[tuple[int, str]] = ()) -> tuple[str, ...]:
    """Return the venue, which may be empty, then the sellers of these nights and bars, or else the organiser."""
    config, lines = device.venue.document(), list[str]()
    for trader in sorted({trader_at(device, *place) for place in places}) or [""]:
        if config is not None:
            lines += trader_lines(config.bars.details(trader)) if trader else seller_lines(config)
    # A stall's venue, register and seller may have the same name, which is printed once.
    venue = "" if config is None or config.name in {device.certificate.name, *lines} else config.name
    if device.identity.root.is_test:
        venue = translate(_("TEST EVENT")) + f" {venue}"  # It must not pass for proof of purchase.
    return venue, *map(translate, lines)


class ReceiptIssuer:
    def __init__(self, device: Device, currency: Callable[[], Currency], print_queue: PrintQueue | None) -> None:
        self._device, self._currency, self._print_queue = device, currency, print_queue

    async def find_sale(self, number: int) -> RecordedSale:
        """Return the latest sale with this receipt number, or of all for 0. Raise `RegisterError` if there is none."""
        return (await self._find_sales(number))[0]

    async def find_refundable(self, number: int) -> RecordedSale:
        """Like :meth:`find_sale`, but refuse a sale that may be another guest's, or may have been refunded."""
        receipt_id = self._device.certificate.receipt_id(number)
        recorded, *others = await self._find_sales(number)
        if others:
            text = _(
                "receipt {number} was issued twice, before and after this register was restored. Nothing was changed. "
                "Check the guest's receipt, and use 'take out' for cash or 'refund' at a till"
            ).vary(
                on_page="receipt {number} was issued twice, before and after this register was restored. Check the "
                "guest's receipt, and use Cash out, or Credit without receipt at a till. Nothing was changed"
            )
            raise RegisterError(text.format(number=receipt_id))
        if self._may_lack_entries_about(recorded):
            text = _(
                "this register has lost records, and cannot tell whether receipt {number} was refunded. Nothing was "
                "changed. Let it sync. If the records are gone for good, use 'take out' for cash or 'refund' at a till"
            ).vary(
                on_page="let this register sync: it cannot tell whether receipt {number} was refunded. If its records "
                "are gone for good, use Cash out, or Credit without receipt at a till. Nothing was changed"
            )
            raise RegisterError(text.format(number=receipt_id))
        await self.require_own_sale(recorded.sale.nonce, recorded)
        return recorded

    async def require_own_sale(self, nonce: bytes, recorded: RecordedSale | None = None) -> None:
        """Refuse a refund or void that would count, with its VAT, for another seller than the one who has the sale."""
        device = self._device
        if device.night and device.views.assignments.trusted():
            recorded = recorded or await self.find_sale(
                await scan_own_entries(device, partial(find_receipt_number, nonce))
            )
            night, bar = self._place(recorded)
            if trader_at(device, night, bar) != own_trader(device):
                text = _("this was sold at {bar}, for another seller. Send the guest to the office for the refund")
                raise RegisterError(text.format(bar=bar or device.certificate.name))

    def _place(self, recorded: RecordedSale) -> tuple[int, str]:
        genesis = self._device.node.frontier.logs[recorded.entry.log_id].genesis
        return stated_night(genesis) or 1, self._device.venue.bars().stated(genesis)

    async def _find_sales(self, number: int) -> list[RecordedSale]:
        is_ascending = not self._device.history.recovered.money_entries
        found = await scan_own_entries(self._device, partial(find_sales, number, is_ascending=is_ascending))
        if found:
            return found
        if self._device.history.is_incomplete and number:
            text = _(
                "receipt {number} was not found, and may be among this register's lost records. Nothing was changed"
            )
        elif number:
            text = NOT_FOUND
        else:
            raise RegisterError(_("there are no sales yet. Nothing was changed"))
        raise RegisterError(text.format(number=self._device.certificate.receipt_id(number)))

    def _may_lack_entries_about(self, recorded: RecordedSale) -> bool:
        """Return True if the sale precedes a loss of entries, some of which are missing or may be on their way."""
        history = self._device.history
        is_catching_up = self._device.node.backlog(trio.current_time()) is not None
        return recorded.sale.number <= history.mark.skipped_to and (history.is_incomplete or is_catching_up)

    def product_name(self, sale: SaleBody, line: OrderLine) -> str:
        """Return the product's name in the sale's own price list; empty for a typed amount."""
        catalogue = self._device.views.catalogue.named(sale.order.catalogue.hex()) if sale.order.catalogue else None
        product = None if catalogue is None else catalogue.product(line.product)
        return "" if product is None else product.name

    async def build(self, recorded: RecordedSale, *translations: Translate) -> list[CustomerReceipt]:
        """Return the receipt in each language as a screen shows it: as an unnumbered copy, once it has been printed."""
        sale, currency = recorded.sale, self._currency()
        corrects = await scan_own_entries(self._device, partial(find_receipt_number, sale.about)) if sale.about else 0
        build = partial(build_receipt, rounding_minor=recorded.rounding_minor)
        name_of = partial(self.product_name, sale)
        return [
            build(sale, self._heading(recorded, translate), name_of, currency, corrects, translate)
            for translate in translations
        ]

    def _heading(self, recorded: RecordedSale, translate: Translate) -> ReceiptHeading:
        config, certificate = self._device.venue.document(), self._device.certificate
        place, kinds = self._place(recorded), {line.kind for line in recorded.sale.order.lines}
        venue, *seller_details = letterhead(self._device, translate, [place])
        if kinds & {LineKind.CUP_OUT, LineKind.CUP_BACK} and trader_at(self._device, *place):
            seller_details.append(translate(_("Deposits and their VAT are the organiser's.")))
        return ReceiptHeading(
            venue,
            ", ".join(dict.fromkeys(filter(None, (certificate.name, place[1])))),
            format_local_time(recorded.entry.time_ms),
            recorded.entry.id,
            copy=None if recorded.prints else 0,
            receipt_id=certificate.receipt_id,
            seller_details=tuple(seller_details),
            is_french=config is not None and config.fiscal is FiscalCountry.FR,
        )

    def print(self, recorded: RecordedSale, receipt: CustomerReceipt, cashier: int) -> int:
        """Queue a print, or raise `LocalError`. Return its copy number, provided that the jobs before it succeed."""
        if self._print_queue is None:
            raise RegisterError(_("no printer is set up here: the guest can photograph the receipt on the screen"))
        copy = max(self._next_copy(recorded), self._print_queue.next_copy(receipt.number))
        if copy > COPY_MAX:
            text = _("a receipt can have at most {count} copies: the guest can photograph it on the screen")
            raise RegisterError(text.format(count=COPY_MAX))
        self._print_queue.print(ReceiptJob(receipt.number, copy, partial(self._commit_print, receipt, cashier)))
        return copy

    async def _commit_print(self, receipt: CustomerReceipt, cashier: int) -> bytes:
        """Record the next print of a receipt durably, and return it in the printer's language."""
        await self._device.precedence.yield_to_tap()
        recorded = await self.find_sale(receipt.number)
        body = PrintBody(recorded.sale.nonce, receipt.number, min(self._next_copy(recorded), COPY_MAX), cashier)
        await self._device.precedence.yield_to_tap()
        await self._device.append(Lane.MONEY, Kind.PRINT, body.encode())
        return encode_receipt(receipt.as_copy(body.copy))

    def _next_copy(self, recorded: RecordedSale) -> int:
        """Assume that the original was handed out if the sale is an earlier release's, or its prints may be lost."""
        genesis = self._device.node.frontier.logs[recorded.entry.log_id].genesis
        has_all_prints = has_flag(genesis, LogFlag.RECORDS_PRINTS) and not self._may_lack_entries_about(recorded)
        return recorded.prints if has_all_prints else max(recorded.prints, 1)
