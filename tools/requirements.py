"""`make requirements`: trace each requirement in tests/requirements.md to its tests and measurements.

Tests are linked by `@pytest.mark.proves("S1.7")`, and measurements by the document's last column. The exit code is 1 if
a requirement has neither, a marker names an unknown requirement, or a measurement file is missing. Tests
marked `skip` or `xfail` are ignored. Tests are only collected; `make test` and `make test-full` run them.
"""

import re
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import redirect_stdout
from dataclasses import dataclass, field
from io import StringIO
from pathlib import Path
from typing import Final

import pytest

TREE: Final = Path(__file__).resolve().parent.parent
DOCUMENT: Final = "tests/requirements.md"
REQUIREMENT_ID: Final = re.compile(r"(?:M|B|C|S\d\.)\d+")
COLUMNS: Final = 3

# Test node ids without parameters, by requirement id.
Proofs = Mapping[str, Sequence[str]]


class TraceabilityError(Exception):
    """The document is malformed, or the tests cannot be collected."""


@dataclass(frozen=True, slots=True)
class Requirement:
    """A table row. `identity` is an id such as `S1.7`, and `measurements` are paths relative to the tree."""

    identity: str
    statement: str
    measurements: tuple[str, ...] = ()


def parse(document: str) -> list[Requirement]:
    """Parse the document's table rows. Raise :class:`TraceabilityError` for a malformed row."""
    lines: dict[str, Requirement] = {}
    for number, row in enumerate(document.splitlines(), start=1):
        cells = [cell.strip() for cell in row.strip().strip("|").split("|")]
        if not row.startswith("|") or cells[0] in {"line", "---"}:
            continue
        if len(cells) != COLUMNS or not REQUIREMENT_ID.fullmatch(cells[0]):
            raise TraceabilityError(f"{DOCUMENT}:{number}: a row is `| line | statement | measured by |`")
        identity, statement, measured = cells
        if identity in lines:
            raise TraceabilityError(f"{DOCUMENT}:{number}: {identity} is listed twice")
        lines[identity] = Requirement(identity, statement, tuple(measured.replace(",", " ").split()))
    return list(lines.values())


def find_problems(lines: Sequence[Requirement], proofs: Proofs, tree: Path) -> list[str]:
    """Return a message for each unknown id, missing measurement and unproven requirement."""
    known = {line.identity for line in lines}
    problems = [
        f"{test} claims to prove {identity}, which is not listed in {DOCUMENT}"
        for identity, tests in proofs.items()
        if identity not in known
        for test in tests
    ]
    for line in lines:
        problems += [
            f"{line.identity} is measured by {path}, which is not in the tree"
            for path in line.measurements
            if not (tree / path).is_file()
        ]
        if not line.measurements and not proofs.get(line.identity):
            problems.append(f"{line.identity} has no test or measurement: {line.statement}")
    return problems


def format_report(lines: Sequence[Requirement], proofs: Proofs) -> str:
    """Format each requirement with its tests and measurements."""
    rows = []
    for line in lines:
        rows.append(f"{line.identity:<6}{line.statement}")
        for test, cases in Counter(proofs.get(line.identity, ())).items():
            rows.append(f"{'':<6}{test}" + (f" ({cases} cases)" if cases > 1 else ""))
        rows += [f"{'':<6}measured: {path}" for path in line.measurements]
    return "\n".join(rows)


@dataclass(slots=True)
class MarkerCollector:
    """A pytest plugin that records the `proves` markers of collected tests."""

    proofs: dict[str, list[str]] = field(default_factory=dict)

    def pytest_collection_finish(self, session: pytest.Session) -> None:
        for item in session.items:
            if any(item.get_closest_marker(name) for name in ("skip", "xfail")):
                continue
            test = item.nodeid.split("[")[0]
            for marker in item.iter_markers("proves"):
                if not marker.args or not all(isinstance(identity, str) for identity in marker.args):
                    raise pytest.UsageError(f"{test}: proves() takes requirement ids, as in proves('S1.7')")
                for identity in marker.args:
                    self.proofs.setdefault(identity, []).append(test)


def collect(tree: Path) -> Proofs:
    """Collect the markers without running the tests. Raise :class:`TraceabilityError` if collection fails."""
    collector = MarkerCollector()
    output = StringIO()
    with_soaks = ("-m", "soak or not soak")
    arguments = ["--collect-only", "-q", *with_soaks, "--rootdir", str(tree), str(tree / "tests")]
    with redirect_stdout(output):
        code = pytest.main(arguments, plugins=[collector])
    if code not in {pytest.ExitCode.OK, pytest.ExitCode.NO_TESTS_COLLECTED}:
        raise TraceabilityError(f"pytest could not collect the tests:\n{output.getvalue()}")
    return collector.proofs


def main() -> int:
    try:
        lines = parse((TREE / DOCUMENT).read_text(encoding="utf-8"))
        proofs = collect(TREE)
    except TraceabilityError as error:
        print(error, file=sys.stderr)
        return 1
    print(format_report(lines, proofs))
    problems = find_problems(lines, proofs, TREE)
    for message in problems:
        print(f"FAULT: {message}", file=sys.stderr)
    return 1 if problems else 0


if __name__ == "__main__":
    sys.exit(main())
