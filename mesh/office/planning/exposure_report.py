"""Text and JSON reports for `tapmesh exposure`."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final

from rich.console import Console
from rich.table import Table

from mesh.core.text import format_count
from mesh.office.planning.exposure import LIMITS, CloneExposure, ExposureFactor
from mesh.office.planning.exposure_plot import terminal_plot
from mesh.office.planning.plan import format_length
from mesh.office.planning.report import new_table, print_plot_and_text
from mesh.office.planning.stolen import CashSource, StolenDeviceExposure
from mesh.payments.formats.currency import Currency
from mesh.payments.remedies import advise, option
from mesh.values import replace

FORMAT: Final = "tapmesh-exposure/1"
BOUND: Final = advise(
    "These are upper bounds, with a thief at every reader at once. They assume that all readers, tills and the "
    "settlement service run current software, and count tills as readers. They exclude dishonest staff and traders, "
    "such as a cashier who replaces a guest's wristband and pays it out, and sales that are lost with a broken device.",
    option(" For likely figures, run 'tapmesh plan'."),
)


def show(
    exposure: CloneExposure,
    stolen: StolenDeviceExposure,
    currency: Currency,
    console: Console,
    notes: Sequence[str] = (),
) -> None:
    """Print the tables, the plot, the explanation and further paragraphs at the console's width."""
    console.print(_scenario_table(exposure, currency))
    console.print(_factor_table(exposure, currency))
    console.print(_theft_table(stolen, currency))
    console.print(_cash_table(stolen, currency))
    paragraphs = [*explain(exposure, currency), *explain_theft(exposure, stolen, currency), *notes, BOUND]
    print_plot_and_text(console, partial(terminal_plot, exposure, currency), paragraphs)


