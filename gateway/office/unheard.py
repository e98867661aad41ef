"""The registers whose payments an amount may lack, as the pages name them. books.html formats such amounts."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from mesh.core.text import format_count, format_list
from mesh.dashboard.text import natural_order
from mesh.payments.formatting.partial_amounts import find_unheard, only_tills
from mesh.payments.views.night.report import NightReport, SellingDevice
from mesh.payments.views.night.terms import DeviceState

_ZONES_MAX: Final = 2


@dataclass(frozen=True, slots=True)
class Unheard:
    """It is false if the amount is complete."""

    registers: Sequence[SellingDevice]

    @classmethod
    def of(cls, report: NightReport, night: int | None = None) -> Unheard:
        """For the sales of one night, or else for any amount of the whole event."""
        return cls(find_unheard(report, night))

    def __bool__(self) -> bool:
        return bool(self.registers)

    @property
    def tills(self) -> Unheard:
        """For top-ups, payouts and credits."""
        return Unheard(only_tills(self.registers))

    def among(self, *serials: str) -> Unheard:
        """For the amounts of particular registers."""
        return Unheard([register for register in self.registers if register.serial in serials])

    @property
    def is_overdue(self) -> bool:
        return any(map(_is_overdue, self.registers))

    @property
    def places(self) -> str:
        """Name their zones, the overdue ones first."""
        ordered = sorted(self.registers, key=lambda one: (not _is_overdue(one), natural_order(one.presence.zone or "")))
        zones = list(dict.fromkeys(register.presence.zone or "" for register in ordered))
        return format_list(zones, _ZONES_MAX) if all(zones) else format_count(len(self.registers), "register")


def _is_overdue(register: SellingDevice) -> bool:
    """A recent update, a courier who is on time, and a bar that opens late are no cause for a warning."""
    is_expected = register.state in {DeviceState.ACTIVE, DeviceState.NOT_OPENED}
    return not (is_expected or register.presence.awaits_courier)
