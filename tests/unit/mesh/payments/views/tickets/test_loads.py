from contextlib import closing

import pytest

from gateway.settlement.reports.summary import closing_summary
from gateway.settlement.reports.summary_text import verdict
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.core.chain import KnownHead
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.office.adjustments.missing_taps import plan_missing_taps
from mesh.office.tickets.books import Fate, read_books
from mesh.office.tickets.charges import plan_charges
from mesh.office.tickets.exposure import ticket_exposure
from mesh.office.tickets.orders import ShopOrders
from mesh.office.traders.figures import compute_figures
from mesh.payments.entries.definition import InvalidEntry
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.payments.entries.manager_adjustment import UNFINISHED_TOP_UP, GapExtent, ManagerAdjustment, Reason
from mesh.payments.entries.night import CloseBody
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.rules import RULES_TICKETS
from mesh.payments.entries.supplement import SUPPLEMENT, TICKET_SUPPLEMENT, Supplement
from mesh.payments.entries.ticket import CreditPart, TicketList, TicketLoad
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.payments.views.adjusting.unposted import Doubt, Verdict
from mesh.payments.views.monitoring.urgent_updates import UpdateType
from mesh.payments.views.night.holdings import entry_reader
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from mesh.payments.views.payable import Hold, assess_payable
from mesh.payments.views.ticket_tills import lost_tills, may_have_unseen_duplicate
from mesh.payments.views.tickets.duplicates import held_duplicates
from mesh.payments.views.wristbands.gap_split import CountAs
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.factory import LogWriter
from tests.support.histories.clone_case import uploads
from tests.support.histories.tickets import FIRST, SECOND, VENUE, TicketScene
from tests.support.night.logs import acknowledgements


class Gates(TicketScene):
    def __init__(self, **options):
        super().__init__(**options)
        self.publish({FIRST: 5000, SECOND: 2000})

    def load_twice(self):
        return [self.load(FIRST, gate) for gate in self.gates]

    def held(self, band, **options):
        return sum(one.open_minor for one in held_duplicates(self.holdings(**options).views.tickets, band.card))

    def payable(self, band):
        payable = assess_payable((holdings := self.holdings()).views, band.card, entry_reader(holdings))
        return payable.amount_minor, payable.holds

    def charge(self, keep=None):
        self.sign(plan_charges(self.holdings(), wristband_number(keep.card) if keep else "").entries)

    def losses(self):
        return {(loss.reason, loss.amount_minor) for loss in self.holdings().money().losses}

    def books(self):
        return read_books(self.holdings(), ShopOrders())


@pytest.fixture
def scene():
    return Gates()


def test_later_credit_loads_once_and_a_void_frees_its_part(scene):
    first = scene.load(FIRST, scene.gates[0])
    assert not scene.credit().next_part()
    scene.publish({FIRST: 7000})
    assert scene.load(FIRST, scene.gates[0]).tap.amount_minor == 2000
    scene.void(first)
    assert (scene.credit().next_part(), scene.credit().duplicate_minor) == (range(5000), 0)
    scene.publish({FIRST: 3000}, is_withdrawal=True)
    assert scene.credit().next_part() == range(1000)


@pytest.mark.parametrize("seed", range(5))
def test_duplicate_is_found_in_any_order_of_arrival_and_travels_first(scene, seed):
    first, second = scene.load_twice()
    scene.publish({FIRST: 10000})  # A later purchase does not pay for it.
    assert (scene.held(first.band, seed=seed), scene.held(second.band, seed=seed)) == (0, 5000)
    (update,) = scene.holdings(seed=seed).views.urgent_updates.all()
    assert update.type is UpdateType.TICKET
    assert set(update.entries) == {(gate.log_id, seq) for gate in scene.gates for seq in (1, 3)}


def test_duplicate_is_not_paid_out_and_what_was_spent_is_a_named_loss(scene):
    first, second = scene.load_twice()
    second.band.sell(scene.bar, 1200)
    assert (scene.payable(first.band), scene.payable(second.band)) == ((5000, ()), (3800, (Hold.DUPLICATE_CREDIT,)))
    scene.charge()
    assert scene.payable(second.band) == (0, ()) and scene.losses() == {("duplicate_credit", 1200)}
    assert not plan_charges(scene.holdings()).adjustments
    second.band.sell(scene.bar, 300)  # That bar knew nothing.
    books = scene.books()
    assert (books.loaded_minor, books.duplicate_minor, books.open_minor, books.lost_minor) == (5000, 5000, 0, 1500)


