"""The receipt for a register's last top-up, which gives the guest the wristband's number and access code.

A top-up is not a sale: its receipt has no number and no VAT, and printing it records nothing.
"""

from collections.abc import Callable, Iterable
from typing import Final

from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.messages import _, sentences
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.currency import Currency
from mesh.payments.formatting.labels import format_local_time
from mesh.payments.running.device import Device
from mesh.payments.views.wristbands.number import wristband_number
from mesh.shell.system.output import Json
from mesh.web.qr import qr_svg
from reader.display.panel_parts import Light, Panel
from reader.messages import type_or_touch
from reader.orders.recorded_top_up import RecordedTopUp
from reader.payments.table import HANDLERS
from reader.register.access_codes import GuestAccess, guest_access
from reader.register.drawer import RegisterError
from reader.register.escpos import PAPER_COLUMNS, encode_report, transliterate
from reader.register.last_top_up import LastTopUp, find_last_top_up
from reader.register.own_sales import scan_own_entries
from reader.register.print_queue import PrintQueue, ReportJob
from reader.register.receipt import CONSOLE_COLUMNS, ReceiptRow, Translate, wrap_row
from reader.register.receipt_issuer import letterhead
from reader.register.reply import SHEET_S, TAKE_A_PHOTO, RegisterReply
from reader.wristbands.account_usage import deduction_at

_CODE: Final = _("Access code {code}")
_PRINT_OFFER: Final = (_("Print"), "print topup")


def receipt_lines(
    top_up: RecordedTopUp, currency: Currency, translate: Translate, refund_due_minor: int = 0, deducted_minor: int = 0
) -> list[tuple[str, str]]:
    """Return the lines below the letterhead, each as a text and an amount, which may be empty.

    `refund_due_minor` has been voided, but is still charged to the guest's card.
    """
    rounding_minor, change_minor = top_up.payment.rounding_minor, top_up.amount_minor - top_up.original_minor
    lines = [
        (_("Top-up receipt"), None),
        (_("Wristband {number}").format(number=wristband_number(top_up.record.card)), None),
        (_("Top-up {currency}").format(currency=currency.code), top_up.original_minor),
        *([(_("Correction") if top_up.amount_minor else _("Void"), change_minor)] if change_minor else []),
        *([(_("Rounding"), rounding_minor)] if rounding_minor else []),
        (
            _("Ticket credit") if top_up.payment.credit_part else HANDLERS[top_up.payment.method].label,
            top_up.amount_minor + rounding_minor + refund_due_minor,
        ),
        *([(_("Card refunds still due"), refund_due_minor)] if refund_due_minor else []),
        (_("New balance"), top_up.record.balance - deducted_minor),
        (_("Keep this receipt: you need the number if you lose your wristband."), None),
        (_("Not a VAT receipt."), None),
    ]
    return [
        (translate(text), "" if minor is None else translate(currency.format_plain(minor))) for text, minor in lines
    ]


