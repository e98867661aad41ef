"""`python -m tests.simulators.people FIRST [LAST]`: run seeds of the checks that follow people."""

from collections import Counter, defaultdict
from collections.abc import Mapping
from enum import Enum, IntEnum
from types import ModuleType

import click

from tests.simulators.people.money import search as money_search
from tests.simulators.people.money.excuses import Excuse
from tests.simulators.people.money.festival import Assertion
from tests.simulators.people.nights import search as nights_search
from tests.simulators.people.nights.truth import NightAssertion
from tests.simulators.people.truth import euros


@click.command()
@click.argument("first", type=click.IntRange(0))
@click.argument("last", type=click.IntRange(0), required=False)
@click.option("--shrink", "shrinks", is_flag=True, help="Print the shortest story found for each failing seed.")
@click.option("--nights", is_flag=True, help="Check the completeness of nights, instead of the money.")
@click.option("--hurried", is_flag=True, help="Close each event with a manager who confirms every default.")
def main(first: int, last: int | None, *, shrinks: bool, nights: bool, hurried: bool) -> None:
    """Run the seeds from FIRST to LAST, or print the story of seed FIRST. The exit code is 1 on a violation."""
    if last is not None and last < first:
        raise click.BadParameter("must not be less than FIRST", param_hint="LAST")
    if nights and hurried:
        raise click.UsageError("--hurried applies only to the money, so it cannot be combined with --nights")
    seeds, broken, counts = range(first, (last or first) + 1), Counter[IntEnum](), Counter[str]()
    search: ModuleType = nights_search if nights else money_search
    excused, paid_in = defaultdict[Enum, list[int]](list), 0
    for seed in seeds:
        history = search.draw_history(seed, is_hurried=True) if hurried else search.draw_history(seed)
        outcome = search.run_history(history)
        broken.update(outcome.broken)
        counts.update(outcome.counts)
        paid_in += outcome.paid_in
        for excuse, cents in outcome.excused.items():
            excused[excuse].append(cents)
        if shrinks and outcome.broken:
            click.echo(f"seed {seed}: shrinking {len(history.steps)} steps, which can take minutes", err=True)
            click.echo(search.run_history(search.shrink(history, min(outcome.broken))))
        elif last is None:
            click.echo(outcome)
        else:
            for violation in outcome.violations:
                click.echo(f"seed {seed}: {violation}")
    for name, count in sorted(counts.items()):
        click.echo(f"{name}: in {count} of {len(seeds)} seeds")
    if not nights:
        _print_excuses(excused, len(seeds), paid_in)
    for assertion in NightAssertion if nights else Assertion:
        click.echo(f"{assertion}: violated by {broken[assertion]} of {len(seeds)} seeds")
    if broken:
        raise click.exceptions.Exit(1)


def _print_excuses(excused: Mapping[Enum, list[int]], seeds: int, paid_in: int) -> None:
    """`excused` has an amount for each seed that used the excuse."""
    click.echo(f"Excused, of {euros(paid_in)} paid in:")
    for excuse in Excuse:
        amounts = excused.get(excuse, [])
        click.echo(f"  {excuse}: {euros(sum(amounts))} in {len(amounts)} of {seeds} seeds")


if __name__ == "__main__":
    main()
