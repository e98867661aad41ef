"""A sale is interrupted after each command, and the wristband goes on at the same reader or another."""

from itertools import count

import pytest

from mesh.core.kinds import Kind, Operation
from mesh.payments.entries.tap_body import decode_tap
from reader.chips.timing import Chip, tap_commands
from tests.support.devices.stored_logs import inspect_directory
from tests.support.processes.commands import VENUE
from tests.support.processes.deployment import Reader, create_office, enrol, load_bootstrap_bundle, peer_option
from tests.support.processes.programs import run_ok

pytestmark = pytest.mark.full
TOP_UP_MINOR = 4000
VARIANTS = [
    ("other", False),
    pytest.param("other", True, marks=pytest.mark.soak),
    pytest.param("same", True, marks=pytest.mark.soak),
]
"""The reader that the wristband goes to next, and whether each interruption is tried both with and without a crash."""


def verdict(program):
    """Wait for the outcome of a presentation. Staff serve a sale when the reader finds that it was written."""
    while (line := program.until("green", "red", "balance", "amber"))["event"] == "amber":
        if line["notice"] == "ask_served":
            program.type("served")
    return line


def stored_taps(reader):
    stores = inspect_directory(reader.directory)
    entries = [seen.entry for log in stores.logs() for seen in stores.entries(log)]
    return [decode_tap(entry.body) for entry in entries if entry.kind == Kind.TAP]


@pytest.mark.parametrize(("next_reader", "is_exhaustive"), VARIANTS)
@pytest.mark.parametrize(("chip", "is_keyed"), [(Chip.NTAG213, False), (Chip.NTAG424, False), (Chip.NTAG424, True)])
def test_each_sale_is_paid_once_and_nobody_is_accused(tmp_path, stack, chip, is_keyed, next_reader, is_exhaustive):
    office = create_office(tmp_path / "event")
    run_ok(VENUE, "limits", "--venue", office, "--taps", "200", "--velocity", "200/1m")
    if is_keyed:
        run_ok(VENUE, "keys", "on", "--keyed-only", "--venue", office)
    bar = Reader(enrol(office, "Bar A", "reader", "till"), stack)
    other = Reader(enrol(office, "Bar B", "reader"), stack)
    load_bootstrap_bundle(office, bar.directory, other.directory)
    peer = peer_option(other.start())
    bar.start(peer)
    bar.present("band", "--chip", chip.value)
    assert bar.request(f"topup {TOP_UP_MINOR / 100:.2f}", "green", "red")["event"] == "green"
    bar.remove_wristband()
    served, amounts = {}, count(10)

    def present(reader):
        reader.present("band", "--no-waiting")
        line = verdict(reader.program)
        reader.remove_wristband()
        if line["event"] == "green":
            served[line["tap_id"]] = line["amount_minor"]
        return line

    def sell(reader):
        reader.request(f"sale 0.{next(amounts)}", "amber")
        return present(reader)

    # An emulated ISO-DEP chip is first asked for the emulator's own application.
    commands = len(tap_commands(chip, is_keyed=is_keyed)) + (chip is Chip.NTAG424)
    for command in range(1, commands + 1):
        for is_killed in (False, True) if is_exhaustive else [command % 3 == 0]:
            bar.request(f"sale 0.{next(amounts)}", "amber")
            wristband = bar.present("band", "--no-waiting", "--tear-at-command", str(command))
            wristband.until("torn")
            wristband.wait()
            if is_killed:
                bar.program.kill()
                bar.start(peer)
            if next_reader != "same":
                assert (line := sell(other))["event"] == "green", line
            line = present(bar)
            assert line["event"] != "red" or line["reason"] == "spent_elsewhere", line

    for reader in (bar, other):
        line = sell(reader)
        assert (line["event"], line["balance_minor"]) == ("green", TOP_UP_MINOR - sum(served.values())), line
    charged = [tap for reader in (bar, other) for tap in stored_taps(reader) if tap.operation is Operation.SALE]
    assert {tap.tap_id.hex(): tap.amount_minor for tap in charged} == served
    assert not [line for reader in (bar, other) for line in reader.program.seen if line["event"] == "conflict"]
