"""A whole reader as a process: orders by standard input, wristbands over NFC, its store on disk; and kill -9."""

import json
from contextlib import closing
from pathlib import Path

import pytest

from mesh.core.kinds import Kind
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from tests.support.devices.stored_logs import inspect_directory
from tests.support.hardware.nfc_reader import band, bar, outcome, venue
from tests.support.processes.commands import READER, WRISTBAND
from tests.support.processes.deployment import Reader
from tests.support.processes.programs import run, run_ok, unwrap

__all__ = ["band", "bar", "venue"]  # Fixtures.


LATENCY = "mesh.commands.latency:latency"
TELLING_IMPORTS = "tests.support.processes.import_tracer:reader"


STAGES = ["sense", "read", "verify", "risk", "seal", "intent", "write", "read_back", "commit"]


@pytest.mark.full
@pytest.mark.proves("S1.1", "S2.2", "S2.10")
def test_a_top_up_and_a_sale_go_green_without_any_network(bar: Reader, band: Path) -> None:
    reader = bar.start()
    reader.type("topup 20.00")
    bar.present(band)
    assert outcome(reader)["balance_minor"] == 2000
    bar.present_again(band)
    reader.type("sale 6.50")
    green = outcome(reader)
    assert (green["event"], green["amount_minor"], green["balance_minor"]) == ("green", 650, 1350)
    assert list(green["stages_ms"]) == STAGES
    reader.quit()


@pytest.mark.proves("S2.11", "S2.12", "B9")
@pytest.mark.full
def test_stopped_reader_has_recorded_its_tap_latency(bar: Reader, band: Path) -> None:
    reader = bar.start()
    assert "No taps were measured" in run(LATENCY, bar.directory).stdout
    reader.type("topup 20.00")
    bar.present(band)
    outcome(reader)
    for amount, event in (("6.50", "green"), ("30", "red"), ("6.50", "green")):
        bar.present_again(band)
        reader.type(f"sale {amount}")
        assert outcome(reader)["event"] == event
    reader.quit()
    report = json.loads(run(LATENCY, bar.directory, "--json").stdout)
    (summary,) = report["readers"]
    assert (report["taps"], summary["taps"]) == (3, 3)
    assert [key.removesuffix("_ms") for key in report["venue"]][: len(STAGES) + 1] == [*STAGES, "painted"]
    assert 0 < report["venue"]["own_ms"]["p50"] < report["venue"]["total_ms"]["p50"]
    for_people = run(LATENCY, bar.directory).stdout
    assert summary["name"] in for_people and "approved taps" in for_people
    assert ("Causes of slow taps" in for_people) is bool(report["tail"])
    alone = run(LATENCY, bar.directory, "--reader", summary["name"])
    assert alone.stdout.startswith(summary["name"]) and "read back" in alone.stdout
    assert json.loads(run(LATENCY, bar.directory, "--reader", summary["name"], "--json").stdout) == {
        **summary,
        "tail": report["tail"],
    }
    nobody = run(LATENCY, bar.directory, "--reader", "Bar Z")
    assert nobody.returncode == 2 and summary["name"] in unwrap(nobody.stderr)


@pytest.mark.full
@pytest.mark.proves("S2.6", "S2.7")
def test_warm_up_records_no_transactions(bar: Reader) -> None:
    antenna = ("--device", f"udp:127.0.0.1:{bar.nfc_port}")
    warm = run(READER, "warm", "--dir", bar.directory, *antenna, "--json")
    assert warm.returncode == 0, warm.stderr
    result = json.loads(warm.stdout)
    assert [step["name"] for step in result["steps"]] == ["views", "store", "antenna", "dry taps"]
    assert result["obstacle"] is None
    look = inspect_directory(bar.directory)
    kinds = {seen.entry.kind for log in look.logs() for seen in look.entries(log) if seen.entry is not None}
    assert Kind.TAP not in kinds and Kind.ABORT not in kinds
    with closing(BatchStore(bar.directory / OWN_FILE, Durability.POWER_CUT, read_only=True)) as own:
        assert own.intents() == []


@pytest.mark.proves("S2.7")
@pytest.mark.full
def test_taps_import_no_modules(bar: Reader, band: Path) -> None:
    """Even the first tap needs only modules that were loaded before READY."""
    reader = bar.start(command=TELLING_IMPORTS)
    before_doors = len(reader.seen)
    assert "imported" in {line["event"] for line in reader.seen}
    bar.present(band)
    for order, event in (("topup 20", "green"), ("sale 6.50", "green"), ("sale 30", "red"), ("void", "green")):
        bar.present_again(band)
        reader.type(order)
        assert outcome(reader)["event"] == event
    assert [line["module"] for line in reader.seen[before_doors:] if line["event"] == "imported"] == []


