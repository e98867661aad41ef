"""A spare reader that is far behind says so, and sells within the offline limits meanwhile. Real programs."""

import json
from contextlib import ExitStack
from pathlib import Path

import pytest
import trio

from mesh.core.kinds import Lane
from mesh.payments.running.device import open_device
from mesh.replication.backlog import FAR_BEHIND_ENTRIES
from mesh.shell.storage.own_logs import LogWriter
from tests.support.processes.commands import DOCTOR, STATUS, VENUE
from tests.support.processes.deployment import (
    HOST,
    LOCAL_OPTIONS,
    Reader,
    create_office,
    enrol,
    load_bootstrap_bundle,
    peer_option,
    port_of,
    start_settlement,
)
from tests.support.processes.nodes import aborts
from tests.support.processes.programs import Line, Program, eventually, run, run_ok, unwrap

WITHHOLDER = "tests.support.processes.withholder:withholder"


def add_history(directory: Path) -> None:
    def write(writer: LogWriter) -> None:
        for kind, body in aborts(FAR_BEHIND_ENTRIES):
            writer.append(Lane.MONEY, kind, body)

    async def work() -> None:
        async with open_device(directory) as device:
            await device.with_pen(write)

    trio.run(work)


def sell(reader: Reader, amount: str) -> list[str]:
    """Return the online check notices of a sale, and its outcome."""
    reader.present()
    reader.program.type(f"sale {amount}")
    seen: list[str] = []
    while not seen or seen[-1] in {"check_needed", "check_answered"}:
        line = reader.program.until("green", "red", "amber")
        if line["event"] != "amber" or line["notice"].startswith("check"):
            seen.append(line.get("notice") or line.get("reason") or line["event"])
    reader.remove_wristband()
    return seen


def status_of(directory: Path) -> Line:
    return json.loads(run_ok(STATUS, directory, "--json"))


@pytest.mark.full
@pytest.mark.parametrize("has_uplink", [False, True], ids=["with a link", "with a link and an uplink"])
def test_spare_says_that_it_is_behind_and_applies_the_offline_limits(
    tmp_path: Path, stack: ExitStack, *, has_uplink: bool
) -> None:
    office = create_office(tmp_path / "event")
    run_ok(VENUE, "limits", "--venue", office, "--ceiling", "5")
    bar, spare = (Reader(enrol(office, name, "reader", "till"), stack) for name in ("bar", "spare"))
    service = stack.enter_context(start_settlement(enrol(office, "settlement", "settlement")))
    uplink = f"--upstream=https://{HOST}:{port_of(service)}"
    load_bootstrap_bundle(office, bar.directory, spare.directory)
    add_history(bar.directory)
    bar.start(uplink)
    assert bar.tap("topup 20")["event"] == bar.tap("sale 4")["event"] == "green"
    # Once the wristband's record is settled, a reader with its history would renew its limits.
    eventually(
        lambda: all(
            log["receipt_seq"] >= log["head_seq"]
            for log in status_of(bar.directory)["own"]["logs"]
            if log["lane"] == "MONEY"
        )
    )
    bar.program.quit()

    peer = stack.enter_context(Program(WITHHOLDER, "--dir", bar.directory, *LOCAL_OPTIONS))
    # Without --metered, the ledger would supply what the peer withholds.
    spare.start(peer_option(peer), *([uplink, "--metered"] if has_uplink else []))
    behind = spare.program.first("catch_up")
    assert behind["behind"] and behind["percent"] < 5 and behind["missing_entries"] > FAR_BEHIND_ENTRIES
    assert status_of(spare.directory)["catch_up"]["missing_entries"] > FAR_BEHIND_ENTRIES
    text = run_ok(STATUS, spare.directory)
    assert "CATCHING UP [" in text and "Up to date" not in text
    assert "far behind its peers" in unwrap(run(DOCTOR, "--dir", spare.directory, "--no-network").stdout)

    over_the_ceiling = sell(spare, "4")
    if has_uplink:
        assert over_the_ceiling == ["check_needed", "check_answered", "green"]
    else:
        assert over_the_ceiling == ["check_needed", "check_unanswered"]
        spare.program.type("cancel")
        assert sell(spare, "1") == ["green"]

    peer.type("serve everything")
    while spare.program.until("catch_up")["behind"]:
        pass
    status = status_of(spare.directory)
    assert status["catch_up"] is None and "catch_up" not in [warning["code"] for warning in status["warnings"]]
