"""`python -m tests.simulators.shell SEED [RULES]`: run one seed and print its trace."""

import sys

import click

from mesh.payments.entries.rules import RULES_LATEST
from tests.simulators.shell.run import run_shell

if __name__ == "__main__":
    rules = int(sys.argv[2]) if len(sys.argv) > 2 else RULES_LATEST
    click.echo(run_shell(int(sys.argv[1]), rules=rules, tell=click.echo))
