"""The amounts of a night report that are only partly known, because a bar is out of contact."""

from collections.abc import Callable, Iterable
from typing import Final

from mesh.core.text import format_count
from mesh.payments.views.night.report import NightReport, SellingDevice

_PLACES_OUT_OF_SIGHT: Final = frozenset({"at bars only", "on phones"})


def find_unheard(report: NightReport, night: int | None = None) -> list[SellingDevice]:
    """Return the registers whose payments an amount may lack. The amount is complete if there are none.

    It covers one `night`, or else the whole event. A register that is out of contact may also have payments of an
    earlier night, until that night is complete.
    """
    incomplete = {report.night, *(one.night for one in report.earlier_nights if not one.is_complete)}
    if night is not None and night not in incomplete:
        return []
    return [bar for bar in report.devices if bar.has_unknown_payments]


def only_tills(registers: Iterable[SellingDevice]) -> list[SellingDevice]:
    """Return those that can change a total of top-ups, payouts or credits."""
    return [register for register in registers if register.is_till]


class PartialAmounts:
    """Formats a report's amounts with `money`, and marks those that may lack a bar's payments."""

    def __init__(self, report: NightReport, money: Callable[[int], str], unknown: str = "unknown") -> None:
        self._money, self._unknown = money, unknown
        self._lacks_other_sites = report.lacks_other_sites
        self._lacks_tills = bool(only_tills(find_unheard(report)))
        self.bars = {bar.serial for bar in find_unheard(report)}
        """The serials of the bars whose payments are not all known."""

    def of_bar(self, serial: str, known_minor: int) -> str:
        return self._partial(known_minor) if serial in self.bars else self._money(known_minor)

    def of_place(self, place: str, known_minor: int) -> str:
        """Format an item of :meth:`NightReport.money_places`."""
        if self._lacks_other_sites:
            # Guests top up and spend everywhere, so no part of their balances is known.
            return self._unknown if place == "on wristbands" else self._partial(known_minor)
        if place == "on wristbands":
            return self.total(known_minor)
        return self._partial(known_minor) if self.bars and place in _PLACES_OUT_OF_SIGHT else self._money(known_minor)

    def total(self, known_minor: int) -> str:
        """Format a total that is shown with the caveat."""
        if self._lacks_other_sites:
            return self._partial(known_minor)
        return self._unknown if self.bars and not known_minor else self._money(known_minor)

    def total_of_tills(self, known_minor: int) -> str:
        """Format a total of top-ups, payouts or credits likewise."""
        return self.total(known_minor) if self._lacks_tills else self._money(known_minor)

    def caveat(self) -> str:
        if self._lacks_other_sites:
            return "Payments at other sites are unknown here."
        return f"Payments may be missing from {format_count(len(self.bars), 'register')}." if self.bars else ""

    def _partial(self, known_minor: int) -> str:
        # The known part is no lower bound, because refunds and payouts may be missing too.
        return f"{self._money(known_minor)} + unknown" if known_minor else self._unknown
