"""Follow docs/tutorials/quick-start.md on three blank Debian 13 machines without Python or internet, for two events.

The commands and the devices come from that page. The machines run NetworkManager and timesyncd, and get only the
archive and their join codes. Each board has an emulated PN532 on a serial port, but no display or browser: the test
uses the WebSocket of the register's page. The router dies during the first event, and stays off.
Each ledger starts inside the office, and moves to a server, which the laptop also plays.
"""

import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from reader.chips.timing import Chip
from tests.support.deadline import DEADLINE_S
from tests.support.machines.archive import build_archive
from tests.support.machines.event import Event
from tests.support.machines.nspawn import machines, router, unavailable_reason, wait_until
from tests.support.machines.quick_start import Organiser, commands
from tests.support.machines.register import Register
from tests.support.machines.tls import PROTOCOLS, tls_server
from tests.support.wording import NightVerdict

DEVICE_DIRECTORY = "/var/lib/tapmesh/device"
RETIRED_DIRECTORY = "/var/lib/tapmesh/retired"
OFFICE_LAUNCH_FILE = "/home/organiser/next-event/register/screen.html"
NEWER_VERSION = "999.0"
LINK_SETTINGS = "/etc/NetworkManager/conf.d/tapmesh.conf"
# As the distribution's default, this makes NetworkManager give a link up after seconds, and not after three minutes.
HASTEN_NETWORK_MANAGER = """set -e
printf '[connection]\\nipv4.dhcp-timeout=2\\nipv6.ra-timeout=2\\n' > /usr/lib/NetworkManager/conf.d/hasty.conf
nmcli general reload conf
"""
LAPTOP_INSTALL, OFFICE = commands("laptop")
INSTALL, SETUP = commands("board")
(RETIRE,) = commands("board", "afterwards")
(LAPTOP_RETIRE,) = commands("server", "afterwards")
(NEXT_OFFICE,) = commands("laptop", "afterwards")


class Site:
    def __init__(self, directory, stack):
        self.archives, self.organiser = directory / "archives", Organiser()
        stack.callback(shutil.rmtree, self.archives, ignore_errors=True)
        self.archive = build_archive(self.archives / "first")
        names = ("laptop", "bar-a", "bar-b", "bystander")
        *self.machines, self.bystander = stack.enter_context(machines(directory, *names, boot=False))
        self.laptop, *boards = self.machines
        self.router = stack.enter_context(router(self.laptop))
        self.bars = self.a, self.b = [
            stack.enter_context(closing(Register(board, name)))
            for board, name in zip(boards, ("Bar A", "Bar B"), strict=True)
        ]
        self.office_register = stack.enter_context(
            closing(Register(self.laptop, "Office register", OFFICE_LAUNCH_FILE))
        )
        for machine in self.machines:
            machine.insert_stick(self.archive)
            machine.boot()
        self.laptop.run("sudo hostnamectl chassis laptop")

    def set_up(self, machine, command, code):
        output = self.organiser.type(machine, command, code).stdout
        assert output.splitlines()[-1].startswith("READY") and output.count("READY") == 1, output

    def retire(self, machine, command):
        """A device refuses until the ledger's last acknowledgement has reached it, so try again."""
        attempts = []

        def is_retired():
            attempts.append(self.organiser.type(machine, command, check=False))
            assert attempts[-1].returncode in {0, 2}, attempts[-1].stdout
            return attempts[-1].returncode == 0

        wait_until(is_retired, lambda: attempts[-1].stdout)


def as_service(machine, command):
    """Run a command that only inspects a device, and parse its JSON."""
    return json.loads(machine.run(f"{command} --json", user="tapmesh", check=False).stdout)


def reader_invocation(bar):
    return bar.machine.run("systemctl show --value --property=InvocationID tapmesh-reader@device").stdout


def check_links(machine):
    report = as_service(machine, f"tapmesh doctor --no-network --dir {DEVICE_DIRECTORY}")
    (check,) = [check for check in report["checks"] if check["name"] == "links"]
    return check


def count_failed_activations(machine):
    """Count the attempts at DHCP that NetworkManager has given up since it started."""
    messages = machine.run("journalctl --invocation=0 --unit=NetworkManager", user="root").stdout
    return messages.count("-> failed (reason 'ip-config-unavailable'")


