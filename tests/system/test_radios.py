"""`tapmesh board setup` on Linux's real 802.11 stack, with simulated radios (mac80211_hwsim) under QEMU.

One board is installed and set up for real, with three radios: for the venue's Wi-Fi, the mesh and the couriers. The
other radios are in network namespaces of the same kernel: two more bars, a phone and the venue's router. Those bars use
the mesh configuration that setup wrote. Their readers run outside the machine, which is too slow for three.
"""

import json
import shutil
import time

import pytest

from tests.support.deadline import DEADLINE_S
from tests.support.machines import nspawn, qemu
from tests.support.machines.archive import build_archive
from tests.support.network.lan import INTERFACE
from tests.support.processes.readers import clone, enrol_bar, make_venue, open_all, stop, until_converged

pytestmark = pytest.mark.soak

BLOCK_S_MAX = 20
ADDRESSES = [f"02:00:00:00:{radio:02}:00" for radio in range(7)]
"""The permanent address of each simulated radio."""
BAR_B, BAR_C, PHONE, ROUTER = GUESTS = ("bar-b", "bar-c", "phone", "router")
"""The namespaces of the last four radios."""
SETUP = (
    "tapmesh board setup --nfc none --wifi-country de --mesh-interface wlan1 --wifi-interface wlan2"
    " --mesh-radio --mesh-password 'the \"mesh\" #secret' --access-point --wifi-password 'for couriers'"
)
READER = "tapmesh-reader@device"
MESH = "tapmesh-mesh-radio"
START_MESH = f"""set -e
systemctl start --no-block {MESH}
for bar in {BAR_B} {BAR_C}; do
    systemd-run ip netns exec $bar wpa_supplicant -D nl80211 -i radio -c /etc/tapmesh/mesh-radio.conf
done
for show in 'ip link show mesh0' 'ip -n {BAR_B} link show radio' 'ip -n {BAR_C} link show radio'; do
    until [[ $($show) = *'state UP'* ]]; do sleep 0.1; done
done
"""
VENUE_WIFI = """set -e
printf '%s\\n' interface=radio ssid=Venue channel=6 wpa=2 rsn_pairwise=CCMP 'wpa_passphrase={}' > /run/venue.conf
systemctl stop venue 2>/dev/null || true
systemd-run --collect --unit=venue ip netns exec router hostapd /run/venue.conf
"""
JOIN_COURIERS = """set -e
wpa_passphrase Bars 'for couriers' > /run/phone.conf
systemd-run --collect --unit=phone ip netns exec phone wpa_supplicant -i radio -c /run/phone.conf
"""
LOAD_PAGE = """set -e
ip -n phone address flush dev radio
lease=$(ip netns exec phone udhcpc -i radio -f -q -n -s /bin/true 2>&1 | grep -oP 'lease of \\K[0-9.]+')
ip -n phone address add $lease/24 dev radio
ip netns exec phone curl --silent --show-error --fail --max-time 30 http://192.168.84.1/
"""


def spend_twice(place, programs, directory):
    """Return three bars without any network. The first and the last have each taken a copy of one wristband."""
    venue = make_venue(directory / "venue", "Riverside")
    bars = [enrol_bar(venue, place.host(name, "hall"), directory, programs) for name in ("device", BAR_B, BAR_C)]
    first, _, last = bars
    open_all(bars)
    first.present(first.own_wristband)
    first.pay("topup 20.00")
    until_converged(bars)
    last.present(clone(first.own_wristband, directory / "copy"))
    for bar in bars:
        place.plug(bar.host, bar.name)
        bar.host.lose_address()
        bar.host.lose_ipv6()
    first.pay("sale 3.00")
    last.pay("sale 4.00")
    stop(bars)
    return bars


def install(machine, archive, device):
    machine.insert_stick(archive)
    machine.run("sudo sh /media/usb/tapmesh-*/install")
    shutil.copytree(device, machine.path("/var/lib/tapmesh/device"))
    machine.path("/etc/tapmesh").mkdir(exist_ok=True)
    machine.path("/etc/tapmesh/device.toml").write_text("json = true\n")
    machine.path("/etc/modules-load.d/radios.conf").write_text("mac80211_hwsim\n")
    (drop_ins := machine.path("/etc/systemd/system/systemd-modules-load.service.d")).mkdir()
    (drop_ins / "slow.conf").write_text("[Service]\nTimeoutSec=infinity\n")  # Without KVM, it can take minutes.


def hand_out_radios(board):
    """Move the last four radios into their namespaces. Bar C is out of the board's range, and bar B hears both."""
    for guest, address, group in zip(GUESTS, ADDRESSES[3:], (3, 2, 1, 1), strict=True):
        board.until(f"grep -l {address} /sys/class/net/wlan*/phy80211/macaddress")
        board.run(f"""set -e
            radio=$(grep -l {address} /sys/class/net/wlan*/phy80211/macaddress | cut -d/ -f5)
            phy=$(cat /sys/class/net/$radio/phy80211/name)
            echo {group} > /sys/kernel/debug/ieee80211/$phy/hwsim/group
            nmcli device set $radio managed no
            [ -e /run/netns/{guest} ] || ip netns add {guest}
            iw phy $phy set netns name {guest}
            ip -n {guest} link set lo up
            ip -n {guest} link set $radio name radio address {address}
        """)


def connect_to_radio(board, bar, card):
    """Pass all frames between a bar outside the machine and its radio. The bar takes the radio's address."""
    bar.host.namespace.ip(f"link set {INTERFACE} address {ADDRESSES[3 + GUESTS.index(bar.name)]}")
    board.run(f"""set -e
        ip link set $(grep -l {card} /sys/class/net/*/address | cut -d/ -f5) down netns {bar.name} name cable
        ip netns exec {bar.name} sh -ec '
            sysctl --write net.ipv6.conf.all.disable_ipv6=1
            ip link set cable promisc on up
            for link in cable radio; do tc qdisc add dev $link ingress; done
            tc filter add dev cable ingress matchall action mirred egress redirect dev radio
            tc filter add dev radio ingress matchall action mirred egress redirect dev cable'
    """)


