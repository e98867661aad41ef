"""`python -m mesh.testing.people FIRST [LAST]`: run seeds of the check that follows people."""

from __future__ import annotations

from collections import Counter

import click

from mesh.testing.people.search import draw_history, run_history, shrink
from mesh.testing.people.truth import Assertion


@click.command()
@click.argument("first", type=click.IntRange(0))
@click.argument("last", type=click.IntRange(0), required=False)
@click.option("--shrink", "shrinks", is_flag=True, help="Print the shortest story found for each failing seed.")
def main(first: int, last: int | None, *, shrinks: bool) -> None:
    """Run the seeds from FIRST to LAST, or print the story of seed FIRST. The exit code is 1 on a violation."""
    if last is not None and last < first:
        raise click.BadParameter("must not be less than FIRST", param_hint="LAST")
    seeds, broken = range(first, (last or first) + 1), Counter[Assertion]()
    for seed in seeds:
        history = draw_history(seed)
        outcome = run_history(history)
        broken.update(outcome.broken)
        if shrinks and outcome.broken:
            click.echo(run_history(shrink(history, min(outcome.broken))))
        elif last is None:
            click.echo(outcome)
        else:
            for violation in outcome.violations:
                click.echo(f"seed {seed}: {violation}")
    for assertion in Assertion:
        click.echo(f"{assertion}: violated by {broken[assertion]} of {len(seeds)} seeds")
    if broken:
        raise click.exceptions.Exit(1)


if __name__ == "__main__":
    main()
