"""Compare what this version reports about a recorded event with what its release printed."""

import json
import re

from tests.support.releases import assert_includes

CLOCK_KEYS = {"unix_ms", "newest_ms", "presence"}
CLOCK_TEXT = re.compile(r"Last update|gateway is not running|gateway +(Running|Silent)|A silent gateway")


def totals(event, *names):
    (summary,) = event.report("settlement summary", "settlement")
    assert summary["difference_minor"] == 0
    return [summary[f"{name}_minor"] for name in names]


def without_clock_keys(document):
    """Drop the members of a JSON object that depend on when the command runs."""
    ignored = CLOCK_KEYS | ({"text"} if CLOCK_TEXT.search(document.get("text", "")) else set())
    return {key: value for key, value in document.items() if key not in ignored}


def without_clock_text(output):
    """Return the words of each line that does not depend on the clock. Times of earlier days are printed with dates."""
    lines = re.sub(r"\d{4}-\d\d-\d\d ", "", output).splitlines()
    return [line.split() for line in lines if not CLOCK_TEXT.search(line)]


def without_closing_steps(journal):
    """Drop what the journal has gained beside its balances: the result, and the steps of the closing."""
    journal = re.sub(r"Result, earned less lost: .*\n", "", journal)
    return re.sub(
        r"settle the open items \('tapmesh night finish'\); |; enter the cash and card totals \(.*?\)", "", journal
    )


def with_current_wording(recorded):
    """A doubt's warning names the closing, and the sum of adjusted top-ups includes ticket credit."""
    for earlier in (
        r"Check whether [\w ]+\. To accept or reject it, run at the office: tapmesh adjust missing-taps",
        "To settle it, run at the office: tapmesh tickets charge",
    ):
        recorded = re.sub(earlier, "Once the event has ended, run at the office: tapmesh night finish", recorded)
    recorded = re.sub(r"Reimbursed by the venue(?=[^\\]*a manager made a correction)", "Correction", recorded)
    return recorded.replace("less payouts, as cash", "less payouts")


def assert_same_reports(event, *, predates_closing_steps=True):
    recorded = json.loads(with_current_wording((event.directory / "office.json").read_text("utf-8")))
    for command, output in recorded["printed"].items():
        printed = event.print_report(command, recorded["numbers"])
        if predates_closing_steps and command.startswith("settlement journal"):
            printed = without_closing_steps(printed)
        if command.endswith("--json"):
            expected = [json.loads(line, object_hook=without_clock_keys) for line in output.splitlines()]
            assert_includes([json.loads(line) for line in printed.splitlines()], expected, command)
        elif command.startswith(("night --dir", "settlement show")):
            assert without_clock_text(printed) == without_clock_text(output), command
        else:
            assert printed == output, command
    for command, device, lines in json.loads(
        with_current_wording((event.directory / "reports.json").read_text("utf-8"))
    ):
        assert_includes(event.report(command, device), lines, command)
    event.run("settlement", "verify", "--dir", event.directory / "settlement")