def test_hold_and_charge_follow_a_replacement(scene):
    _, second = scene.load_twice()
    (replacement := scene.wristband()).reissue(scene.gates[1], second.band, 5000)
    assert scene.payable(replacement) == (5000, (Hold.DUPLICATE_CREDIT,))
    scene.charge()
    assert scene.payable(replacement) == (0, ()) and not scene.losses()


def test_manager_may_let_the_later_wristband_keep_the_credit_even_after_a_charge(scene):
    first, second = scene.load_twice()
    scene.charge()
    scene.charge(keep=second.band)
    assert (scene.payable(first.band), scene.payable(second.band)) == ((0, ()), (5000, ()))
    assert not plan_charges(scene.holdings()).adjustments


def test_load_that_was_paid_in_cash_makes_the_other_the_duplicate(scene):
    first, second = scene.load_twice()
    second.band.tap(scene.gates[1], Operation.PAYOUT, 5000)
    assert (scene.held(first.band), scene.held(second.band)) == (5000, 0)


def test_charge_is_revised_once_the_other_load_is_revoked(scene):
    _, second = scene.load_twice()
    scene.charge()
    revocations = [VENUE.revocation(scene.gates[0].device)]
    scene.sign(plan_charges(scene.holdings(revocations=revocations)).entries)
    assert scene.holdings(revocations=revocations).views.cards.account(second.band.card).balance_minor == 5000


def test_cash_waits_until_a_duplicate_would_be_known(scene):
    def waits(balance_minor=5000):
        return may_have_unseen_duplicate(scene.holdings().views, load.band.card, balance_minor)

    load = scene.load(FIRST, scene.gates[0])
    assert waits()
    scene.logs.append(acknowledgements(VENUE, (load.gate, load.gate.head_seq, 0)))
    views = scene.holdings().views
    views.receipts.verify(load.gate.log_id)
    assert not may_have_unseen_duplicate(views, load.band.card, 5000)
    scene.logs[-1] = telemetry = LogWriter(scene.gates[1].device, Lane.TELEMETRY, time_ms=load.gate.time_ms)
    telemetry.append(Kind.HEARTBEAT, Heartbeat(10, "north").encode())
    assert not waits() and waits(5001)
    assert ticket_exposure(scene.holdings().views).per_ticket_minor == 5000
    scene.edit(ticket_tills="gate a")
    assert not waits(5001) and ticket_exposure(scene.holdings().views).total_minor == 0


def test_torn_load_stays_interrupted_until_it_is_aborted_or_overwritten(scene):
    torn = scene.load(FIRST, scene.gates[0], is_torn=True)
    assert len(scene.credit().interrupted) == 1
    assert "interrupted" in next(one.obstacle for one in scene.books().items if one.ticket == FIRST)
    torn.band.top_up(scene.gates[1], 1000)
    assert not scene.credit().interrupted
    torn = scene.load(FIRST, scene.gates[0], is_torn=True)
    torn.gate.abort(torn.tap.tap_id, torn.tap.written)
    assert not scene.credit().interrupted and scene.credit().unloaded_minor == 5000


@pytest.mark.parametrize("accepted_minor", [0, 5000])
def test_managers_decision_about_a_torn_load_decides_the_credit(scene, accepted_minor):
    torn = scene.load(FIRST, scene.gates[0], is_torn=True)
    amounts = {"wristband_minor": accepted_minor, "top_ups_minor": accepted_minor}
    decision = ManagerAdjustment(
        reason=Reason.MISSING_TAPS, subject=torn.tap.tap_id, card=torn.band.card, gap=UNFINISHED_TOP_UP, **amounts
    )
    scene.office.append(Kind.MANAGER_ADJUSTMENT, decision.encode())
    assert (scene.credit().loaded_minor, scene.credit().interrupted) == (accepted_minor, ())


def test_books_state_the_top_ups_that_a_lost_till_may_have_loaded(scene):
    card, gap = scene.wristband().card, GapExtent(1, 1)
    amounts = {"wristband_minor": 5000, "top_ups_minor": 5000}
    posted = ManagerAdjustment(reason=Reason.MISSING_TAPS, subject=bytes(16), card=card, gap=gap, **amounts)
    scene.office.append(Kind.MANAGER_ADJUSTMENT, posted.encode())
    assert scene.books().unidentified_minor == 0
    holdings = scene.holdings(revocations=[VENUE.revocation(scene.gates[0].device)])
    assert read_books(holdings, ShopOrders()).unidentified_minor == 5000


