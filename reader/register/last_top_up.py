"""Find a register's latest top-up, and turn `void topup` and `correct topup 50` into orders.

Only the latest top-up can be corrected, until the drawer is counted or the night is closed. The tap machine decides the
rest (:mod:`reader.payments.top_up_voids`).
"""

from collections.abc import Container, Iterable, Iterator
from itertools import chain, pairwise, takewhile
from typing import NamedTuple

from mesh.core.entry import Entry
from mesh.core.kinds import Kind, Operation
from mesh.core.log_flags import stated_night
from mesh.messages import _
from mesh.payments.device.closing import reader_night
from mesh.payments.entries.adjustment import Adjustment, decode_adjustment
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.supplement import Supplement, decode_supplement
from mesh.payments.entries.tap_body import TapBody, decode_abort, decode_tap
from mesh.payments.entries.till import decode_till
from mesh.payments.entries.wristband_record import RECORD_BYTES, WristbandRecord, decode_record, is_parent, record_hash
from mesh.payments.formats.currency import Currency
from mesh.payments.running.device import Device
from mesh.payments.views.wristbands.caps import ZERO_TOTALS, TillCap
from mesh.values import replace
from reader.orders.operations import TOP_UPS
from reader.orders.recorded_top_up import RecordedTopUp
from reader.register.drawer import RegisterError
from reader.register.own_sales import scan_own_entries, take_supplement
from reader.tap.commands import NewOrder
from reader.wristbands.decline_text import above_cap


class LastTopUp(NamedTuple):
    top_up: RecordedTopUp
    log_id: bytes
    is_counted: bool
    """True if the drawer has been counted since."""
    corrections: frozenset[bytes]
    """The tap ids of its voids and corrections."""


class _Tap(NamedTuple):
    body: TapBody
    supplement: Supplement
    adjustment: Adjustment


def find_last_top_up(entries: Iterable[Entry]) -> LastTopUp | None:
    """Find the latest top-up that was not aborted, in money entries given newest first."""
    aborted, corrections, syncs, is_counted = dict[bytes, bytes](), dict[bytes, _Tap](), list[TapBody](), False
    for (entry, previous), (_previous, before) in pairwise(pairwise(chain(entries, [None, None]))):
        assert entry is not None
        if entry.kind == Kind.ABORT:
            abort = decode_abort(entry.body)
            aborted[abort.tap_id] = abort.written_hash
        elif entry.kind == Kind.TILL:
            is_counted |= decode_till(entry.body).closing is not None
        elif entry.kind == Kind.TAP and (tap := _read_tap(entry, previous, before)).body.tap_id not in aborted:
            if tap.adjustment.top_up:
                corrections[tap.body.tap_id] = tap  # A restored register may sign a tap again.
            elif tap.body.operation is Operation.REISSUE:
                syncs.insert(0, tap.body)
            elif tap.body.operation in TOP_UPS and tap.body.amount_minor:
                top_up = _apply(corrections.values(), tap, entry.time_ms)
                record = _follow_syncs(top_up.record, syncs, aborted.values())
                own = (tap_id for tap_id, one in corrections.items() if one.adjustment.top_up == top_up.tap_id)
                return LastTopUp(replace(top_up, record=record), entry.log_id, is_counted, frozenset(own))
    return None


def _follow_syncs(record: WristbandRecord, syncs: Iterable[TapBody], aborted: Container[bytes]) -> WristbandRecord:
    """Follow the balance syncs that only undid a cancelled tap of this register, given oldest first."""
    for sync in syncs:
        read, written = sync.witness[:RECORD_BYTES], decode_record(sync.written[:RECORD_BYTES])
        follows_abort = bool(read) and record_hash(read) in aborted
        if follows_abort and is_parent(decode_record(read).parent, record_hash(record.encode())):
            record = written if written.balance == record.balance else record
    return record


def _read_tap(entry: Entry, previous: Entry | None, before: Entry | None) -> _Tap:
    supplement = take_supplement(entry, filter(None, [previous]))
    if supplement is None:
        return _Tap(decode_tap(entry.body), Supplement(0), Adjustment())
    adjustment = Adjustment()
    if before is not None and before.kind == Kind.ADJUSTMENT and before.id == supplement.prev:
        adjustment = decode_adjustment(before.body)
    return _Tap(decode_tap(entry.body), decode_supplement(supplement.body), adjustment)


def _apply(corrections: Iterable[_Tap], top_up: _Tap, time_ms: int) -> RecordedTopUp:
    """Apply the top-up's own corrections among these, which are given newest first."""
    tap_id, original_minor = top_up.body.tap_id, top_up.body.amount_minor
    taps = [*(tap for tap in corrections if tap.adjustment.top_up == tap_id), top_up]
    amount_minor = original_minor if taps[0] is top_up else taps[0].adjustment.corrected_minor
    payment = replace(top_up.supplement, rounding_minor=sum(tap.supplement.rounding_minor for tap in taps))
    record = decode_record(taps[0].body.written[:RECORD_BYTES])
    return RecordedTopUp(tap_id, time_ms, original_minor, amount_minor, record, payment)


def ends_with_top_up(entries: Iterator[Entry]) -> bool:
    """Return True if a top-up is newer than any receipt, in money entries given newest first."""
    return find_last_top_up(takewhile(lambda entry: entry.kind != Kind.SALE, entries)) is not None


async def build_correction(device: Device, corrected_minor: int, currency: Currency) -> NewOrder:
    """Return the order that changes the latest top-up to this amount, or voids it for 0. Raise `RegisterError`."""
    top_up = await _find_correctable(device)
    change_minor = corrected_minor - top_up.amount_minor
    if not change_minor:
        text = _("the last top-up is already {amount}. Nothing was changed")
        raise RegisterError(text.format(amount=currency.format(corrected_minor)))
    if corrected_minor and top_up.payment.method is PaymentMethod.TICKET:
        raise RegisterError(_("the last top-up was a ticket's credit, which can only be voided in full"))
    if change_minor > 0 and top_up.payment.method is PaymentMethod.CARD:
        text = _("the last top-up was paid by card. To raise it, make another top-up of {amount}")
        raise RegisterError(text.format(amount=currency.format(change_minor)))
    config = device.venue.document()
    if change_minor > 0 and config is not None and corrected_minor > config.caps.top_up_minor:
        refusal = above_cap(TillCap.TOP_UP, Operation.TOP_UP, corrected_minor, ZERO_TOTALS, config.caps, currency)
        raise RegisterError(refusal.staff)
    operation = Operation.TOP_UP if change_minor > 0 else Operation.PAYOUT
    return NewOrder(
        operation, abs(change_minor), card=top_up.record.card, corrects=top_up, credit=top_up.payment.credit_part
    )


async def _find_correctable(device: Device) -> RecordedTopUp:
    if device.history.is_incomplete:
        raise RegisterError(_("this register was restored and still lacks entries. Connect it, then try again"))
    if (last := await scan_own_entries(device, find_last_top_up)) is None:
        raise RegisterError(_("no top-up has been made at this register yet"))
    if not last.top_up.amount_minor:
        raise RegisterError(_("the last top-up is already voided. Nothing was changed"))
    night = reader_night(device.views, device.certificate)
    made_in = stated_night(device.node.frontier.logs[last.log_id].genesis) or 1
    if last.is_counted or night.is_closed or made_in < night.number:
        raise RegisterError(_("the last top-up belongs to a closed shift or night. Make a payout instead"))
    return last.top_up
