"""Who may use which route. The server enforces this table, and pages use it to leave out forms and links."""

import re
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from mesh.messages import _


class OfficeRole(IntEnum):
    """Each role includes those before it."""

    VIEWER = 1
    HELP_DESK = 2
    MANAGER = 3
    ORGANISER = 4
    """Whoever has the access token, at the office's own computer. No pairing has this role."""

    @property
    def label(self) -> str:
        return _("Help desk") if self is OfficeRole.HELP_DESK else self.name.capitalize()


SHARED_ROUTES: Final = {
    OfficeRole.VIEWER: {
        *("GET /overview", "GET /sales", "GET /sales/csv", "GET /sales/cashiers", "GET /sales/giveaways"),
        *("GET /sales/z-reports", "GET /sales/z-report", "GET /lists", "GET /lists/prices.csv"),
        *("GET /devices", "GET /devices/bars", "GET /devices/show", "GET /sync"),
    },
    # These show the PIN with which a till replaces a blocked wristband.
    OfficeRole.HELP_DESK: {
        *("GET /", "GET /wristbands", "GET /cases", "GET /cases/show", "GET /backends"),
        *("POST /wristbands/block", "GET /job"),
    },
    OfficeRole.MANAGER: {
        *("POST /lists/prices", "POST /lists/stock"),
        *("POST /lists/menu", "POST /lists/sold-out"),
        *("GET /lists/delivery", "POST /lists/delivery", "GET /lists/count", "POST /lists/count"),
        *("GET /lists/person", "POST /lists/person", "POST /lists/staff", "GET /lists/staff.csv"),
        *("GET /cases/proof", "POST /cases/resolve", "POST /cases/charge", "POST /wristbands/refund"),
        *("POST /backends/retry", "POST /backends/remove"),
        *("POST /wristbands/unblock", "POST /wristbands/release", "POST /confirm", "GET /changes"),
        "GET /wristbands/pin",
    },
}
"""Every other route is the organiser's alone. List none that signs with the root key, or that reveals keys, join codes,
backups, bank details, vouchers or guests' codes."""


@dataclass(frozen=True, slots=True)
class User:
    name: str
    role: OfficeRole
    id: str = ""
    """The digest of a paired browser's key."""

    @property
    def is_organiser(self) -> bool:
        return self.role is OfficeRole.ORGANISER

    @property
    def home(self) -> str:
        """The page with this role's own task."""
        return {OfficeRole.VIEWER: "/sales", OfficeRole.HELP_DESK: "/wristbands"}.get(self.role, "/")

    def may(self, method: str, address: str) -> bool:
        route = f"{method} {re.split('[?#]', address)[0]}"
        return self.is_organiser or any(route in routes for role, routes in SHARED_ROUTES.items() if role <= self.role)


ORGANISER: Final = User("Office computer", OfficeRole.ORGANISER)
