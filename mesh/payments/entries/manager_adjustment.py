"""MANAGER_ADJUSTMENT: a manager moves an amount between a wristband, a bar or trader, and the venue.

::

    body = [reason, subject(16), number, card(0 or 8), [wristband, sales, top_ups, trader], serial or null, trader,
            night, [] or [first_seq, last_seq, [other(16), ...]], note]

A refund appends `[[tap(16), ...], excluded, [[rate or null, gross], ...]]`. It has the kind MANAGER_REFUND, because
earlier releases would report such a MANAGER_ADJUSTMENT as malformed.

:mod:`mesh.payments.views.wristbands.adjustments` decides which adjustments are in effect (docs/spec/adjustments.md).
"""

from enum import IntEnum
from functools import partial
from typing import Final, NamedTuple

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import AMOUNT_MINOR_MAX, ENTRY_BODY_BYTES_MAX, NIGHTS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import UINT32_MAX, is_bytes_of, is_int_in
from mesh.payments.entries.night import REASON_CHARS_MAX
from mesh.payments.entries.sale import RATE_MAX
from mesh.payments.entries.transaction import HASH_PREFIX_BYTES
from mesh.payments.entries.wristband_record import WRISTBAND_ID_BYTES
from mesh.payments.formats.tap_labels import REPAID_DEPOSITS, VOIDED_DEPOSITS, with_prefix
from mesh.values import replace

NO_WRISTBAND: Final = b""
ADJUSTMENT_KINDS: Final = (Kind.MANAGER_ADJUSTMENT, Kind.MANAGER_REFUND)


class Reason(IntEnum):
    MISSING_TAPS = 0
    """Posts a gap in a wristband's history. The subject is the record that ends it."""
    UNTRUSTED_TAP = 1
    """Moves a tap from suspense to the wristband or to the venue. The subject is the record that it wrote."""
    PAID_BY_HAND = 2
    EXPIRY = 3
    CORRECTION = 4
    OWN_PURCHASES = 5
    """Charges a replacement for what its guest spent with the previous wristband."""
    DUPLICATE_CREDIT = 6
    """Takes a ticket's duplicate credit out of the top-ups and the wristband. The subject is its TICKET_LOAD entry."""
    REFUND = 7
    """Moves money for a purchase from its seller back to the wristband."""


EXCEPT_EXPIRY: Final = tuple(reason for reason in Reason if reason is not Reason.EXPIRY)
"""Expiries are numerous, and concern no register, trader or night."""


class Purchase(NamedTuple):
    """What one wristband paid towards one receipt."""

    taps: tuple[bytes, ...]
    """Hash prefixes of the records that its payments wrote."""
    excluded_minor: int
    """The part that paid for deposits and tips."""
    goods: tuple[tuple[int | None, int], ...]
    """Each VAT rate with its gross amount. A refund is divided in these proportions."""


class GapExtent(NamedTuple):
    """The write counters of a gap, inclusive. `others` are the known records of clones that have such a counter."""

    first_seq: int
    last_seq: int
    others: tuple[bytes, ...] = ()


UNFINISHED_TOP_UP: Final = GapExtent(0, 0)
"""The gap of a torn top-up whose record is unknown. No record has this counter, and the subject is the tap id."""


