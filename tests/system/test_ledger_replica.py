"""Sites and an office that share only the ledger."""

import json
import shutil
from contextlib import ExitStack, closing

import pytest

from mesh.payments.service.status_socket import connect_status
from mesh.shell.net.network import Endpoint
from tests.support.deadline import DEADLINE_S
from tests.support.hardware.wristbands import until_gone
from tests.support.manager_pin import manager_pin
from tests.support.office import OfficeBrowser, running_office
from tests.support.processes.commands import READER, SETTLEMENT, TAPMESH, WRISTBAND
from tests.support.processes.deployment import HOST, Reader, create_office, enrol, port_of, start_settlement
from tests.support.processes.programs import Program, eventually, run, run_ok, unwrap

pytestmark = pytest.mark.full
FAR_AWAY = ("--no-mdns", "--interface", "127.0.0.1")
NFC_PORT = "20400"


def status(directory):
    with connect_status(directory, DEADLINE_S) as program:
        return program.request()


def is_settled(reader):
    logs = [log for log in status(reader.directory)["own"]["logs"] if log["lane"] == "MONEY"]
    return logs and all(log["receipt_seq"] == log["head_seq"] for log in logs)


def test_sites_that_share_only_the_ledger_decline_each_others_clones(tmp_path, place):
    office = create_office(tmp_path / "office")
    with ExitStack() as stack:
        cloud, hosts, bars = place.host("ledger", "internet"), {}, {}
        address, home = f"{cloud.address}:7443", enrol(office, "ledger", "settlement")
        stack.enter_context(cloud.program(SETTLEMENT, "run", "--dir", home, "--listen", address))
        for site in ("east", "west"):
            hosts[site] = place.host(site, "internet")
            place.isolate(hosts[site])
            options = (f"--upstream=https://{address}", f"--device=udp:127.0.0.1:{NFC_PORT}", "--json")
            options += ("--no-heartbeats",)  # Some would always be on their way, so that the digests differ.
            directory = enrol(office, site, "reader", "till")
            bars[site] = stack.enter_context(hosts[site].program(READER, "run", "--dir", directory, *options))
        for bar in bars.values():
            bar.until("ready")

        def tap(site, order, image):
            with hosts[site].program(WRISTBAND, "run", "--port", NFC_PORT, "--image", tmp_path / image):
                outcome = bars[site].request(order, "green", "red")
            until_gone(bars[site])
            return outcome.get("reason", outcome["event"])

        for here, there in (("east", "west"), ("west", "east")):
            original, clone = f"{here}.band", f"{here}.clone"
            run_ok(WRISTBAND, "new", tmp_path / original)
            assert tap(here, "topup 50", original) == "green"
            shutil.copy(tmp_path / original, tmp_path / clone)
            assert tap(here, "sale 5", original) == "green"
            eventually(lambda: len({status(tmp_path / site)["held"]["digest"] for site in bars}) == 1)
            assert tap(there, "sale 5", clone) == "older_state"
            bars[there].type("cancel")
        assert not status(tmp_path / "east")["peers"]


def test_remote_office_publishes_and_fetches_through_the_ledger(tmp_path):
    office = create_office(tmp_path / "office")
    venue = ("--venue", office)
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(enrol(office, "ledger", "settlement")))
        till, bar = (Reader(enrol(office, name, "reader", "till"), stack) for name in ("Till", "Bar"))
        address = service.until("ready")["address"]
        till.start(f"--upstream={address}")
        bar.start(f"--upstream={address}", "--metered", nfc=False)
        run_ok(WRISTBAND, "new", tmp_path / "band")
        assert till.tap("topup 43")["event"] == "green"
        eventually(lambda: status(bar.directory)["upstreams"][0]["omitted"] > 1)
        assert "sales are not downloaded" in run_ok(TAPMESH, "status", bar.directory)
        problems = json.loads(run(TAPMESH, "night", bar.directory, "--json").stdout)["problems"]
        assert problems[0]["code"] == "observer_metered"
        assert "the uplink is metered" in unwrap(run(TAPMESH, "doctor", "--no-network", "--dir", bar.directory).stdout)

        run_ok(TAPMESH, "venue", "revoke", "Bar", *venue, "--yes")
        published = run_ok(TAPMESH, "venue", "publish", *venue, *FAR_AWAY, "--ledger", address)
        assert "Published to the ledger only" in published and "NOT REACHED: 1 of 1 devices" in published
        till.program.first("revoked")
        bar.program.first("revoked")
        eventually(lambda: "forwards nothing" in status(bar.directory)["upstreams"][0]["trouble"])
        assert "43.00" in run(TAPMESH, "night", office / "manager").stdout

        run_ok(TAPMESH, "venue", "edit", *venue, "--ledger", address)
        with (
            Program(TAPMESH, "office", *venue, *FAR_AWAY, "--port=0", "--join-port=0", "--json") as pages,
            closing(OfficeBrowser(pages.until("ready")["address"])) as browser,
        ):
            browser.wait_for("/", "Connected to the ledger only")
            browser.wait_for("/lists", "1 of 1 up to date")
        service.kill()
        failed = run(TAPMESH, "venue", "publish", *venue, *FAR_AWAY)
        assert failed.returncode and "Not synced with the ledger" in failed.stdout and "Published" not in failed.stdout


