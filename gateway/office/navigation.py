"""The office's navigation: six entries, their tabs, and where each route belongs among them."""

from dataclasses import dataclass
from typing import Final

from gateway.office.roles import User
from mesh.messages import _
from mesh.values import replace


@dataclass(frozen=True, slots=True)
class Tab:
    label: str
    route: str


@dataclass(frozen=True, slots=True)
class Entry:
    name: str
    label: str
    icon: str
    tabs: tuple[Tab, ...]
    short_label: str = ""
    """For phones, if the label is too long."""

    @property
    def route(self) -> str:
        return self.tabs[0].route


ENTRIES: Final = (
    Entry(
        "overview",
        _("Overview"),
        "overview",
        (
            Tab("Tonight", "/overview"),
            Tab("Sales", "/sales"),
            Tab("Cashiers", "/sales/cashiers"),
            Tab("Giveaways", "/sales/giveaways"),
            Tab("Z reports", "/sales/z-reports"),
        ),
    ),
    Entry(
        "wristbands",
        _("Wristbands"),
        "band",
        (Tab(_("Search"), "/wristbands"), Tab(_("Cases"), "/cases"), Tab("Manager's PIN", "/wristbands/pin")),
    ),
    Entry(
        "lists",
        _("Prices and lists"),
        "price",
        (Tab("Lists", "/lists"), Tab("Ticket credit", "/tickets"), Tab("Rehearse", "/rehearsal")),
        short_label=_("Prices"),
    ),
    Entry(
        "devices",
        _("Devices"),
        "device",
        (
            Tab("All devices", "/devices"),
            Tab("Bars", "/devices/bars"),
            Tab("Traders", "/traders"),
            Tab("Printed codes", "/devices/codes"),
            Tab("Backends", "/backends"),
        ),
    ),
    Entry(
        "closing",
        "Closing",
        "moon",
        (
            Tab("Steps", "/closing"),
            Tab("Adjustments", "/adjustments"),
            Tab("Guest payouts", "/payouts"),
            Tab("Summary", "/summary"),
        ),
    ),
    Entry(
        "settings",
        "Settings",
        "settings",
        (Tab("General", "/settings"), Tab("Team", "/team"), Tab("Changes", "/changes"), Tab("Backup", "/backup")),
    ),
)
"""Only the labels that the help desk sees on its translated pages are marked for translation."""

_TAB_ROUTES: Final = {"/": "/overview", "/sales/z-report": "/sales/z-reports"}
"""Any other route belongs to the tab with that route, or else with its parent's."""


@dataclass(frozen=True, slots=True)
class Navigation:
    """What one user sees on one page. `entry` and `tab` are None if the page belongs to no tab."""

    entries: tuple[Entry, ...]
    entry: Entry | None = None
    tab: Tab | None = None


def build_navigation(user: User, route: str) -> Navigation:
    """Leave out the tabs that the user's role lacks, so that each entry leads to a page that they may open."""
    permitted = (
        replace(entry, tabs=tuple(tab for tab in entry.tabs if user.may("GET", tab.route))) for entry in ENTRIES
    )
    entries = tuple(entry for entry in permitted if entry.tabs)
    places = {tab.route: Navigation(entries, entry, tab) for entry in entries for tab in entry.tabs}
    route = _TAB_ROUTES.get(route, route)
    parent = route.rpartition("/")[0]
    return places.get(route) or places.get(parent) or Navigation(entries)