def block_clone(board, bars):
    """Start the three mesh radios. Return the seconds from their coming up until all readers block the wristband."""
    open_all(bars)
    board.run(f"systemctl stop {MESH}")
    assert "conflict" not in board.run(f"journalctl --unit={READER}").stdout
    board.run(START_MESH)
    started = time.monotonic()
    for bar in bars:
        bar.host.namespace.ip(f"address add fe80::{bar.host.number}/64 dev {INTERFACE}")
    conflicts = [bar.running.first("conflict") for bar in bars]
    follow = f"timeout {DEADLINE_S} journalctl --follow --lines=all --output=cat --unit={READER}"
    conflicts.append(json.loads(board.run(f"grep -m1 '\"conflict\"' <(exec {follow}) && kill $!").stdout))
    assert [{tap["reader"] for tap in conflict["taps"]} for conflict in conflicts] == [{"device", BAR_C}] * 3
    return time.monotonic() - started


def assert_radios_are_in_their_roles(board):
    for name, address, mode in (("mesh0", ADDRESSES[1], "mesh point"), ("couriers0", ADDRESSES[2], "AP")):
        info = board.until(f"iw dev {name} info | grep --before-context=9 channel")
        assert f"addr {address}" in info and f"type {mode}" in info
    board.until("ip -6 address show dev mesh0 -tentative | grep fe80::")
    assert "country DE" in board.run("iw reg get").stdout


def assert_phone_loads_page(board):
    assert "<title>" in board.until(LOAD_PAGE)


def until_on_venue_wifi(board):
    """The router has no DHCP server."""
    board.until(f"ip netns exec {ROUTER} iw dev radio station dump | grep 'authorized:.*yes'")
    radio = board.until("ip -6 -oneline address show -tentative scope link | grep -o 'wlan[0-9]*'").strip()
    assert "off" in board.run(f"iw dev {radio} get power_save").stdout


def check_doctor(board):
    command = "sudo -u tapmesh tapmesh doctor --json --no-network --dir /var/lib/tapmesh/device"
    return {check["name"]: check for check in json.loads(board.run(command, check=False).stdout)["checks"]}


def test_boards_sync_and_serve_couriers_without_a_router(tmp_path, stack, require_system):
    lacking = qemu.unavailable_reason()
    require_system(not lacking, lacking)
    (machine,) = stack.enter_context(nspawn.machines(tmp_path, "board", root=qemu.bootable_root()))
    own, *bars = spend_twice(machine.network, stack, tmp_path)
    install(machine, build_archive(tmp_path / "archive"), own.directory)
    board = stack.enter_context(qemu.virtual_machine(machine, f"mac80211_hwsim.radios={len(ADDRESSES)}"))
    cards = [board.add_network_card(bar.name) for bar in bars]
    board.boot()
    board.until("nmcli device status | grep wlan6")
    hand_out_radios(board)
    for bar, card in zip(bars, cards, strict=True):
        connect_to_radio(board, bar, card)
    board.run(VENUE_WIFI.format("venue secret"))
    board.run(  # Bound to its interface, as by Raspberry Pi Imager.
        "nmcli connection add type wifi ifname wlan0 con-name Venue ssid Venue"
        " wifi-sec.key-mgmt wpa-psk wifi-sec.psk 'venue secret'"
    )
    board.until("nmcli --wait 20 connection up Venue; grep -x up /sys/class/net/wlan0/operstate")

    output = board.run(SETUP).stdout
    assert output.splitlines()[-1].startswith("READY"), output
    assert_radios_are_in_their_roles(board)

    block_s = block_clone(board, bars)
    print(f"All readers blocked the clone {block_s:.1f} s after the radios came up.")  # noqa: T201
    assert block_s < BLOCK_S_MAX
    checks = check_doctor(board)
    assert (checks["links"]["outcome"], checks["mesh radio"]["found"]) == ("good", "linked to 1 board")
    stop(bars)

    board.run(JOIN_COURIERS)
    assert_phone_loads_page(board)
    board.run("systemctl kill --signal=KILL hostapd@couriers0")
    board.until("systemctl show --value --property=NRestarts hostapd@couriers0 | grep -x 1")
    assert_phone_loads_page(board)

    # The router comes back with another password, and then with the right one.
    board.run(VENUE_WIFI.format("factory default"))
    board.until("journalctl --unit=NetworkManager | grep \"failed (reason 'no-secrets'\"")
    board.run(VENUE_WIFI.format("venue secret"))
    until_on_venue_wifi(board)

    # All adapters are replugged, and the kernel numbers them differently.
    board.run("systemctl stop phone venue; modprobe --remove mac80211_hwsim; ip link add wlan0 type dummy")
    assert check_doctor(board)["mesh radio"]["outcome"] == "bad"
    board.run("modprobe mac80211_hwsim")
    assert_radios_are_in_their_roles(board)
    hand_out_radios(board)
    board.run(VENUE_WIFI.format("venue secret"))
    until_on_venue_wifi(board)

    board.run("sync")
    board.cut_power()
    board.boot()
    assert_radios_are_in_their_roles(board)
    hand_out_radios(board)
    board.run(JOIN_COURIERS)
    assert_phone_loads_page(board)

    board.run("tapmesh board setup --no-mesh-radio --no-access-point")
    board.until("[ $(nmcli --get-values DEVICE,STATE device | grep -c '^wlan.:disconnected') = 3 ]")
