"""The sale events that backends can opt in to. docs/openapi/webhooks.yaml defines the fields. No I/O.

An event presents the postings of one SALE entry (`views.sales.postings`), with sales as positive amounts. It omits
the signed entry and the payment references, because they contain voucher numbers and card terminal responses.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from hashlib import sha256
from typing import Any, Final, NamedTuple

from gateway.backends.event import BackendEvent, event_time, format_time
from gateway.settlement.accounting.logs import LedgerLog
from gateway.settlement.accounting.posted_amounts import POSTING_ID_BYTES, posting_id
from mesh.core.codec import decode_array, encode
from mesh.core.entry import Entry
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import DiscountReason, SaleBody, decode_sale
from mesh.payments.views.sales.postings import LINE_KINDS, Posting, SalesAccount, sale_postings

type JsonRow = dict[str, str | int | None]

_LINE_NAMES: Final = {
    SalesAccount.GOODS: "goods",
    SalesAccount.REFUNDS: "refund",
    SalesAccount.DEPOSITS_CHARGED: "deposit_charged",
    SalesAccount.DEPOSITS_RETURNED: "deposit_returned",
    SalesAccount.TIPS: "tip",
}
assert _LINE_NAMES.keys() == LINE_KINDS.keys(), "every account of receipt lines needs a name"
_REASONS: Final = {int(reason): reason.name.lower() for reason in DiscountReason if reason}
_EVIDENCE_BITS: Final = (4, 12, 17)
_HASH_BITS: Final = 20
"""The parts of a revision. Together they have 53 bits, which every JSON parser reads exactly."""


class Evidence(NamedTuple):
    """Counts that only grow as a device learns more about a sale. An increase may reset the counts after it."""

    repeats: int
    """Further SALE entries with the same nonce. One of them may become the entry that counts."""
    tills: int
    """The TILL entries before a refund that has no supplement. One of them may change its cashier."""
    references: int
    """The price list, taps and staff lists that the sale refers to."""


class SaleContext(NamedTuple):
    """The facts about a sale that come from other entries. All but the rounding can change as entries arrive."""

    rounding_minor: int
    cashier: int
    cashier_name: str | None
    has_catalogue: bool
    wristbands: tuple[bytes, ...]
    """The wristband of each wristband tender; empty while its tap is unknown."""

    def encode(self) -> bytes:
        return encode([self.rounding_minor, self.cashier, self.cashier_name, self.has_catalogue, [*self.wristbands]])

    @classmethod
    def decode(cls, data: bytes) -> SaleContext:
        fields: list[Any] = decode_array(data, bytes_max=len(data))
        rounding_minor, cashier, cashier_name, has_catalogue, wristbands = fields
        return cls(
            rounding_minor=rounding_minor,
            cashier=cashier,
            cashier_name=cashier_name,
            has_catalogue=has_catalogue,
            wristbands=tuple(wristbands),
        )


@dataclass(frozen=True, slots=True)
class SaleEvent:
    """The current revision of one sale or refund. Amounts are in the currency's minor unit."""

    sale: str
    revision: int
    venue_id: str
    bar: str
    register: str
    receipt: int
    receipt_id: str
    time: datetime
    cashier: int
    cashier_name: str | None
    about: str | None
    total: int
    rounding: int
    lines: list[JsonRow]
    discounts: list[JsonRow]
    payments: list[JsonRow]

    @property
    def key(self) -> str:
        """The id under which a backend keeps the highest revision."""
        return self.sale

    def to_json(self) -> dict[str, object]:
        return {
            "id": f"{self.sale}.{self.revision}",
            "sale": self.sale,
            "revision": self.revision,
            "venue_id": self.venue_id,
            "bar": self.bar,
            "register": self.register,
            "receipt": self.receipt,
            "receipt_id": self.receipt_id,
            "time": format_time(self.time),
            "cashier": self.cashier,
            "cashier_name": self.cashier_name,
            "about": self.about,
            "total": self.total,
            "rounding": self.rounding,
            "lines": self.lines,
            "discounts": self.discounts,
            "payments": self.payments,
        }


