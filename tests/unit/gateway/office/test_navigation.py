"""The entries and tabs that each role gets, and the tab that each page belongs to."""

import pytest

from gateway.office.navigation import build_navigation
from gateway.office.pages import ROUTES
from gateway.office.roles import ORGANISER, OfficeRole, User


@pytest.mark.parametrize(
    ("role", "routes"),
    [
        (OfficeRole.VIEWER, ["/overview", "/lists", "/devices"]),
        (OfficeRole.HELP_DESK, ["/overview", "/wristbands", "/lists", "/devices"]),
        (OfficeRole.MANAGER, ["/overview", "/wristbands", "/lists", "/devices", "/changes"]),
        (OfficeRole.ORGANISER, ["/overview", "/wristbands", "/lists", "/devices", "/closing", "/settings"]),
    ],
)
def test_each_entry_leads_to_the_first_tab_that_the_role_may_open(role, routes):
    user = User("Mia", role)
    entries = build_navigation(user, "/sync").entries
    assert [entry.route for entry in entries] == routes
    assert all(tab.route in ROUTES.pages and user.may("GET", tab.route) for entry in entries for tab in entry.tabs)


@pytest.mark.parametrize(
    ("route", "entry", "tab"),
    [
        ("/", "overview", "/overview"),
        ("/sales/cashiers", "overview", "/sales/cashiers"),
        ("/sales/z-report", "overview", "/sales/z-reports"),
        ("/cases/show", "wristbands", "/cases"),
        ("/lists/person", "lists", "/lists"),
    ],
)
def test_page_belongs_to_its_own_tab_or_its_parents(route, entry, tab):
    navigation = build_navigation(ORGANISER, route)
    assert (navigation.entry.name, navigation.tab.route) == (entry, tab)


def test_only_downloads_and_pages_without_navigation_have_no_tab():
    without_tab = {route for route in ROUTES.pages if build_navigation(ORGANISER, route).tab is None}
    assert without_tab == {"/create", "/sync", "/exports", "/venue.pem"}