def assert_blank_and_offline(machine):
    assert machine.run(". /etc/os-release; echo $ID $VERSION_ID").stdout == "debian 13\n"
    assert machine.run("command -v tapmesh python python3 pip pip3 cc", check=False).stdout == ""
    machine.run("systemctl is-active NetworkManager && systemctl is-active systemd-timesyncd")
    wait_until(lambda: len(machine.addresses()) == 2, machine.addresses)
    routes = json.loads(machine.run("ip -4 -json route").stdout) + json.loads(machine.run("ip -6 -json route").stdout)
    assert {(route["dst"], route["dev"]) for route in routes} == {("10.88.0.0/16", "eth0"), ("fe80::/64", "eth0")}


def reach_first_settled_sale(site, event):
    codes = event.create()
    for bar in site.bars:
        site.organiser.type(bar.machine, INSTALL)
        site.set_up(bar.machine, SETUP, codes[bar.name])
        bar.machine.insert_stick()
    event.top_up(site.a, "ada", 4000)
    event.sell(site.b, "ada", 1, "Beer")
    event.wait_until_settled()
    site.set_up(site.laptop, SETUP, codes["Laptop"])
    assert [len(site.organiser.typed[bar.machine.name]) for bar in site.bars] == [2, 2]
    # The service's user cannot enter the organiser's home directory.
    site.a.machine.run(f"chmod 700 . && sudo -u tapmesh tapmesh doctor --no-network --dir {DEVICE_DIRECTORY}")


def cut_power(site, event):
    """The power fails while the board has the only copy of a top-up and a sale."""
    site.a.machine.unplug_cable()
    event.top_up(site.a, "ben", 3550, Chip.NTAG213)
    event.sell(site.a, "ben", 2, "Fries")
    site.a.machine.cut_power()
    site.a.machine.plug_in_cable()
    site.a.machine.boot()
    event.sell(site.a, "ben", 1, "Beer")
    event.wait_until_settled()


def refuse_damaged_upgrade(site, event, newer):
    board, invocation = site.b.machine, reader_invocation(site.b)
    board.insert_stick(newer)
    (wheel,) = board.stick.glob("*/wheels/tapmesh-*.whl")
    wheel.write_bytes(wheel.read_bytes()[:-1000])
    refusal = site.organiser.type(board, INSTALL, check=False)
    assert refusal.returncode == 2 and wheel.name in refusal.stdout, refusal.stdout
    event.sell(site.b, "ada", 1, "Fries")
    assert reader_invocation(site.b) == invocation


def upgrade(site, event, newer):
    board, invocation = site.b.machine, reader_invocation(site.a)
    board.insert_stick(site.archive, newer)
    board.run(f"sudo rm {LINK_SETTINGS}")  # As the released versions left a board.
    assert check_links(board)["outcome"] == "remark"
    versions = board.path("/opt/tapmesh/versions")
    with ThreadPoolExecutor() as pool:
        upgrading = pool.submit(site.organiser.type, board, INSTALL)
        wait_until(lambda: upgrading.done() or any(versions.glob(f"{NEWER_VERSION}*")))
        event.sell(site.a, "ben", 1, "Fries")
        upgrading.result()
    event.sell(site.b, "ada", 2, "Beer")
    event.wait_until_settled()
    status = as_service(board, f"tapmesh status --dir {DEVICE_DIRECTORY}")
    assert (status["running"], status["tapmesh_version"]) == (True, NEWER_VERSION)
    assert reader_invocation(site.a) == invocation


def lose_router(site, event):
    """The boards return from a power cut, and the router does not. The laptop has a battery, but loses its link."""
    boards = [bar.machine for bar in site.bars]
    site.bystander.boot()
    for machine in (*site.machines, site.bystander):
        machine.run(HASTEN_NETWORK_MANAGER, user="root")
    site.router.kill()
    site.laptop.unplug_cable()
    for machine in (*boards, site.bystander):
        machine.cut_power()
    wait_until(lambda: not site.laptop.addresses(), site.laptop.addresses)
    site.laptop.plug_in_cable()
    for machine in (*boards, site.bystander):
        machine.boot()
    # The machine without tapmesh started last, so the others would have given up before it.
    wait_until(lambda: count_failed_activations(site.bystander) >= 4 and not site.bystander.addresses())
    site.bystander.cut_power()
    for machine in site.machines:
        assert [address[:6] for address in machine.addresses()] == ["fe80::"]
        assert count_failed_activations(machine) == 0 and check_links(machine)["outcome"] == "good"
    event.sell(site.a, "ada", 1, "Fries")
    event.sell(site.b, "ben", 1, "Fries")
    event.wait_until_settled()