def test_office_settles_for_a_bar_while_no_gateway_runs(tmp_path):
    office = create_office(tmp_path / "office")
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(enrol(office, "ledger", "settlement")))
        bar = Reader(enrol(office, "Bar", "reader"), stack)
        run_ok(TAPMESH, "venue", "edit", "--venue", office, "--ledger", service.until("ready")["address"])
        stack.enter_context(running_office(office, [Endpoint(HOST, port_of(bar.start("--no-uplink", nfc=False)))]))
        bar.request("float 100")
        eventually(lambda: is_settled(bar))


def test_metered_till_reissues_what_is_left_after_a_sale_at_another_site(tmp_path):
    office = create_office(tmp_path / "office")
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(enrol(office, "ledger", "settlement")))
        till, bar = (Reader(enrol(office, name, "reader", "till"), stack) for name in ("Till", "Bar"))
        upstream = f"--upstream={service.until('ready')['address']}"
        till.start(upstream, "--metered")
        bar.start(upstream)
        run_ok(WRISTBAND, "new", tmp_path / "band")
        lost = till.tap("topup 50")["card"]
        assert bar.tap("sale 40")["event"] == "green"
        eventually(lambda: is_settled(till) and is_settled(bar))
        (tmp_path / "band").unlink()
        run_ok(WRISTBAND, "new", tmp_path / "band")
        outcome = till.tap(f"reissue {lost} override {manager_pin(office)}")
        assert (outcome["event"], outcome["amount_minor"]) == ("green", 1000)


def test_metered_zone_needs_no_courier_for_a_replaced_or_copied_wristband(tmp_path):
    def night():
        return json.loads(run(TAPMESH, "night", till.directory, "--json").stdout)

    def lacking():
        backlogs = night()["backlogs"]
        return {backlog["zone"]: sorted(update["type"] for update in backlog["updates"]) for backlog in backlogs}

    office = create_office(tmp_path / "office")
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(enrol(office, "ledger", "settlement")))
        till, truck, bar = (Reader(enrol(office, name, "reader", "till"), stack) for name in ("Till", "Truck", "Bar"))
        upstream = f"--upstream={service.until('ready')['address']}"
        till.start(upstream, "--zone=main")
        bar.start(upstream, "--zone=beach", "--metered")
        truck.start("--zone=main")
        for image in ("lost", "new", "original"):
            run_ok(WRISTBAND, "new", tmp_path / image)
        eventually(lambda: "beach" in {device["presence"]["zone"] for device in night()["devices"]})
        bar.program.kill()

        lost = till.tap("topup 50", "lost")["card"]
        assert till.tap(f"reissue {lost} override {manager_pin(office)}", "new")["event"] == "green"
        assert till.tap("topup 50", "original")["event"] == "green"
        shutil.copy(tmp_path / "original", tmp_path / "copy")
        assert till.tap("sale 5", "original")["event"] == truck.tap("sale 5", "copy")["event"] == "green"
        truck.program.kill()
        truck.start(upstream, "--zone=main")
        eventually(lambda: lacking() == {"beach": ["block", "reissue"]})

        bar.start(upstream, "--zone=beach", "--metered")
        eventually(lambda: lacking() == {})
        assert [bar.tap("sale 1", image)["event"] for image in ("lost", "copy")] == ["red", "red"]
