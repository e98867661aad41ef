"""Overview: the dashboard, with a button in place of each command that the office can carry out."""

from __future__ import annotations

from gateway.office.buttons import with_buttons
from gateway.office.handlers import Page, Routes, Visit
from mesh.dashboard.page import render_page

routes = Routes()


@routes.page("/")
def overview(visit: Visit) -> Page:
    with visit.replica() as replica:
        return Page("overview.html", dashboard=render_page(replica.report, with_buttons))


@routes.page("/sync")
def sync_state(visit: Visit) -> Page:
    """Only the header, for the script of pages that do not refresh themselves."""
    return Page("base.html")
