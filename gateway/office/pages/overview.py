"""Overview: the dashboard."""

from __future__ import annotations

from gateway.office.handlers import Page, Routes, Visit
from gateway.office.replica import REPLICA
from mesh.dashboard.page import render_page

routes = Routes()


@routes.page("/")
def overview(visit: Visit) -> Page:
    with visit.read(REPLICA) as replica:
        return Page("overview.html", dashboard=render_page(replica.report))


@routes.page("/sync")
def sync_state(visit: Visit) -> Page:
    """Only the header, for the script of pages that do not refresh themselves."""
    return Page("base.html")