@pytest.mark.full
def test_declines_and_typos_move_no_money(bar: Reader, band: Path) -> None:
    reader = bar.start()
    bar.present(band)
    for typed, result in (("sale 1.2.3", "refused"), ("sale 0", "refused"), ("sail 5", "refused"), ("cancel", "amber")):
        reader.request(typed, result)
    reader.type("sale 6.50")
    assert outcome(reader)["reason"] == "no_balance_yet"
    reader.type("topup 60")
    assert outcome(reader)["balance_minor"] == 6000
    bar.present_again(band)
    reader.type("sale 60.01")
    assert outcome(reader)["reason"] == "not_enough_balance"
    reader.type("sale 50.01")
    while (rest := reader.until("amber"))["notice"] != "still_to_pay":
        pass
    assert rest["amount_minor"] == 1
    reader.type("wristband")  # It is still on the reader.
    assert outcome(reader)["balance_minor"] == 999


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.full
def test_reader_killed_during_a_write_completes_the_tap_once(bar: Reader, band: Path) -> None:
    reader = bar.start()
    reader.type("topup 20.00")
    bar.present(band)
    outcome(reader)
    slow = bar.present_again(band, "--block-ms", "100")
    reader.type("sale 6.50")
    slow.until("programming")
    reader.kill()
    again = bar.start()
    assert again.until("amber", "green")["notice"] == "unfinished_at_start"
    green = outcome(again)
    assert (green["event"], green["amount_minor"], green["balance_minor"]) == ("green", 650, 1350)
    bar.present_again(band)
    again.type("sale 1.00")
    assert outcome(again)["balance_minor"] == 1250


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.parametrize("programmed", [0, 42, 100])
def test_a_torn_wristband_held_again_is_charged_once(bar: Reader, band: Path, programmed: int) -> None:
    reader = bar.start()
    reader.type("topup 20.00")
    bar.present(band)
    outcome(reader)
    torn = bar.present_again(band, "--tear-after", str(programmed))
    reader.type("sale 6.50")
    assert torn.wait() == 0
    while reader.until("amber")["notice"] != "hold_again":
        pass
    bar.present(band)
    assert outcome(reader)["balance_minor"] == 1350


@pytest.mark.proves("S1.18")
@pytest.mark.full
def test_a_rolled_back_wristband_is_declined_naming_where_it_was_spent(bar: Reader, band: Path) -> None:
    reader = bar.start()
    reader.type("topup 20.00")
    bar.present(band)
    outcome(reader)
    bar.present_again(band)
    reader.type("sale 6.50")
    outcome(reader)
    bar.remove_wristband()
    run_ok(WRISTBAND, "rollback", band, "--to", "1")
    bar.present(band)
    reader.type("sale 6.50")
    red = outcome(reader)
    assert red["reason"] == "older_state" and "EUR 6.50 at Bar " in red["detail"] and len(red["taps"]) == 1


@pytest.mark.full
def test_status_reports_entries_and_links(bar: Reader, band: Path) -> None:
    reader = bar.start()
    before = reader.request("status", "status")
    reader.type("topup 20.00")
    bar.present(band)
    outcome(reader)
    after = reader.request("status", "status")
    assert after["entries"] > before["entries"]
    assert after["links"] == []


@pytest.mark.full
def test_second_reader_on_one_directory_is_refused(bar: Reader) -> None:
    bar.start()
    other = run(READER, "run", "--dir", bar.directory, "--device", "udp:127.0.0.1:1", "--no-mdns")
    assert other.returncode == 2 and "Error:" in other.stderr


@pytest.mark.full
def test_a_reader_without_a_device_or_an_enrolment_says_what_to_do(bar: Reader, tmp_path: Path) -> None:
    missing = run(READER, "run", "--dir", bar.directory, "--device", "usb:ffff:ffff")
    assert missing.returncode == 2 and "no NFC reader" in missing.stderr
    stranger = run(READER, "run", "--dir", tmp_path / "nobody", "--device", "udp:127.0.0.1:1")
    assert stranger.returncode == 2 and "enrol" in stranger.stderr


@pytest.mark.proves("S1.17", "B5")
@pytest.mark.full
def test_ntag215_handles_payments_torn_writes_and_rollbacks(bar: Reader, band: Path) -> None:
    reader = bar.start()
    reader.type("topup 20.00")
    bar.present(band, "--chip", "ntag215")
    assert outcome(reader)["balance_minor"] == 2000
    bar.present_again(band)
    reader.type("sale 6.50")
    assert outcome(reader)["balance_minor"] == 1350
    torn = bar.present_again(band, "--tear-after", "10")
    reader.type("sale 1.00")
    assert torn.wait() == 0
    while reader.until("amber")["notice"] != "hold_again":
        pass
    whole = bar.present(band)
    assert outcome(reader)["balance_minor"] == 1250
    whole.kill()
    bar.present(band.with_name("other"), "--chip", "iso-dep")
    reader.type("topup 5.00")
    assert outcome(reader)["balance_minor"] == 500, "the other kind, at the same antenna"
    bar.remove_wristband()
    run_ok(WRISTBAND, "rollback", band, "--to", "1")
    bar.present(band)
    reader.type("sale 1.00")
    red = outcome(reader)
    assert red["reason"] == "older_state" and "EUR 6.50 at Bar " in red["detail"]


@pytest.mark.full
@pytest.mark.parametrize("is_typed_early", [False, True])
def test_wristband_that_lay_on_the_reader_during_a_restart_must_leave_before_it_pays(bar, is_typed_early):
    bar.start()
    bar.present()
    bar.request("topup 20", "green")
    bar.program.quit()
    reader = bar.start()
    if not is_typed_early:
        reader.until("balance")
    reader.type("sale 2")
    assert [reader.until("amber", "green").get("notice") for _ in range(2)] == ["armed", "take_away"]
    assert bar.present_again() and bar.request("sale 3", "green")["balance_minor"] == 1700
