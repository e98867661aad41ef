"""Upgrade a selling board from release 0.7, which runs on Debian's Python, to this archive and its own.

Both archives and both installers are real. The board also runs the office, with the ledger.
"""

import json
import re
import shutil
from contextlib import closing

import pytest

from tests.support.deadline import DEADLINE_S
from tests.support.machines.archive import archive_of_0_7, build_archive
from tests.support.machines.debian import blank_root
from tests.support.machines.event import Event
from tests.support.machines.nspawn import machines, router, unavailable_reason
from tests.support.machines.quick_start import Organiser, commands
from tests.support.machines.register import Register

_, OFFICE = commands("laptop")
INSTALL, SETUP = commands("board")
READER = "tapmesh-reader@device"
DROP_IN = f"/etc/systemd/system/{READER}.service.d/fault.conf"
FAIL_ON_TRIAL = "[Service]\nExecStartPre=/bin/sh -c '! readlink /run/tapmesh-trial'\n"
SYSTEM_PACKAGES = ("python3", "libusb-1.0-0", "libpcsclite1", "softhsm2")
TOKEN = "softhsm2-util --init-token --free --label bar --pin 1234 --so-pin 123456"
USE_SYSTEM_LIBRARIES = """
import ctypes, pkcs11, usb1
from ctypes.util import find_library
from reader.chips.pcsc_library import LIBRARY

assert find_library("usb-1.0") and usb1.getVersion().major == 1
assert ctypes.CDLL(LIBRARY).SCardEstablishContext
with pkcs11.lib("/usr/lib/softhsm/libsofthsm2.so").get_token(token_label="bar").open(user_pin="1234") as session:
    public, private = session.generate_keypair(pkcs11.KeyType.RSA, 2048)
    assert public.verify(b"sale", private.sign(b"sale"))
"""


def version_of(archive):
    return (archive / "RELEASE").read_text().split()[0]


def assert_reader_runs(board, archive, python):
    """The service runs this archive's version on that Python, and nothing is left of any other."""
    status = board.run("tapmesh status --json --dir /var/lib/tapmesh/device", user="tapmesh", check=False).stdout
    assert (json.loads(status)["running"], json.loads(status)["tapmesh_version"]) == (True, version_of(archive))
    program = board.run(f"sudo readlink /proc/$(systemctl show --value --property=MainPID {READER})/exe").stdout
    assert re.fullmatch(python, program.strip())
    assert len(list(board.path("/opt/tapmesh/versions").iterdir())) == 1
    assert [path.name for path in board.path("/opt").iterdir()] == ["tapmesh"]


def fail_to_upgrade(board):
    board.path(DROP_IN).parent.mkdir()
    board.path(DROP_IN).write_text(FAIL_ON_TRIAL)
    failure = board.run(INSTALL, check=False)
    assert failure.returncode == 1 and "its services are running again" in failure.stdout, failure.stdout
    board.path(DROP_IN).unlink()


def downgrade_and_upgrade_again(board, previous):
    """Only the program goes back, so the register is stopped: 0.7 need not open newer data."""
    board.run(f"sudo systemctl stop {READER}")
    install_previous = f"sudo sh /media/usb/{previous.name}/install"
    assert "add --downgrade" in board.run(install_previous, check=False).stdout
    board.run(f"{install_previous} --downgrade")
    assert version_of(previous) in board.run("tapmesh --version").stdout
    board.run(INSTALL)


@pytest.mark.timeout(30 * DEADLINE_S)
@pytest.mark.soak
def test_board_keeps_its_sales_through_a_rollback_an_upgrade_and_losing_debians_python(tmp_path, stack, require_system):
    lacking = unavailable_reason()
    require_system(not lacking, lacking)
    previous, archive = archive_of_0_7(), build_archive(tmp_path / "archive")
    stack.callback(shutil.rmtree, archive)
    (board,) = stack.enter_context(machines(tmp_path, "bar", root=blank_root(*SYSTEM_PACKAGES), boot=False))
    stack.enter_context(router(board))
    bar, organiser = stack.enter_context(closing(Register(board, "Bar A"))), Organiser()
    board.insert_stick(previous)
    board.boot()
    board.run(INSTALL)
    with organiser.office(board, OFFICE) as office:
        event = Event("Riverside", office)
        organiser.type(board, SETUP, event.create()[bar.name])
        event.top_up(bar, "ada", 4000)
        event.sell(bar, "ada", 1, "Beer")
        event.wait_until_settled()

    board.insert_stick(previous, archive)
    fail_to_upgrade(board)
    event.sell(bar, "ada", 1, "Fries")
    assert_reader_runs(board, previous, r"/usr/bin/python3\.13")

    own_python = r"/opt/tapmesh/versions/[^/]+/python/bin/python3\.\d+"
    board.run(INSTALL)
    event.sell(bar, "ada", 2, "Beer")
    assert_reader_runs(board, archive, own_python)

    downgrade_and_upgrade_again(board, previous)
    board.run("sudo apt-get purge --yes python3.13-minimal libpython3.13-minimal")
    board.cut_power()
    board.boot()
    event.sell(bar, "ada", 2, "Fries")
    assert_reader_runs(board, archive, own_python)
    with organiser.office(board, OFFICE) as event.office:
        event.wait_until_settled()
    event.assert_matches(board, "event/ledger", user="organiser")

    board.path("/root/libraries.py").write_text(USE_SYSTEM_LIBRARIES)
    board.run(f"{TOKEN} && /opt/tapmesh/current/bin/python libraries.py", user="root")
