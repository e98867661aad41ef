"""The mock fiscal API's VAT rates, and its checks of a receipt's VAT codes and sums."""

from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any, Final

from gateway.fiscal_trial.wire import TrialApiError


def _rate(code: str, percentage: str, description: str, region: str = "", *, historic: bool = False) -> dict[str, Any]:
    row = {"code": code, "percentage": percentage, "description": description, "historic": historic}
    return {**row, "fiscal_location": {"country": "FR", "region": region}} if region else row


VAT_RATES: Final = [
    _rate("REDUCED_5", "20.00", "Corse, taux normal", "CORSICA"),
    _rate("REDUCED_6", "2.10", "Corse, taux réduit", "CORSICA"),
    _rate("REDUCED_11", "5.50", "Restauration jusqu'en 2011", historic=True),
    _rate("STANDARD", "20.00", "Taux normal"),
    _rate("REDUCED_1", "10.00", "Taux intermédiaire") | {"fiscal_location": {"country": "FR"}},
    _rate("REDUCED_2", "5.50", "Taux réduit"),
    _rate("REDUCED_3", "2.10", "Taux particulier"),
    _rate("REDUCED_4", "19.60", "Taux normal jusqu'en 2013", historic=True),
    _rate("REDUCED_7", "13.00", "Corse, produits pétroliers", "CORSICA"),
    _rate("REDUCED_8", "10.00", "Corse, consommation sur place", "CORSICA"),
    *(
        _rate(code, percentage, f"Outre-mer, {name}", region)
        for region in ("GUADELOUPE", "MARTINIQUE", "REUNION")
        for code, percentage, name in (("REDUCED_9", "8.50", "taux normal"), ("REDUCED_10", "2.10", "taux réduit"))
    ),
]
"""The real codes are undocumented. Neither the first nor the last row of a percentage is always the mainland rate."""
VAT_EXEMPTIONS: Final = [
    {"code": "CAUSE_1", "description": "Franchise en base"},
    {"code": "NOT_TAXABLE", "description": "Opération non imposable"},
    {"code": "NOT_SUBJECT", "description": "Hors champ de la TVA"},
    {"code": "CAUSE_2", "description": "Exportation"},
]

_EXEMPTIONS: Final = {exemption["code"] for exemption in VAT_EXEMPTIONS}
_CURRENT_RATES: Final = {
    (row["code"], row.get("fiscal_location", {}).get("region")): Decimal(row["percentage"])
    for row in VAT_RATES
    if not row["historic"]
}
"""Percentages by code and region. Mainland rates have no region."""
_PARTS: Final = ("exclusive", "amount", "inclusive")


def check_rates(receipt: Mapping[str, Any]) -> None:
    """Require each line's VAT code to apply in its region, and the breakdown to have one row per code."""
    lines = [item["vat"] for item in _items(receipt["entries"])]
    regions = {vat["code"]: vat.get("fiscal_location", {}).get("region") for vat in lines}
    for vat in lines:
        _check_rate(vat, vat.get("fiscal_location", {}).get("region"))
    for row in receipt["breakdown"]:
        _check_rate(row, regions.get(row["code"]))
    if sorted(row["code"] for row in receipt["breakdown"]) != sorted(regions):
        raise TrialApiError(422, f"breakdown must have one row for each VAT code of the entries: {', '.join(regions)}")


def _check_rate(vat: Mapping[str, Any], region: str | None) -> None:
    code = vat["code"]
    if vat["type"] == "VAT_EXEMPTION":
        if code not in _EXEMPTIONS:
            raise TrialApiError(422, f"{code} is not among the vat_exemptions of this system")
        return
    percentage = _CURRENT_RATES.get((code, region))
    if percentage is None:
        raise TrialApiError(422, f"{code} is not among the current vat_rates for {region or 'mainland France'}")
    if Decimal(vat["percentage"]) != percentage:
        raise TrialApiError(422, f"{code} is {percentage} % in the vat_rates of this system, not {vat['percentage']} %")


def check_sums(receipt: Mapping[str, Any]) -> None:
    """Require net plus VAT to equal gross, and the breakdown and the payments to equal the total.

    Lines are summed only if none is a return, because the sign of returns is undocumented.
    """
    breakdown, total = receipt["breakdown"], receipt["totals"]["vat"]
    items = list(_items(receipt["entries"]))
    with_rate = [vat for vat in [total, *breakdown, *(item["vat"] for item in items)] if "amount" in vat]
    for vat in with_rate:
        if Decimal(vat["exclusive"]) + Decimal(vat["amount"]) != Decimal(vat["inclusive"]):
            raise TrialApiError(
                422, f"{vat['exclusive']} and VAT of {vat['amount']} do not add up to {vat['inclusive']}"
            )
    _compare("payments", _sum(payment["details"]["amount"] for payment in receipt["payments"]), total["inclusive"])
    taxed = [row for row in breakdown if row["type"] == "VAT_RATE"]
    exempt = _sum(row["exclusive"] for row in breakdown if row["type"] == "VAT_EXEMPTION")
    for part in _PARTS:
        untaxed = 0 if part == "amount" else exempt
        _compare(f"breakdown, {part}", _sum(row[part] for row in taxed) + untaxed, total[part])
        if all(entry["type"] == "SALE" for entry in receipt["entries"]):
            for row in taxed:
                lines = [item["vat"] for item in items if item["vat"]["code"] == row["code"]]
                _compare(f"lines of {row['code']}, {part}", _sum(line[part] for line in lines), row[part])


def _compare(label: str, added: Decimal, stated: str) -> None:
    if added != Decimal(stated):
        raise TrialApiError(422, f"{label}: the parts add up to {added}, but {stated} is stated")


def _sum(amounts: Iterable[str]) -> Decimal:
    return sum((Decimal(amount) for amount in amounts), Decimal(0))


def _items(entries: Iterable[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    for entry in entries:
        data = entry["data"]
        yield from data["items"] if data["type"] == "GROUP" else (data,)