def refuse_to_retire_with_unsettled_sale(site, event):
    board = site.b.machine
    board.unplug_cable()
    event.sell(site.b, "ada", 1, "Fries")
    refusal = site.organiser.type(board, RETIRE, check=False)
    assert refusal.returncode == 2 and "settled" in refusal.stdout, refusal.stdout
    board.plug_in_cable()
    event.sell(site.b, "ben", 1, "Beer")
    event.wait_until_settled()


def close_night(site, event):
    for bar in site.bars:
        bar.close_night()
    closing_page = event.office.wait_for("/closing", NightVerdict.COMPLETE_IN_CLOSING.format(night=1))
    archived = event.office.confirm(event.office.submit(closing_page, "/closing/archive"))
    assert "Download night-1.zip" in archived.text
    event.assert_matches(site.laptop, DEVICE_DIRECTORY)


def sell_at_second_event(site, event):
    """The laptop sells alone at first, and then the boards swap their roles."""
    codes = event.create(be_register="on")
    event.top_up(site.office_register, "dan", 1000)
    event.sell(site.office_register, "dan", 1, "Beer")
    event.wait_until_settled()
    site.a.name, site.b.name = site.b.name, site.a.name
    site.set_up(site.laptop, SETUP, codes["Laptop"])
    for bar in (site.b, site.a):
        site.set_up(bar.machine, SETUP, codes[bar.name])
    event.top_up(site.b, "cem", 2000)
    event.sell(site.a, "cem", 3, "Fries")
    event.wait_until_settled()
    event.assert_matches(site.laptop, DEVICE_DIRECTORY)


def assert_first_event_is_kept(site, event, names):
    event.assert_matches(site.laptop, f"{RETIRED_DIRECTORY}/*")
    for bar, name in zip(site.bars, names, strict=True):
        night = as_service(bar.machine, f"tapmesh night --dir {RETIRED_DIRECTORY}/*")
        (device,) = [device for device in night["devices"] if device["name"] == name]
        assert device["money"]["sales_minor"] == event.sold[name]
    assert any(site.laptop.path("/home/organiser/event").rglob("night-1.zip"))


def trust_only_the_systems_authorities(machine):
    """The archive has two copies of OpenSSL, Python's and psycopg's. Try both in a shell, and in the service."""
    by_hand = f"sudo -u tapmesh tapmesh gateway run --dir {DEVICE_DIRECTORY}"
    machine.run("sudo systemctl stop tapmesh-gateway@device")
    with tls_server(machine) as server:
        machine.run(f"echo 'upstream = {json.dumps(server.upstreams)}' | sudo tee /etc/tapmesh/device.toml")
        with machine.running(by_hand) as output:
            wait_until(lambda: server.refusals or server.trusted_by, output)
        assert not server.trusted_by
        server.add_authority_to_system()
        with machine.running(by_hand) as output:
            wait_until(lambda: server.trusted_by == PROTOCOLS, output)
        server.trusted_by.clear()
        machine.run("sudo systemctl start tapmesh-gateway@device")
        wait_until(lambda: server.trusted_by == PROTOCOLS, machine.journal)


@pytest.mark.timeout(30 * DEADLINE_S)
@pytest.mark.full
@pytest.mark.proves("C12")
def test_blank_boards_sell_after_two_commands_and_move_to_the_next_event(tmp_path, stack, require_system):
    lacking = unavailable_reason()
    require_system(not lacking, lacking)
    site = Site(tmp_path, stack)
    for machine in site.machines:
        assert_blank_and_offline(machine)
    site.organiser.type(site.laptop, LAPTOP_INSTALL)
    with site.organiser.office(site.laptop, OFFICE) as office:
        first = Event("Riverside", office)
        reach_first_settled_sale(site, first)
        cut_power(site, first)
        newer = build_archive(site.archives / "newer", "--version", NEWER_VERSION)
        refuse_damaged_upgrade(site, first, newer)
        upgrade(site, first, newer)
        lose_router(site, first)
        refuse_to_retire_with_unsettled_sale(site, first)
        close_night(site, first)
        for bar in site.bars:
            site.retire(bar.machine, RETIRE)
    assert "powersave" not in site.laptop.path(LINK_SETTINGS).read_text()
    site.retire(site.laptop, LAPTOP_RETIRE)
    assert not site.laptop.path(LINK_SETTINGS).exists()
    with site.organiser.office(site.laptop, NEXT_OFFICE) as office:
        sell_at_second_event(site, Event("Harbour", office))
    assert_first_event_is_kept(site, first, ("Bar A", "Bar B"))
    trust_only_the_systems_authorities(site.laptop)
