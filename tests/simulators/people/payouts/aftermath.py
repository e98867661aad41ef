"""The steps of a history after the event: what guests, late devices and two offices do."""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from datetime import date, timedelta
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Final

from stdnum import iban

from mesh.core.kinds import SELLING, Kind, Operation
from mesh.errors import LocalError
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.payer import Payer
from mesh.office.payouts.planning import plan_run
from mesh.office.payouts.procedure import cancel_run, confirm_run, export_runs, record_returns, sign_runs
from mesh.office.payouts.release import Exporter, ExportOptions
from mesh.office.payouts.run_limits import RunLimits, apply_limits
from mesh.office.payouts.runs import Run, find_runs, select_run, short_id
from mesh.office.payouts.selection import Decision, StoredClaim
from mesh.office.sign_off import end_event, sign_off
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.wristbands.payouts import PayoutState
from reader.tap.commands import NewOrder
from tests.simulators.people.counter import NO_MISHAP
from tests.simulators.people.evening import PAYOUT, Evening, Step
from tests.simulators.people.payouts.desk import Crash, Desk
from tests.simulators.people.payouts.truth import Bank
from tests.simulators.people.station import Station, complete
from tests.simulators.people.truth import Flow, Violation
from tests.simulators.people.venue import Venue

COMMITMENTS: Final = Commitments(bytes(32))
PAYER: Final = Payer("People", "DE89370400440532013000")
_TODAY: Final = date(2031, 7, 14)
_FINAL_ROUNDS: Final = 3
_NO_LIMITS: Final = RunLimits()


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
        self._claims_of = defaultdict[int, list[tuple[bytes, str | None]]](list)
        """Each guest's claims, with the holders of their accounts."""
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
        self._claims_of[guest].append((claim.id, holder))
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

    def sign(self, step: PayoutStep, limits: RunLimits = _NO_LIMITS) -> None:
        def command(desk: Desk) -> None:
            with desk.holdings() as holdings:
                plan = apply_limits(plan_run(holdings, self._claims), limits)
            run_ids = [self._rng.randbytes(16) for _ in plan.runs]
            if limits.transfers:
                self._bank.limits |= dict.fromkeys(map(short_id, run_ids), limits.transfers)
            sign_runs(desk, plan, COMMITMENTS, run_ids)
            self.story.append(f"  {desk.name} signs {[[x.payable.amount_minor for x in run] for run in plan.runs]}")

        self._command(step, "payouts run --sign" + " --max-transfers 1" * bool(limits.transfers), command)

    def sign_one(self, step: PayoutStep) -> None:
        self.sign(step, RunLimits(1))

    def sign_split(self, step: PayoutStep) -> None:
        self.sign(step, RunLimits(1, all_runs=True))

    def export(self, step: PayoutStep) -> None:
        self._command(
            step, "payouts export", lambda desk: self._export(desk, [self._pick_run(desk, step)], step.choice)
        )

    def export_all(self, step: PayoutStep) -> None:
        def command(desk: Desk) -> None:
            pending = [run for run in find_runs(desk.station.views) if run.in_state(PayoutState.PENDING)]
            self._export(desk, pending, step.choice)

        self._command(step, "payouts export --all", command)

    def _export(self, desk: Desk, runs: Sequence[Run], days: int) -> None:
        def select(views: DeviceViews) -> list[Run]:
            return [select_run(find_runs(views), run.id.hex()) for run in runs]

        options = ExportOptions(_TODAY + timedelta(days), [PAYER])
        exports = export_runs(desk, select, Exporter(self._claims, COMMITMENTS, options))
        desk.step()
        for name, files in ((export.run.name, export.files) for export in exports if export.files is not None):
            self.story.append(f"  {desk.name} submits run {name}: {[x.body.amount_minor for x in files.payouts]}")
            self._bank.submit(name, files.xml)
            self._bank.submit(name, files.csv)

    def bank_rejects(self, step: PayoutStep) -> None:
        self._bank.rejects_next = "csv" if step.choice % 4 == 0 else "xml"
        self.story.append(f"The bank will reject the next {self._bank.rejects_next} file")

    def cancel_rejected(self, step: PayoutStep) -> None:
        self._command(step, "payouts cancel --not-submitted --file", self._cancel_rejected)

    def _cancel_rejected(self, desk: Desk) -> None:
        for run, suffix in self._bank.rejected:
            cancel_run(desk, run, not_submitted=True, file=suffix)

    def cancel(self, step: PayoutStep) -> None:
        self._command(step, "payouts cancel", lambda desk: cancel_run(desk, self._pick_run(desk, step).id.hex()))

    def _pick_run(self, desk: Desk, step: PayoutStep) -> Run:
        """Mostly take the newest."""
        if not (runs := find_runs(desk.station.views)):
            raise LocalError("there is no run")
        return runs[-1 if step.choice % 3 else step.choice // 3 % len(runs)]

    def returned(self, step: PayoutStep) -> None:
        references = {one.reference: [Decimal(one.cents) / 100] for one in self._bank.transfers if one.is_returned}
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
        self._bank.rejects_next = ""
        # Whatever has happened to runs and files, a guest with one good claim never has to make another.
        names = dict(enumerate(guest.name for guest in self._evening.guests))
        done = {who: one[0][0] for who, one in self._claims_of.items() if [x[1] for x in one] == [names[who]]}
        for _ in range(_FINAL_ROUNDS):
            self._reconcile(self._desks[0])
            self.returned(step)
            self._claims = [
                one if one.claim.id in done.values() else replace(one, decision=Decision.REJECTED)
                for one in self._claims
            ]
            for who in sorted(names.keys() - done.keys()):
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
        self._cancel_rejected(desk)
        executed = {transfer.reference for transfer in self._bank.transfers}
        for run in find_runs(desk.station.views):
            name, unreversed = run.id.hex(), [payout for payout in run.payouts if not payout.is_reversed]
            if not any(transfer.run == run.name for transfer in self._bank.transfers):
                cancel_run(desk, name, not_submitted=True)
                continue
            confirm_run(desk, name)
            record_returns(desk, dict.fromkeys({one.id.hex() for one in unreversed if one.was_released} - executed, ()))
            if any(one.state is not PayoutState.CANCELLED and not one.was_released for one in unreversed):
                cancel_run(desk, name)
