"""The devices and limits of one event. The office is also the gateway, and is always in zone 0."""

from collections.abc import Container
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from typing import Final

from mesh.core.bundle_key import key_id
from mesh.core.kinds import Kind, Lane, Role
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.entries.staff import SALT_BYTES, hash_pin
from mesh.payments.formats.offline_limits import ConfiguredLimits
from mesh.payments.views.config.automerge_document import ConfigEdit, ConfigFields, make_change, make_initial_change
from mesh.testing.venue_sim.wristband import CARD_ID_KEY
from mesh.testing.virtual.authority import EnrolledDevice, VenueAuthority
from tests.simulators.people.network import Network
from tests.simulators.people.nights.bars import Bar
from tests.simulators.people.station import Station
from tests.simulators.people.truth import Knowledge

PER_TAP_CAP: Final = 50_00
CUP_DEPOSIT: Final = 2_00
TILL_CAP: Final = 10_000_00
"""High enough to pay out or reissue any balance in one tap."""
MAC_KEY: Final = bytes(range(16))
MANAGERS_PIN: Final = "20310714"


@dataclass(frozen=True, slots=True)
class Layout:
    """The devices and limits of a venue. Amounts are in cents."""

    tills: int
    """The number of devices that both sell and serve as a till."""
    bars: int
    ceiling: int
    copy_cap: int
    commission: int = 0
    """The percentage of their sales that traders pay."""


@cache
def _enrol() -> dict[str, EnrolledDevice]:
    roles = {"Office": (Role.MANAGER, Role.GATEWAY), "Ledger": (Role.SETTLEMENT,)}
    roles |= {f"Till {letter}": (Role.READER, Role.TILL) for letter in "ABC"} | {"Spare": (Role.READER, Role.TILL)}
    roles |= {f"Bar {letter}": (Role.READER,) for letter in "ABC"}
    roles |= {f"Manager {letter}": (Role.MANAGER,) for letter in "AB"}
    roles |= {f"{name}/2": held for name, held in roles.items() if Role.READER in held}  # Replacements.
    authority = VenueAuthority("People")
    return {name: authority.device(name.removesuffix("/2"), *held) for name, held in roles.items()}


@cache
def _stored_pin() -> bytes:
    return bytes(SALT_BYTES) + hash_pin(MANAGERS_PIN, bytes(SALT_BYTES))


def publish_configuration(office: Station, limits: ConfiguredLimits, mac_key: bytes | None = None) -> None:
    office.process.append_genesis(Lane.CONTROL)
    office.flush()
    event = office.process.root.venue_id[:4]
    fields = ConfigFields(
        "People", "EUR", 2, ("main",), PER_TAP_CAP, event, CARD_ID_KEY, limits, mac_key, rules=RULES_LATEST
    )
    office.publish(Kind.VENUE_CHANGE, make_initial_change(office.process.logs.heads[Lane.CONTROL].log_id, fields))


class Venue(Network):
    def __init__(self, layout: Layout, seed: int, directory: Path) -> None:
        self.layout, self.knowledge = layout, Knowledge()
        self.enrolled = enrolled = _enrol()
        super().__init__(enrolled["Ledger"], seed, directory)
        names = [f"Till {letter}" for letter in "ABC"[: layout.tills]] + [f"Bar {x}" for x in "ABC"[: layout.bars]]
        self.office = self.gateway = Station(self.world, enrolled["Office"], directory, seed)
        self.readers = [Bar(self.world, enrolled[name], directory, seed) for name in names]
        """Those that are switched on, and in honest hands."""
        for station in (self.office, *self.readers):
            self.switch_on(station)
        limits = ConfiguredLimits(
            offline_ceiling_minor=layout.ceiling,
            copy_cap_minor=layout.copy_cap,
            top_up_cap_minor=TILL_CAP,
            payout_cap_minor=TILL_CAP,
        )
        publish_configuration(self.office, limits, MAC_KEY)
        self.configure(ConfigEdit(override_pin=_stored_pin(), card_key_id=key_id(MAC_KEY)))
        devices = [*(station.enrolled for station in self.readers), self.service.enrolled]
        self.publish(Kind.DEVICE, *(device.certificate.der for device in devices))
        self.sync()

    def reaches_ledger(self, station: Station) -> bool:
        return self.has_uplink and station.zone == self.office.zone

    def publish(self, kind: Kind, *bodies: bytes) -> None:
        """Append control entries at the office."""
        self.office.publish(kind, *bodies)

    def configure(self, edit: ConfigEdit) -> None:
        log_id = self.office.process.logs.heads[Lane.CONTROL].log_id
        self.publish(Kind.VENUE_CHANGE, make_change(self.office.venue.changes(), log_id, edit))

    def load(self, sender: Station, receiver: Station, only: Container[bytes] | None = None) -> int:
        self.knowledge.tell(sender.name, receiver.name)
        return super().load(sender, receiver, only)