def test_till_cannot_pass_off_anothers_cash_top_up_as_a_duplicate(scene):
    scene.load(FIRST, scene.gates[0])
    tap = (band := scene.wristband()).top_up(scene.gates[0], 5000)
    forged = TicketLoad(FIRST, 0, 5000, band.card, tap.tap_id, record_hash(tap.written[:RECORD_BYTES])[:16], 1)
    scene.gates[1].append(Kind.TICKET_LOAD, forged.encode())
    assert scene.held(band) == 0


def test_lists_count_only_from_a_trusted_manager_under_the_new_rules(scene):
    scene.logs.append(log := LogWriter(scene.gates[0].device, Lane.CONTROL))
    log.append(Kind.TICKET_LIST, TicketList(9, False, {FIRST: 9000}).encode())
    assert scene.credit().amount_minor == 5000
    scene.publish({FIRST: 8000})
    revocation = VENUE.revocation(scene.office.device, (scene.office, scene.office.head_seq - 1))
    assert scene.credit(revocations=[revocation]).imported_minor == 5000
    (older := TicketScene(RULES_TICKETS - 1)).publish({FIRST: 5000})
    assert older.credit().amount_minor == 0


def test_trader_does_not_owe_the_credit_that_its_till_loads(scene):
    scene.load(FIRST, gate := scene.gates[0]).band.top_up(gate, 700)
    entries = (fields for batch in scene.holdings().batches(gate.log_id, 1, gate.head_seq) for fields in batch.fields)
    assert [line.gross_minor for line in compute_figures(entries).lines] == [700]


def test_released_supplement_kind_never_has_the_new_method(scene):
    genesis = scene.holdings().geneses[scene.gates[0].log_id]
    by_ticket = Supplement(0, PaymentMethod.TICKET, CreditPart(FIRST, 0).encode())
    assert TICKET_SUPPLEMENT.read_valid(by_ticket.encode(), genesis, VENUE.root).kind is Kind.TICKET_SUPPLEMENT
    for definition, supplement in ((SUPPLEMENT, by_ticket), (TICKET_SUPPLEMENT, Supplement(0))):
        with pytest.raises(InvalidEntry):
            definition.read_valid(supplement.encode(), genesis, VENUE.root)


def test_lost_till_delays_refunds_even_after_another_was_chosen_to_load(scene):
    scene.edit(ticket_tills="Gate B")
    scene.publish({FIRST: 0, SECOND: 0}, is_withdrawal=True)
    scene.acknowledge(scene.gates[1])
    books = read_books(scene.holdings(revocations=[VENUE.revocation(scene.gates[0].device)]), ShopOrders())
    (obstacle,) = {item.obstacle for item in books.items}
    assert obstacle == "the closing is not complete, and a lost or revoked till may have loaded it: Gate A"


def test_credit_that_was_cancelled_after_loading_is_held_and_charged_like_a_duplicate(scene):
    band = scene.load(FIRST, scene.gates[0]).band
    scene.publish({FIRST: 2000}, is_withdrawal=True)
    assert (scene.held(band), scene.payable(band)) == (3000, (5000, (Hold.DUPLICATE_CREDIT,)))
    scene.charge()
    assert scene.payable(band) == (2000, ()) and not scene.losses()
    scene.publish({FIRST: 5000})  # The order is paid again.
    scene.charge()
    assert scene.payable(band) == (5000, ())


def test_cancelled_credit_that_was_also_loaded_twice_is_held_once_on_each_wristband(scene):
    first, second = scene.load_twice()
    scene.publish({FIRST: 1000}, is_withdrawal=True)
    assert (scene.held(first.band), scene.held(second.band)) == (4000, 5000)


def test_rules_5_pay_cancelled_credit():
    scene = Gates(rules=RULES_TICKETS)
    band = scene.load(FIRST, scene.gates[0]).band
    scene.publish({FIRST: 0}, is_withdrawal=True)
    assert scene.payable(band) == (5000, ())


def test_summary_names_the_credit_that_is_not_loaded_or_not_paid(scene, tmp_path):
    scene.load(FIRST, scene.gates[0])
    scene.publish({FIRST: 1000}, is_withdrawal=True)
    with closing(SqliteLedger(tmp_path / "ledger", VENUE.root)) as ledger:
        ledger.accept(uploads(scene.logs))
        summary = closing_summary(ledger)
    assert (summary.unloaded_credit_minor, summary.uncharged_credit_minor) == (2000, 4000)
    assert "Nobody has paid" in verdict(summary)


