"""Which devices a report is in contact with, and so which of its amounts are only partly known."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Final

from mesh.core.text import format_count
from mesh.payments.views.night.report import DeviceState, Link, NightReport, SellingDevice

_FINISHED: Final = frozenset({DeviceState.CLOSED, DeviceState.REVOKED, DeviceState.WRITTEN_OFF})
_PLACES_OUT_OF_SIGHT: Final = frozenset({"at bars only", "on phones"})


def linked_serials(links: Iterable[Link], origins: Iterable[str]) -> set[str]:
    """Return the origins, and the devices that a path of links connects to them."""
    neighbours: dict[str, list[str]] = defaultdict(list)
    for link in links:
        neighbours[link.first].append(link.second)
        neighbours[link.second].append(link.first)
    pending = list(origins)
    reached = set(pending)
    while pending:
        found = set(neighbours[pending.pop()]) - reached
        reached |= found
        pending += found
    return reached


def reachable_serials(report: NightReport) -> set[str]:
    """Return the devices that are connected to the observer, or to a working uplink."""
    uplinks = (gateway.serial for gateway in report.gateways if gateway.is_forwarding)
    return linked_serials(report.links, (report.observer.serial, *uplinks))


class PartialAmounts:
    """Formats a report's amounts with `money`, and marks those that may lack a bar's payments."""

    def __init__(self, report: NightReport, money: Callable[[int], str]) -> None:
        reachable = reachable_serials(report)
        self._money = money
        self.bars = {bar.serial for bar in report.devices if _may_have_more(bar, reachable)}
        """The serials of the bars whose payments are not all known."""

    def of_bar(self, serial: str, known_minor: int) -> str:
        return self._partial(known_minor) if serial in self.bars else self._money(known_minor)

    def of_place(self, place: str, known_minor: int) -> str:
        """Format an item of :meth:`NightReport.money_places`."""
        return self._partial(known_minor) if self.bars and place in _PLACES_OUT_OF_SIGHT else self._money(known_minor)

    def total(self, known_minor: int) -> str:
        """Format a total that is shown with the caveat."""
        return "unknown" if self.bars and not known_minor else self._money(known_minor)

    def caveat(self) -> str:
        return f"Payments may be missing from {format_count(len(self.bars), 'bar')}." if self.bars else ""

    def _partial(self, known_minor: int) -> str:
        # The known part is no lower bound, because refunds and payouts may be missing too.
        return f"{self._money(known_minor)} + unknown" if known_minor else "unknown"


def _may_have_more(bar: SellingDevice, reachable: set[str]) -> bool:
    if bar.is_complete:
        return False
    if bar.state in _FINISHED:
        return bool(bar.missing_entries or bar.money.missing_minor)
    # Being active is not enough: a courier may have brought its last heartbeat.
    return bar.serial not in reachable
