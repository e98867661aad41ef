"""Text report for `tapmesh plan`: tables, a plot and an explanation."""

from collections.abc import Callable, Iterable
from functools import partial
from math import inf

from rich.box import SIMPLE_HEAD
from rich.console import Console, RenderableType
from rich.table import Table
from rich.text import Text

from mesh.office.planning.analysis import PlanAnalysis, warnings
from mesh.office.planning.figures import Quantiles
from mesh.office.planning.plan import CONTACT_SETUP_S, format_length
from mesh.office.planning.plot import terminal_plot


def show(analysis: PlanAnalysis, console: Console) -> None:
    """Print the report at the console's width."""
    for part in (_heading(analysis), _clone_table(analysis), _money_table(analysis)):
        console.print(part)
    print_plot_and_text(console, partial(terminal_plot, analysis), explain(analysis))


def print_plot_and_text(console: Console, plot: Callable[..., str], paragraphs: Iterable[str]) -> None:
    if console.options.ascii_only:
        console.print("This terminal cannot show the plot (ASCII only). Use --plot FILE.svg to save it.")
    else:
        drawn = plot(console.width, colours=console.color_system is not None)
        console.print(Text.from_ansi(drawn), no_wrap=True, crop=False, overflow="ignore")
    for sentence in paragraphs:
        console.print()
        console.print(sentence, highlight=False, markup=False)


def explain(analysis: PlanAnalysis) -> list[str]:
    """Return paragraphs that interpret the statistics and recommend the most effective change."""
    return [
        _explain_clones(analysis),
        _explain_settlement(analysis),
        _explain_cause(analysis),
        *_explain_changes(analysis),
        *warnings(analysis.plan),
    ]


def _heading(analysis: PlanAnalysis) -> RenderableType:
    plan = analysis.plan
    online = [zone.name for zone in plan.zones if plan.is_online(zone.name)]
    offline = [zone.name for zone in plan.zones if zone.name not in online]
    zones = "one zone" if len(plan.zones) == 1 else f"{len(plan.zones)} zones"
    parts = [f"{plan.readers} readers in {zones}"]
    parts += [f"connected to a gateway: {', '.join(online)}"] if online else []
    parts += [f"not connected: {', '.join(offline)}"] if offline else []
    parts += [f"couriers: {len(plan.couriers)}", f"{len(analysis.samples):,} clones, seed {analysis.seed}"]
    return Text("; ".join(parts))


def _clone_table(analysis: PlanAnalysis) -> Table:
    clone_groups, currency = analysis.groups, analysis.plan.currency
    table = new_table("Time from a clone's first use until it is declined", "Median", "p99", "Worst")
    groups = [("all clones", clone_groups.overall)]
    if clone_groups.same_zone is not None and clone_groups.across_zones is not None:
        groups.append(("bars in the same zone", clone_groups.same_zone))
        groups.append(("bars in different zones", clone_groups.across_zones))
    for name, figures in groups:
        table.add_row(f"{name} ({figures.clones:,})", "", "", "", style="bold")
        table.add_row("  at the first tap", _percent(figures.refused_at_once), "", "")
        table.add_row("  by one bar", *map(format_length, figures.first_bar_s))
        table.add_row("  by both bars", *map(format_length, figures.both_bars_s))
        table.add_row("  by every reader", *map(format_length, figures.every_reader_s))
        table.add_row("  taps accepted", *(f"{taps:.0f}" for taps in figures.taps))
        spent = (currency.format_plain(round(amount)) for amount in figures.spent_minor)
        table.add_row(f"  amount spent, {currency.code}", *spent, end_section=True)
    return table


def _money_table(analysis: PlanAnalysis) -> Table:
    table = new_table("Time until a sale is synced", "Median", "p99", "Worst")
    table.add_row("to a gateway", *map(format_length, analysis.money.to_gateway_s))
    table.add_row("to a second device", *map(format_length, analysis.money.second_copy_s))
    return table


def new_table(title: str, *columns: str) -> Table:
    table = Table(title=title, title_justify="left", box=SIMPLE_HEAD, pad_edge=False)
    table.add_column("")
    for name in columns:
        table.add_column(name, justify="right", no_wrap=True)
    return table


def _explain_clones(analysis: PlanAnalysis) -> str:
    figures, currency = analysis.groups.overall, analysis.plan.currency
    text = _describe_delay("clones", "declined by every reader", figures.every_reader_s, figures.never_everywhere)
    if figures.spent_minor.p99 == 0:
        return f"{text} At least 99 % of clones cannot spend anything."
    spent = currency.format(round(figures.spent_minor.p99))
    text += f" A thief who always picks the right bar spends up to {spent} with the clone (p99)"
    if figures.spent_minor.p50 == analysis.plan.money.balance_minor:
        return f"{text}. Even a typical clone spends the whole balance, so only the balance limits the loss."
    return f"{text}, and typically {currency.format(round(figures.spent_minor.p50))}."


