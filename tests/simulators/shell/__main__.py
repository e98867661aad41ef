"""`python -m tests.simulators.shell SEED`: run one seed and print its trace."""

import sys

import click

from tests.simulators.shell.run import run_shell

if __name__ == "__main__":
    click.echo(run_shell(int(sys.argv[1]), tell=click.echo))
