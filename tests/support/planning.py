"""Runs the exposure calculation, and returns its figures."""

import json

from click.testing import CliRunner

from gateway.office.commands.exposure import exposure


def run(*arguments):
    return CliRunner().invoke(exposure, arguments)


def figures(*arguments):
    result = run(*arguments, "--json")
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)
