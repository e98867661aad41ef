"""A manager's records about traders (docs/spec/statement.md). They change no balance and no posting.

::

    TRADER           = [revision, name, commission, commission_vat, is_on_net, first_night, last_night, [serial, ...]]
    TRADER_PAYMENT   = [name, day, amount_minor, repeat, is_cancelled]
    TRADER_STATEMENT = [number, name, night, day, previous, digest(32), [amount_minor, ...], known_entries]

ADJUSTED_STATEMENT is a TRADER_STATEMENT with one more amount, the sum of the managers' corrections, which is not 0.

These entries reach every device and cannot be erased, so the trader's business name is their only text.
"""

from collections.abc import Sequence
from datetime import date
from functools import partial
from typing import Final, NamedTuple, TypeGuard

from msgspec import Struct

from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name
from mesh.core.kinds import Kind, Lane
from mesh.core.revocation import encode_serial, is_encoded_serial
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, NIGHTS_MAX, TRADER_AMOUNT_MINOR_MAX, TRADER_BARS_MAX
from mesh.payments.entries.definition import MANAGERS, DisplayValue, EntryDefinition
from mesh.payments.entries.fields import DIGEST_BYTES, UINT32_MAX, is_bytes_of, is_int_in
from mesh.payments.entries.sale import RATE_MAX

ORGANISER: Final = ""
"""The name under which bars are taken back from their traders."""
_EPOCH_ORDINAL: Final = date(1970, 1, 1).toordinal()


class BadTraderEntry(PeerError):
    """Malformed TRADER, TRADER_PAYMENT or TRADER_STATEMENT entry body."""


class Commission(Struct, frozen=True):
    """The organiser's share of a trader's sales. Both rates are in hundredths of a percent."""

    rate: int = 0
    vat_rate: int = 0
    """The VAT that is added to the commission."""
    is_on_net: bool = False
    """True if the rate applies to sales without their VAT."""


class Assignment(Struct, frozen=True):
    """Sets a trader's commission for the whole event, and gives it these registers for these nights."""

    revision: int
    """One more than the highest that the manager knew. Higher revisions override lower ones."""
    trader: str
    commission: Commission
    nights: range
    serials: frozenset[int]

    def encode(self) -> bytes:
        serials: list[Value] = [encode_serial(serial) for serial in sorted(self.serials)]
        commission = self.commission.rate, self.commission.vat_rate, self.commission.is_on_net
        return encode([self.revision, self.trader, *commission, self.nights[0], self.nights[-1], serials])


class Payment(Struct, frozen=True):
    """Money that the organiser paid to a trader, or received from it if negative. Equal entries are one payment."""

    trader: str
    day: date
    amount_minor: int
    repeat: int = 0
    """The number of earlier payments with this trader, day and amount."""
    is_cancelled: bool = False
    """True for the entry that cancels the payment."""

    def encode(self) -> bytes:
        return encode([self.trader, _day_number(self.day), self.amount_minor, self.repeat, self.is_cancelled])


