"""The service that sets the clock, and the facts about a machine's clock."""

import errno

import pytest
from click.testing import CliRunner

from mesh.commands.device import device
from mesh.payments.device.time_source import TimeSource
from mesh.payments.running import clock
from tests.support.devices.clocks import DAY, ClockMachine, true_ms


@pytest.mark.parametrize(
    ("line", "reason"),
    [(b"", "not a number"), (b"noon\n", "not a number"), (b"0\n", "before this software"), (b"9" * 200, "decades")],
)
def test_command_refuses_a_bad_request(line, reason, monkeypatch):
    monkeypatch.setattr("mesh.commands.device.set_system_clock", pytest.fail)
    assert reason in CliRunner().invoke(device, ["set-clock"], input=line).output


@pytest.mark.parametrize("client", ["timesyncd", "chrony"])
async def test_network_time_is_never_overridden(client):
    with ClockMachine() as board:
        board.is_synchronised = client == "chrony"
        if client == "timesyncd":
            board.write(clock.TIMESYNCD_MARKER)
        with pytest.raises(clock.ClockNotSet, match="has network time"):
            await clock.request_step(board.runtime, clock.read_boot_ms(board.runtime) + DAY)
        assert board.steps == 0


def test_refusal_by_the_kernel_is_named():
    def refuse(unix_ms):
        raise PermissionError(errno.EPERM, "Operation not permitted")

    with ClockMachine() as board:
        request = b"%d\n" % clock.read_boot_ms(board.runtime)
        assert "Operation not permitted" in clock.answer_request(request, board.runtime, False, refuse)


def test_real_time_clock_counts_only_if_it_kept_running():
    with ClockMachine() as board:
        for rtc_s, source in ((90, TimeSource.NONE), (true_ms() // 1000, TimeSource.BATTERY)):
            board.write(clock.RTC_TIME, f"{rtc_s}\n")
            assert clock.read_time_source(board.runtime, is_office=True) is source
