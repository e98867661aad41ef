"""The end of the event: the manager follows the manual, and the bank, the statements and the ledger are checked."""

from __future__ import annotations

import random
from collections.abc import Iterator
from datetime import date
from pathlib import Path

from gateway.settlement.reports.summary import closing_summary
from mesh.core.kinds import Kind
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.earlier_runs import NO_RUNS, check_earlier_runs, recovery_logs
from mesh.office.payouts.payee import Payee
from mesh.office.payouts.planning import event_config, plan_run
from mesh.office.payouts.procedure import export_runs, sign_runs
from mesh.office.payouts.release import Exporter, ExportOptions
from mesh.office.payouts.runs import PayoutRefused, Run, find_runs, select_run
from mesh.office.payouts.selection import StoredClaim
from mesh.office.sign_off import end_event, sign_off
from mesh.office.traders.accounts import Accounts
from mesh.office.traders.bar_nights import BarNightReader
from mesh.office.traders.book import TraderBook
from mesh.office.traders.drafts import draft_assignment, name_trader
from mesh.office.traders.statement import WHOLE_EVENT
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.wristbands.losses import LossReason
from mesh.testing.venue_sim.wristband import wristband_id_of
from tests.simulators.people.books.festival import Festival
from tests.simulators.people.books.truth import BooksAssertion, Bounds, proven_change
from tests.simulators.people.evening import Step
from tests.simulators.people.payouts.aftermath import COMMITMENTS, PAYER, german_iban
from tests.simulators.people.payouts.desk import Desk
from tests.simulators.people.payouts.truth import Bank
from tests.simulators.people.station import Chip, Station, complete
from tests.simulators.people.truth import Violation, euros