def explain(exposure: CloneExposure, currency: Currency) -> list[str]:
    """Return paragraphs that explain the clone exposure and the limit that determines it."""
    threat, worst = exposure.threat, exposure.worst
    spent, total = currency.format(threat.spent_minor), currency.format(worst.exposure_minor)
    clones, at_till = format_count(threat.wristbands, "cloned wristband"), ""
    if threat.tills and threat.till_spent_minor > threat.spent_minor:
        at_till = f", or {currency.format(threat.till_spent_minor)} at a till"
    paragraphs = [
        (
            f"If no reader can reach another, {clones} can cost up to {total}: all clones "
            f"of one wristband together spend at most {spent} at each of {worst.parts} readers{at_till}, beyond "
            "its genuine balance. Each replacement of a wristband counts as a further wristband."
        ),
        advise(
            f"That includes up to {currency.format(threat.reimbursements_minor)} for reimbursing their owners: "
            f"{currency.format(threat.reimbursement_cap_minor)} per wristband",
            option(" ('tapmesh venue limits --copy-cap').", "."),
        ),
    ]
    if overrides_minor := threat.overrides_minor(worst.parts):
        paragraphs.append(
            f"It also includes up to {currency.format(overrides_minor)} for replacements with the manager's PIN: "
            "a till that is cut off can move a balance that was spent elsewhere, up to the top-up cap."
        )
    if exposure.dominant is not None:
        paragraphs.append(
            f"The most effective limit is {exposure.dominant.factor.value}: halving it reduces the loss to "
            f"{currency.format(exposure.dominant.exposure_minor)}."
        )
    elif threat.overdrafts_minor(worst.parts):
        lower_limits = replace(threat.limits, ceiling_minor=threat.spent_minor // 2)
        lower = replace(threat, limits=lower_limits, balance_minor=None)
        paragraphs.append(
            "Only the assumed balance limits this loss, and nothing enforces that balance. Set an offline "
            f"ceiling below {spent}: {currency.format(lower.limits.ceiling_minor)} limits the loss to "
            f"{currency.format(lower.exposure_minor(worst.parts))}, whatever the balances."
        )
    best = exposure.halvings[0]
    if best.factor not in LIMITS and best.exposure_minor < worst.exposure_minor:
        paragraphs.append(f"Halving {best.factor.value} reduces the loss to {currency.format(best.exposure_minor)}.")
    if (paced_minor := threat.paced().exposure_minor(worst.parts)) < worst.exposure_minor:
        paragraphs.append(
            f"If thieves tap only once per {format_length(threat.pace_s)} at each reader and are detected within "
            f"{format_length(threat.noticed_s)}, they take at most {currency.format(paced_minor)}. No reader enforces "
            "that."
        )
    return paragraphs


def _explain_returns(stolen: StolenDeviceExposure, currency: Currency) -> Iterator[str]:
    each = currency.format(stolen.returns_minor)
    together = f"all {stolen.readers} together {currency.format(stolen.readers * stolen.returns_minor)}"
    if stolen.caps_all_returns:
        yield (
            f"A reader can return {each} in deposits per night for cups that never came back, and {together}. That "
            "covers wristbands, cash, cards and goods, and each till has the same cap. One that exceeds it is flagged."
        )
        return
    if stolen.returns_minor:
        yield (
            f"A reader can credit {each} in deposits per night for cups that never came back, and {together}. One "
            "that exceeds its cap is flagged, and those wristbands are not paid out wherever that is known."
        )
    yield (
        "These caps do not cover deposits in cash. A forged balance can pay for cups, which can be returned for "
        "cash at any register, so part of the loss in sales can also leave a drawer as cash."
    )


def explain_theft(exposure: CloneExposure, stolen: StolenDeviceExposure, currency: Currency) -> list[str]:
    """Return paragraphs that explain the exposure to a stolen device."""
    total, tap = currency.format(stolen.total_minor), currency.format(stolen.tap_minor)
    sales, cash = currency.format(stolen.exposure_minor), currency.format(max(map(stolen.cash_minor, CashSource)))
    compared = "more" if stolen.total_minor > exposure.worst.exposure_minor else "no more"
    thieves = " or ".join(f"{chip.written_by} ({chip.value})" for chip in stolen.chips)
    half, returns = stolen.dominant, currency.format(stolen.returns_minor)
    return [
        (
            f"One stolen device can cost up to {total} until its revocation reaches every reader "
            f"({format_length(stolen.revoked_s)}): {sales} in sales, {cash} in cash and {returns} in deposit returns. "
            f"That is {compared} than clones can cost."
        ),
        (
            f"With the key of {thieves}, a thief can write any balance to any number of wristbands. Only the speed of "
            f"the bars limits the lost sales: {stolen.taps} taps of at most {tap}. The most effective limit here is "
            f"{half.factor.value}: halving it reduces them to {currency.format(half.exposure_minor)}."
        ),
        (
            "Top-ups from a stolen till can be paid out at any time, at most "
            f"{currency.format(stolen.payout_minor(CashSource.TILL))} in one tap. A till pays out other forged "
            "balances only offline and with the manager's PIN, at most "
            f"{currency.format(stolen.payout_minor(CashSource.OTHER))}. No "
            f"till pays out more than {currency.format(stolen.caps.till_payouts_minor)} in a night. A till that tops "
            f"up more than {currency.format(stolen.caps.till_top_ups_minor)} in a night is flagged."
        ),
        *_explain_returns(stolen, currency),
        (
            "An offline bar that lacks a wristband's earlier taps can let a crew allowance pay deposits and tips: at "
            "most the allowance, and at most the offline ceiling until it syncs. That is deducted from any own money."
        ),
        (
            "After the revocation, the key can still copy wristbands that have money, until their accounts are empty. "
            f"Each can cost as much as a cloned wristband, plus {currency.format(stolen.limits.ceiling_minor)}."
        ),
    ]


def as_json(exposure: CloneExposure, stolen: StolenDeviceExposure, currency: Currency) -> dict[str, Any]:
    """Return the JSON report, with amounts in minor currency units."""
    threat, limits = exposure.threat, exposure.threat.limits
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
        "till_spent_minor": threat.till_spent_minor,
        "situations": [
            {"what": scenario.name, "parts": scenario.parts, "exposure_minor": scenario.exposure_minor}
            for scenario in exposure.situations
        ],
        "exposure_minor": exposure.worst.exposure_minor,
        "overdrafts_minor": threat.overdrafts_minor(exposure.worst.parts),
        "overrides_minor": threat.overrides_minor(exposure.worst.parts),
        "reimbursement_cap_minor": threat.reimbursement_cap_minor,
        "reimbursements_minor": threat.reimbursements_minor,
        "paced_exposure_minor": threat.paced().exposure_minor(exposure.worst.parts),
        "dominant": None if exposure.dominant is None else exposure.dominant.factor.name.lower(),
        "halved": {halving.factor.name.lower(): halving.exposure_minor for halving in exposure.halvings},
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
            "returns_minor": stolen.returns_minor,
            "all_returns_minor": stolen.readers * stolen.returns_minor,
            "total_minor": stolen.total_minor,
        },
        "worst": "stolen" if stolen.total_minor > exposure.worst.exposure_minor else "copies",
        "worst_minor": max(stolen.total_minor, exposure.worst.exposure_minor),
    }


