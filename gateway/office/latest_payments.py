"""The newest payments of all registers, read from the ends of their logs so that the cost does not grow with history.

A payment is a receipt, or a tap without one. As in a Z report, untrusted and invalid entries are left out.
"""

import heapq
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Final, NamedTuple

from mesh.core.chain import Fields
from mesh.core.kinds import Kind, Lane, Operation
from mesh.messages import _
from mesh.payments.entries.adjustment import decode_adjustment
from mesh.payments.entries.payment_methods import PAYMENT_LABELS, PaymentMethod
from mesh.payments.entries.tap_body import TapBody, decode_tap
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from mesh.payments.formats.tap_labels import ALLOWANCE
from mesh.payments.formatting.labels import operation_label
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import find_nights
from mesh.payments.views.night.presence import CLOCK_SKEW_MS_MAX
from mesh.payments.views.night.scope import NightIndex
from mesh.payments.views.night.shifts import journal_entries
from mesh.payments.views.sales.postings import CASH_IN_OPERATIONS
from mesh.payments.views.sales.sale_reader import read_sale

PAYMENTS_MAX: Final = 20
_TAIL_LENGTHS: Final = (16, 64, 256)
"""The numbers of entries to read from a log. A longer tail is tried only while it may have payments to show."""


@dataclass(frozen=True, slots=True)
class Payment:
    time_ms: int
    """On the office's clock."""
    night: int
    register: str
    label: str
    """A translatable name, such as "sale"."""
    amount_minor: int
    """Negative if the register gave money out."""
    is_top_up: bool
    methods: tuple[str, ...]
    """The translatable names of a receipt's payment methods, unless wristbands paid all of it."""
    card: bytes | None
    """The wristband's id. Whoever knows it can have the balance moved, so only a link may contain it."""
    is_settled: bool


class _Entry(NamedTuple):
    """The facts about a payment that its log has."""

    seq: int
    time_ms: int
    label: str
    amount_minor: int
    card: bytes | None
    is_top_up: bool = False
    methods: tuple[str, ...] = ()


def read_latest_payments(
    holdings: Holdings, unposted: Mapping[bytes, Collection[bytes]], clock_offsets_ms: Mapping[int, int], now_ms: int
) -> tuple[Payment, ...]:
    """Return up to `PAYMENTS_MAX` payments, newest first. `unposted` has the taps to leave out, by log."""

    def local_ms(log_id: bytes, signed_ms: int) -> int:
        return signed_ms - clock_offsets_ms.get(holdings.geneses[log_id].certificate.serial, 0)

    def recency(log_id: bytes, signed_ms: int) -> tuple[bool, int]:
        """Rank the future last, or a register with a wrong clock would fill the list all night."""
        time_ms = local_ms(log_id, signed_ms)
        return time_ms <= now_ms + CLOCK_SKEW_MS_MAX, time_ms

    def rank(item: tuple[bytes, _Entry]) -> tuple[tuple[bool, int], bytes, int]:
        log_id, entry = item
        return recency(log_id, entry.time_ms), log_id, entry.seq

    latest: list[tuple[bytes, _Entry]] = []

    def is_too_old(log_id: bytes, signed_ms: int) -> bool:
        return len(latest) == PAYMENTS_MAX and recency(log_id, signed_ms) <= rank(latest[-1])[0]

    money_logs = (log_id for log_id, genesis in holdings.geneses.items() if genesis.lane is Lane.MONEY)
    for log_id in sorted(money_logs, key=lambda log_id: recency(log_id, holdings.last_ms[log_id]), reverse=True):
        if is_too_old(log_id, holdings.last_ms[log_id]):
            break
        entries = _read_recent(holdings, log_id, unposted.get(log_id, ()), partial(is_too_old, log_id))
        latest = heapq.nlargest(PAYMENTS_MAX, [*latest, *((log_id, entry) for entry in entries)], key=rank)

    nights = NightIndex(find_nights(holdings.views))
    return tuple(
        Payment(
            time_ms=local_ms(log_id, entry.time_ms),
            night=nights.night_of(log_id, entry.seq),
            register=holdings.geneses[log_id].certificate.name,
            label=entry.label,
            amount_minor=entry.amount_minor,
            is_top_up=entry.is_top_up,
            methods=entry.methods,
            card=entry.card,
            is_settled=entry.seq <= holdings.settled_seq(log_id),
        )
        for log_id, entry in latest
    )