class Amounts(NamedTuple):
    """The totals of a statement, in minor units."""

    sales: int = 0
    """Less refunds, by all payment methods, with VAT, and without deposits and tips."""
    sales_vat: int = 0
    tips: int = 0
    deposits_charged: int = 0
    deposits_returned: int = 0
    owed: int = 0
    """Wristband and voucher payments less refunds: what the ledger owes the bars."""
    top_ups: int = 0
    payouts: int = 0
    commission: int = 0
    commission_vat: int = 0
    paid: int = 0
    corrections: int = 0
    """What managers have added to the amount due, free of commission."""

    def stored(self) -> tuple[int, ...]:
        """Return the totals as entries and files have them. Earlier releases know no corrections."""
        totals = (
            self.sales,
            self.sales_vat,
            self.tips,
            self.deposits_charged,
            self.deposits_returned,
            self.owed,
            self.top_ups,
            self.payouts,
            self.commission,
            self.commission_vat,
            self.paid,
        )
        return (*totals, self.corrections) if self.corrections else totals

    @classmethod
    def from_stored(cls, totals: Sequence[int]) -> Amounts:
        """Invert :meth:`stored`."""
        return cls(
            sales=totals[0],
            sales_vat=totals[1],
            tips=totals[2],
            deposits_charged=totals[3],
            deposits_returned=totals[4],
            owed=totals[5],
            top_ups=totals[6],
            payouts=totals[7],
            commission=totals[8],
            commission_vat=totals[9],
            paid=totals[10],
            corrections=totals[11] if len(totals) > 11 else 0,
        )

    def json_fields(self) -> dict[str, int]:
        """Return the totals by their public JSON keys."""
        return {
            "sales_minor": self.sales,
            "sales_vat_minor": self.sales_vat,
            "tips_minor": self.tips,
            "deposits_charged_minor": self.deposits_charged,
            "deposits_returned_minor": self.deposits_returned,
            "owed_minor": self.owed,
            "top_ups_minor": self.top_ups,
            "payouts_minor": self.payouts,
            "commission_minor": self.commission,
            "commission_vat_minor": self.commission_vat,
            "paid_minor": self.paid,
            "corrections_minor": self.corrections,
        }


class IssuedStatement(Struct, frozen=True):
    number: int
    trader: str
    night: int
    """0 for the whole event."""
    day: date
    previous: int
    """The number of the statement that this one replaces, or 0."""
    digest: bytes
    """Identifies the contents, without the number and the day."""
    amounts: Amounts
    known_entries: int = 0
    """The number of money entries, of all devices, from which it was issued."""

    @property
    def kind(self) -> Kind:
        return Kind.ADJUSTED_STATEMENT if self.amounts.corrections else Kind.TRADER_STATEMENT

    def encode(self) -> bytes:
        header = self.number, self.trader, self.night, _day_number(self.day), self.previous
        return encode([*header, self.digest, list(self.amounts.stored()), self.known_entries])