class Closing:
    def __init__(self, festival: Festival, seed: int, directory: Path) -> None:
        self._festival, self._venue, self._story = festival, festival.venue, festival.story
        self._rng, self._directory = random.Random(f"closing {seed}"), directory
        self._bank, self._claims = Bank(), list[StoredClaim]()
        self._lost_laptop: Station | None = None

    def run(self) -> Iterator[Violation]:
        """Pay the guests in two runs. The laptop may be lost between them, with a backup from before the first."""
        venue = self._venue
        self._end_event()
        first, second = self._rng.sample(self._festival.chips, 2)
        backup = self._back_up() if self._rng.random() < 0.25 else None
        self._claim_and_pay(first)
        if backup is not None:
            self._story.append("The laptop is lost with the office and the ledger, and the backup is restored")
            self._lost_laptop = venue.office
            venue.office = venue.gateway = venue.stations[0] = backup
            venue.replace_ledger(self._rng.getrandbits(64), backup.identity.directory)
        self._claim_and_pay(second)
        yield from self._check_traders()
        yield from self._check_guests_and_ledger()

    def _end_event(self) -> None:
        festival, venue, office = self._festival, self._venue, self._venue.office.as_device()
        festival.run(Step("reconnect"))
        festival.run(Step("write_off"))
        complete(sign_off(office, [one.certificate for one in venue.readers], SignOffType.CLOSED))
        del venue.stations[1:]  # The readers are packed.
        festival.decide_missing_taps()
        complete(end_event(office))
        venue.sync()

    def _back_up(self) -> Station:
        backup = Station(self._venue.world, self._venue.office.enrolled, self._directory, self._rng.getrandbits(64))
        backup.start()
        self._venue.load(self._venue.office, backup)
        return backup

    def _claim_and_pay(self, chip: Chip) -> None:
        run_id = self._rng.randbytes(16)
        self._claim(chip)
        self._pay(run_id)

    def _claim(self, chip: Chip) -> None:
        office = self._venue.office
        payee = Payee(chip.name, german_iban(len(self._claims)))
        self._bank.holders[payee.account] = chip.name
        claim = Claim(self._rng.randbytes(16), wristband_id_of(chip.memory), office.process.wall_ms(), payee)
        self._claims.append(StoredClaim(claim))
        self._story.append(f"{chip.name} claims")

    def _pay(self, run_id: bytes) -> None:
        office = self._venue.office
        desk, plan = Desk(office.name, office, self._venue), plan_run(office.as_holdings(), self._claims)
        amounts, held = [one.payable.amount_minor for one in plan.payments], [one.reasons for one in plan.held]
        self._story.append(f"Office signs {amounts}, and holds back {held}")
        sign_runs(desk, plan, COMMITMENTS, [run_id for _ in plan.runs])
        try:
            if plan.payments:
                self._export(desk, run_id)
        except PayoutRefused as error:
            if self._lost_laptop is None:
                raise
            self._story.append(f"  Office refuses: {error}")
            self._venue.load(self._lost_laptop, office, recovery_logs(self._lost_laptop.as_holdings()))
            self._export(desk, run_id)

    def _export(self, desk: Desk, run_id: bytes) -> None:
        def select(views: DeviceViews) -> list[Run]:
            run = select_run(find_runs(views), run_id.hex())
            check_earlier_runs(views, run, ",".join(one.run for one in self._bank.transfers) or NO_RUNS)
            return [run]

        desk.sync()
        exporter = Exporter(self._claims, COMMITMENTS, ExportOptions(date(2031, 7, 14), [PAYER]))
        if (files := export_runs(desk, select, exporter)[0].files) is not None:
            self._bank.submit(run_id.hex(), files.xml)

    def _proven(self, chip: Chip, device: str | None = None) -> Bounds:
        return proven_change(self._festival.cashiers.writes[chip], self._festival.survives, device)

    def _check_traders(self) -> Iterator[Violation]:
        """Each bar has a trader of the same name."""
        office, bars = self._venue.office.as_holdings(), [one for one in self._festival.devices if not one.is_till]
        for bar in bars:
            book = TraderBook.read(office)
            assignment = draft_assignment(book, name_trader(book, bar.name), [bar.certificate], None)
            assert assignment is not None
            self._venue.publish(Kind.TRADER, assignment.encode())
        accounts = Accounts(BarNightReader(office, str), TraderBook.read(office), {bar.name for bar in bars})
        for account in accounts.traders:
            statement = accounts.contents(account, event_config(office.views), WHOLE_EVENT)
            due = -sum((self._proven(chip, statement.trader) for chip in self._festival.chips), Bounds())
            if statement.amounts.owed not in due:
                message = f"{statement.trader} is due {due}, and its statement has {euros(statement.amounts.owed)}"
                yield Violation(BooksAssertion.TRADER_PAID, message)
            if statement.is_provisional:
                yield Violation(BooksAssertion.BOOKS_CLOSED, f"the statement of {statement.trader} is provisional")

    def _check_guests_and_ledger(self) -> Iterator[Violation]:
        overdrawn = Bounds()
        for chip in self._festival.chips:
            balance, received = self._proven(chip), self._bank.received(chip.name)
            overdrawn += (-balance).positive_part()
            if received not in balance.positive_part():
                yield Violation(BooksAssertion.GUEST_PAID, f"{chip.name} has {balance}, and received {euros(received)}")
        yield from self._check_ledger(overdrawn)

    def _check_ledger(self, overdrawn: Bounds) -> Iterator[Violation]:
        self._venue.sync()
        summary = closing_summary(self._venue.ledger)
        for name in ("owed_minor", "suspense_minor", "difference_minor", "pending_minor", "has_unattributed"):
            if value := getattr(summary, name):
                yield Violation(BooksAssertion.BOOKS_CLOSED, f"the summary's {name} is {value}")
        if summary.finality.is_provisional:
            yield Violation(BooksAssertion.BOOKS_CLOSED, "the summary is provisional")
        reasons = [str(loss.reason) for loss in self._venue.ledger.reports.losses()]
        if summary.lost_minor not in overdrawn or LossReason.UNEXPLAINED in reasons:
            message = f"the venue lost {overdrawn}, and the ledger has {euros(summary.lost_minor)} for {reasons}"
            yield Violation(BooksAssertion.LOSS_NAMED, message)
