"""Overview: the dashboard, with a button in place of each command that the office can carry out."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from functools import partial

from gateway.office.acknowledged import warning_keys
from gateway.office.buttons import page_text, with_buttons
from gateway.office.handlers import Done, Page, Routes, Submission, Visit
from mesh.dashboard.page import render_page
from mesh.errors import LocalError
from mesh.web.markup import Markup

routes = Routes()


@routes.page("/")
def overview(visit: Visit) -> Page:
    with visit.replica(with_stores=False) as replica:
        report = replica.report
    problems = tuple(replace(problem, text=page_text(problem.text, visit.user)) for problem in report.problems)
    report = replace(report, problems=problems, observer=replace(report.observer, is_running=True))
    keys = warning_keys(report)
    acknowledged = {problem for problem, key in keys.items() if key in visit.office.acknowledged.keys}

    def dashboard(form: Callable[[str, bool], str]) -> str:
        controls = {problem: Markup(form(key, problem in acknowledged)) for problem, key in keys.items()}
        return render_page(report, partial(with_buttons, user=visit.user), acknowledged, controls.get)

    return Page("overview.html", dashboard=dashboard)


@routes.action("/warnings/acknowledge", "Acknowledging the warning")
def acknowledge(form: Submission) -> Done:
    key, replica = form.text("warning"), form.office.loader.latest
    if replica is None or key not in warning_keys(replica.report).values():
        raise LocalError("this warning has changed or cleared, so it was not acknowledged. Check the list again")
    form.office.acknowledged.record(key, is_acknowledged=True)
    return Done()


@routes.action("/warnings/restore", "Restoring the warning")
def restore(form: Submission) -> Done:
    form.office.acknowledged.record(form.text("warning"), is_acknowledged=False)
    return Done()


@routes.page("/sync")
def sync_state(visit: Visit) -> Page:
    """Only the header, for the script of pages that do not refresh themselves."""
    return Page("base.html")
