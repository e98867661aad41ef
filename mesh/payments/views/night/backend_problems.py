"""The warnings about backends. They never keep a night from being complete."""

from collections import Counter
from collections.abc import Iterator, Sequence
from typing import Final

from mesh.payments.entries.health import FaultCode
from mesh.payments.remedies import RemoveBackend, RetryBackend, advise
from mesh.payments.views.night.backend_status import (
    INCOMPLETE_RESEND,
    MISSING_PREFIX,
    WEB_PAGE,
    BackendState,
    BackendStatus,
)
from mesh.payments.views.night.report import NightReport, Problem, Severity
from mesh.payments.views.night.wording import Wording
from mesh.values import replace

BEHIND: Final = "backend_behind"
UNATTENDED: Final = "backend_unattended"
BACKEND_CODES: Final = frozenset({BEHIND, UNATTENDED})


def backend_problems(rows: Sequence[BackendStatus], wording: Wording, *, is_complete: bool) -> Iterator[Problem]:
    """Yield at most one warning for each backend. That of a row without an id is its device's fault."""
    names = Counter(row.name for row in rows)
    for row in rows:
        name = row.name if names[row.name] == 1 else f"{row.name} ({row.id})"
        text = _describe(row, name, wording, is_complete=is_complete)
        # Until the night is complete, more sales may come.
        if not row.delivered_by and (text or not is_complete):
            text = f"{text or f'The backend {name} may fall behind.'} {_describe_absence(row)}"
        if text:
            code = BEHIND if row.delivered_by else UNATTENDED
            yield Problem(code, Severity.WARNING, row.name, text, _advise(row), occurrence=_occurrence(row))


def without_repeated_faults(report: NightReport) -> NightReport:
    """Leave out the devices' faults that a backend's warning covers, so that a page shows each failure once."""
    warned = {problem.occurrence for problem in report.problems if problem.code in BACKEND_CODES}

    def is_repeated(problem: Problem) -> bool:
        failing = [row for row in report.backends if row.failure and problem.subject in row.delivered_by + row.stopped]
        if problem.code == FaultCode.BACKEND_WARNING:
            failing = [row for row in failing if WEB_PAGE in row.failure and row.name in problem.text]
        elif problem.code not in {FaultCode.BACKEND_DOWN, FaultCode.DEAD_LETTERS}:
            return False
        return bool(failing) and all(_occurrence(row) in warned for row in failing)

    return replace(report, problems=tuple(problem for problem in report.problems if not is_repeated(problem)))


def _describe(row: BackendStatus, name: str, wording: Wording, *, is_complete: bool) -> str:
    match row.state:
        case BackendState.BEHIND:
            return f"The backend {name} lacks {row.describe_lack(wording)}."
        case BackendState.FAILING:
            return f"The backend {name} lacks nothing yet, but new sales cannot be delivered to it."
        case BackendState.UNKNOWN if WEB_PAGE in row.failure:
            return f"The backend {name} responded with a web page, so it may not have stored everything."
        case BackendState.DELIVERING if is_complete:
            return f"The last deliveries to the backend {name} are not confirmed yet."
        case BackendState.IN_PARTS if is_complete:
            return f"The backend {name} has the sales of each site, but may lack corrections between sites."
        case _:
            return ""


def _describe_absence(row: BackendStatus) -> str:
    return f"No device is known to deliver to it any more (was {', '.join(row.stopped)})."


def _advise(row: BackendStatus) -> str:
    devices = ", ".join(row.delivered_by)
    if not devices:
        takeover = "Reconnect that device, or give a gateway the same address and secret. If the address is obsolete, "
        return advise(takeover, RemoveBackend(row.id), ".")
    if MISSING_PREFIX in row.failure:
        return f"On {devices}, give its address every prefix (sales+, accounts+) that other devices have used."
    if INCOMPLETE_RESEND in row.failure:
        return f"A resend covered only some sales. Run 'tapmesh gateway resend' on {devices}."
    if row.failure == WEB_PAGE:
        return f"Make the receiver respond with status 204 or JSON, then run 'tapmesh gateway resend' on {devices}."
    if row.failure or row.rejected_count:
        cause = f"Fix the backend, or its address and secret on {devices} ({row.failure or 'refused'}), then "
        return advise(cause, RetryBackend(row.id), ".")
    if row.state is BackendState.IN_PARTS:
        return "Let a gateway that is not metered deliver to it until it is up to date."
    return (
        f"Keep {devices} running until the backend is up to date. If this lasts, check the backend's speed, and that "
        "a gateway which is not metered delivers to it."
    )


def _occurrence(row: BackendStatus) -> str:
    return f"{row.id} {row.state is BackendState.BEHIND} {row.failure} {row.rejected_count}"
