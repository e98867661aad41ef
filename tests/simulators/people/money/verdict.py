"""Holds Summary's verdict to what guests and traders really lack through lost devices.

The other checks tolerate that the books miscount a lost device's taps. This one requires that Summary says so: such
money is within its named risks, or the verdict calls that kind of amount unknown, at that device. Most histories end
with a trader unpaid, so it reads the sentences that would follow "Finished".
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from gateway.settlement.journal.entries import EventJournal
from gateway.settlement.journal.text import FINISHED, journal_caveats, journal_verdict
from mesh.office.closing.open_items import Risk
from tests.simulators.people.money.festival import Assertion, Festival
from tests.simulators.people.money.left_behind import expired_under_old_numbers
from tests.simulators.people.money.tolerance import Tolerance
from tests.simulators.people.truth import Deal, Flow, Guest, euros, margin

_TOP_UPS, _REFUNDS, _TAKINGS = "guests' top-ups", "guests' refunds", "traders' takings"
_LOST_DEVICE_RISKS: Final = (
    Risk.REJECTED,
    Risk.GUESSED,
    Risk.LEFT_BEHIND,
)


@dataclass(frozen=True, slots=True)
class Lacking:
    """What each guest and trader lacks, beyond all excuses that have nothing to do with a lost device."""

    guests: dict[Guest, int] = field(default_factory=dict)
    traders: dict[str, int] = field(default_factory=dict)


def check_verdict(festival: Festival, tolerance: Tolerance, journal: EventJournal, lacking: Lacking) -> None:
    caveats, verdict = " ".join(journal_caveats(journal)), journal_verdict(journal)
    if verdict.startswith(FINISHED):
        festival.require(verdict.endswith(caveats), Assertion.VERDICT_TRUE, f"the verdict omits: {caveats}")
    if risk := sum(journal.risks.values()):
        festival.require(euros(risk) in caveats, Assertion.VERDICT_TRUE, f"the verdict omits risks of {euros(risk)}")
    unknown = _read_unknown_amounts(caveats)
    not_lost = {name for _, name in unknown} - {device.certificate.name for device in festival.missing}
    festival.require(not not_lost, Assertion.VERDICT_TRUE, f"the verdict calls {sorted(not_lost)} lost")
    named = {lost.device.serial for lost in journal.lost_devices}
    omitted = sorted(device.name for device in festival.missing if device.certificate.serial not in named)
    festival.require(not omitted, Assertion.VERDICT_TRUE, f"Summary does not call {omitted} lost")
    _check_silence(festival, tolerance, journal, lacking, unknown)
    _check_surplus(festival, tolerance, journal, lacking)


def _read_unknown_amounts(caveats: str) -> set[tuple[str, str]]:
    """Return the pairs of a kind of amount and a device's name."""
    clauses = re.findall(f"({_TOP_UPS}|{_REFUNDS}|{_TAKINGS}) at ([^;.]+)", caveats.partition("unknown amount")[2])
    return {(kind, name) for kind, names in clauses for name in names.split(", ")}


def _check_silence(
    festival: Festival, tolerance: Tolerance, journal: EventJournal, lacking: Lacking, unknown: set[tuple[str, str]]
) -> None:
    names = {device.name: device.certificate.name for device in festival.missing}
    unstated = 0
    for guest, cents in lacking.guests.items():
        lost = _lost(festival, tolerance, guest.deals)
        stated = (deal for deal in lost if (_kind_for_guest(deal), names[deal.place]) in unknown)
        unstated += max(0, cents - sum(deal.size for deal in stated))
    for trader, cents in lacking.traders.items():
        deals = festival.truth.deals_of(trader)
        stated = (deal for deal in _lost(festival, tolerance, deals) if (_TAKINGS, names[deal.place]) in unknown)
        unstated += max(0, cents - sum(deal.size for deal in set(stated)))
    named = sum(journal.risks[risk] for risk in _LOST_DEVICE_RISKS)
    message = f"people lack {euros(unstated)} that Summary does not call unknown, and its risks are {euros(named)}"
    festival.require(unstated <= named, Assertion.VERDICT_TRUE, message)


def _kind_for_guest(deal: Deal) -> str:
    return _TOP_UPS if deal.amount > 0 and deal.flow is not Flow.GOODS else _REFUNDS


def _check_surplus(festival: Festival, tolerance: Tolerance, journal: EventJournal, lacking: Lacking) -> None:
    """The organiser has the money for its own tills' top-ups. Only what a shortage hides may be called unknown."""
    truth = festival.truth
    lost = _lost(festival, tolerance, truth.deals())
    top_ups = {deal for deal in lost if deal.flow is Flow.MONEY and deal.cents == deal.amount > 0 and not deal.trader}
    others = set(lost) - top_ups
    owed = 0
    for guest, cents in lacking.guests.items():
        through_others = -margin(deal for deal in others if deal in guest.deals).low
        owed += max(0, cents - through_others - expired_under_old_numbers(festival, guest))
    hidden = sum(deal.shortage for deal in truth.deals_of(""))
    hidden += sum(deal.size for deal in others if _may_hide_surplus(deal))
    named = journal.unattributed_minor
    message = (
        f"guests lack top-ups of {euros(owed)}, shortages hide at most {euros(hidden)}, "
        f"and the debt to unknown guests is {euros(named)}"
    )
    festival.require(owed - hidden <= named, Assertion.VERDICT_TRUE, message)


def _may_hide_surplus(deal: Deal) -> bool:
    """Return True for money that left a register unrecorded, and for credits that may be taken for top-ups."""
    return deal.taken_in_cash + deal.taken_by_card < 0 or deal.amount > 0


def _lost(festival: Festival, tolerance: Tolerance, deals: Iterable[Deal]) -> list[Deal]:
    """Return the deals at lost and stolen devices that the books may not have as they happened."""
    places, office = {device.name for device in festival.missing}, festival.venue.office.name
    at_lost = [deal for deal in deals if deal.place in places]
    doubted = {*tolerance.unproven(at_lost), *tolerance.without_receipt(at_lost)}
    return [deal for deal in at_lost if deal in doubted or not festival.truth.is_trusted(deal, office)]
