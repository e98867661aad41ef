"""`tapmesh cases` on the directories of a device, an office and a ledger."""

import json
from contextlib import closing
from datetime import datetime

import pytest
import trio
from click.testing import CliRunner

from gateway.settlement.accounting.ingest import LedgerIngest
from gateway.settlement.accounting.ledger import Account
from gateway.settlement.audit import audit
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh.cli import main
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.sale import LineKind, Order, SaleBody
from mesh.payments.entries.supplement import Supplement
from mesh.payments.running.device import open_device
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.devices.office import write_office
from tests.support.devices.replicas import OFFLINE, device_with, office_with
from tests.support.factory import Venue, Wristband
from tests.support.histories.clone_case import VENUE, ClonedWristband, uploads
from tests.support.processes.programs import unwrap
from tests.support.register import money_log
from tests.support.rules import RULES_CORROBORATION


@pytest.fixture
def scene():
    return ClonedWristband()


def run(*arguments, exit_code=0):
    result = CliRunner().invoke(main, ["cases", *map(str, arguments)], catch_exceptions=False)
    assert result.exit_code == exit_code, result.output
    return result.stdout if exit_code == 0 else unwrap(result.stderr)


def ledger_with(scene, directory):
    VENUE.device("settlement", Role.SETTLEMENT).write_directory(directory)
    with closing(SqliteLedger(directory / DATABASE_FILE, VENUE.root)) as ledger:
        ledger.accept(uploads(scene.logs))
    return directory


def test_device_checkpoint_and_ledger_give_the_same_cases_and_proof(scene, tmp_path):
    scene.spare.sell(scene.bar_c, 200)
    scene.copy.sell(scene.bar_c, 100)
    scene.decide(CaseAction.UNBLOCK, scene.own)
    device, ledger = device_with(scene, tmp_path / "device"), ledger_with(scene, tmp_path / "ledger")
    document = json.loads(run("list", device, "--json"))
    (case,) = document["cases"]
    assert (case["resolution"], case["at_risk_minor"], case["credited_minor"]) == ("unblocked", 0, 3300)
    assert case["lost_minor"] == 3300
    assert sorted(branch["spent_minor"] for branch in case["branches"]) == [200, 1000, 3100]
    assert (case["decision"]["manager"], case["is_blocked"]) == ("office", False)
    assert "No open case" in run("list", device, "--open")

    async def write_checkpoint():
        async with open_device(device):
            pass

    trio.run(write_checkpoint)
    for directory in (device, ledger):
        assert json.loads(run("show", case["id"], "--dir", directory, "--json")) == document
        run("export", case["id"], "--dir", directory, "--out", directory / "proof")
    assert (device / "proof").read_bytes() == (ledger / "proof").read_bytes()
    assert "exists" in run("export", case["id"], "--dir", device, "--out", device / "proof", exit_code=2)


def test_show_puts_the_branches_side_by_side(scene, tmp_path):
    lines = run("show", scene.band.card.hex(), "--dir", device_with(scene, tmp_path / "device")).splitlines()
    assert lines[0].endswith("open, EUR 30.00 at risk")
    assert any("Bar A" in line and "Bar B" in line for line in lines)
    assert any("sale EUR 10.00" in line and "sale EUR 30.00" in line for line in lines)
    assert any("unblock --keep BRANCH" in line for line in lines)


def test_history_tells_a_credit_without_receipt_from_a_returned_deposit(scene, tmp_path):
    band = Wristband(VENUE, 2)
    band.issue(scene.till, 500)
    band.tap(scene.till, Operation.REFUND, 300)
    deposit = band.tap(scene.till, Operation.REFUND, 200)
    order = Order(b"", 0, 0, 0, (money_log.line(-200, kind=LineKind.CUP_BACK),))
    scene.till.append(Kind.SUPPLEMENT, Supplement(1).encode())
    scene.till.append(Kind.SALE, SaleBody(1, bytes(16), order, (money_log.by_tap(deposit, -1),)).encode())
    band.tap(scene.till, Operation.REFUND, 100)
    for directory in (device_with(scene, tmp_path / "device"), ledger_with(scene, tmp_path / "ledger")):
        command = ("history", wristband_number(band.card), "--dir", directory)
        assert [tap["is_credit"] for tap in json.loads(run(*command, "--json"))["taps"]] == [False, True, False, True]
        assert run(*command).lower().count("credit without receipt") == 2


