"""The remedies of docs/operating/guests.md and recovery.md, through the production code behind each command.

Staff learn from the guest, and so from the ground truth, which taps were the guest's own.
"""

from __future__ import annotations

import json
from enum import Enum, auto
from functools import cache
from typing import TYPE_CHECKING, cast

from click.testing import CliRunner

from mesh.commands.exposure import exposure
from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind
from mesh.entries.case_decision import CaseAction
from mesh.errors import LocalError
from mesh.shell.office.approvals import find_open_approvals
from mesh.shell.office.device_history import read_history
from mesh.testing.people.counter import NO_MISHAP, Counters, Mishap, Person
from mesh.testing.people.station import Station, complete
from mesh.testing.people.truth import Guest, Wristband
from mesh.testing.people.venue import PER_TAP_CAP, Layout
from mesh.views.cutoff.plan import CutoffPosition, CutoffPreset, CutoffRequest, plan_cutoff
from mesh.views.night.cases import HeldCases
from mesh.views.wristbands.cases import Branch, DoubleSpendCase, cases_of, find_cases
from mesh.views.wristbands.number import wristband_number
from mesh.views.wristbands.resolution import draft_decision
from reader.register.reissue import parse_account_command
from reader.tap.commands import NewOrder
from reader.tap.events import Balance, Red
from reader.wristbands.statement import disputed_sides

if TYPE_CHECKING:
    from mesh.views.night.holdings import Holdings


class Remedy(Enum):
    """Who deals with a double spend, and how."""

    TILL = auto()
    CREDIT = auto()
    UNBLOCK = auto()
    WRITE_OFF = auto()


@cache
def printed_exposure(layout: Layout, wristbands: int) -> int:
    """Return what `tapmesh exposure` prints for so many copied wristbands, without reimbursements."""
    options = f"--zone main={layout.tills + layout.bars} --tills {layout.tills} --wristbands {wristbands} --json"
    limits = f"--per-tap-cap {PER_TAP_CAP // 100} --ceiling {layout.ceiling // 100}"
    result = CliRunner().invoke(exposure, f"{options} {limits}", catch_exceptions=False)
    return int(json.loads(result.stdout)["exposure_minor"])


