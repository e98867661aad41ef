"""`python -m tests.simulators.uplink FIRST [LAST]` checks a range of seeds. A single seed prints its trace."""

import sys

import click

from tests.simulators.uplink.run import check_uplinks, episode_of

seeds, failures = range(int(sys.argv[1]), int(sys.argv[-1]) + 1), 0
for seed in seeds:
    if violation := check_uplinks(seed, click.echo if len(seeds) == 1 else None):
        failures += 1
        click.echo(f"seed {seed}, {episode_of(seed).__name__}: {violation}")
click.echo(f"{failures} of {len(seeds)} seeds failed")
sys.exit(bool(failures))