def _scenario_table(exposure: CloneExposure, currency: Currency) -> Table:
    table = new_table(f"Maximum loss from clones, in {currency.code}", "Isolated groups", "Per wristband", "Total")
    for scenario in exposure.situations:
        amounts = scenario.exposure_minor // exposure.threat.wristbands, scenario.exposure_minor
        table.add_row(scenario.name, str(scenario.parts), *map(currency.format_plain, amounts))
    threat = exposure.threat
    parts = {"overrides": threat.overrides_minor(exposure.worst.parts), "reimbursements": threat.reimbursements_minor}
    for name, total_minor in parts.items():
        amounts = total_minor // threat.wristbands, total_minor
        table.add_row(f"of which {name}", "", *map(currency.format_plain, amounts))
    return table


def _factor_table(exposure: CloneExposure, currency: Currency) -> Table:
    table = new_table("Effect of halving one factor, with every reader alone", "Current value", "Loss if halved")
    threat, money = exposure.threat, currency.format_plain
    terms = {  # The other factors do not change the bound. Only the JSON report lists them.
        ExposureFactor.BALANCE: money(threat.balance_minor or 0),
        ExposureFactor.CEILING: money(threat.limits.ceiling_minor),
        ExposureFactor.CAP: money(threat.per_tap_cap_minor),
        ExposureFactor.TAPS: str(threat.taps),
    }
    if threat.wristbands > 1:
        terms[ExposureFactor.WRISTBANDS] = str(threat.wristbands)
    for halving in exposure.halvings:
        if halving.factor in terms:
            table.add_row(halving.factor.value, terms[halving.factor], money(halving.exposure_minor))
    return table


def _theft_table(stolen: StolenDeviceExposure, currency: Currency) -> Table:
    table = new_table("Maximum purchases with one stolen device", "Taps", "Per tap", "Total")
    for chip in stolen.chips:
        amounts = currency.format_plain(stolen.tap_minor), currency.format_plain(stolen.exposure_minor)
        table.add_row(f"{chip.value} wristbands: {chip.written_by}", str(stolen.taps), *amounts)
    return table


def _cash_table(stolen: StolenDeviceExposure, currency: Currency) -> Table:
    table = new_table("Maximum cash payouts of forged balances", "Tills", "Per payout", "Total")
    for source in CashSource:
        amounts = stolen.payout_minor(source), stolen.cash_minor(source)
        table.add_row(source.value, str(stolen.tills), *map(currency.format_plain, amounts))
    return table
