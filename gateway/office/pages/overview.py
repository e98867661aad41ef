"""Overview: the dashboard, with a button in place of each command that the office can carry out."""

from __future__ import annotations

from dataclasses import replace

from gateway.office.buttons import with_buttons
from gateway.office.handlers import Page, Routes, Visit
from mesh.dashboard.page import render_page
from mesh.messages import render

routes = Routes()


@routes.page("/")
def overview(visit: Visit) -> Page:
    with visit.replica() as replica:
        report = replica.report
    problems = tuple(replace(problem, text=render(problem.text, {})) for problem in report.problems)
    report = replace(report, problems=problems, observer=replace(report.observer, is_running=True))
    return Page("overview.html", dashboard=render_page(report, with_buttons))


@routes.page("/sync")
def sync_state(visit: Visit) -> Page:
    """Only the header, for the script of pages that do not refresh themselves."""
    return Page("base.html")