def _read_recent(
    holdings: Holdings, log_id: bytes, unposted: Collection[bytes], is_too_old: Callable[[int], bool]
) -> list[_Entry]:
    """Return enough of a log's last trusted payments, oldest first. `is_too_old` takes the time of one."""
    last_seq = min(holdings.held_seq(log_id), holdings.views.trust.log_trust(log_id).counted_to or 0)
    entries: list[_Entry] = []
    for length in _TAIL_LENGTHS:
        first_seq = max(1, last_seq - length + 1)
        batches = holdings.batches(log_id, first_seq, last_seq)
        entries = _find_payments(journal_entries(batches, holdings.geneses[log_id], unposted, holdings.views.root))
        if first_seq == 1:
            break
        entries = entries[1:]  # The first payment may have begun before the tail.
        if len(entries) >= PAYMENTS_MAX or (entries and is_too_old(entries[0].time_ms)):
            break
    return entries


def _find_payments(entries: Iterable[Fields]) -> list[_Entry]:
    """A wristband payment is signed twice, as a tap and as a tender of its receipt. Return it once."""
    taps: dict[bytes, _Entry] = {}
    receipts: dict[bytes, _Entry] = {}
    top_up_void_seq = None
    for _version, _log_id, seq, _prev, time_ms, kind, body in entries:
        if kind == Kind.ADJUSTMENT and decode_adjustment(body).top_up:
            top_up_void_seq = seq + 2  # Its tap follows a supplement.
        elif kind == Kind.TAP:
            tap = decode_tap(body)
            if tap.amount_minor and tap.operation is not Operation.REISSUE:
                taps[tap.tap_id] = _describe_tap(tap, seq, time_ms, voids_top_up=seq == top_up_void_seq)
        elif kind == Kind.SALE:
            _number, nonce, _cashier, is_refund, tenders, postings, total_minor = read_sale(body)
            cards = [taps.pop(tap_id).card for tap_id, _minor in tenders if tap_id in taps]
            used = dict.fromkeys(posting.method for posting in postings if posting.is_tender)
            only_wristbands = set(used) == {PaymentMethod.WRISTBAND}
            methods = () if only_wristbands else tuple(PAYMENT_LABELS[method] for method in used)
            label = receipt_label(total_minor, is_refund=is_refund)
            receipt = _Entry(seq, time_ms, label, total_minor, cards[0] if cards else None, methods=methods)
            receipts.setdefault(nonce, receipt)  # A restored register may sign it again.
    return sorted([*taps.values(), *receipts.values()], key=lambda entry: entry.seq)


def receipt_label(total_minor: int, *, is_refund: bool) -> str:
    """Name a payment by its receipt. Its tap's operation can mislead: a refund may be signed as a void."""
    if is_refund:
        return operation_label(Operation.REFUND)
    return operation_label(Operation.DEPOSIT_RETURN if total_minor < 0 else Operation.SALE)


def _describe_tap(tap: TapBody, seq: int, time_ms: int, *, voids_top_up: bool) -> _Entry:
    """Describe a tap as it is shown unless a receipt follows."""
    label = operation_label(tap.operation, is_void=voids_top_up)
    if voids_top_up and tap.operation is Operation.TOP_UP:
        label = _("top-up correction")
    elif tap.operation is Operation.REFUND:
        label = _("crew allowance") if tap.tap_id.startswith(ALLOWANCE) else _("credit without receipt")
    is_top_up = tap.operation in CASH_IN_OPERATIONS
    amount_minor = tap.amount_minor if is_top_up or tap.operation is Operation.SALE else -tap.amount_minor
    return _Entry(seq, time_ms, label, amount_minor, decode_record(tap.written[:RECORD_BYTES]).card, is_top_up)