class TopUpReceipts:
    def __init__(self, device: Device, currency: Callable[[], Currency], print_queue: PrintQueue | None) -> None:
        self._device, self._currency, self._print_queue = device, currency, print_queue
        self.is_at_counter: Callable[[bytes], bool] = lambda card: False
        """Tells whether a wristband was just tapped. Only then is its code shown: anybody may ask for a receipt."""

    async def has_only_top_ups(self) -> bool:
        """Return True if this register has made a top-up, but no sale."""
        has_sold = await scan_own_entries(self._device, lambda entries: any(e.kind == Kind.SALE for e in entries))
        return not has_sold and await scan_own_entries(self._device, find_last_top_up) is not None

    async def check_same_guest(self) -> None:
        """Raise `RegisterError` if another wristband followed the last top-up, whose receipt has an access code."""
        last = await scan_own_entries(self._device, find_last_top_up)
        if last is not None and last.top_up.record.card != await scan_own_entries(self._device, _last_wristband):
            text = _("the last transaction has no receipt. For the earlier guest's top-up receipt, {action}")
            action = type_or_touch("type 'receipt topup'", _("More, Wristbands, then Last top-up receipt"))
            raise RegisterError(text.format(action=action))

    async def issue(self, screen: str, translate: Translate, *, prints: bool) -> RegisterReply:
        """Show the receipt, and with `prints` queue it for the printer or raise `LocalError`."""
        if (last := await scan_own_entries(self._device, find_last_top_up)) is None:
            raise RegisterError(_("no top-up has been made at this register yet"))
        top_up, number = last.top_up, wristband_number(last.top_up.record.card)
        access, hint = self._access(top_up), ""
        if access is not None and not self.is_at_counter(top_up.record.card):
            access, hint = None, _("For a receipt with the access code, tap the wristband first.")
        lines = [*self._lines(last, translate), *_access_lines(access, translate)]
        if prints:
            if self._print_queue is None:
                raise RegisterError(_("no printer is set up here: the guest can photograph the receipt on the screen"))
            rows = map(ReceiptRow, _wrap([(transliterate(text), amount) for text, amount in lines]))
            paper = encode_report(rows, "" if access is None else access.link)
            self._print_queue.print(ReportJob(paper, screen, _failure_reply))
        status = sentences(_("Printing.") if prints else "", hint)
        caption = _("Wristband {number}").format(number=number) if access is None else access.caption
        panel = Panel(
            Light.PLAIN,
            _("TOP-UP RECEIPT"),
            attendee=TAKE_A_PHOTO,
            staff=status or caption,
            offers=() if self._print_queue is None else (_PRINT_OFFER,),
            qr=qr_svg(access.link) if access is not None and access.page else "",
            receipt="\n".join(_wrap(lines)),
        )
        text = "\n".join(_wrap(self._lines(last, str), CONSOLE_COLUMNS))
        fields: dict[str, Json] = {"wristband": number, "amount_minor": top_up.amount_minor, "text": text}
        secret = "" if access is None else access.caption
        return RegisterReply("top_up_receipt", f"{text}\n{status}".rstrip(), panel, SHEET_S, fields, secret=secret)

    def _access(self, top_up: RecordedTopUp) -> GuestAccess | None:
        try:
            return guest_access(self._device, top_up.record.card)
        except RegisterError:
            return None  # The guest still needs a receipt.

    def _lines(self, last: LastTopUp, translate: Translate) -> list[tuple[str, str]]:
        certificate = self._device.certificate
        origin = *letterhead(self._device, translate), certificate.name, format_local_time(last.top_up.time_ms)
        with self._device.views.changing:
            due = self._device.views.card_refunds.due(certificate.serial)
            deducted = deduction_at(self._device.views.cards, last.top_up.record)
        due_minor = sum(refund.amount_minor for _time_ms, refund in due if refund.void in last.corrections)
        lines = receipt_lines(last.top_up, self._currency(), translate, due_minor, deducted)
        return [*((text, "") for text in origin if text), *lines]


def _last_wristband(entries: Iterable[Entry]) -> bytes | None:
    taps = (decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP)
    return next((decode_record(tap.written[:RECORD_BYTES]).card for tap in taps), None)


def _access_lines(access: GuestAccess | None, translate: Translate) -> list[tuple[str, str]]:
    if access is None:
        return []
    page = [_("See and claim your balance at:"), access.page] if access.page else []
    texts = [_CODE.format(code=access.code), _("Keep it secret: anyone with this code can claim your balance."), *page]
    return [(translate(text), "") for text in texts]


def _wrap(lines: list[tuple[str, str]], width: int = PAPER_COLUMNS) -> list[str]:
    return [row for text, amount in lines for row in wrap_row(text, amount, width)]


def _failure_reply(problem: str) -> RegisterReply:
    text = sentences(problem, _("The top-up receipt did not print."))
    panel = Panel(Light.AMBER, _("NOT PRINTED"), staff=text, offers=(_PRINT_OFFER,))
    return RegisterReply("refused", f"AMBER  {text}", panel, SHEET_S, {"reason": text})