def test_case_is_named_by_id_prefix_or_wristband(scene, tmp_path):
    scene.band.clone().sell(scene.bar_c, 100)
    scene.band.sell(scene.bar_a, 200)
    other = Wristband(VENUE, 2)
    other.issue(scene.till, 500)
    device, number = device_with(scene, tmp_path / "device"), wristband_number(scene.band.card)
    ids = [case["id"] for case in json.loads(run("list", "--dir", device, "--json"))["cases"]]

    def shown(name):
        return [case["id"] for case in json.loads(run("show", name, "--dir", device, "--json"))["cases"]]

    for name in (number, number.upper(), number.replace("-", " "), number.replace("-", ""), number[:3]):
        assert shown(name) == ids
    assert shown(ids[1][:-3]) == ids[1:]
    assert all(one in run("export", number, "--dir", device, exit_code=2) for one in ids)
    for name in ("", "-", "beer", wristband_number(other.card)):
        assert "no case or double-spent wristband" in run("show", name, "--dir", device, exit_code=2)


def test_verify_needs_only_the_venues_certificate(scene, tmp_path):
    proof, office = tmp_path / "proof", office_with(scene, tmp_path / "office")
    run("export", wristband_number(scene.band.card), "--venue", office, "--out", proof)
    root = office / "authority/root.pem"
    verdict = json.loads(run("verify", proof, "--root", root, "--json"))
    assert verdict["valid"] and {tap["device"] for tap in verdict["taps"]} == {"Bar A", "Bar B"}

    write_office(Venue("another"), tmp_path / "another")
    assert "another venue" in run("verify", proof, "--root", tmp_path / "another/authority/root.pem", exit_code=3)
    data = proof.read_bytes()
    for damaged in (b"", data[:-1], data[:-1] + bytes([data[-1] ^ 1])):
        proof.write_bytes(damaged)
        assert "does not prove a double spend" in run("verify", proof, "--root", root, exit_code=3)


