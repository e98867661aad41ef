"""An exposure for people: a table, the plot, and what to turn; and for programs."""

from __future__ import annotations

from dataclasses import replace
from typing import Any, Final

from rich.box import SIMPLE_HEAD
from rich.console import Console
from rich.table import Table
from rich.text import Text

from mesh.core.currency import Currency
from mesh.planning.exposure import LIMITS, CloneExposure, ExposureFactor, HalvingResult
from mesh.planning.exposure_plot import terminal_plot
from mesh.planning.plan import format_length
from mesh.planning.stolen import CashSource, StolenDeviceExposure

FORMAT: Final = "tapmesh-exposure/1"
BOUND: Final = "These are bounds, with a thief at every reader at once. 'tapmesh plan' says what is likely."


def show(found: CloneExposure, stolen: StolenDeviceExposure, currency: Currency, console: Console) -> None:
    """Print everything, as wide as the console is."""
    console.print(_scenario_table(found, currency))
    console.print(_factor_table(found, currency))
    console.print(_theft_table(stolen, currency))
    console.print(_cash_table(stolen, currency))
    if console.options.ascii_only:
        console.print("This terminal shows no plot (its encoding has ASCII only): --plot FILE.svg writes one.")
    else:
        drawn = terminal_plot(found, currency, console.width, colours=console.color_system is not None)
        console.print(Text.from_ansi(drawn), no_wrap=True, crop=False, overflow="ignore")
    for sentence in [*explain(found, currency), *explain_theft(found, stolen, currency), BOUND]:
        console.print()
        console.print(sentence, highlight=False, markup=False)


