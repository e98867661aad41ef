"""The steps of a history after the event: what guests, late devices and two offices do."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from datetime import date, timedelta
from functools import partial
from pathlib import Path
from typing import Final

from stdnum import iban

from mesh.core.kinds import SELLING, Kind, Operation
from mesh.entries.night_mark import SignOffType
from mesh.errors import LocalError
from mesh.office.payouts.bank_files import Debtor
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.planning import plan_run
from mesh.office.payouts.procedure import cancel_run, confirm_run, export_run, record_returns, sign_run
from mesh.office.payouts.release import Exporter, ExportOptions
from mesh.office.payouts.runs import Run, find_runs
from mesh.office.payouts.selection import Decision, StoredClaim
from mesh.office.sign_off import end_event, sign_off
from mesh.testing.people.counter import NO_MISHAP
from mesh.testing.people.evening import PAYOUT, Evening, Step
from mesh.testing.people.payouts.desk import Crash, Desk
from mesh.testing.people.payouts.truth import Bank
from mesh.testing.people.station import Station, complete
from mesh.testing.people.truth import Flow, Violation
from mesh.testing.people.venue import Venue
from mesh.views.night.nights import current_night, find_nights
from mesh.views.wristbands.payouts import PayoutState
from reader.tap.commands import NewOrder

COMMITMENTS: Final = Commitments(bytes(32))
DEBTOR: Final = Debtor("People", "DE89370400440532013000")
_TODAY: Final = date(2031, 7, 14)
_FINAL_ROUNDS: Final = 3


def german_iban(account: int) -> str:
    number = f"37040044{account:010}"
    return f"DE{iban.calc_check_digits(f'DE00{number}')}{number}"


@dataclass(frozen=True, slots=True)
class PayoutStep:
    """One action. An impossible step does nothing, so any subset of steps is a history."""

    action: str
    """The name of a method of `Aftermath`."""
    who: int = 0
    """The index of a desk or of a guest."""
    choice: int = 0
    interruption: str = ""
    """`crash`, or actions of the other desk that happen in the middle of this one."""
    after_calls: int = 0


class Aftermath:
    def __init__(self, venue: Venue, seed: int, directory: Path) -> None:
        self._venue, self._directory, self._rng = venue, directory, random.Random(seed)
        self._evening = evening = Evening(venue, seed)
        self.story, self._bank, self._claims = evening.story, Bank(), list[StoredClaim]()
        self._copies = 0
        for guest in range(len(evening.guests)):
            evening.run(Step("top_up", guest, amount=5_00))
            evening.run(Step("buy", guest, amount=3_00 + guest))
        self._early_taps = set(evening.counters.taps.values())
        self._late_till = venue.readers[-1]
        self._close_night()
        complete(end_event(venue.office.as_device()))
        self._late_till.zone = 1
        self._desks = [self._open_desk("Manager A"), self._open_desk("Manager B")]
        self._backup = self._open_desk("Manager C").station

    def run(self, step: PayoutStep) -> None:
        getattr(self, step.action)(step)
        self._venue.sync()
        self._venue.wait(60)

    def _close_night(self) -> None:
        office = self._venue.office
        readers = [one.certificate for one in self._venue.readers if one.certificate.roles & SELLING]
        night = current_night(find_nights(office.views)).number
        for number in range(1, night + 1):
            complete(sign_off(office.as_device(), readers, SignOffType.CLOSED, number))
        self._venue.sync()

    def _open_desk(self, manager: str, backup: Station | None = None) -> Desk:
        self._copies += 1
        station = Station(self._venue.world, self._venue.enrolled[manager], self._directory, self._rng.getrandbits(64))
        station.start()
        self._venue.sync()
        self._venue.deliver(backup or self._venue.office, station)
        return Desk(f"{manager}/{self._copies}", station, self._venue)

    # -- Guests ----------------------------------------------------------------------------------------------------

    def claim(self, step: PayoutStep) -> None:
        """Claim with an account in SEPA or outside it."""
        self._claim(step.who, self._evening.guests[step.who].name, is_foreign=step.choice % 4 == 0)

    def claim_with_closed_account(self, step: PayoutStep) -> None:
        self._claim(step.who, None)

    def thief_claims(self, step: PayoutStep) -> None:
        """Claim with a photo of the access code, just before the guest does."""
        self._claim(step.who, "A thief")
        self.claim(step)

    def _claim(self, guest: int, holder: str | None, *, is_foreign: bool = False) -> None:
        account = german_iban(len(self._claims))[4 if is_foreign else 0 :]
        payee = Payee("Holder", account, *(("CHASUS33", "1 Main St") if is_foreign else ()))
        if holder is not None:
            self._bank.holders[account] = holder
        band = self._evening.owners[guest].chips[-1].wristband
        self._venue.wait(1)
        claim = Claim(
            self._rng.randbytes(16), self._evening.counters.cards[band], self._venue.office.process.wall_ms(), payee
        )
        self._claims.append(StoredClaim(claim))
        self.story.append(f"{band.name} is claimed for {holder or 'a closed account'}")

    def late_top_up(self, step: PayoutStep) -> None:
        self._order(step, NewOrder(Operation.TOP_UP, 7_00))

    def late_purchase(self, step: PayoutStep) -> None:
        self._order(step, NewOrder(Operation.SALE, 2_50))

    def late_cash_payout(self, step: PayoutStep) -> None:
        self._order(step, PAYOUT)

    def _order(self, step: PayoutStep, order: NewOrder) -> None:
        owner = self._evening.owners[step.who]
        self._evening.counters.order(self._late_till, owner, owner.chips[-1], order)

    def late_reissue(self, step: PayoutStep) -> None:
        owner = self._evening.owners[step.who]
        self._evening.staff.reissue(self._late_till, owner, owner.chips[-1].wristband, NO_MISHAP)
        self.claim(step)

    def till_syncs(self, step: PayoutStep) -> None:
        self.story.append(f"{self._late_till.name} syncs")
        self._late_till.zone = 0
        self._venue.sync()
        self._late_till.zone = 1
        self._close_night()

    # -- Offices ---------------------------------------------------------------------------------------------------

    def _command(self, step: PayoutStep, told: str, command: Callable[[Desk], object]) -> None:
        """Run a command between two syncs, as the real ones do."""
        desk = self._desks[step.who]
        self.story.append(f"{desk.name} runs '{told}'")
        desk.interrupt(step.after_calls, partial(self._interrupt, step) if step.interruption else None)
        try:
            desk.sync()
            command(desk)
            desk.sync()
        except LocalError as error:
            self.story.append(f"  {desk.name} refuses: {error}")
        except Crash:
            self.story.append(f"  {desk.name} crashes")
            desk.station.restart()
        desk.interrupt(0, None)

    def _interrupt(self, step: PayoutStep) -> None:
        if step.interruption == "crash":
            raise Crash
        for action in step.interruption.split("+"):
            getattr(self, action)(PayoutStep(action, 1 - step.who, step.choice // 2))

    def sign(self, step: PayoutStep) -> None:
        def command(desk: Desk) -> None:
            with desk.holdings() as holdings:
                plan = plan_run(holdings, self._claims)
            sign_run(desk, plan, COMMITMENTS, self._rng.randbytes(16))
            self.story.append(f"  {desk.name} signs {[one.payable.amount_minor for one in plan.payments]}")

        self._command(step, "payouts run --sign", command)

    def export(self, step: PayoutStep) -> None:
        self._command(step, "payouts export", lambda desk: self._export(desk, self._pick_run(desk, step), step.choice))

    def _export(self, desk: Desk, run: Run, days: int) -> None:
        options = ExportOptions(_TODAY + timedelta(days), DEBTOR)
        files = export_run(desk, run.id.hex(), Exporter(self._claims, COMMITMENTS, options)).files
        desk.step()
        if files is not None:
            self.story.append(
                f"  {desk.name} submits run {run.name}: {[one.body.amount_minor for one in files.payouts]}"
            )
            self._bank.submit(run.name, files.xml)
            self._bank.submit(run.name, files.csv)

    def cancel(self, step: PayoutStep) -> None:
        self._command(step, "payouts cancel", lambda desk: cancel_run(desk, self._pick_run(desk, step).id.hex()))

    def _pick_run(self, desk: Desk, step: PayoutStep) -> Run:
        """Mostly take the newest."""
        if not (runs := find_runs(desk.station.views)):
            raise LocalError("there is no run")
        return runs[-1 if step.choice % 3 else step.choice // 3 % len(runs)]

    def returned(self, step: PayoutStep) -> None:
        references = [transfer.reference for transfer in self._bank.transfers if transfer.is_returned]
        self._command(step, "payouts returned", lambda desk: record_returns(desk, references))

    def disconnect(self, step: PayoutStep) -> None:
        self._desks[step.who].is_connected = False
        self.story.append(f"{self._desks[step.who].name} reaches no device")

    def connect(self, step: PayoutStep) -> None:
        self._desks[step.who].is_connected = True
        self.story.append(f"{self._desks[step.who].name} reaches the gateway")

    def copy(self, step: PayoutStep) -> None:
        """Replace the other desk with a copy of this one's directory."""
        desk = self._desks[step.who]
        copy = self._desks[1 - step.who] = self._open_desk(desk.station.name, desk.station)
        self.story.append(f"{desk.name} is copied to {copy.name}")

    def restore(self, step: PayoutStep) -> None:
        """Lose the desk's disk, and restore a backup that knows of no payout."""
        lost = self._desks[step.who]
        desk = self._desks[step.who] = self._open_desk(lost.station.name, self._backup)
        desk.is_connected = lost.is_connected
        self.story.append(f"{lost.name} is lost, and restored as {desk.name}")

    def revoke(self, step: PayoutStep) -> None:
        """Revoke the first manager, with a cutoff that covers all of its entries or none."""
        station, venue = Station(self._venue.world, self._venue.enrolled["Manager A"], self._directory, 0), self._venue
        if step.choice % 2:
            self._evening.manager.revoke(station, None, [])
        else:
            number = venue.office.trust.revocations.number(station.certificate.serial) + 1
            self.story.append("Office runs 'venue revoke \"Manager A\" --cut none --exclude-payouts'")
            venue.publish(Kind.REVOCATION, station.enrolled.venue.revoke(station.enrolled, {}, number=number))
            venue.sync()

    # -- The end ---------------------------------------------------------------------------------------------------

    def finish(self) -> Iterator[Violation]:
        """Connect everything, follow the manual until every guest is paid, and compare with the bank."""
        self.story.append("Everything is connected, and a new office finishes")
        for desk in self._desks:
            desk.is_connected = True
            desk.sync()
        self.till_syncs(PayoutStep(""))
        self._desks[0], step = self._open_desk("Manager C"), PayoutStep("")
        for _ in range(_FINAL_ROUNDS):
            self._reconcile(self._desks[0])
            self.returned(step)
            self._claims = [replace(stored, decision=Decision.REJECTED) for stored in self._claims]
            for who in range(len(self._evening.guests)):
                self.claim(PayoutStep("", who, 1))
            self.sign(step)
            self.export(replace(step, choice=1))
        for guest in self._evening.guests:
            late = guest.total(Flow.SERVED, Flow.TOOK_HOME, where=lambda tap: tap not in self._early_taps)
            yield from (Violation(*one) for one in self._bank.check_guest(guest.name, guest.owed, late))
        yield from (Violation(*one) for one in self._bank.check_files({one.name for one in self._evening.guests}))

    def _reconcile(self, desk: Desk) -> None:
        """Compare each run with the bank statement."""
        desk.sync()
        executed = {transfer.reference for transfer in self._bank.transfers}
        for run in find_runs(desk.station.views):
            name, unreversed = run.id.hex(), [payout for payout in run.payouts if not payout.is_reversed]
            if not any(transfer.run == run.name for transfer in self._bank.transfers):
                cancel_run(desk, name, not_submitted=True)
                continue
            confirm_run(desk, name)
            record_returns(desk, {one.id.hex() for one in unreversed if one.was_released} - executed)
            if any(one.state is not PayoutState.CANCELLED and not one.was_released for one in unreversed):
                cancel_run(desk, name)
