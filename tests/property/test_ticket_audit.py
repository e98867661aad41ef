"""The independent audit agrees with the office and the ledger about ticket credit."""

import random
from collections import Counter
from contextlib import closing
from copy import replace

import pytest

from gateway.settlement.reports.report import ledger_report
from mesh.core.codec import encode
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.rules import RULES_LATEST, RULES_TICKETS
from mesh.payments.entries.ticket import TicketList
from tests.simulators.people.money.festival import Festival
from tests.simulators.people.money.search import draw_history, parse_history, play
from tests.simulators.people.money.shop import ticket_books
from tests.simulators.people.venue import Venue
from tests.support.factory import LogWriter
from tests.support.histories.tickets import FIRST, SECOND, TicketScene
from tests.support.replication.network import runs_of
from tests.support.settlement.auditor import (
    AUDITOR,
    Deliveries,
    assert_matches_ledger,
    assert_matches_ticket_books,
    audit,
)
from tests.support.tiers import seed_sweep


def audit_office(festival):
    office = festival.venue.office
    batches = [one for log_id in office.geneses for one in office.batches(log_id, 0, office.held_seq(log_id))]
    books = audit(Deliveries(office.process.root, batches), random.Random(0), office.views.money_rules())
    assert_matches_ticket_books(books, ticket_books(festival))
    return books


@pytest.mark.parametrize("seed", seed_sweep(range(1, 101)))
def test_audit_agrees_during_and_after_a_random_event(seed, tmp_path):
    history = draw_history(seed, ["guests", "networks", "tickets"])
    with closing(Venue(history.layout, seed, tmp_path)) as venue:
        festival = Festival(venue, seed, tmp_path)
        for step in history.steps:
            festival.run(step)
        audit_office(festival)
        play(festival, replace(history, steps=()))
        books, report = audit_office(festival), ledger_report(venue.ledger)
    assert_matches_ledger(books, report)
    registers = {device.name: register.report() for device, register in books.registers.items()}
    for till in report["cash"]:
        register = registers[till["device"]]
        assert register["accounts"]["tickets"] == till["ticket_top_ups_minor"]
        assert register["drawers"][-1]["expected"] == till["shifts"][-1]["expected_minor"]


def totals(scene, rules=RULES_LATEST):
    arrived = Deliveries(scene.venue.root, [batch for log in scene.logs for batch in runs_of(log)])
    return +Counter(AUDITOR.ticket_audit.sum_totals(audit(arrived, random.Random(0), rules).tickets))


def test_audit_tells_posted_voided_and_interrupted_loads_apart():
    scene = TicketScene()
    scene.publish({FIRST: 30_00, SECOND: 20_00})
    scene.void(scene.load(FIRST, scene.gates[0]))
    for gate in scene.gates:
        scene.load(FIRST, gate)
    scene.load(SECOND, scene.gates[0], is_torn=True)
    scene.publish({SECOND: 15_00}, is_withdrawal=True)
    books = {"imported": 50_00, "loaded": 30_00, "withdrawn": 5_00, "never_loaded": 15_00}
    assert totals(scene) == books | {"duplicates": 30_00, "interrupted": 20_00}
    assert not totals(scene, rules=RULES_TICKETS - 1)


def test_audit_ignores_a_list_that_repeats_a_ticket_or_is_not_a_managers():
    scene, row = TicketScene(), FIRST + (10_00).to_bytes(4)
    scene.publish({FIRST: 5_00})
    scene.office.append(Kind.TICKET_LIST, encode([2, False, row * 2, b""]))
    scene.logs.append(till := LogWriter(scene.gates[0].device, Lane.CONTROL))
    till.append(Kind.TICKET_LIST, TicketList(3, False, {FIRST: 10_00}).encode())
    assert totals(scene) == {"imported": 5_00, "never_loaded": 5_00}


@pytest.mark.full
def test_audit_counts_an_accepted_lost_load(tmp_path):
    history = parse_history("order_credit=30 import_list partition load lose buy@C write_off")
    with closing(Venue(history.layout, 0, tmp_path)) as venue:
        play(festival := Festival(venue, 0, tmp_path), history)
        assert audit_office(festival).untied_credit == ticket_books(festival).loaded_minor == 30_00
