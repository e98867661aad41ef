"""Runs the exposure calculation, and returns its figures."""

import json

from click.testing import CliRunner

from mesh.cli import main


def run(*arguments):
    return CliRunner().invoke(main, ["exposure", *arguments])


def figures(*arguments):
    result = run(*arguments, "--json")
    assert result.exit_code == 0, result.output
    return json.loads(result.stdout)