type AnyEvent = BackendEvent | SaleEvent


def sale_id(serial: int, nonce: bytes) -> bytes:
    """Return a sale's permanent id. A sale counts once per register and nonce."""
    return sha256(b"sale" + nonce + str(serial).encode()).digest()[:POSTING_ID_BYTES]


def sale_revision(evidence: Evidence, entry_id: bytes, context: SaleContext) -> int:
    """Return a number that is higher on a better-informed device, and identifies the event's content.

    The high bits are the evidence. The low bits are a hash, for devices that know equally much but different things.
    """
    counts = evidence.repeats, evidence.tills, evidence.references
    rank = 0
    for count, bits in zip(counts, _EVIDENCE_BITS, strict=True):
        rank = rank << bits | min(count, 2**bits - 1)
    return rank << _HASH_BITS | int.from_bytes(sha256(entry_id + context.encode()).digest()) % 2**_HASH_BITS


def build_sale_event(
    entry: Entry, log: LedgerLog, revision: int, context: SaleContext, product_names: Mapping[int, str], venue_id: bytes
) -> SaleEvent:
    """Build the event for a valid SALE entry of `log`. `product_names` come from the sale's own price list."""
    sale, serial = decode_sale(entry.body), log.certificate.serial
    postings = sale_postings(sale, context.rounding_minor)
    lines = [posting for posting in postings if posting.account in _LINE_NAMES]
    gifts = [posting for posting in postings if posting.account is SalesAccount.GIFTS]
    tenders = [posting for posting in postings if posting.is_tender]
    return SaleEvent(
        sale=sale_id(serial, sale.nonce).hex(),
        revision=revision,
        venue_id=venue_id.hex(),
        bar=log.certificate.name,
        register=str(serial),
        receipt=sale.number,
        receipt_id=log.certificate.receipt_id(sale.number),
        time=event_time(entry.time_ms),
        cashier=context.cashier,
        cashier_name=context.cashier_name,
        about=sale_id(serial, sale.about).hex() if sale.about else None,
        total=-sum(posting.amount_minor for posting in lines),
        rounding=-sum(posting.amount_minor for posting in postings if posting.account is SalesAccount.ROUNDING),
        lines=[_line(posting, product_names) for posting in lines],
        discounts=[_discount(posting, product_names) for posting in gifts],
        payments=[_payment(*paid) for paid in zip(tenders, _tap_ids(sale, log, context), strict=True)],
    )


def _product(posting: Posting, names: Mapping[int, str]) -> JsonRow:
    product = posting.product
    return {"product": product, "name": names.get(product), "vat_rate": posting.rate, "quantity": posting.quantity}


def _line(posting: Posting, names: Mapping[int, str]) -> JsonRow:
    net_minor = posting.amount_minor if posting.net_minor is None else posting.net_minor
    paid: JsonRow = {"method": posting.method.name.lower(), "gross": -posting.amount_minor, "net": -net_minor}
    return {"kind": _LINE_NAMES[posting.account], **_product(posting, names), **paid}


def _discount(posting: Posting, names: Mapping[int, str]) -> JsonRow:
    return {**_product(posting, names), "amount": posting.amount_minor, "reason": _REASONS.get(posting.reason)}


def _payment(posting: Posting, tap: str | None) -> JsonRow:
    return {"method": posting.method.name.lower(), "amount": posting.amount_minor, "tap": tap}


def _tap_ids(sale: SaleBody, log: LedgerLog, context: SaleContext) -> list[str | None]:
    """Return, for each tender, the id of its tap's event."""
    wristbands, ids = iter(context.wristbands), list[str | None]()
    for tender in sale.tenders:
        wristband = next(wristbands) if tender.kind is PaymentMethod.WRISTBAND else b""
        ids.append(posting_id(wristband, log.context.author.key_id, tender.reference).hex() if wristband else None)
    return ids
