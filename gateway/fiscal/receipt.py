"""The entries, VAT breakdown and totals of a receipt in the fiscal API's format.

The API computes no sums. They group the postings of the lines that the register stored, so rounding matches the
customer's receipt. A refunded line is a RETURN entry with positive amounts; the sums are signed.
"""

import json
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from gateway.fiscal.formats import JsonObject, format_euros, format_percentage
from mesh.errors import LocalError
from mesh.payments.entries.sale import LineKind, OrderLine
from mesh.payments.views.register.vat import net_amount
from mesh.payments.views.sales.postings import receipt_postings
from mesh.payments.views.sales.totals import SalesTotal, sum_lines, sum_totals

_GENERAL_EXEMPTIONS: Final = ("NOT_SUBJECT", "NOT_TAXABLE")
"""In order of preference. Each other code, CAUSE_n, stands for one article of the law."""
_MAINLAND: Final = {"country": "FR"}


class NoVatCode(LocalError):
    """The register's system has no code for a line's VAT rate or exemption."""


@dataclass(frozen=True, slots=True)
class VatCodes:
    """The API's codes for VAT rates, from `GET /systems/{id}`."""

    by_rate: Mapping[int, str]
    """Codes by rate in hundredths of a percent."""
    exemption: str
    """Code for exempt items such as deposits and tips. Empty if the system has none."""

    def code_for(self, rate: int | None) -> str | None:
        """Return the rate's code, or None if exempt. Raise :class:`NoVatCode` if the system lacks the code."""
        if rate is not None and rate in self.by_rate:
            return self.by_rate[rate]
        if rate:
            raise NoVatCode(f"the fiscal API has no VAT rate of {format_percentage(rate)} % for this register")
        if not self.exemption:
            raise NoVatCode("the fiscal API has no VAT exemption for this register")
        return None


def vat_codes(vat_rates: Iterable[Mapping[str, object]], exemption: str) -> VatCodes:
    """Parse a system's `vat_rates`, keeping only the current rates of mainland France."""
    by_rate: dict[int, str] = {}
    for row in vat_rates:
        if not row.get("historic") and row.get("fiscal_location") in (None, _MAINLAND):
            by_rate.setdefault(int(Decimal(str(row["percentage"])) * 100), str(row["code"]))
    return VatCodes(by_rate, exemption)


def system_vat_codes(rates: str, exemption: str) -> VatCodes:
    """Parse `FiscalSystem.rates`. If the `exemption` setting is empty, use the system's most general exemption."""
    system = json.loads(rates)
    listed = [str(row["code"]) for row in system["vat_exemptions"]]
    general = [code for code in _GENERAL_EXEMPTIONS if code in listed]
    return vat_codes(system["vat_rates"], exemption or next(iter(general + listed), ""))


@dataclass(frozen=True, slots=True)
class NamedLine:
    """An order line with its description and its 1-based position on the receipt."""

    line: OrderLine
    text: str
    number: int


def build_receipt(lines: Sequence[NamedLine], codes: VatCodes) -> JsonObject:
    """Build `entries`, `breakdown` and `totals`, or raise :class:`NoVatCode`."""
    postings = receipt_postings(b"", [named.line for named in lines], (), is_refund=False)
    rates = sum_lines(Counter(postings), lambda line: None if codes.code_for(line.rate) is None else line.rate)
    total = sum_totals(rates.values())
    return {
        "entries": [_entry(named, codes) for named in lines],
        "breakdown": [_breakdown_row(rate, part, codes) for rate, part in rates.items()],
        "totals": {"vat": _amounts(total.gross_minor, total.without_vat_minor)},
    }


def _net(line: OrderLine) -> int:
    return line.gross_minor if line.net_minor is None or line.rate is None else line.net_minor


def _breakdown_row(rate: int | None, part: SalesTotal, codes: VatCodes) -> JsonObject:
    """Build the row of one VAT code. An exempt row states its amount, unlike the `vat` of an exempt line."""
    vat = _vat(rate, part.gross_minor, part.without_vat_minor, codes)
    return {**vat, "exclusive": format_euros(part.without_vat_minor)}


def _vat(rate: int | None, gross_minor: int, net_minor: int, codes: VatCodes) -> JsonObject:
    code = codes.code_for(rate)
    if code is None or rate is None:
        return {"type": "VAT_EXEMPTION", "code": codes.exemption}
    return {"type": "VAT_RATE", "code": code, "percentage": format_percentage(rate), **_amounts(gross_minor, net_minor)}


def _amounts(gross_minor: int, net_minor: int) -> JsonObject:
    return {
        "amount": format_euros(gross_minor - net_minor),
        "exclusive": format_euros(net_minor),
        "inclusive": format_euros(gross_minor),
    }


def _entry(named: NamedLine, codes: VatCodes) -> JsonObject:
    line = named.line
    is_return = line.gross_minor < 0 or (not line.gross_minor and line.quantity < 0)
    gross, net = (-line.gross_minor, -_net(line)) if is_return else (line.gross_minor, _net(line))
    unit = abs(line.unit_minor)
    price = {
        "inclusive": format_euros(unit),
        "exclusive": format_euros(unit if line.rate is None else net_amount(unit, line.rate)),
    }
    value = {"base": format_euros(net)}
    if line.discount_minor:
        value["discount"] = format_euros(line.discount_minor)
    return {
        "type": "RETURN" if is_return else "SALE",
        "data": {
            "type": "ITEM",
            "text": named.text,
            "unit": {"quantity": str(abs(line.quantity)), "price": price},
            "value": value,
            "vat": _vat(line.rate, gross, net, codes),
        },
        "details": {
            "number": str(named.number),
            "concept": "SERVICE" if line.kind is LineKind.TIP else "GOOD",
            "purpose": "GIFT" if line.discount_minor and not gross else "STANDARD",
        },
    }