class Staff:
    def __init__(self, counters: Counters) -> None:
        self._counters, self._venue, self._story = counters, counters.venue, counters.story

    # -- At a till -------------------------------------------------------------------------------------------------

    def help_guest(self, till: Station, person: Person, remedy: Remedy, mishap: Mishap = NO_MISHAP) -> None:
        """Settle any dispute, and bring all the guest's money onto wristbands that work."""
        for band in list(person.guest.wristbands):
            if remedy is not Remedy.TILL:
                self._release_approvals(person.guest, band)
                self.decide(person, band, remedy)
            chip = next((chip for chip in person.chips if chip.wristband is band), None)
            screen = None if chip is None else self._counters.look(till, person, chip)
            if chip is not None and isinstance(screen, Balance):
                if screen.account.shortfall_minor and (order := self._type(till, "correct", screen)):
                    self._counters.order(till, person, chip, order, mishap)
                continue
            side = self._disputed_side(till, band) if remedy is Remedy.TILL else None
            band.is_disputed |= side is not None
            self.reissue(till, person, band, mishap, f" not {side}" * (side is not None))

    def reissue(self, till: Station, person: Person, band: Wristband, mishap: Mishap, suffix: str = "") -> None:
        """Move an account to a new wristband, which the guest keeps even if the write was torn."""
        line = f"reissue {wristband_number(self._counters.cards[band])}{suffix}"
        order = self._type(till, line, None, f"reissue {band.name}{suffix}")
        if order is not None:
            chip = self._counters.new_chip(person.guest)
            screen = self._counters.order(till, person, chip, order, mishap)
            if not isinstance(screen, Red):
                band.reissues += 1
                person.chips.append(chip)

    def _type(self, till: Station, line: str, last: Balance | None, told: str = "") -> NewOrder | None:
        try:
            order = complete(parse_account_command(line, till.as_device(), last, till.sightings.of))
        except LocalError as error:
            self._story.append(f"  {till.name} refuses '{told or line}': {error}")
            return None
        self._story.append(f"{till.name} types '{told or line}'")
        return order

    def _disputed_side(self, till: Station, band: Wristband) -> int | None:
        """Return the number of a side on the till's screen that has none of the guest's taps."""
        sides = enumerate(disputed_sides(till.cards, self._counters.cards[band]), 1)
        return next((n for n, side in sides if not any(self._is_guests(tap.tap_id) for tap in side.taps)), None)

    def _is_guests(self, tap_id: bytes) -> bool:
        tap = self._counters.taps.get(tap_id)
        return tap is not None and tap.by_owner

    # -- At the office ---------------------------------------------------------------------------------------------

    def _cases(self) -> HeldCases:
        return HeldCases(cast("Holdings", self._venue.office))

    def has_case(self, band: Wristband) -> bool:
        """Return True if `cases list` shows the wristband, both at the office and on the ledger."""
        card = self._counters.cards[band]
        sources = self._cases(), self._venue.ledger.cases()
        return all(any(case.card == card for case in find_cases(source)) for source in sources)

    def _release_approvals(self, guest: Guest, band: Wristband) -> None:
        """Run `venue release`, unless the staff of a reader that was approved report a tap that the office lacks."""
        office, card = self._venue.office, self._counters.cards[band]
        if card not in office.cards.cards():
            return
        found = find_open_approvals(office.views, wristband_number(card))
        unreported = {tap.device for tap in guest.taps if not self._venue.knowledge.knows(office.name, tap.moment)}
        if found and not any(one.device_name in unreported for one in found):
            self._story.append(f"Office runs 'venue release {band.name}'")
            self._venue.publish(Kind.APPROVAL_RELEASE, *(one.approval.encode_release() for one in found))
            self._venue.sync()

    def decide(self, person: Person, band: Wristband, remedy: Remedy) -> None:
        """Run `cases resolve` for each case of a wristband."""
        card = self._counters.cards[band]
        for case_id in [case.id for case in cases_of(self._cases(), card)]:
            for case in [case for case in cases_of(self._cases(), card) if case.id == case_id]:
                self._resolve(person, band, case, remedy)

    def _resolve(self, person: Person, band: Wristband, case: DoubleSpendCase, remedy: Remedy) -> None:
        action, kept = CaseAction[remedy.name], None
        if remedy is not Remedy.WRITE_OFF:
            if (kept := self._guests_branch(person, case)) is None:
                return
            if kept.is_reissue and sum(branch.is_reissue for branch in case.branches) > 1:
                action = CaseAction.UNBLOCK
        told = f"cases resolve {band.name} {action.name.lower()}"
        told += "" if kept is None else f" --keep '{kept.taps[0].device}'"
        config = self._venue.office.views.venue.document()
        assert config is not None
        try:
            draft = draft_decision(self._cases(), case, action, kept, config)
        except LocalError as error:
            self._story.append(f"  Office refuses '{told}': {error}")
            return
        if draft.is_new:
            band.is_disputed |= kept is not None
            self._story.append(f"Office runs '{told}'")
            self._sign(Kind.CASE_DECISION, draft.decision.encode(), person.guest)

    def _guests_branch(self, person: Person, case: DoubleSpendCase) -> Branch | None:
        own = [branch for branch in case.branches if self._is_guests(branch.taps[0].transaction.tap_id)]
        return min(own, key=lambda branch: branch.is_reissue, default=None)

    def revoke(self, station: Station, last_good: KnownHead | None, guests: list[Guest]) -> None:
        """Run `venue revoke`, with the cutoff `last_good` if the office has that entry, and otherwise `held`."""
        office, serial = self._venue.office, station.certificate.serial
        request: CutoffRequest = CutoffPreset.HELD
        if last_good is not None and complete(office.read_entry(last_good.log_id, last_good.seq)):
            request = [CutoffPosition(last_good.log_id.hex(), last_good.seq)]
        current = next((dict(statement.cut) for statement in office.trust.revocations.holding(serial)), None)
        cutoff = plan_cutoff(complete(read_history(office, serial)), request, current).cutoff
        if cutoff != current:
            number = office.trust.revocations.number(serial) + 1
            cut = "held" if request is CutoffPreset.HELD else "LOG:SEQ"
            self._story.append(f"Office runs 'venue revoke \"{station.name}\" --cut {cut}'")
            self._sign(Kind.REVOCATION, station.enrolled.venue.revoke(station.enrolled, cutoff, number=number), *guests)

    def _sign(self, kind: Kind, body: bytes, *guests: Guest) -> None:
        self._venue.publish(kind, body)
        self._venue.knowledge.add(self._venue.office.name, *guests)
        self._venue.sync()
