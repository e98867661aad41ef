"""A register of an event below accounting rules 7 takes no orders until the office has switched them."""

import json
from contextlib import ExitStack

import pytest
import trio

from mesh.office.venue import create_venue
from mesh.payments.formats.currencies import known_currency
from reader.program.stall import make_stall
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import HOST, Reader, peer_option
from tests.support.processes.programs import Program, run, run_ok
from tests.support.rules import make_config

pytestmark = pytest.mark.full
ORDERS = ("sale 2", "topup 10", "payout", "void", "reissue 1234-5678")


def create_events_with(rules, monkeypatch):
    """Affect only this process. The programs that a test starts are unchanged."""
    monkeypatch.setattr("mesh.office.venue.RULES_LATEST", rules)


def start_register(directory, stack):
    office = directory / "office"
    trio.run(create_venue, office, "Office", make_config(event=b"", card_id_key=b""))
    roles = "--role=reader", "--role=till"
    run_ok(TAPMESH, "venue", "enrol", "Bar A", *roles, "--device", directory / "bar", "--venue", office)
    (register := Reader(directory / "bar", stack)).start()
    return register


def assert_refuses_orders(program):
    for order in ORDERS:
        assert "too old to sell" in json.dumps(program.request(order, "refused", "amber", "red")), order


def test_register_syncs_and_opens_by_itself_when_the_switch_arrives(tmp_path, monkeypatch):
    with ExitStack() as stack:
        create_events_with(6, monkeypatch)
        register = start_register(tmp_path, stack)
        assert "Upgrade the rules" in register.program.first("rules_outdated")["reason"]
        register.request("float 10", "drawer")
        assert_refuses_orders(register.program)

        office = "--venue", tmp_path / "office"
        publish = TAPMESH, "venue", "publish", *office, "--no-mdns", "--interface", HOST, peer_option(register.program)
        assert "Bar A" in run(TAPMESH, "venue", "edit", "--newest-rules", *office).stderr
        run_ok(*publish)
        assert "version 8" in run_ok(TAPMESH, "venue", "edit", "--newest-rules", *office)
        run_ok(*publish)
        register.program.until("rules_switched")
        assert register.tap("topup 10")["balance_minor"] == 1000


def test_rules_7_keep_selling(tmp_path, monkeypatch):
    with ExitStack() as stack:
        create_events_with(7, monkeypatch)
        register = start_register(tmp_path, stack)
        register.request("float 10", "drawer")
        assert register.tap("topup 10")["balance_minor"] == 1000


def test_stall_names_the_command_that_opens_it(tmp_path, monkeypatch):
    create_events_with(2, monkeypatch)
    trio.run(make_stall, stall := tmp_path / "stall", "Tea", known_currency("EUR"), ())
    with Program(TAPMESH, "stall", "open", stall, "--no-browser", "--screen", "0", "--json") as program:
        _, _, arguments = program.until("rules_outdated")["reason"].partition("run: tapmesh ")
        program.request("float 10", "drawer")
        assert_refuses_orders(program)
        run_ok(TAPMESH, *arguments.split())
        program.until("rules_switched")
        program.request("sale 2", "amber")
        program.request("cash", "paid")
