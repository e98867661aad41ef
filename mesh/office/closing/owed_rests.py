"""Credit the owed rests that a lost register never listed (spec/register.md).

A register lists a rest only when it closes or shuts down. But the refund's receipt has it at once, as a last wristband
tender without a tap. The receipt does not name the wristband, so this chooses it as the register did. The adjustment is
the one that the listing would have led to, and so counts once if the register is found.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Kind
from mesh.errors import PeerError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.messages import _
from mesh.office.closing.outcome import Answers, Outcome, Scope
from mesh.office.closing.taps import TapRows
from mesh.payments.entries.fields import BODY, KIND, SEQ
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import SaleBody, Tender, decode_sale
from mesh.payments.entries.tap_body import decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.formats.tap_labels import UNTAPPED_REST
from mesh.payments.views.adjusting.unposted import Doubt, UnpostedTaps, Verdict
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.lost_devices import lost_devices
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.workplaces import with_bar
from mesh.payments.views.wristbands.claims import signed_adjustments


class _Receipt(NamedTuple):
    log_id: bytes
    seq: int
    sale: SaleBody


class _Payments(NamedTuple):
    receipts: dict[bytes, _Receipt]
    """By nonce, oldest first."""
    cards: dict[bytes, bytes]
    """The wristband of each tap id."""


def owed_rest_outcomes(holdings: Holdings, answers: Answers, only: Scope = None) -> Iterator[Outcome]:
    views = holdings.views
    if not rules_of(views.money_rules()).attributes_lost_taps:
        return
    for device, _since_ms in lost_devices(holdings):
        for draft in _draft_rests(holdings, device):
            decided = {signed.body.subject for signed in signed_adjustments(views.cards.account(draft.card).claims)}
            if draft.subject not in decided and (only is None or draft.card in only):
                parts = [UnpostedTaps(draft, device, Doubt.UNFINISHED, purchases_minor=draft.wristband_minor)]
                topic = _("Interrupted top-ups and refunds")
                yield TapRows(holdings, answers, parts).draft(parts, topic, Verdict.ACCEPT)


def _draft_rests(holdings: Holdings, device: DeviceCertificate) -> Iterator[ManagerAdjustment]:
    views = holdings.views
    ends = [end.body for end in views.closes.shutdowns(device.serial)]
    listed = {tap.tap_id for end in ends for tap in end.unfinished}
    heads = sorted((end.money.log_id, end.money.seq) for end in ends if end.money)
    recent = _read_payments(holdings, device, after=dict(heads))

    def is_unlisted_rest(tender: Tender) -> bool:
        # A final tap is stored with its receipt. A refund in the ledger names the tap that it aborts instead.
        is_paid = tender.reference in recent.cards or views.cards.is_tap_aborted(tender.reference)
        is_credit = tender.kind is PaymentMethod.WRISTBAND and tender.amount_minor < 0
        return is_credit and not is_paid and tender.reference not in listed

    refunds = (receipt for receipt in recent.receipts.values() if receipt.sale.about and receipt.sale.tenders)
    owing = [receipt for receipt in refunds if is_unlisted_rest(receipt.sale.tenders[-1])]
    if not owing:
        return
    payments, nights = _read_payments(holdings, device, after={}), NightIndex(find_nights(views))
    for log_id, seq, refund in owing:
        if (card := _find_wristband(payments, refund)) is not None:
            rest = refund.tenders[-1]
            draft = ManagerAdjustment(
                reason=Reason.MISSING_TAPS,
                subject=rest.reference,
                card=card,
                wristband_minor=-rest.amount_minor,
                sales_minor=rest.amount_minor,
                serial=device.serial,
                night=nights.night_of(log_id, seq),
                gap=UNFINISHED_TOP_UP,
            )
            yield with_bar(views, device, draft, views.venue.bars().stated(holdings.geneses[log_id]))


def _read_payments(holdings: Holdings, device: DeviceCertificate, after: dict[bytes, int]) -> _Payments:
    """Read a register's trusted taps and receipts, in each log after the given seq."""
    payments = _Payments({}, {})
    for log_id in holdings.views.closes.money_logs(device.serial):
        for batch in holdings.batches(log_id, after.get(log_id, 0) + 1, ENTRY_SEQ_MAX):
            for fields, entry_id in zip(batch.fields, batch.ids, strict=True):
                if not holdings.views.trust.counts(log_id, fields[SEQ], entry_id):
                    continue
                with suppress(PeerError):
                    if fields[KIND] == Kind.TAP:
                        tap = decode_tap(fields[BODY])
                        payments.cards[tap.tap_id] = decode_record(tap.written[:RECORD_BYTES]).card
                    elif fields[KIND] == Kind.SALE:
                        sale = decode_sale(fields[BODY])
                        payments.receipts.setdefault(sale.nonce, _Receipt(log_id, fields[SEQ], sale))
    return payments


def _find_wristband(payments: _Payments, refund: SaleBody) -> bytes | None:
    """Return the wristband that was skipped, or else the last that was credited. None if its taps are missing."""
    if refund.tenders[-1].reference.startswith(UNTAPPED_REST):
        credited = [tender.reference for tender in refund.tenders[:-1] if tender.kind is PaymentMethod.WRISTBAND]
        return payments.cards.get(credited[-1]) if credited else None
    paid_minor = Counter[bytes]()
    for sale in (receipt.sale for receipt in payments.receipts.values()):
        if refund.about in {sale.nonce, sale.about} and sale.number <= refund.number:
            for tender in sale.tenders:
                if tender.kind is PaymentMethod.WRISTBAND and tender.reference in payments.cards:
                    paid_minor[payments.cards[tender.reference]] += tender.amount_minor
    # A refund returns the last payment first, so it skipped the last one that is not fully refunded.
    return next(reversed(+paid_minor), None)
