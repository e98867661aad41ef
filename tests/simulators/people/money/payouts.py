"""Claims and bank payouts, from two office computers that can crash, be overtaken, copied, restored or revoked."""

from collections.abc import Callable, Sequence
from contextlib import suppress
from copy import replace
from datetime import timedelta
from functools import partial
from typing import Final

from stdnum import iban

from mesh.core.kinds import Kind
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.commitments import Commitments
from mesh.office.payouts.earlier_runs import NO_RUNS, check_earlier_runs, recovery_logs
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.payer import Payer
from mesh.office.payouts.planning import plan_run
from mesh.office.payouts.procedure import cancel_run, confirm_run, export_runs, record_paid, record_returns, sign_runs
from mesh.office.payouts.release import Exporter, ExportOptions
from mesh.office.payouts.return_list import read_returns
from mesh.office.payouts.run_limits import RunLimits, apply_limits
from mesh.office.payouts.runs import PayoutRefused, Run, find_runs, select_run, short_id
from mesh.office.payouts.selection import Decision, StoredClaim
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.payouts import PayoutState
from tests.simulators.people.bank import BankTransfer
from tests.simulators.people.money import adjustments, statements
from tests.simulators.people.money.desk import Crash, Desk
from tests.simulators.people.money.festival import ACTIONS, TODAY, Festival, Release, action
from tests.simulators.people.money.steps import Step, pick
from tests.simulators.people.truth import FIRST_MANAGER, Flow, Guest, Wristband
from tests.support.bank_statements import single, statement

_COMMITMENTS: Final = Commitments(bytes(32))
_PAYER: Final = Payer("People", "DE89370400440532013000")
_LIMITS: Final = (RunLimits(), RunLimits(), RunLimits(1), RunLimits(1, all_runs=True))
_RIVALS: Final = (
    "sign export",
    "cancel_payouts sign export",
    "export",
    "revoke_manager cancel_payouts sign export",
    "sign",
)
"""What the other computer does in the middle of a command."""
_CALLS: Final = 7
"""The number of points at which an export can be interrupted."""


# -- Guests ------------------------------------------------------------------------------------------------------------


def file_claim(festival: Festival, band: Wristband, holder: str | None, *, is_foreign: bool = False) -> None:
    """Without a holder, the account is closed."""
    number = f"37040044{len(festival.claims):010}"
    account = number if is_foreign else f"DE{iban.calc_check_digits(f'DE00{number}')}{number}"
    if holder is not None:
        festival.bank.holders[account] = holder
    festival.venue.wait(1)
    payee = Payee("Holder", account, *(("CHASUS33", "1 Main St") if is_foreign else ()))
    time_ms = festival.venue.office.process.wall_ms()
    festival.claims.append(
        StoredClaim(Claim(festival.rng.randbytes(16), festival.counters.cards[band], time_ms, payee))
    )
    festival.story.append(f"{band.name} is claimed for {holder or 'a closed account'}")


@action
def claim(festival: Festival, step: Step) -> None:
    """Claim for an account in SEPA, outside it, or a closed one. A thief with the access code may claim just before."""
    person, kind = festival.person(step), pick(("SEPA", "foreign", "closed", "contested"), step.choice)
    if person.wristbands:
        person.guest.claims, band = True, person.wristbands[-1]
        if kind == "contested":
            file_claim(festival, band, "A thief")
        file_claim(festival, band, None if kind == "closed" else person.guest.name, is_foreign=kind == "foreign")


@action
def never_claim(festival: Festival, step: Step) -> None:
    guest = festival.person(step).guest
    if {festival.counters.cards[band] for band in guest.wristbands}.isdisjoint(
        x.claim.wristband for x in festival.claims
    ):
        guest.claims = False


# -- The computers -----------------------------------------------------------------------------------------------------


def _desk(festival: Festival, step: Step) -> Desk:
    if (index := step.device % 2) not in festival.desks:
        festival.desks[index] = Desk(
            festival.copy_office(f"Manager {'AB'[index]}", festival.venue.office), festival.venue
        )
    return festival.desks[index]