def _explain_settlement(analysis: PlanAnalysis) -> str:
    money, currency = analysis.money, analysis.plan.currency
    late, unreplicated = currency.format(money.not_at_gateway_minor), currency.format(money.on_one_device_minor)
    return (
        f"{_describe_delay('sales', 'synced to a gateway', money.to_gateway_s, money.never_at_gateway)} "
        f"At peak times, the bars take {currency.format(money.hour_minor)} an hour. Of the last hour's sales, {late} "
        f"({_percent(money.not_at_gateway)}) have not reached a gateway yet, and {unreplicated} "
        f"({_percent(money.on_one_device)}) are on one device only and would be lost with it."
    )


def _describe_delay(subject: str, state: str, delay_s: Quantiles, never: float) -> str:
    """Describe a delay's median, its 99th percentile and the fraction that never completes."""
    if delay_s.p50 == inf:
        return f"{_percent(never)} of the {subject} are never {state}, unless a courier is added."
    if delay_s.p99 == inf:
        rest = f"{_percent(never)} never are, unless a courier is added"
        return f"Half of the {subject} are {state} {_after(delay_s.p50)}; {rest}."
    if delay_s.p50 == delay_s.p99:
        return f"99 % of the {subject} are {state} {_after(delay_s.p99)}."
    return f"Half of the {subject} are {state} {_after(delay_s.p50)}, and 99 % {_after(delay_s.p99)}."


def _explain_cause(analysis: PlanAnalysis) -> str:
    comparison = analysis.comparison
    cause, baseline = comparison.main_cause, comparison.as_planned
    if cause is None and baseline.every_reader_s.p99 <= CONTACT_SETUP_S:
        return "Nothing in this plan delays syncing."
    if cause is None:
        return "There is no main cause of delay: removing any one outage or gap between zones makes little difference."
    text = ""
    if baseline.every_reader_s.p99 < inf:
        last = ", ".join(f"{slow.zone} ({_percent(slow.fraction)})" for slow in analysis.last[:3])
        text = f"In the slowest cases, the last readers to decline a clone are in {last}. "
    text += f"The main cause of delay is {cause.text}. Once that is fixed, clones are declined by every reader "
    if baseline.every_reader_s.p99 == cause.every_reader_s.p99:
        return f"{text}{format_length(baseline.every_reader_mean_s - cause.every_reader_mean_s)} sooner on average."
    return f"{text}{_after(cause.every_reader_s.p99)} (p99; currently {_after(baseline.every_reader_s.p99)})."


def _explain_changes(analysis: PlanAnalysis) -> list[str]:
    comparison, currency = analysis.comparison, analysis.plan.currency
    best, best_for_money, baseline = comparison.best_change, comparison.best_for_money, comparison.as_planned
    paragraphs = []
    if best is not None:
        spends, spends_now = (currency.format(round(result.spent_minor.p99)) for result in (best, baseline))
        paragraphs.append(
            f"Best change against clones: {best.text}. Time until every reader declines a clone: "
            f"{_typical(best.every_reader_s)} (currently {_typical(baseline.every_reader_s)}). Time until sales reach "
            f"a gateway: {_typical(best.to_gateway_s)} (currently {_typical(baseline.to_gateway_s)}). A clone can "
            f"spend {spends} (currently {spends_now})."
        )
        others = [result for result in comparison.changes if result is not best and comparison.helps_clones(result)]
        if others:
            listed = "; ".join(f"{result.text} ({_typical(result.every_reader_s)})" for result in others[:3])
            paragraphs.append(f"Next best changes, with the time until every reader declines a clone: {listed}.")
    elif comparison.main_cause is not None:
        paragraphs.append("No single change helps (tried: another courier, faster rounds, networks, shorter outages).")
    if best_for_money is not None and best_for_money is not best:
        paragraphs.append(
            f"Best change for faster settlement: {best_for_money.text}. Time until sales reach a gateway: "
            f"{_typical(best_for_money.to_gateway_s)} (currently {_typical(baseline.to_gateway_s)})."
        )
    if comparison.clones < len(analysis.samples):
        paragraphs.append(f"Causes and changes are compared on the first {comparison.clones:,} clones.")
    return paragraphs


def _typical(quantiles: Quantiles) -> str:
    return f"median {format_length(quantiles.p50)}, p99 {format_length(quantiles.p99)}"


def _after(seconds: float) -> str:
    if seconds == 0:
        return "immediately"
    return "never, unless a courier is added" if seconds == inf else f"within {format_length(seconds)}"


def _percent(fraction: float) -> str:
    if 0 < fraction < 0.001:
        return "below 0.1 %"
    return f"{100 * fraction:.1f} %".replace(".0 %", " %")
