"""A snapshot of the office, against which a list is checked and previewed before anything is written."""

from dataclasses import dataclass
from pathlib import Path

from mesh.core.kinds import SELLING
from mesh.errors import LocalError
from mesh.office.join_codes import read_code_records
from mesh.office.manager import open_manager
from mesh.payments.running.device import Device
from mesh.payments.storage.stored_state import open_stored_state
from mesh.payments.views.config.document import VenueConfig
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.lists.bar_names import BarNames
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, open_authority
from mesh.shell.identity.keys import load_identity


class NoDocument(LocalError):
    """The manager device has no readable venue configuration."""


@dataclass(frozen=True, slots=True)
class OfficeState:
    """A snapshot of the manager device's state. It holds no lock, so it may be kept while the operator is asked."""

    venue: Path
    views: DeviceViews
    """Only the views that are kept in memory may be used: the lists, the configuration and the membership."""
    sold_out: frozenset[int]
    """The numbers of the products that cannot be ordered."""

    @classmethod
    def of(cls, venue: Path, manager: Device) -> OfficeState:
        return cls(venue, manager.views, manager.views.sold_out.products())

    @property
    def config(self) -> VenueConfig:
        config = self.views.venue.document()
        if config is None:
            raise NoDocument(f"{self.venue} has no readable venue configuration: {self.views.venue.problem()}")
        return config

    @property
    def enrolled_bars(self) -> list[str]:
        """The names of all bars, and of all devices that sell or have sold."""
        registers = (device.name for device in self.views.devices.all() if device.roles & SELLING)
        return [*registers, *(bar.name for bar in self.views.venue.bars())]

    def read_bar_names(self) -> BarNames:
        """Return the names that a price list or a delivery may use: those of bars and of registers."""
        return BarNames([*self.read_register_names(), *(bar.name for bar in self.views.venue.bars())])

    def read_register_names(self) -> BarNames:
        """Return the names of the devices that sell or have a join code to do so, without retired and revoked ones."""
        authority = open_authority(self.venue / AUTHORITY_DIRECTORY)
        codes = (record.place for record in read_code_records(authority) if record.digest is not None)
        issued = {device.serial for device in authority.issued()}
        enrolled_elsewhere = (
            device
            for device in self.views.devices.all()
            if device.serial not in issued and device.serial not in self.views.trust.revocations
        )
        invited = [place.name for place in codes if place.roles & SELLING]
        enrolled = [one.name for one in (*enrolled_elsewhere, *authority.active_devices()) if one.roles & SELLING]
        return BarNames(invited + enrolled)


async def load_office(venue: Path, *, read_only: bool = False) -> OfficeState:
    """Read the office's state. With `read_only`, no file changes and another process may have the manager open."""
    if not read_only:
        async with open_manager(venue) as manager:
            return OfficeState.of(venue, manager)
    identity = load_identity(venue / MANAGER_DIRECTORY)
    with open_stored_state(identity.directory, passive=True) as stored:
        return OfficeState(venue, stored.views, stored.views.sold_out.products())