def lose_till(scene, *roles):
    till = LogWriter(VENUE.device("Lost gate", Role.TILL, *roles))
    scene.office.append(Kind.DEVICE, till.device.certificate.der)
    scene.sign(sign_off_entries(draft_sign_off(scene.holdings().views, till.device.certificate, SignOffType.LOST)))
    return till


def test_exposure_counts_a_lost_till(scene):
    scene.edit(ticket_tills="Gate A")
    scene.sign(
        sign_off_entries(draft_sign_off(scene.holdings().views, scene.gates[1].device.certificate, SignOffType.RETIRED))
    )
    assert ticket_exposure(scene.holdings().views).total_minor == 7000


def test_exposure_counts_the_refund_if_every_till_that_may_load_is_lost(scene):
    scene.edit(ticket_tills="Gate A")
    exposure = ticket_exposure(scene.holdings(revocations=[VENUE.revocation(scene.gates[0].device)]).views)
    assert (exposure.tills, exposure.per_ticket_minor, exposure.total_minor) == (1, 5000, 7000)


@pytest.mark.parametrize("sold_minor", [0, 700])
def test_lost_tills_credit_is_nobodys_cash_until_a_manager_decides(scene, sold_minor):
    def posted(**decision):
        plan = plan_missing_taps(scene.holdings(), **decision)
        return {(one.serial, one.sales_minor, one.top_ups_minor) for one in plan.adjustments}

    till, band = lose_till(scene, Role.READER), scene.wristband()
    band.top_up(till, 5000)
    if sold_minor:
        band.sell(till, sold_minor)
    band.sell(scene.bar, 100)
    (found,), serial = plan_missing_taps(scene.holdings()).undecided, till.device.certificate.serial
    assert (found.doubt, found.is_estimate, posted()) == (Doubt.UNKNOWN_CREDIT, True, set())
    assert posted(verdict=Verdict.ACCEPT) == {(serial, sold_minor, 5000)}
    assert posted(count_as=CountAs.TICKET) == {(None, 0, 5000), *([(serial, 700, 0)] if sold_minor else [])}
    scene.sign(plan_missing_taps(scene.holdings(), count_as=CountAs.TICKET).entries)
    assert scene.payable(band) == (4900 - sold_minor, ())


@pytest.mark.parametrize("has_closed", [False, True])
def test_gate_that_is_written_off_for_a_night_is_lost_unless_it_had_closed(scene, has_closed):
    gate = scene.gates[0]
    scene.load(FIRST, gate).band.sell(second := LogWriter(scene.bar.device, number=1, night=2), 100)
    scene.logs += [second, control := LogWriter(gate.device, Lane.CONTROL, number=2, known=[gate])]
    if has_closed:
        head = KnownHead(gate.log_id, gate.head_seq, gate.head_id)
        control.append(Kind.CLOSE, CloseBody(True, (head,), was_selling=True, seen=b"").encode())
    rest = draft_sign_off(scene.holdings().views, gate.device.certificate, SignOffType.WRITTEN_OFF, 2)
    scene.sign(sign_off_entries(rest))
    assert lost_tills(scene.holdings().views) == ([] if has_closed else [gate.device.certificate])


@pytest.mark.parametrize(("is_loaded_again", "amounts"), [(False, (2000, 5000, 0)), (True, (0, 5000, 3000))])
def test_accepted_lost_load_counts_as_loaded(scene, tmp_path, is_loaded_again, amounts):
    (band := scene.wristband()).top_up(lose_till(scene), 5000)
    band.sell(scene.bar, 100)
    scene.sign(plan_missing_taps(scene.holdings(), count_as=CountAs.TICKET).entries)
    if is_loaded_again:
        scene.load(FIRST, scene.gates[0])
    with closing(SqliteLedger(tmp_path / "ledger", VENUE.root)) as ledger:
        ledger.accept(uploads(scene.logs))
        summary, books = closing_summary(ledger), scene.books()
    assert (summary.unloaded_credit_minor, summary.untied_credit_minor, summary.excess_credit_minor) == amounts
    assert (books.loaded_minor, books.never_loaded_minor) == (7000 - amounts[0], amounts[0])
    assert not books.total(Fate.NEVER_LOADED, is_safe=True)