class ManagerAdjustment(Struct, frozen=True, kw_only=True):
    """Each amount may be negative. The venue bears or gains their difference, :attr:`venue_cost_minor`."""

    reason: Reason
    subject: bytes
    """Of the adjustments with one wristband, reason and subject, only one counts."""
    number: int = 1
    """One more than that of the adjustment which this one supersedes."""
    card: bytes = NO_WRISTBAND
    wristband_minor: int = 0
    """Added to the wristband's balance."""
    serial: int | None = None
    """The bar or till. Without one, `sales_minor` and `top_ups_minor` are the organiser's."""
    sales_minor: int = 0
    """Added to its wristband sales."""
    top_ups_minor: int = 0
    """Added to the money that it took for top-ups; negative for a cash payout."""
    trader: str = ""
    """Without `trader_minor`, this holds :attr:`bar` instead."""
    trader_minor: int = 0
    """Added to what the trader is due, free of commission."""
    night: int = 1
    gap: GapExtent | None = None
    note: str = ""
    purchase: Purchase | None = None

    @property
    def kind(self) -> Kind:
        return Kind.MANAGER_ADJUSTMENT if self.purchase is None else Kind.MANAGER_REFUND

    @property
    def amounts(self) -> tuple[int, int, int, int]:
        return self.wristband_minor, self.sales_minor, self.top_ups_minor, self.trader_minor

    @property
    def bar(self) -> str:
        """The bar that the device worked for, or its own name for none. Empty if that is not stated."""
        return self.trader if (self.sales_minor or self.top_ups_minor) and not self.trader_minor else ""

    @property
    def venue_cost_minor(self) -> int:
        return self.wristband_minor + self.sales_minor + self.trader_minor - self.top_ups_minor

    @property
    def posts_taps(self) -> bool:
        return self.reason in {Reason.MISSING_TAPS, Reason.UNTRUSTED_TAP}

    @property
    def may_be_replacement(self) -> bool:
        """True if this posts a wristband's first credit. Its record does not tell a top-up from a reissue."""
        return self.gap is not None and self.gap.first_seq == 1 and self.top_ups_minor > 0

    @property
    def is_unverified(self) -> bool:
        """True if this has top-ups or payouts that only wristbands show. Their till may have handled no money."""
        return self.gap not in {None, UNFINISHED_TOP_UP} and self.top_ups_minor != 0

    @property
    def shared_subject(self) -> bytes:
        """The subject, except that both parts of an unfinished void or refund have that of the second."""
        return with_prefix(self.subject, VOIDED_DEPOSITS) if self.gap == UNFINISHED_TOP_UP else self.subject

    @property
    def decision_key(self) -> object:
        """Equal for the two adjustments of a gap, an untrusted replacement or a torn void, which are decided as one."""
        return self.shared_subject if self.gap in {None, UNFINISHED_TOP_UP} else (self.card, self.gap)

    @property
    def repaid_deposits_minor(self) -> int:
        """What a trader pays back for returns whose cups are missing."""
        return -self.trader_minor if self.subject.startswith(REPAID_DEPOSITS) else 0

    def cancelled(self) -> ManagerAdjustment:
        return replace(self, wristband_minor=0, sales_minor=0, top_ups_minor=0, trader_minor=0)

    def limited_to(self, limit_minor: int) -> ManagerAdjustment:
        """Return this refund with at most that amount."""
        amount_minor = min(self.wristband_minor, limit_minor)
        return replace(self, wristband_minor=amount_minor, sales_minor=-amount_minor)

    def covers(self, record: bytes, seq: int) -> bool:
        """Return True if the record with this hash prefix and write counter belongs to the gap that this fills."""
        if self.gap is None:
            return False
        return record == self.subject or (
            self.gap.first_seq <= seq < self.gap.last_seq and record not in self.gap.others
        )

    def encode(self) -> bytes:
        serial = None if self.serial is None else encode_serial(self.serial)
        gap: list[Value] = [] if self.gap is None else [self.gap.first_seq, self.gap.last_seq, [*self.gap.others]]
        identity: list[Value] = [int(self.reason), self.subject, self.number, self.card]
        fields: list[Value] = [*identity, [*self.amounts], serial, self.trader, self.night, gap, self.note]
        if (purchase := self.purchase) is not None:
            fields.append([[*purchase.taps], purchase.excluded_minor, [[*part] for part in purchase.goods]])
        return encode(fields)


