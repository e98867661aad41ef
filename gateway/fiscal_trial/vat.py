"""The mock fiscal API's checks of a receipt's VAT codes and sums."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from decimal import Decimal
from typing import Any, Final

from gateway.fiscal_trial.resources import VAT_EXEMPTIONS, VAT_RATES
from gateway.fiscal_trial.wire import TrialApiError

_RATES: Final = {str(rate["code"]): Decimal(str(rate["percentage"])) for rate in VAT_RATES}
_EXEMPTIONS: Final = {exemption["code"] for exemption in VAT_EXEMPTIONS}
_PARTS: Final = ("exclusive", "amount", "inclusive")


def check_rates(receipt: Mapping[str, Any]) -> None:
    """Require each VAT code and percentage to match the system's `vat_rates` or `vat_exemptions`."""
    for vat in [*receipt["breakdown"], *(item["vat"] for item in _items(receipt["entries"]))]:
        code = vat["code"]
        if vat["type"] == "VAT_EXEMPTION":
            if code not in _EXEMPTIONS:
                raise TrialApiError(422, f"{code} is not among the vat_exemptions of this system")
        elif code not in _RATES:
            raise TrialApiError(422, f"{code} is not among the vat_rates of this system")
        elif Decimal(vat["percentage"]) != _RATES[code]:
            raise TrialApiError(
                422, f"{code} is {_RATES[code]} % in the vat_rates of this system, not {vat['percentage']} %"
            )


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
    if any(vat["type"] == "VAT_EXEMPTION" for vat in breakdown):
        return  # An exempt part states no amount, so the others are less than the total.
    for part in _PARTS:
        _compare(f"breakdown, {part}", _sum(vat[part] for vat in breakdown), total[part])
        if all(entry["type"] == "SALE" for entry in receipt["entries"]):
            for vat in breakdown:
                lines = [item["vat"] for item in items if item["vat"]["code"] == vat["code"]]
                _compare(f"lines of {vat['code']}, {part}", _sum(line[part] for line in lines), vat[part])


def _compare(label: str, added: Decimal, stated: str) -> None:
    if added != Decimal(stated):
        raise TrialApiError(422, f"{label}: the parts add up to {added}, but {stated} is stated")


def _sum(amounts: Iterable[str]) -> Decimal:
    return sum((Decimal(amount) for amount in amounts), Decimal(0))


def _items(entries: Iterable[Mapping[str, Any]]) -> Iterator[Mapping[str, Any]]:
    for entry in entries:
        data = entry["data"]
        yield from data["items"] if data["type"] == "GROUP" else (data,)
