"""Ask a device or the ledger for the production reports, and compare them with the ground truth."""

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, cast

from mesh.payments.views.night.assemble import night_report
from mesh.payments.views.night.faults import LocalState
from mesh.payments.views.night.provisional import find_finality
from mesh.payments.views.night.report import NightReport, Severity
from mesh.payments.views.night.terms import DeviceState
from mesh.testing.virtual.clock import START_UNIX_MS
from tests.simulators.people.nights.site import Site, holder
from tests.simulators.people.nights.truth import NightAssertion
from tests.simulators.people.station import Station
from tests.simulators.people.truth import euros

if TYPE_CHECKING:
    from mesh.payments.views.night.holdings import Holdings


def _ledger_holdings(site: Site) -> object:
    holdings = site.ledger.reports.holdings()
    holdings.fold_all()
    vars(holdings)["certificate"] = site.service.enrolled.certificate
    return holdings


class Observer:
    """A running device, or the ledger if `station` is None. It is valid until any entry moves."""

    def __init__(self, site: Site, station: Station | None) -> None:
        self._site, self._diary, self._station = site, site.diary, station
        self.holdings = cast("Holdings", station or _ledger_holdings(site))
        self._heard = site.in_ledger if station is None else holder(station)

    def report(self, night: int | None = None) -> NightReport:
        """Run `tapmesh night --closing`, and check its answer."""
        site, station = self._site, self._station
        now_ms = START_UNIX_MS + site.clock.now_us // 1000 if station is None else station.process.wall_ms()
        local = LocalState(directory=f"/{self.holdings.certificate.name}")
        report = night_report(self.holdings, now_ms, self._live_status(), night, local=local, closing=True)
        said = f"{report.observer.name} says of night {report.night}: '{report.verdict}'"
        if report.is_complete:
            self._check_complete(said, report.night, is_whole_event=night is None)
            self._fail(
                NightAssertion.LATER_SALE_SHOWS, said, self._contradictions(report, is_whole_event=night is None)
            )
        elif not _next_steps(report):
            site.fail(NightAssertion.REMEDIES_WORK, f"{said}, and names no next step")
        self._fail(NightAssertion.FIGURES_ADD_UP, said, self._wrong_figures(report))
        return report

    def check_finality(self) -> None:
        """Check the note that marks the other reports as provisional."""
        finality = self._site.ledger.reports.finality() if self._station is None else find_finality(self.holdings)
        if not finality.is_provisional:
            heard = self._diary.stored_sales(self._heard)
            night = max((sale.night or 1 for life, sale in heard if not life.is_revoked(self._heard)), default=1)
            self._check_complete(
                f"{self.holdings.certificate.name} calls its reports final", night, is_whole_event=True
            )

    def _live_status(self) -> dict[str, Any] | None:
        if self._station is None:
            return None
        in_sync = {"zone": "main", "they_lack": {"entries": 0}, "we_lack": {"entries": 0}}
        peers = [{"serial": str(peer.certificate.serial), **in_sync} for peer in self._site.peers(self._station)]
        return {"serial": str(self._station.certificate.serial), "zone": "main", "peers": peers}

    def _fail(self, assertion: NightAssertion, said: str, reasons: Iterator[str]) -> None:
        if (reason := next(reasons, None)) is not None:
            self._site.fail(assertion, f"{said}, but {reason}")

    def _check_complete(self, said: str, night: int, *, is_whole_event: bool) -> None:
        last = min(night, self._diary.last_night(self._heard) or night)
        objections = (self._diary.objections(one, self._heard, self._site.in_ledger) for one in range(1, last + 1))
        self._fail(NightAssertion.COMPLETE_IS_TRUE, said, (reason for reasons in objections for reason in reasons))
        self._fail(NightAssertion.LATER_SALE_SHOWS, said, self._hidden_sales(night, is_whole_event=is_whole_event))

    def _hidden_sales(self, night: int, *, is_whole_event: bool) -> Iterator[str]:
        last = self._diary.last_night(self._heard)
        for life, sale in self._diary.stored_sales(self._heard):
            if not is_whole_event and (sale.night is None or sale.night > night):
                continue
            if not self._site.in_ledger(sale.act.record):
                yield f"it stores {life.name}'s {sale}, which the ledger lacks"
            if last is not None and (sale.night is None or sale.night > last):  # Nobody has to close a correction.
                continue
            if not life.is_covered(sale, self._heard):
                yield f"it stores {life.name}'s {sale}, which no close covers"
            if (sale.night or 0) > night and not life.is_revoked(self._heard):
                yield f"it stores {life.name}'s {sale}, which is of night {sale.night}"

    def _contradictions(self, report: NightReport, *, is_whole_event: bool) -> Iterator[str]:
        """Yield the fields of a complete report that say otherwise."""
        yield from (f"it also says '{one.text}'" for one in report.problems if one.severity is Severity.BLOCKING)
        yield from (f"night {one.night} is incomplete" for one in report.earlier_nights if not one.is_complete)
        if is_whole_event and find_finality(self.holdings).is_provisional:
            yield "its other reports are provisional"
        lives = {str(reader.bar.certificate.serial): reader.life for reader in self._site.readers}
        for row in report.devices:
            life, is_given_up = lives[row.serial], row.state in {DeviceState.WRITTEN_OFF, DeviceState.REVOKED}
            if not row.is_complete or not (is_given_up or row.state is DeviceState.CLOSED):
                yield f"{life.name} is {row.state}"
            if row.unsettled_entries or (is_whole_event and row.money.unsettled_minor):
                yield f"{life.name} has unsettled entries"
            given_up = sum(sale.amount for sale in life.sales if life.is_given_up(sale, self._heard))
            if not is_given_up and (row.missing_entries or (is_whole_event and row.money.missing_minor > given_up)):
                yield f"{life.name} has missing entries that nobody has written off"

    def _wrong_figures(self, report: NightReport) -> Iterator[str]:
        """A sale is in the night that its screen showed. If staff made no mistake, that is its evening.

        The night of a sale by an earlier release is provisional until the report is complete.
        """
        stored, last = list(self._diary.stored_sales(self._heard)), self._diary.last_night(self._heard)
        reported, real = Counter[tuple[str, int]](), Counter[tuple[str, int]]()
        for one in report.nights:
            reported.update({("sales", one.night): one.sales_minor, ("top-ups", one.night): one.top_ups_minor})
        for _, sale in stored:
            is_exact = self._diary.is_routine and (
                sale.night or (report.is_complete and report.night == len(report.nights))
            )
            night = sale.act.evening if is_exact else sale.night or 0
            real["top-ups" if sale.is_top_up else "sales", min(night, (last or night) + 1)] += sale.amount
        sales_minor = sum(report.sales_places().values()) - report.totals.missing_sales_minor
        if reported.total() != sales_minor + report.money.top_ups_minor:
            yield "its nights do not add up to its figures for the event"
        if any(life.is_revoked(self._heard) and life.is_given_up(sale, self._heard) for life, sale in stored):
            return  # A revocation may void a top-up, and with it the sales from that.
        if reported.total() != real.total():
            yield f"its nights add up to {euros(reported.total())}, and the stored sales to {euros(real.total())}"
        if all(night for _, night in real) and +reported != real:
            yield f"its figures by night are {dict(+reported)} instead of {dict(real)}"


def _next_steps(report: NightReport) -> bool:
    return any(one.severity is Severity.BLOCKING for one in report.problems) or any(
        one.action for one in report.devices
    )
