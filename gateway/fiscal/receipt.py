"""The lines of a sale with their VAT, as the fiscal API wants them: entries, VAT by rate, totals. Pure.

The server adds nothing up, so every sum is made here, from what the register stored: a cent that was spread over the
lines when the order was rung up is where the guest's receipt has it.

A line that gives money back is an entry of type RETURN with positive amounts. Sums have signs.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from typing import Final

from gateway.fiscal.canonical import JsonObject
from gateway.fiscal.formats import format_euros, format_percentage
from mesh.entries.catalogue import Catalogue, Product
from mesh.entries.sale import LineKind, OrderLine
from mesh.errors import LocalError
from mesh.views.register.vat import net_amount


class NoVatCode(LocalError):
    """A line has a rate of VAT that the tax system of this register does not know."""


@dataclass(frozen=True, slots=True)
class VatCodes:
    """What a system of the API calls the rates of VAT: read from `GET /systems/{id}`."""

    by_rate: Mapping[int, str]
    """By the rate in hundredths of a percent."""
    exemption: str
    """For what has no VAT: deposits, tips."""

    def code_for(self, rate: int | None) -> str | None:
        """None for what is exempt."""
        if rate is None or (not rate and rate not in self.by_rate):
            return None
        if rate not in self.by_rate:
            raise NoVatCode(
                f"the fiscal API has no VAT of {format_percentage(rate)} % for this register, so its sales wait here. Correct "
                f"the price list for new sales, and ask support how the old ones are declared"
            )
        return self.by_rate[rate]

    def unsupported_products(self, catalogue: Catalogue) -> tuple[Product, ...]:
        """The products of a price list that could not be declared: look before somebody buys them."""
        known = {None, 0, *self.by_rate}
        return tuple(one for one in catalogue.products if not {one.rate, one.away_rate} <= known)


def vat_codes(vat_rates: Iterable[Mapping[str, object]], exemption: str) -> VatCodes:
    """From the list `vat_rates` of a system. Rates of the past are left out."""
    current = [one for one in vat_rates if one.get("historic") in {None, False, "false"}]
    return VatCodes({int(Decimal(str(one["percentage"])) * 100): str(one["code"]) for one in current}, exemption)


@dataclass(frozen=True, slots=True)
class NamedLine:
    """A line with the text that stands for it, and its number on the receipt, from 1."""

    line: OrderLine
    text: str
    number: int


_EXEMPT: Final = "VAT_EXEMPTION"


def build_receipt(lines: Sequence[NamedLine], codes: VatCodes) -> JsonObject:
    """`entries`, `breakdown` and `totals` of these lines, or :class:`NoVatCode`."""
    sums: dict[int | None, tuple[int, int]] = {}
    for named in lines:
        rate = named.line.rate if codes.code_for(named.line.rate) is not None else None
        gross, net = sums.get(rate, (0, 0))
        sums[rate] = gross + named.line.gross_minor, net + _net(named.line)
    total, total_net = (sum(one[at] for one in sums.values()) for at in (0, 1))
    return {
        "entries": [_entry(named, codes) for named in lines],
        "breakdown": [_vat(rate, gross, net, codes) for rate, (gross, net) in sums.items()],
        "totals": {"vat": _amounts(total, total_net)},
    }


def _net(line: OrderLine) -> int:
    return line.gross_minor if line.net_minor is None else line.net_minor


def _vat(rate: int | None, gross_minor: int, net_minor: int, codes: VatCodes) -> JsonObject:
    code = codes.code_for(rate)
    if code is None or rate is None:
        return {"type": _EXEMPT, "code": codes.exemption}
    return {
        "type": "VAT_RATE",
        "code": code,
        "percentage": format_percentage(rate),
        **_amounts(gross_minor, net_minor),
    }


def _amounts(gross_minor: int, net_minor: int) -> JsonObject:
    return {
        "amount": format_euros(gross_minor - net_minor),
        "exclusive": format_euros(net_minor),
        "inclusive": format_euros(gross_minor),
    }


def _entry(named: NamedLine, codes: VatCodes) -> JsonObject:
    line = named.line
    gives_back = line.gross_minor < 0 or (not line.gross_minor and line.quantity < 0)
    gross, net = (-line.gross_minor, -_net(line)) if gives_back else (line.gross_minor, _net(line))
    unit = abs(line.unit_minor)
    price = {
        "inclusive": format_euros(unit),
        "exclusive": format_euros(unit if line.rate is None else net_amount(unit, line.rate)),
    }
    value = {"base": format_euros(net)}
    if line.discount_minor:
        value["discount"] = format_euros(line.discount_minor)
    return {
        "type": "RETURN" if gives_back else "SALE",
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
