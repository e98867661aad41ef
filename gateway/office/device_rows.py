"""What the office knows about each device, as rows of the Devices page."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from gateway.office.replica import Replica
from mesh.core.device_name import folded_name, matches_search, plain_name
from mesh.core.kinds import Role
from mesh.dashboard.sections import device_state
from mesh.dashboard.text import natural_order
from mesh.office.join_codes import read_code_records
from mesh.office.join_server import unused_codes
from mesh.payments.entries.release import UNSTATED, Release
from mesh.payments.views.night.releases import find_outdated, find_releases
from mesh.payments.views.night.report import BY_COURIER, Presence
from mesh.payments.views.night.undelivered import locate_devices
from mesh.shell.identity.authority import Authority

STATES: Final = {
    "waiting": "Waiting to join",
    "active": "Active",
    BY_COURIER: "Reached by courier",
    "silent": "Silent",
    "no_contact": "No contact yet",
    "not_opened": "Not opened",
    "closed": "Closed",
    "enrolled": "Enrolled",
    "own": "This computer",
    "written_off": "Written off",
    "retired": "Retired",
    "revoked": "Revoked",
}
ROLE_NAMES: Final = {role: role.value for role in Role} | {Role.READER: "bar register"}
"""As the form that adds a device names them."""
_OUT_OF_SERVICE: Final = frozenset({"written_off", "retired", "revoked"})
_TONES: Final = {"active": "good", "waiting": "warning", "no_contact": "warning", "silent": "alarm", "revoked": "bad"}


def name_roles(roles: frozenset[Role]) -> list[str]:
    return sorted(ROLE_NAMES[role] for role in roles)


@dataclass(frozen=True, slots=True)
class DeviceRow:
    name: str
    roles: frozenset[Role]
    zone: str
    state: str
    """A key of `STATES`."""
    details: str = ""
    """What there is to add to the state's label."""
    fingerprint: str = ""
    """Empty until it has joined."""
    release: str = ""
    needs_update: bool = False
    presence: Presence | None = None

    @property
    def title(self) -> str:
        """Nobody chose the name of the office's own device, so it means nothing to them."""
        return "This office" if self.state == "own" else self.name

    @property
    def label(self) -> str:
        return STATES[self.state]

    @property
    def tone(self) -> str:
        """The colour of the state's badge."""
        return _TONES.get(self.state, "")

    @property
    def is_former(self) -> bool:
        return self.state in {"retired", "revoked"}

    @property
    def role_names(self) -> list[str]:
        return name_roles(self.roles)

    def matches(self, query: Mapping[str, str]) -> bool:
        search = folded_name(plain_name(query.get("search", "")))
        digits = search.replace(" ", "")  # Fewer than four would find fingerprints in a search for a bar's number.
        has_fingerprint = len(digits) >= 4 and self.fingerprint.replace(" ", "").startswith(digits)
        filters = {"zone": [self.zone], "role": [role.value for role in self.roles], "state": [self.state]}
        is_selected = all(query[name] in values for name, values in filters.items() if query.get(name))
        return is_selected and (has_fingerprint or matches_search(search, self.name, self.title))


def device_rows(authority: Authority, replica: Replica) -> list[DeviceRow]:
    """Return the unused join codes, then the devices in use, then the former ones, each by name."""
    views, report = replica.holdings.views, replica.report
    bars = {int(one.serial): one for one in report.devices}
    presences = {int(one.serial): one.presence for one in report.gateways}
    states = {serial: "active" if presence.is_active else "silent" for serial, presence in presences.items()}
    states |= {serial: bar.shown_state for serial, bar in bars.items()}
    states |= dict.fromkeys(authority.released(), "retired")
    states |= {one.serial: "revoked" for one in authority.revocations()} | {replica.holdings.certificate.serial: "own"}
    releases = find_releases(views, replica.holdings.certificate)
    in_service = (device for device in authority.issued() if states.get(device.serial) not in _OUT_OF_SERVICE)
    outdated = {device.serial for device in find_outdated(releases, in_service)}
    zones = locate_devices(views, {})
    listed_zones = {record.place.name: record.place.zone for record in read_code_records(authority)}
    rows = [DeviceRow(one.name, one.roles, one.zone or "", "waiting") for one in unused_codes(authority)]
    for one in authority.issued():
        state, bar = states.get(one.serial, "enrolled"), bars.get(one.serial)
        presence = bar.presence if bar else presences.get(one.serial)
        if state == "silent" and presence is not None and presence.heard_ms is None:
            state = "no_contact"
        parts = [device_state(report, bar).describe(STATES[state])] if bar else []
        if state == "revoked" and views.returns.is_back(one.serial):
            parts.append("Found")
        zone = zones.get(one.serial) or listed_zones.get(one.name) or ""
        release, needs_update = _name_release(releases.get(one.serial)), one.serial in outdated
        details = " · ".join(filter(None, parts))
        rows.append(
            DeviceRow(one.name, one.roles, zone, state, details, one.fingerprint, release, needs_update, presence)
        )
    return sorted(rows, key=lambda row: (row.state != "waiting", row.is_former, natural_order(row.name)))


def _name_release(release: Release | None) -> str:
    if release is None:
        return "Not reported"
    return f"{release} or earlier" if release == UNSTATED else str(release)