def decode_manager_adjustment(body: bytes, kind: int | None = None) -> ManagerAdjustment:
    """Decode and validate the body of an adjustment or a refund, or only of this `kind`, or raise `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [
            reason,
            subject,
            number,
            bytes(card),
            list(amounts),
            serial,
            str(trader),
            night,
            gap,
            str(note),
            *rest,
        ] if (
            is_int_in(reason, 0, max(Reason))
            and is_bytes_of(subject, HASH_PREFIX_BYTES)
            and is_int_in(number, 1, UINT32_MAX)
            and len(card) in {0, WRISTBAND_ID_BYTES}
            and (serial is None or is_encoded_serial(serial))
            and (not trader or check_device_name(trader) is None)
            and is_int_in(night, 1, NIGHTS_MAX)
            and len(note) <= REASON_CHARS_MAX
            and note.isprintable()
        ):
            wristband_minor, sales_minor, top_ups_minor, trader_minor = _parse_amounts(amounts)
            adjustment = ManagerAdjustment(
                reason=Reason(reason),
                subject=subject,
                number=number,
                card=card,
                wristband_minor=wristband_minor,
                serial=None if serial is None else int.from_bytes(serial, "big"),
                sales_minor=sales_minor,
                top_ups_minor=top_ups_minor,
                trader=trader,
                trader_minor=trader_minor,
                night=night,
                gap=_parse_gap(gap),
                note=note,
                purchase=_parse_purchase(rest),
            )
        case _:
            raise PeerError(
                "an adjustment must be [reason, subject, number, card, amounts, serial, trader, night, gap, note]"
            )
    if kind not in {None, adjustment.kind} or (adjustment.reason is Reason.REFUND) != bool(adjustment.purchase):
        raise PeerError("an adjustment names a purchase if, and only if, it is a refund")
    _check_parties(adjustment)
    return adjustment


def _parse_amounts(values: list[Value]) -> list[int]:
    amounts = [value for value in values if is_int_in(value, -AMOUNT_MINOR_MAX, AMOUNT_MINOR_MAX)]
    if not len(amounts) == len(values) == 4:
        raise PeerError("an adjustment's amounts must be [wristband, sales, top_ups, trader]")
    return amounts


def _parse_gap(value: Value) -> GapExtent | None:
    match value:
        case []:
            return None
        case [first, last, list(values)] if is_int_in(first, 0, UINT32_MAX) and is_int_in(last, first, UINT32_MAX):
            others = tuple(other for other in values if is_bytes_of(other, HASH_PREFIX_BYTES))
            if len(others) == len(values):
                return GapExtent(first, last, others)
    raise PeerError("an adjustment's gap must be [] or [first_seq, last_seq, others]")


def _parse_purchase(values: list[Value]) -> Purchase | None:
    match values:
        case []:
            return None
        case [[list(records), excluded_minor, list(goods)]] if goods and is_int_in(excluded_minor, 0, AMOUNT_MINOR_MAX):
            taps = tuple(record for record in records if is_bytes_of(record, HASH_PREFIX_BYTES))
            if len(taps) == len(records):
                return Purchase(taps, excluded_minor, tuple(map(_parse_goods, goods)))
    raise PeerError("a refund's purchase must be [taps, excluded, goods]")


def _parse_goods(value: Value) -> tuple[int | None, int]:
    match value:
        case [rate, gross] if (rate is None or is_int_in(rate, 0, RATE_MAX)) and is_int_in(gross, 1, AMOUNT_MINOR_MAX):
            return rate, gross
    raise PeerError("a refund's goods must each be [rate, gross]")


def _check_parties(one: ManagerAdjustment) -> None:
    is_correction, fills_gap = one.reason is Reason.CORRECTION, one.reason is Reason.MISSING_TAPS
    if fills_gap != (one.gap is not None):
        raise PeerError("an adjustment names a gap if, and only if, it is for missing taps")
    if not one.card and (one.wristband_minor or not is_correction):
        raise PeerError("this adjustment needs a wristband")
    if one.reason is Reason.DUPLICATE_CREDIT:
        if one.sales_minor or one.serial is not None or not one.top_ups_minor <= one.wristband_minor <= 0:
            raise PeerError("a duplicate credit lowers the top-ups, and the wristband by at most as much")
    elif one.reason is Reason.REFUND:
        if one.top_ups_minor or one.venue_cost_minor or one.wristband_minor < 0:
            raise PeerError("a refund raises the wristband, and lowers the sales by as much")
    elif (one.sales_minor or one.top_ups_minor) and not (is_correction or fills_gap):
        raise PeerError("only corrections and missing taps change sales or top-ups")
    if one.trader_minor and not (is_correction and one.trader):
        raise PeerError("only a correction that names a trader changes what the trader is due")


def _show(adjustment: ManagerAdjustment) -> dict[str, DisplayValue]:
    return {
        "reason": adjustment.reason.name.lower(),
        "subject": adjustment.subject.hex(),
        "number": adjustment.number,
        "card": adjustment.card.hex(),
        "wristband_minor": adjustment.wristband_minor,
        "serial": "" if adjustment.serial is None else str(adjustment.serial),
        "sales_minor": adjustment.sales_minor,
        "top_ups_minor": adjustment.top_ups_minor,
        "trader": adjustment.trader,
        "trader_minor": adjustment.trader_minor,
        "night": adjustment.night,
        "gap": [] if adjustment.gap is None else [adjustment.gap.first_seq, adjustment.gap.last_seq],
        "note": adjustment.note,
        **({"taps": [tap.hex() for tap in adjustment.purchase.taps]} if adjustment.purchase else {}),
    }


def _define(kind: Kind) -> EntryDefinition[ManagerAdjustment]:
    return EntryDefinition(kind, Lane.CONTROL, partial(decode_manager_adjustment, kind=kind), _show, MANAGERS)


MANAGER_ADJUSTMENT: Final = _define(Kind.MANAGER_ADJUSTMENT)
MANAGER_REFUND: Final = _define(Kind.MANAGER_REFUND)