def command(festival: Festival, desk: Desk, told: str, run: Callable[[Desk], object]) -> None:
    """Run a command between two syncs, as the real ones do."""
    try:
        with festival.refusable(f"{told} at {desk.name}"):
            desk.sync()
            run(desk)
            desk.sync()
    except Crash:
        festival.story.append(f"  {desk.name} crashes in '{told}'")
        desk.station.restart()
    desk.interrupt(0, None)


@action
def crash(festival: Festival, step: Step) -> None:
    """The computer's next command is killed."""

    def kill() -> None:
        raise Crash

    _desk(festival, step).interrupt(step.choice % _CALLS, kill)


@action
def overtake(festival: Festival, step: Step) -> None:
    """The other computer acts in the middle of this one's next command."""

    def act() -> None:
        for name in pick(_RIVALS, step.choice // _CALLS).split():
            ACTIONS[name](festival, Step(name, device=1 - step.device % 2))

    _desk(festival, step).interrupt(step.choice % _CALLS, act)


@action
def toggle_desk(festival: Festival, step: Step) -> None:
    desk = _desk(festival, step)
    desk.is_connected = not desk.is_connected
    festival.story.append(f"{desk.name} reaches {'the gateway' if desk.is_connected else 'no device'}")


@action
def copy_desk(festival: Festival, step: Step) -> None:
    """Replace the other computer with a copy of this one's directory."""
    station = _desk(festival, step).station
    copy = festival.desks[1 - step.device % 2] = Desk(
        festival.copy_office(station.certificate.name, station), festival.venue
    )
    festival.story.append(f"{station.name} is copied to {copy.name}")


@action
def restore_desk(festival: Festival, step: Step) -> None:
    """Lose the computer's disk, and restore a backup that has no entries."""
    lost = _desk(festival, step)
    desk = festival.desks[step.device % 2] = Desk(
        festival.copy_office(lost.station.certificate.name, None), festival.venue
    )
    festival.story.append(f"{lost.name} is lost, and restored as {desk.name}")


@action
def revoke_manager(festival: Festival, step: Step) -> None:
    """Revoke the first manager, with a cutoff that excludes all of its entries."""
    enrolled, venue = festival.venue.enrolled[FIRST_MANAGER], festival.venue
    if enrolled.certificate.serial not in venue.office.trust.revocations:
        festival.story.append("Office runs 'venue revoke \"Manager A\" --cut none --exclude-payouts'")
        festival.truth.manager_revoked_at = venue.knowledge.add(venue.office.name)
        venue.publish(Kind.REVOCATION, enrolled.venue.revoke(enrolled, {}))
        venue.sync()


@action
def restore_laptop(festival: Festival, step: Step) -> None:
    """Back up the office, pay while no reader is near, then lose the office with the ledger and restore the backup."""
    venue, lost = festival.venue, festival.venue.office
    if lost.views.closes.last_night() is None or not venue.has_uplink:
        return
    backup, others, venue.stations = festival.copy_office("Office", lost), venue.stations[1:], [lost]
    by_hand = adjustments.pay_by_hand(festival, step)
    pay(festival, Desk(lost, venue))
    festival.story.append("The laptop is lost with the office and the ledger, and the backup is restored")
    venue.office = venue.gateway = backup
    venue.stations = [backup, *others]
    (directory := festival.directory / backup.name).mkdir(parents=True)
    venue.replace_ledger(festival.rng.getrandbits(64), directory)
    stated = ",".join(transfer.run for transfer in festival.bank.transfers)
    try:
        check_earlier_runs(backup.views, find_runs(backup.views), Run(b"", (), ()), stated or NO_RUNS)
    except PayoutRefused as error:
        festival.story.append(f"  Refused: {error}")
        venue.load(lost, backup, recovery_logs(lost.as_holdings()))
    if by_hand is not None:
        festival.adjust("adjust paid, again", by_hand)


# -- Runs --------------------------------------------------------------------------------------------------------------


def _sign(festival: Festival, desk: Desk, limits: RunLimits) -> None:
    holdings = desk.station.as_holdings()
    unlimited = plan_run(holdings, festival.claims)
    plan = apply_limits(unlimited, limits)
    run_ids = [festival.rng.randbytes(16) for _ in plan.runs]
    festival.stated |= dict.fromkeys(run_ids, statements.read_statements(festival, holdings, unlimited))
    if limits.transfers:
        festival.bank.limits |= dict.fromkeys(map(short_id, run_ids), limits.transfers)
    if plan.runs or plan.held:
        amounts = [[one.payable.amount_minor for one in run] for run in plan.runs]
        held = [(one.amount_minor, *map(str, one.reasons)) for one in plan.held]
        sign_runs(desk, plan, _COMMITMENTS, run_ids)
        festival.story.append(f"{desk.name} signs {amounts}" + f", and holds back {held}" * bool(held))


def _export(festival: Festival, desk: Desk, days: int = 0) -> None:
    """Export the runs that the bank has not seen, or else the newest once more, and submit their files."""
    bank, knowledge, runs = festival.bank, festival.venue.knowledge, find_runs(desk.station.views)
    seen = {*(one.run for one in bank.transfers), *(run for run, _ in bank.rejected)}
    new = [run for run in runs if run.name not in seen and run.in_state(PayoutState.PENDING, PayoutState.RELEASED)]

    def select(views: DeviceViews) -> list[Run]:
        return [select_run(find_runs(views), run.id.hex()) for run in new or runs[-1:]]

    def note(run_ids: Sequence[bytes]) -> None:
        for name in map(short_id, run_ids):
            festival.releases.setdefault(name, Release(knowledge.add(desk.name), knowledge.of(desk.name)))

    exporter = Exporter(festival.claims, _COMMITMENTS, ExportOptions(TODAY + timedelta(days), [_PAYER]))
    with export_runs(desk, select, exporter, note) as (exports, _):
        desk.step()
    before = len(bank.transfers)
    for name, files in ((export.run.name, export.files) for export in exports if export.files is not None):
        festival.story.append(f"{desk.name} submits run {name}: {[one.body.amount_minor for one in files.payouts]}")
        bank.submit(name, files.xml)
        bank.submit(name, files.csv)
    statements.check_transfers(festival, desk.station.as_holdings(), bank.transfers[before:])
    for transfer in bank.transfers[before:]:
        if guest := _payee(festival, transfer):
            deal, release = (
                festival.truth.add(guest, Flow.BANK, desk.name, -transfer.cents),
                festival.releases[transfer.run],
            )
            deal.begun, deal.moment, deal.knew = release.moment, release.moment, release.knew


def _payee(festival: Festival, transfer: BankTransfer) -> Guest | None:
    return next((one for one in festival.truth.guests if one.name == festival.bank.holders.get(transfer.account)), None)


def pay(festival: Festival, desk: Desk) -> None:
    command(festival, desk, "payouts run --sign", lambda desk: _sign(festival, desk, RunLimits()))
    if any(run.in_state(PayoutState.PENDING) for run in find_runs(desk.station.views)):
        command(festival, desk, "payouts export", partial(_export, festival))


@action
def sign(festival: Festival, step: Step) -> None:
    limits = pick(_LIMITS, step.choice)
    command(festival, _desk(festival, step), "payouts run --sign", lambda desk: _sign(festival, desk, limits))


@action
def export(festival: Festival, step: Step) -> None:
    command(festival, _desk(festival, step), "payouts export", partial(_export, festival, days=step.choice % 3))


@action
def cancel_payouts(festival: Festival, step: Step) -> None:
    """Cancel the files that the bank has rejected, and what the newest run has not released."""

    def run(desk: Desk) -> None:
        _cancel_rejected(festival, desk)
        for newest in find_runs(desk.station.views)[-1:]:
            cancel_run(desk, newest.id.hex())

    command(festival, _desk(festival, step), "payouts cancel", run)


def _cancel_rejected(festival: Festival, desk: Desk) -> None:
    for run, suffix in festival.bank.rejected:
        with suppress(PayoutRefused):
            cancel_run(desk, run, not_submitted=True, file=suffix)


@action
def bank_rejects(festival: Festival, step: Step) -> None:
    festival.bank.rejects_next = "csv" if step.choice % 4 == 1 else "xml"
    festival.story.append(f"The bank will reject the next {festival.bank.rejects_next} file")


@action
def returned(festival: Festival, step: Step) -> None:
    """Import the bank's statement, which has every transfer that went out, and those that came back."""
    lines = [(one.reference, f"{one.cents / 100:.2f}", one.is_returned) for one in festival.bank.transfers]
    entries = [single(reference, amount, direction="DBIT") for reference, amount, _ in lines]
    entries += (single(reference, amount, "AC04") for reference, amount, is_returned in lines if is_returned)
    data = statement(*entries)
    command(
        festival, _desk(festival, step), "payouts returned", lambda desk: record_returns(desk, read_returns(data, str))
    )


@action
def misstate_transfer(festival: Festival, step: Step) -> None:
    """Record an executed transfer as returned, or its run as never submitted."""
    desk, executed = (
        Desk(festival.venue.office, festival.venue),
        [x for x in festival.bank.transfers if not x.is_returned],
    )
    if not executed:
        return
    wrong, knew = pick(executed, step.choice // 2), festival.venue.knowledge.of(desk.name)
    affected = [one for one in executed if one.run == wrong.run] if step.choice % 2 else [wrong]

    def correct() -> None:
        office = Desk(festival.venue.office, festival.venue)
        festival.story.append(f"Office states that run {wrong.run} was paid after all")
        command(festival, office, "payouts paid", lambda desk: record_paid(desk, [one.reference for one in affected]))
        for transfer in affected:
            if guest := _payee(festival, transfer):
                festival.truth.retract(guest, office.name, transfer.cents, knew)

    with festival.refusable("a wrong statement about the bank"):
        if step.choice % 2:
            cancel_run(desk, wrong.run, not_submitted=True)
        else:
            record_returns(desk, [wrong.reference])
        festival.story.append(f"Office wrongly records {[one.cents for one in affected]} of run {wrong.run} as unpaid")
        festival.mistakes.append(correct)


def reconcile(festival: Festival, desk: Desk) -> None:
    """Compare each run with the bank statement."""
    _cancel_rejected(festival, desk)
    paid = {one.reference for one in festival.bank.transfers if not one.is_returned}
    for run in find_runs(desk.station.views):
        name, unreversed = run.id.hex(), [payout for payout in run.payouts if not payout.is_reversed]
        if not any(transfer.run == run.name for transfer in festival.bank.transfers):
            cancel_run(desk, name, not_submitted=True)
            continue
        confirm_run(desk, name)
        if unpaid := {one.id.hex() for one in unreversed if one.was_released} - paid:
            record_returns(desk, sorted(unpaid))
        # Confirming a revoked manager's run has cancelled what its release left out.
        remaining = select_run(find_runs(desk.station.views), name).payouts
        if any(not (payout.was_released or payout.is_reversed) for payout in remaining):
            cancel_run(desk, name)


def reject_claims(festival: Festival, wristband: bytes) -> None:
    """Ask the guest which of the competing claims is theirs, and reject the others."""
    guests = {None, *(guest.name for guest in festival.truth.guests)}  # A closed account has no holder.
    rivals = [one for one in festival.claims if one.claim.wristband == wristband]
    own = [one for one in rivals if one.claim.payee and festival.bank.holders.get(one.claim.payee.account) in guests]
    festival.claims[:] = [
        replace(one, decision=Decision.CHOSEN if one in own[-1:] else Decision.REJECTED) if one in rivals else one
        for one in festival.claims
    ]


def dismiss_claims(festival: Festival, wristband: bytes) -> None:
    """Reject every claim of a wristband."""
    festival.claims[:] = [
        replace(stored, decision=Decision.REJECTED) if stored.claim.wristband == wristband else stored
        for stored in festival.claims
    ]
