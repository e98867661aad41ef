"""Compare what this version reports about a recorded event with what its release printed. See `figures.py`."""

import json
import re

from tests.ondisk.figures import assert_same_json, assert_same_text

CLOCK_KEYS = frozenset({"unix_ms", "newest_ms", "presence"})


def totals(event, *names):
    (summary,) = event.report("settlement summary", "settlement")
    assert summary["difference_minor"] == 0
    return [summary[f"{name}_minor"] for name in names]


def parse_json_lines(output):
    return [json.loads(line) for line in output.splitlines()]


def without_gateway_row(night_report):
    """Drop the row of the device named "gateway", whose backlog becomes unknown as its last heartbeat ages."""
    return "\n".join(line for line in night_report.splitlines() if not line.startswith("  gateway  "))


def without_update_warning(report):
    """Drop the problem that a night's devices run the release that recorded it."""
    if "problems" not in report:
        return report
    return report | {"problems": [problem for problem in report["problems"] if problem["code"] != "needs_update"]}


def assert_same_device_reports(event):
    """Repeat the commands that `make_event.save` recorded."""
    for command, device, lines in json.loads((event.directory / "reports.json").read_bytes()):
        assert_same_json(event.report(command, device), lines, command)


def correct_rows(output, corrections):
    """Replace whole table rows. In `corrections`, two spaces separate the cells, and `HOUR` is any date and time."""
    output = re.sub(r"(?m)^ +\d{4}-\d\d-\d\d \d\d:00(?=  )", "HOUR", output)
    rows = (re.sub(r" {2,}", "  ", line.strip()) for line in output.splitlines())
    return "\n".join(corrections.get(row, row) for row in rows)


def assert_same_reports(event, *, values=frozenset(), corrections=None):
    """Repeat every recorded command. `values` are the cells to compare, besides numbers, where there is no JSON.

    `corrections` has the rows of text that the release printed wrongly, each with what must stand in its place.
    """
    recorded = json.loads((event.directory / "office.json").read_bytes())
    for command, output in recorded["printed"].items():
        printed = event.print_report(command, recorded["numbers"])
        if command.endswith("--json"):
            current = [without_update_warning(line) for line in parse_json_lines(printed)]
            assert_same_json(current, parse_json_lines(output), command, clock_keys=CLOCK_KEYS)
        else:
            text = without_gateway_row(output) if command.startswith("night --dir") else output
            assert_same_text(printed, correct_rows(text, corrections or {}), command, values=values)
    assert_same_device_reports(event)
    event.run("settlement", "verify", "--dir", event.directory / "settlement")
