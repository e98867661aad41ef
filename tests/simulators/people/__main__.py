"""`python -m tests.simulators.people FIRST [LAST]`: run seeds of the check that follows people."""

from __future__ import annotations

from collections import Counter
from enum import IntEnum
from types import ModuleType

import click

from tests.simulators.people import search as money_search
from tests.simulators.people.books import search as books_search
from tests.simulators.people.books.truth import BooksAssertion
from tests.simulators.people.nights import search as nights_search
from tests.simulators.people.nights.truth import NightAssertion
from tests.simulators.people.payouts import search as payouts_search
from tests.simulators.people.payouts.truth import PayoutAssertion
from tests.simulators.people.tickets import search as tickets_search
from tests.simulators.people.tickets.truth import TicketAssertion
from tests.simulators.people.truth import Assertion


@click.command()
@click.argument("first", type=click.IntRange(0))
@click.argument("last", type=click.IntRange(0), required=False)
@click.option("--shrink", "shrinks", is_flag=True, help="Print the shortest story found for each failing seed.")
@click.option("--nights", is_flag=True, help="Check the nights of several evenings, instead of the guests' money.")
@click.option("--payouts", is_flag=True, help="Check the bank payouts after the event instead.")
@click.option("--books", is_flag=True, help="Check that the books close after ordinary mishaps instead.")
@click.option("--tickets", is_flag=True, help="Check credit that was bought with tickets instead.")
def main(
    first: int, last: int | None, *, shrinks: bool, nights: bool, payouts: bool, books: bool, tickets: bool
) -> None:
    """Run the seeds from FIRST to LAST, or print the story of seed FIRST. The exit code is 1 on a violation."""
    if last is not None and last < first:
        raise click.BadParameter("must not be less than FIRST", param_hint="LAST")
    seeds, broken = range(first, (last or first) + 1), Counter[IntEnum]()
    checks: list[tuple[bool, ModuleType, type[IntEnum]]] = [
        (nights, nights_search, NightAssertion),
        (payouts, payouts_search, PayoutAssertion),
        (books, books_search, BooksAssertion),
        (tickets, tickets_search, TicketAssertion),
        (True, money_search, Assertion),
    ]
    search, assertions = next((module, names) for is_chosen, module, names in checks if is_chosen)
    counts = Counter[str]()
    for seed in seeds:
        history = search.draw_history(seed)
        outcome = search.run_history(history)
        broken.update(outcome.broken)
        counts.update(outcome.counts)
        if shrinks and outcome.broken:
            click.echo(search.run_history(search.shrink(history, min(outcome.broken))))
        elif last is None:
            click.echo(outcome)
        else:
            for violation in outcome.violations:
                click.echo(f"seed {seed}: {violation}")
    for name, count in counts.items():
        click.echo(f"{name}: {count}")
    for assertion in assertions:
        click.echo(f"{assertion}: violated by {broken[assertion]} of {len(seeds)} seeds")
    if broken:
        raise click.exceptions.Exit(1)


if __name__ == "__main__":
    main()
