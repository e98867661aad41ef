"""Sells, closes registers and reads the night report through the real commands."""

import json

import pytest

from tests.support.processes.commands import TAPMESH
from tests.support.processes.programs import run


def night(directory, *options):
    result = run(TAPMESH, "night", "--dir", directory, "--json", *options)
    report = json.loads(result.stdout or pytest.fail(result.stderr))
    assert result.returncode == (0 if report["is_complete"] else 6)
    return report


def states(report):
    return {device["name"]: device["state"] for device in report["devices"]}


def sell(bar, amount):
    bar.request("float 100")
    bar.request(f"sale {amount}")
    bar.request("cash", "paid")


def count_and_close(bar, counted):
    bar.request(f"count {counted}", "report")
    bar.request("close", "closed")