def explain(found: CloneExposure, currency: Currency) -> list[str]:
    """What it means, a paragraph each."""
    threat, worst = found.threat, found.worst
    spent, total = currency.format(threat.spent_minor), currency.format(worst.exposure_minor)
    words = [
        (
            f"With every reader alone for {format_length(threat.noticed_s)}, {threat.wristbands} copied wristbands can "
            f"cost up to {total}: each is spent at {worst.parts} readers, {spent} in at most {threat.taps} taps at "
            f"each, and one of these is paid with money that was there."
        )
    ]
    if found.dominant is not None:
        words.append(
            f"The limit that decides is {found.dominant.factor.value}: half of it leaves "
            f"{currency.format(found.dominant.exposure_minor)}."
        )
    elif worst.exposure_minor:
        lower = replace(threat, limits=replace(threat.limits, ceiling_minor=threat.spent_minor // 2))
        words.append(
            f"No limit of the venue document bounds this, only the balance that you supposed, which nothing enforces. "
            f"Set an offline ceiling below {spent}: {currency.format(lower.limits.ceiling_minor)} leaves "
            f"{currency.format(lower.exposure_minor(worst.parts))}, whatever is on the wristbands."
        )
    best = found.halvings[0]
    if best.factor not in LIMITS and best.exposure_minor < worst.exposure_minor:
        words.append(f"Half of {best.factor.value} leaves {currency.format(best.exposure_minor)}.")
    return words


def explain_theft(found: CloneExposure, stolen: StolenDeviceExposure, currency: Currency) -> list[str]:
    """The same for a stolen device: how it compares, and which limit decides there."""
    total, tap = currency.format(stolen.total_minor), currency.format(stolen.tap_minor)
    sales, cash = currency.format(stolen.exposure_minor), currency.format(max(map(stolen.cash_minor, CashSource)))
    compared = "more than copies" if stolen.total_minor > found.worst.exposure_minor else "no more than copies"
    thieves = " or ".join(f"{chip.written_by} ({chip.value})" for chip in stolen.chips)
    half = stolen.dominant
    return [
        (
            f"One stolen device can cost up to {total} until every reader has heard that it is revoked "
            f"({format_length(stolen.revoked_s)}), {compared}: {sales} in sales and {cash} in cash."
        ),
        (
            f"With the key of {thieves} any balance can be written, on one wristband after the other, so that only "
            f"what bars can sell bounds the sales: {stolen.taps} taps of at most {tap}. The limit that decides there "
            f"is {half.factor.value}: half of it leaves {currency.format(half.exposure_minor)}."
        ),
        (
            f"What a stolen till topped up is paid out at any time, at most "
            f"{currency.format(stolen.payout_minor(CashSource.TILL))} in one tap. Other made-up money is paid out only at "
            f"tills without a network, at most {currency.format(stolen.payout_minor(CashSource.OTHER))}. No till pays out "
            f"more than {currency.format(stolen.caps.till_payouts_minor)} in a period. A till that puts more than "
            f"{currency.format(stolen.caps.till_top_ups_minor)} on wristbands in a period is named."
        ),
    ]


def as_json(found: CloneExposure, stolen: StolenDeviceExposure, currency: Currency) -> dict[str, Any]:
    """For programs; amounts in the currency's minor unit."""
    threat, limits = found.threat, found.threat.limits
    return {
        "format": FORMAT,
        "currency": currency.code,
        "assumed": {
            "balance_minor": threat.balance_minor,
            "per_tap_cap_minor": threat.per_tap_cap_minor,
            "offline_ceiling_minor": limits.ceiling_minor,
            "offline_taps_max": limits.taps_max,
            "velocity_taps_max": limits.velocity_taps_max,
            "velocity_window_s": limits.velocity_window_s,
            "wristbands": threat.wristbands,
            "noticed_s": threat.noticed_s,
            "pace_s": threat.pace_s,
            "revoked_s": stolen.revoked_s,
            "sales_per_reader_minute": stolen.sales_per_reader_minute,
        },
        "taps": threat.taps,
        "spent_minor": threat.spent_minor,
        "situations": [
            {"what": one.name, "parts": one.parts, "exposure_minor": one.exposure_minor} for one in found.situations
        ],
        "exposure_minor": found.worst.exposure_minor,
        "dominant": None if found.dominant is None else found.dominant.factor.name.lower(),
        "halved": {one.factor.name.lower(): one.exposure_minor for one in found.halvings},
        "stolen": {
            "tap_minor": stolen.tap_minor,
            "taps": stolen.taps,
            "exposure_minor": stolen.exposure_minor,
            "dominant": stolen.dominant.factor.name.lower(),
            "halved_minor": stolen.dominant.exposure_minor,
            "chips": {chip.value: chip.written_by for chip in stolen.chips},
            "tills": stolen.tills,
            "cash": {
                source.name.lower(): {
                    "payout_minor": stolen.payout_minor(source),
                    "exposure_minor": stolen.cash_minor(source),
                }
                for source in CashSource
            },
            "till_top_ups_cap_minor": stolen.caps.till_top_ups_minor,
            "till_payouts_cap_minor": stolen.caps.till_payouts_minor,
            "total_minor": stolen.total_minor,
        },
        "worst": "stolen" if stolen.total_minor > found.worst.exposure_minor else "copies",
        "worst_minor": max(stolen.total_minor, found.worst.exposure_minor),
    }


def _scenario_table(found: CloneExposure, currency: Currency) -> Table:
    table = _table(f"The worst that copies can cost; amounts in {currency.code}", "parts", "a wristband", "in all")
    for one in found.situations:
        each = one.exposure_minor // found.threat.wristbands
        table.add_row(one.name, str(one.parts), _amount(currency, each), _amount(currency, one.exposure_minor))
    return table


def _factor_table(found: CloneExposure, currency: Currency) -> Table:
    table = _table("With every reader alone, and half of one thing", "now", "leaves")
    for halving in found.halvings:
        now = _current_value(halving, found, currency)
        table.add_row(halving.factor.value, now, _amount(currency, halving.exposure_minor))
    return table


def _theft_table(stolen: StolenDeviceExposure, currency: Currency) -> Table:
    table = _table("The most that one stolen device can buy", "taps", "a tap", "in all")
    for chip in stolen.chips:
        amounts = _amount(currency, stolen.tap_minor), _amount(currency, stolen.exposure_minor)
        table.add_row(f"{chip.value} wristbands: {chip.written_by}", str(stolen.taps), *amounts)
    return table


def _cash_table(stolen: StolenDeviceExposure, currency: Currency) -> Table:
    table = _table("The most that it can turn into cash", "tills", "a payout", "in all")
    for source in CashSource:
        amounts = _amount(currency, stolen.payout_minor(source)), _amount(currency, stolen.cash_minor(source))
        table.add_row(source.value, str(stolen.tills), *amounts)
    return table


def _current_value(halving: HalvingResult, found: CloneExposure, currency: Currency) -> str:
    threat, limits = found.threat, found.threat.limits
    match halving.factor:
        case ExposureFactor.BALANCE:
            assert threat.balance_minor is not None, "nobody halves what nobody supposed"
            return _amount(currency, threat.balance_minor)
        case ExposureFactor.CEILING:
            return _amount(currency, limits.ceiling_minor)
        case ExposureFactor.CAP:
            return _amount(currency, threat.per_tap_cap_minor)
        case ExposureFactor.TAPS:
            return str(limits.taps_max)
        case ExposureFactor.VELOCITY:
            return f"{limits.velocity_taps_max}/{format_length(limits.velocity_window_s)}"
        case ExposureFactor.NOTICED:
            return format_length(threat.noticed_s)
        case ExposureFactor.WRISTBANDS:
            return str(threat.wristbands)


def _table(title: str, *columns: str) -> Table:
    table = Table(title=title, title_justify="left", box=SIMPLE_HEAD, pad_edge=False)
    table.add_column("")
    for name in columns:
        table.add_column(name, justify="right", no_wrap=True)
    return table


def _amount(currency: Currency, amount_minor: int) -> str:
    return currency.format(amount_minor).removeprefix(f"{currency.code} ")