def test_resolve_signs_once_and_explains_refusals(scene, tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    office, number = office_with(scene, tmp_path / "office"), wristband_number(scene.band.card)

    def resolve(*arguments, **options):
        return run("resolve", number, *arguments, "--venue", office, *OFFLINE, **options)

    assert "--keep" in resolve("credit", exit_code=2) and "(at Bar A)" in resolve("credit", "--keep", "1", exit_code=2)
    text = resolve("credit", "--keep", "Bar A")
    assert f"'reissue {number}' moves its EUR 40.00" in text and "tapmesh venue publish" in text
    again = json.loads(resolve("credit", "--keep", "Bar A", "--json"))
    assert (again["is_new"], again["credited_minor"], again["reached"]) == (False, 3000, [])
    assert again["outdated_devices"] == [], "none has a heartbeat"
    assert "credited" in run("list", office)

    old = office_with(ClonedWristband(rules=RULES_CORROBORATION), tmp_path / "old")
    assert "--newest-rules" in run("resolve", number, "write-off", "--venue", old, *OFFLINE, exit_code=2)


def test_history_names_the_taps_that_resolve_disputes(scene, tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    band = Wristband(VENUE, 2)
    band.issue(scene.till, 10000)
    band.sell(scene.bar_a, 500)
    band.sell(scene.bar_b, 4500)
    office, number = office_with(scene, tmp_path / "office"), wristband_number(band.card)
    found = json.loads(run("history", number.upper(), office, "--json"))["taps"][-1]["name"]

    def resolve(*arguments, **options):
        return run("resolve", number, "credit", *arguments, "--venue", office, *OFFLINE, **options)

    assert "cases history" in resolve(exit_code=2) and "exactly one tap" in resolve("--from", "f", exit_code=2)
    assert "--to needs --from" in resolve("--to", found, exit_code=2)
    assert "no tap after" in resolve("--keep", "Bar B", exit_code=2)
    text = resolve("--from", found)
    assert "Bar B, sale EUR 45.00" in text and f"'reissue {number}' moves its EUR 95.00" in text
    text = " ".join(run("history", number, office).split())
    assert "Credited by the organiser EUR 45.00" in text and "disputed" in text
    assert "has no proof" in run("export", number, office, "--out", tmp_path / "proof", exit_code=2)
    assert "no case or wristband" in run("history", "0000-0000", office, exit_code=2)


def test_wristband_is_found_by_number_or_top_up_on_a_device_a_ledger_and_at_the_office(scene, tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    band, scene.till.time_ms = Wristband(VENUE, 2), round(datetime.fromisoformat("2031-07-04 09:14").timestamp() * 1000)
    band.issue(scene.till, 2000)
    band.sell(scene.bar_a, 650)
    Wristband(VENUE, 3).issue(scene.till, 3000)
    number, device = wristband_number(band.card), ("--dir", device_with(scene, tmp_path / "device"))
    ledger, office = ledger_with(scene, tmp_path / "ledger"), office_with(scene, tmp_path / "office")
    history = json.loads(run("history", number, *device, "--json"))
    payout = history["payout"]
    assert payout["terms"] == {"posted": 1350, "needs_claim": -1350} and not payout["knows_claims"]
    payouts = {device: payout, ("--dir", ledger): None, ("--venue", office, *OFFLINE): payout | {"knows_claims": True}}
    for place, payout in payouts.items():
        history["payout"] = payout
        found = json.loads(run("find", "--till", "till", "--amount", "20,00", "--at", "9:20", *place, "--json"))
        assert [(row["wristband"], row["balance_minor"]) for row in found["top_ups"]] == [(number, 1350)]
        assert found["history"] == history == json.loads(run("find", number, *place, "--json"))["history"]

    assert "Bar A sale EUR 6.50 EUR 13.50" in " ".join(run("find", "--amount", "20", *device).split())
    text = run("find", "--at", "2031-07-04 09:14", "--limit", "1", *device)
    assert f"{number}  2031-07-04 09:14:00  Till  EUR 20.00" in text and "More top-ups" in text and "sale" not in text
    assert "No matching top-up" in run("find", "--at", "2031-07-05 09:14", *device)
    for arguments, problem in (
        ((), "give either"),
        ((number, "--amount", "20"), "give either"),
        (("--at", "25:00"), "is not a time"),
        (("--at", "0001-01-01 00:00"), "is not a time"),
        (("--till", "Bar A"), "known tills: Till"),
        (("--amount", "lots"), "lots"),
    ):
        assert problem in run("find", *arguments, *device, exit_code=2)


def test_missing_top_up_is_credited_once_and_only_for_a_former_till(scene, tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    office, number = office_with(scene, tmp_path / "office"), wristband_number(scene.band.card)

    def credit(amount, *arguments, till="Till", **options):
        return run("credit-top-up", number, amount, "--till", till, *arguments, "--venue", office, *OFFLINE, **options)

    assert "still in service" in credit("20", exit_code=2) and "no till" in credit("20", till="Bar A", exit_code=2)
    assert CliRunner().invoke(main, ["venue", "retire", "Till", "--venue", str(office)]).exit_code == 0
    assert "at most EUR 500.00" in credit("500.01", exit_code=2)
    assert "Balance: EUR 30.00" in credit("20,00")
    again = json.loads(credit("20", "--json"))
    assert (again["is_new"], again["balance_minor"], again["credited_top_ups_minor"]) == (False, 3000, 2000)
    assert "already includes 1 of these" in credit("50")
    assert "Balance: EUR 30.00" in credit("50", "--count", "0")


def test_decision_that_an_older_service_stored_is_posted_without_a_rebuild(scene, tmp_path, monkeypatch):
    scene.decide(CaseAction.CREDIT, scene.own)
    with monkeypatch.context() as older:
        older.setattr(LedgerIngest, "_add_claim", lambda *_: None)
        directory = ledger_with(scene, tmp_path / "ledger")
    with closing(SqliteLedger(directory / DATABASE_FILE, VENUE.root)) as ledger:
        assert ledger.totals().accounts[Account.BORNE_BY_VENUE] == 0
        ledger.accept(uploads([scene.deputy]))
        assert ledger.totals().accounts[Account.BORNE_BY_VENUE] == 3000
    assert not audit(directory, VENUE.root).differences