def decode_assignment(body: bytes) -> Assignment:
    """Decode and validate a TRADER body, or raise :class:`BadTraderEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [revision, str(trader), rate, vat_rate, bool(is_on_net), first, last, list(encoded)] if (
            is_int_in(revision, 1, UINT32_MAX)
            and (trader == ORGANISER or _is_name(trader))
            and is_int_in(rate, 0, RATE_MAX)
            and is_int_in(vat_rate, 0, RATE_MAX)
            and is_int_in(first, 1, NIGHTS_MAX)
            and is_int_in(last, first, NIGHTS_MAX)
            and len(encoded) <= TRADER_BARS_MAX
        ):
            serials = [int.from_bytes(serial, "big") for serial in encoded if is_encoded_serial(serial)]
            if len(serials) == len(encoded) and serials == sorted(set(serials)):
                commission = Commission(rate=rate, vat_rate=vat_rate, is_on_net=is_on_net)
                return Assignment(
                    revision=revision,
                    trader=trader,
                    commission=commission,
                    nights=range(first, last + 1),
                    serials=frozenset(serials),
                )
            raise BadTraderEntry("the serials of a TRADER body must be distinct and ascending")
        case _:
            raise BadTraderEntry(
                "a TRADER body must be [revision, name, commission, VAT, is_on_net, first night, last night, serials]"
            )


def decode_payment(body: bytes) -> Payment:
    """Decode and validate a TRADER_PAYMENT body, or raise :class:`BadTraderEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [trader, day, amount, repeat, bool(is_cancelled)] if (
            _is_name(trader) and _is_day(day) and _is_amount(amount) and amount and is_int_in(repeat, 0, UINT32_MAX)
        ):
            return Payment(
                trader=trader, day=_date_of(day), amount_minor=amount, repeat=repeat, is_cancelled=is_cancelled
            )
        case _:
            raise BadTraderEntry("a TRADER_PAYMENT body must be [name, day, amount_minor, repeat, is_cancelled]")


def decode_issued_statement(body: bytes, kind: Kind = Kind.TRADER_STATEMENT) -> IssuedStatement:
    """Decode and validate a statement of this kind, or raise :class:`BadTraderEntry` or another `PeerError`."""
    match decode_array(body, bytes_max=ENTRY_BODY_BYTES_MAX):
        case [number, trader, night, day, previous, digest, list(values), known] if (
            is_int_in(number, 1, UINT32_MAX)
            and _is_name(trader)
            and is_int_in(night, 0, NIGHTS_MAX + 1)
            and _is_day(day)
            and is_int_in(previous, 0, number - 1)
            and is_int_in(known, 0, UINT32_MAX)
            and is_bytes_of(digest, DIGEST_BYTES)
            and len(amounts := [value for value in values if _is_amount(value)]) == len(values)
            and len(amounts) == (11 if kind is Kind.TRADER_STATEMENT else 12)
            and (kind is Kind.TRADER_STATEMENT or amounts[-1])
        ):
            return IssuedStatement(
                number=number,
                trader=trader,
                night=night,
                day=_date_of(day),
                previous=previous,
                digest=digest,
                amounts=Amounts.from_stored(amounts),
                known_entries=known,
            )
        case _:
            raise BadTraderEntry(
                "a TRADER_STATEMENT body must be [number, name, night, day, previous, digest, totals, known entries]"
            )


def _is_name(value: Value) -> TypeGuard[str]:
    return isinstance(value, str) and check_device_name(value) is None


def _is_amount(value: Value) -> TypeGuard[int]:
    return is_int_in(value, -TRADER_AMOUNT_MINOR_MAX, TRADER_AMOUNT_MINOR_MAX)


def _is_day(value: Value) -> TypeGuard[int]:
    return is_int_in(value, 0, _day_number(date.max))


def _day_number(day: date) -> int:
    return day.toordinal() - _EPOCH_ORDINAL


def _date_of(number: int) -> date:
    return date.fromordinal(number + _EPOCH_ORDINAL)


def _show_assignment(assignment: Assignment) -> dict[str, DisplayValue]:
    return {
        "revision": assignment.revision,
        "trader": assignment.trader,
        "commission": assignment.commission.rate,
        "commission_vat": assignment.commission.vat_rate,
        "is_on_net": assignment.commission.is_on_net,
        "first_night": assignment.nights[0],
        "last_night": assignment.nights[-1],
        "serials": [str(serial) for serial in sorted(assignment.serials)],
    }


def _show_statement(issued: IssuedStatement) -> dict[str, DisplayValue]:
    return {
        "number": issued.number,
        "trader": issued.trader,
        "night": issued.night,
        "day": issued.day.isoformat(),
        "previous": issued.previous,
        "digest": issued.digest.hex(),
        "known_entries": issued.known_entries,
        **issued.amounts.json_fields(),
    }


def _show_payment(payment: Payment) -> dict[str, DisplayValue]:
    return {
        "trader": payment.trader,
        "day": payment.day.isoformat(),
        "amount_minor": payment.amount_minor,
        "repeat": payment.repeat,
        "is_cancelled": payment.is_cancelled,
    }


TRADER: Final = EntryDefinition(Kind.TRADER, Lane.CONTROL, decode_assignment, _show_assignment, MANAGERS)
TRADER_PAYMENT: Final = EntryDefinition(Kind.TRADER_PAYMENT, Lane.CONTROL, decode_payment, _show_payment, MANAGERS)
TRADER_STATEMENT: Final = EntryDefinition(
    Kind.TRADER_STATEMENT, Lane.CONTROL, decode_issued_statement, _show_statement, MANAGERS
)
ADJUSTED_STATEMENT: Final = EntryDefinition(
    Kind.ADJUSTED_STATEMENT,
    Lane.CONTROL,
    partial(decode_issued_statement, kind=Kind.ADJUSTED_STATEMENT),
    _show_statement,
    MANAGERS,
)
