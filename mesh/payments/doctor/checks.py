"""The framework of `tapmesh doctor`, which checks that a device is ready to sell.

A check takes an :class:`ExaminedDevice` and returns a list of :class:`Diagnosis`. Checks change nothing, and work while
the device is running. Other packages add checks through the entry point group `tapmesh.checks`.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import Enum
from functools import cached_property, partial
from pathlib import Path
from typing import Any, Final

from mesh.core.kinds import Role
from mesh.core.revocation import Revocations
from mesh.errors import LocalError, StorageError, TapmeshError
from mesh.payments.running.sealed_keys import load_link_seed
from mesh.payments.service.settings import DeviceSettings, SettingValue, read_settings
from mesh.payments.service.status_socket import live_status
from mesh.payments.storage.stored_state import open_stored_state
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.membership.chip_keys import ChipKeyring
from mesh.payments.views.membership.devices import DevicesView
from mesh.shell.identity.keys import Identity, load_identity
from mesh.shell.system.lock import read_lock_owner
from mesh.shell.system.output import Json
from mesh.values import replace

_STATUS_S_MAX: Final = 3.0


class Severity(Enum):
    """The severity of a diagnosis. Only BAD makes the device NOT READY."""

    GOOD = "ok"
    REMARK = "note"
    BAD = "BAD"


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """A check's result: `found` describes it, `todo` is the remedy, and `facts` is its machine-readable detail."""

    name: str
    severity: Severity
    found: str
    todo: str | None = None
    facts: Mapping[str, Json] = field(default_factory=dict)
    storage: bool = False
    """True if the disk or a store is at fault."""


@dataclass(frozen=True, slots=True)
class NewestEntry:
    """The author and time of the latest stored entry from another device."""

    device: str
    time_ms: int


@dataclass(slots=True)
class StoreSummary:
    revocations: Revocations
    config: VenueConfig | None
    config_problem: str | None
    devices: DevicesView
    entries: int
    authors: set[str]
    """Names of the other devices whose logs are here."""
    newest: NewestEntry | None
    lacks_chip_keys: bool = False
    is_retired: bool = False


@dataclass
class ExaminedDevice:
    """The device under examination. Its properties are cached, and return errors instead of raising them."""

    directory: Path
    device_path: str | None
    """The NFC device given on the command line, or None to use the settings."""
    now_s: float
    flags: Mapping[str, SettingValue] = field(default_factory=dict)
    """The settings that the program's command line overrides."""
    may_use_network: bool = True

    @cached_property
    def identity(self) -> Identity | TapmeshError:
        try:
            return load_identity(self.directory)
        except TapmeshError as error:
            return error

    @cached_property
    def settings(self) -> DeviceSettings | LocalError:
        try:
            return replace(read_settings(self.directory), flags=self.flags)
        except LocalError as error:
            return error

    @cached_property
    def stored(self) -> StoreSummary | TapmeshError:
        if isinstance(self.identity, TapmeshError):
            return self.identity
        try:
            return _summarise_stores(self.directory, self.identity)
        except TapmeshError as error:
            return error

    @property
    def config(self) -> VenueConfig | None:
        return self.stored.config if isinstance(self.stored, StoreSummary) else None

    @cached_property
    def running(self) -> str | None:
        """The id of the process that has the device open, if any."""
        return read_lock_owner(self.directory)

    @property
    def is_in_mesh(self) -> bool:
        """False for a device that is only a settlement service."""
        return not self.has_role(Role.SETTLEMENT) or self.has_role(Role.GATEWAY, Role.READER, Role.TILL, Role.COURIER)

    def has_role(self, *roles: Role) -> bool:
        """Return True if the device has any of these roles."""
        return isinstance(self.identity, Identity) and bool(self.identity.certificate.roles & set(roles))


type DoctorCheck = Callable[[ExaminedDevice], list[Diagnosis]]


def from_error(name: str, error: TapmeshError) -> Diagnosis:
    """Convert an error to a diagnosis. Its message already includes the remedy."""
    return Diagnosis(name, Severity.BAD, str(error), storage=isinstance(error, StorageError))


def program_status(device: ExaminedDevice) -> dict[str, Any]:
    """Return the current status of the running program; empty if none answers."""
    return live_status(device.directory, _STATUS_S_MAX) or {}


def _summarise_stores(directory: Path, identity: Identity) -> StoreSummary:
    with open_stored_state(directory) as state:
        views, own_serial = state.views, identity.certificate.serial
        others = {
            log_id: genesis.certificate.name
            for log_id, genesis in state.geneses.items()
            if genesis.certificate.serial != own_serial
        }
        times = [NewestEntry(name, state.last_ms[log_id]) for log_id, name in others.items() if log_id in state.last_ms]
        keyring = ChipKeyring(views.venue, views.chip_keys, identity.certificate, partial(load_link_seed, identity))
        return StoreSummary(
            views.trust.revocations,
            views.venue.document(),
            views.venue.problem(),
            views.devices,
            state.entries,
            set(others.values()),
            max(times, key=lambda entry: entry.time_ms, default=None),
            bool(keyring.missing()),
            views.closes.is_retired(own_serial),
        )


READY: Final = "READY"
NOT_READY: Final = "NOT READY"


def is_ready(checks: list[Diagnosis]) -> bool:
    return all(check.severity is not Severity.BAD for check in checks)
