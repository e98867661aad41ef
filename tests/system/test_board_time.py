"""A board with a kernel and a clock of its own takes the time from the quick start's laptop, while timesyncd runs."""

import time
from datetime import UTC, datetime, timedelta

import pytest

from tests.support.machines import nspawn, qemu
from tests.support.machines.archive import build_archive
from tests.support.machines.event import Event
from tests.support.machines.quick_start import Organiser

pytestmark = pytest.mark.soak

READER = "tapmesh-reader@device"
ERROR_S_MAX = 30
"""Includes the time that the emulated machine takes to run `date`."""


def boot_slow(board, days):
    """Boot with a hardware clock that is behind, and without the time that timesyncd has saved."""
    board.boot("-rtc", f"base={datetime.now(UTC) - timedelta(days=days):%Y-%m-%dT%H:%M:%S}")
    board.until("systemctl is-active systemd-timesyncd")


def error_s(board):
    return int(board.run("date +%s").stdout) - time.time()


def test_board_takes_the_time_at_setup_after_a_boot_and_from_staff(tmp_path, stack, require_system):
    lacking = qemu.unavailable_reason()
    require_system(not lacking, lacking)
    archive = build_archive(tmp_path / "archive")
    laptop, bar = stack.enter_context(nspawn.machines(tmp_path, "laptop", "bar", root=qemu.bootable_root(), boot=False))
    stack.enter_context(nspawn.router(laptop))
    for machine in (laptop, bar):
        machine.insert_stick(archive)
        machine.boot()
        machine.run("sudo sh /media/usb/tapmesh-*/install")
    laptop.run("sudo hostnamectl chassis laptop && sudo timedatectl set-timezone Asia/Tokyo")
    bar.run("sudo systemctl stop systemd-timesyncd && sudo rm -f /var/lib/systemd/timesync/clock")
    board = stack.enter_context(qemu.virtual_machine(bar))
    board.add_network_card(nspawn.SWITCH)
    boot_slow(board, days=2)
    assert error_s(board) < -86_400

    with Organiser().office(laptop, "tapmesh office") as office:
        codes = Event("Riverside", office).create(keep_ledger=None)
        assert "left alone" in laptop.run(f"sudo tapmesh board setup {codes['Laptop']}").stdout
        board.run(f"tapmesh board setup {codes['Bar A']} --nfc none")
    assert abs(error_s(board)) < ERROR_S_MAX and board.run("date +%Z").stdout == "JST\n"

    board.run("systemctl stop systemd-timesyncd; rm -f /var/lib/systemd/timesync/clock; sync")
    board.cut_power()
    laptop.unplug_cable()
    boot_slow(board, days=1)
    board.until(f"journalctl --boot --unit={READER} | grep READY")
    assert error_s(board) < -3600
    laptop.plug_in_cable()
    board.until(f"journalctl --boot --unit={READER} | grep \"set this machine's clock to the office's clock\"")
    assert abs(error_s(board)) < ERROR_S_MAX

    year = datetime.now(UTC).year + 1
    board.run(f"echo 'clock {year}-07-04 21:30' > /run/tapmesh/device.orders")
    board.until(f"date '+%F %H' | grep -x '{year}-07-04 21'")
    board.run(f"grep -P '^CapEff:\\s+0+$' /proc/$(systemctl show --value --property=MainPID {READER})/status")
