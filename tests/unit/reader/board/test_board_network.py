"""A board's links, access point and mesh radio, with a model of its programs. The system tests use the real ones."""

import shutil

import pytest

from reader.board import access_point, links, mesh_radio, tethering
from reader.board.doctor import check_links
from tests.support.hardware.board import READER, FakeBoard, PowerCut, running_office
from tests.support.paths import TREE

WIFI = ("--access-point", "--wifi-password", "long secret", "--wifi-country", "de")
MESH = ("--mesh-radio", "--mesh-password", 'a "quoted" #secret', "--wifi-country", "de")
HOSTAPD, DHCP = "hostapd@couriers0.service", "tapmesh-access-point.service"
PRIORITY = "connection.autoconnect-priority"
MESH_FILE = "/etc/tapmesh/mesh-radio.conf"


@pytest.fixture(scope="module")
def device(tmp_path_factory):
    board = FakeBoard(tmp_path_factory.mktemp("enrolled"))
    with running_office(tmp_path_factory.mktemp("office") / "event") as office:
        board.tapmesh("setup", *office.invite("Bar"), "--at", office.at, "--nfc", "none")
    return board.device


@pytest.fixture
def board(tmp_path, device):
    """An enrolled board with a cable and a radio that has no mesh mode, like a Raspberry Pi."""
    board = FakeBoard(tmp_path)
    board.programs = {*access_point.PACKAGES.values(), *mesh_radio.PACKAGES.values()}
    board.programs |= {"nmcli", "NetworkManager", "hostnamectl"}
    board.outputs["nmcli --get-values RUNNING general"] = "running\n"
    board.write("/usr/share/zoneinfo/iso3166.tab", "#code\tname\nDE\tGermany\nGB\tBritain (UK)\n")
    board.add_interface("eth0", is_up=True)
    board.add_interface("wlan0", is_up=False, is_radio=True)
    shutil.copytree(device, board.device)
    return board


@pytest.fixture
def bar(board):
    board.tapmesh("setup", "--nfc", "none")
    return board


def add_adapter(board, name="wlan1"):
    board.add_interface(name, is_up=False, is_radio=True, has_mesh_mode=True)


def diagnose(board, other_settings=""):
    board.outputs["NetworkManager --print-config"] = f"[main]\n{other_settings}{board.read(links.FILE)}"
    return [(check.severity.value, check.found, check.todo) for check in check_links(board)]


# -- NetworkManager ----------------------------------------------------------------------------------------------------


def test_board_gets_the_settings_once_and_can_decline_them(board):
    assert "keeps links up without a DHCP server" in board.tapmesh("setup", "--nfc", "none")
    assert links.RETRY_TIMER in board.running and "iw dev wlan0 set power_save off" in board.commands
    assert [severity for severity, _, _ in diagnose(board)] == ["ok"]
    assert "NetworkManager" not in board.tapmesh("setup")
    board.tapmesh("setup", "--network-settings", "none")
    for command in ("setup", "repair", "retire"):
        board.tapmesh(command)
        assert "=" not in board.read(links.FILE) and links.RETRY_TIMER not in board.enabled
    assert "loses every address" in diagnose(board)[0][1]


def test_tethering_is_added_once_and_by_an_upgrade_and_goes_with_the_boards_settings(bar):
    bar.tapmesh("setup")
    assert bar.commands.count(f"nmcli connection load {tethering.FILE}") == 1
    bar.path(tethering.FILE).unlink()
    bar.tapmesh("repair")
    assert bar.path(tethering.FILE).stat().st_mode & 0o777 == 0o600, (
        "NetworkManager ignores a file that others can read"
    )
    bar.tapmesh("setup", "--network-settings", "laptop")
    assert not bar.path(tethering.FILE).exists()


def wired(name, **settings):
    defaults = {"connection.type": "802-3-ethernet", "connection.autoconnect": "yes", PRIORITY: "0"}
    return {"connection.id": name, **defaults, **settings}


def priority_changes(board):
    return [(line.split()[3], line.split()[-1]) for line in board.commands if PRIORITY in line and "modify" in line]


def test_upgrade_puts_only_unbound_connections_behind_tethering_and_declining_restores_them(bar):
    bar.connections = {
        "any": wired("netplan-eth0"),
        "glob": wired("netplan-all", **{"match.interface-name": "e*"}),
        "name": wired("Adapter", **{"connection.interface-name": "eth1"}),
        "mac": wired("Dock", **{"802-3-ethernet.mac-address": "02:00:00:00:00:01"}),
        "chosen": wired("Static", **{PRIORITY: "10"}),
        "manual": wired("Spare", **{"connection.autoconnect": "no"}),
        "wifi": wired("Venue", **{"connection.type": "802-11-wireless"}),
    }
    bar.tapmesh("repair")
    assert priority_changes(bar) == [("any", "-2"), ("glob", "-2")]
    for uuid in ("any", "glob"):
        bar.connections[uuid][PRIORITY] = "-2"
    ((_, found, todo),) = diagnose(bar)
    assert found == "the connection Static (chosen) would take a tethered phone"
    assert todo == f"run 'sudo nmcli connection modify chosen {PRIORITY} -2'"
    bar.tapmesh("setup", "--network-settings", "none")
    assert priority_changes(bar)[2:] == [("any", "0"), ("glob", "0")]


def test_only_links_without_a_lease_are_restarted(board):
    board.outputs["nmcli --get-values DEVICE,TYPE,STATE device status"] = (
        "eth0:ethernet:connected\neth1:ethernet:disconnected\neth2:ethernet:unavailable\n"
        "wlan0:wifi:connecting (getting IP configuration)\nwlan1:wifi:disconnected\n"
    )
    board.tapmesh("setup", "--nfc", "none")
    board.tapmesh("setup")
    assert [line.split()[-1] for line in board.commands if "device connect" in line] == ["eth1", "wlan0"]


def test_laptop_keeps_its_wifi_settings_and_gets_the_others_back(board):
    board.outputs["hostnamectl chassis"] = "laptop\n"
    assert "retire' undoes this" in board.tapmesh("setup", "--nfc", "none")
    assert "dhcp-timeout" in board.read(links.FILE) and "powersave" not in board.read(links.FILE)
    assert links.RETRY_TIMER not in board.enabled and not [line for line in board.commands if "power_save" in line]
    assert [severity for severity, _, _ in diagnose(board)] == ["ok"]
    board.tapmesh("retire")
    board.tapmesh("repair")
    assert not board.path(links.FILE).exists()


def test_laptop_with_a_boards_settings_gets_its_own_back_too(board):
    board.outputs["hostnamectl chassis"] = "laptop\n"
    add_adapter(board)
    board.tapmesh("setup", "--nfc", "none", "--network-settings", "board", *MESH)
    assert links.RETRY_TIMER in board.enabled
    board.tapmesh("retire")
    assert not board.path(links.FILE).exists() and not board.enabled and "wlan1" in board.interfaces()
    assert not board.path(tethering.FILE).exists()


def test_doctor_names_what_overrides_the_settings(bar):
    assert diagnose(bar, "[connection]\nwifi.powersave=3\n")[0][0] == "ok"  # Printed first, but searched last.
    ((_, found, todo),) = diagnose(bar, "[connection-mine]\nmatch-device=type:wifi\nwifi.powersave=3\n")
    assert "power saving" in found and "remove wifi.powersave" in todo
    assert diagnose(bar, "[connection-mine]\nmatch-device=type:ethernet\nstop-match=yes\n")[0][0] == "note"
    own = {"ipv4.dhcp-timeout": "30", "ipv6.ra-timeout": "0", "ipv6.method": "disabled"}
    bar.connections = {"u1": {"connection.id": "Bar: A", "connection.type": "802-3-ethernet", **own}}
    ((_, found, todo),) = diagnose(bar)
    assert "Bar: A (u1) can drop out because of its ipv4.dhcp-timeout, ipv6.method" in found
    assert "'sudo nmcli connection modify u1 ipv4.dhcp-timeout 0 ipv6.method auto'" in todo


def test_doctor_does_not_guess_at_settings_that_it_cannot_read(bar):
    assert [check.found for check in check_links(bar)] == ["this user cannot read all of NetworkManager's settings"]


def test_retired_board_gives_its_network_back_without_a_code(bar):
    add_adapter(bar)
    bar.tapmesh("setup", *WIFI, *MESH)
    bar.tapmesh("retire")
    undo = ("--network-settings", "none", "--no-access-point", "--no-mesh-radio")
    assert "only its network options were applied" in bar.tapmesh("setup", *undo, code=2)
    assert not bar.enabled and bar.interfaces() == {"eth0", "wlan0", "wlan1"} and "phones" not in bar.settings
    assert "=" not in "".join(path.read_text() for path in bar.path("/etc/NetworkManager/conf.d").iterdir())


# -- The access point --------------------------------------------------------------------------------------------------


def test_access_point_keeps_earlier_options_and_the_owners_lines(bar):
    bar.tapmesh("setup", *WIFI, "--wifi-name", "Café & Bar")
    conf = "/etc/hostapd/couriers0.conf"
    bar.write(conf, bar.read(conf) + "# Mine\nbeacon_int=200\n")
    bar.tapmesh("setup", "--wifi-channel", "6")
    bar.tapmesh("setup")
    wanted = {"ssid=Café & Bar", "wpa_passphrase=long secret", "country_code=DE", "channel=6", "# Mine"}
    assert wanted <= set(bar.read(conf).splitlines()) and "Café &amp; Bar" in bar.read(access_point.POSTER)
    assert not (bar.path(conf).stat().st_mode | bar.path(access_point.POSTER).stat().st_mode) & 0o077
    assert (bar.starts[HOSTAPD], bar.starts[READER]) == (2, 2)
    assert bar.settings["phones"] == "192.168.84.1:80"
    bar.tapmesh("setup", "--no-access-point")
    assert not {HOSTAPD, DHCP} & bar.enabled and "phones" not in bar.settings
    assert "nmcli device set wlan0 managed yes" in bar.commands


def test_access_point_does_not_take_the_only_link_unasked(bar):
    bar.add_interface("eth0", is_up=False)
    bar.add_interface("wlan0", is_up=True, is_radio=True)
    before = bar.files()
    assert "only network link" in bar.tapmesh("setup", *WIFI, code=2)
    assert "8 to 63" in bar.tapmesh("setup", *WIFI, "--wifi-password", "secret\nssid=x", code=2)
    assert bar.files() == before
    bar.add_interface("wlx1", is_up=False, is_radio=True)
    assert "needs --wifi-password" in bar.tapmesh("setup", "--access-point", code=2)
    bar.tapmesh("setup", *WIFI)
    assert HOSTAPD in bar.running and bar.interfaces() == {"eth0", "wlan0", "couriers0"}
    assert not [path for path, data in bar.files().items() if b"wlan0" in data]


def test_access_point_keeps_its_radio_and_the_saved_network_takes_the_other(bar):
    add_adapter(bar)
    bar.connections = {
        "u1": {"connection.id": "Venue", "connection.type": "802-11-wireless", "connection.interface-name": "wlan1"}
    }
    assert "'Venue' now uses any free adapter" in bar.tapmesh("setup", *WIFI, "--wifi-interface", "wlan0")
    link = bar.read("/etc/systemd/network/10-tapmesh-access-point.link")
    assert {"PermanentMACAddress=02:00:00:00:00:00", "Name=couriers0"} <= set(link.splitlines())
    bar.tapmesh("setup", *WIFI, "--wifi-interface", "wlan0")
    assert bar.starts[HOSTAPD] == 1
    assert "already uses couriers0" in bar.tapmesh("setup", "--wifi-interface", "wlan1", code=2)


def set_up_as_released(bar):
    """Leave the access point's files and units as 0.2b did."""
    bar.write("/etc/tapmesh/board.toml", bar.read("/etc/tapmesh/board.toml") + 'phones = "192.168.84.1:80"\n')
    bar.write("/etc/tapmesh/dnsmasq.conf", (TREE / "deploy/access-point/dnsmasq.conf").read_text() + "# Mine\n")
    bar.write("/etc/hostapd/wlan0.conf", "ssid=Old\nwpa_passphrase=old secret\ninterface=wlan0\nieee80211w=1\n# Mine\n")
    bar.write(f"/etc/systemd/system/{DHCP}", "[Unit]\nBindsTo=hostapd@wlan0.service\n")
    bar.add_interface("wlan0", is_up=True, is_radio=True)
    bar.remove(links.FILE)
    for unit in ("hostapd@wlan0.service", DHCP):
        bar.start(unit)


@pytest.mark.parametrize("cut_before", [None, "systemctl disable hostapd@wlan0.service", "ip link set dev wlan0 down"])
def test_upgrade_repairs_the_access_point_and_leaves_the_reader_running(bar, cut_before):
    def interrupt(command):
        if " ".join(command) == cut_before:
            bar.before = lambda command: None
            raise PowerCut

    set_up_as_released(bar)
    if cut_before:
        bar.before = interrupt
        with pytest.raises(PowerCut):
            bar.tapmesh("repair")
    bar.tapmesh("repair")
    assert (
        bar.read("/etc/hostapd/couriers0.conf") == "ssid=Old\nwpa_passphrase=old secret\ninterface=couriers0\n# Mine\n"
    )
    assert f"PartOf={HOSTAPD}" in bar.read(f"/etc/systemd/system/{DHCP}") and "dhcp-timeout" in bar.read(links.FILE)
    assert {"interface=couriers0", "# Mine"} <= set(bar.read("/etc/tapmesh/dnsmasq.conf").splitlines())
    assert {HOSTAPD, DHCP} <= bar.running and "hostapd@wlan0.service" not in bar.enabled | bar.running
    assert bar.interfaces() == {"eth0", "couriers0"} and bar.starts[READER] == 1
    assert bar.tapmesh("repair") == ""


def test_upgrade_repairs_the_files_of_an_unplugged_access_point(bar):
    set_up_as_released(bar)
    bar.remove_interface("wlan0")
    bar.tapmesh("repair")
    assert "ieee80211w" not in bar.read("/etc/hostapd/wlan0.conf") and "ssid=Old" in bar.read("/etc/hostapd/wlan0.conf")
    assert "PartOf=hostapd@wlan0.service" in bar.read(f"/etc/systemd/system/{DHCP}")
    assert diagnose(bar)[-1][:2] == ("note", "its Wi-Fi adapter is missing")


# -- The mesh ----------------------------------------------------------------------------------------------------------


def test_mesh_takes_the_capable_radio_and_shares_the_country(bar):
    add_adapter(bar)
    bar.tapmesh("setup", *WIFI, *MESH, "--mesh-channel", "1")
    assert bar.read("/sys/class/net/mesh0/phy80211/name") == "phy1\n" and {HOSTAPD, mesh_radio.UNIT} <= bar.running
    bar.tapmesh("setup", "--wifi-country", "uk")
    bar.tapmesh("setup")
    wanted = {"country=GB", "frequency=2412", "key_mgmt=SAE", f"sae_password={MESH[2].encode().hex()}"}
    assert wanted <= set(bar.read(MESH_FILE).split()) and "country_code=GB" in bar.read("/etc/hostapd/couriers0.conf")
    assert bar.starts[mesh_radio.UNIT] == 2 and not bar.path(MESH_FILE).stat().st_mode & 0o077
    bar.tapmesh("setup", "--no-mesh-radio")
    assert mesh_radio.UNIT not in bar.enabled and bar.interfaces() == {"eth0", "couriers0", "wlan1"}


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ([*MESH, "--mesh-interface", "wlan0"], "wlan0 has no 802.11s mode"),
        ([*MESH, *WIFI, "--wifi-interface", "wlan1"], "wlan0 has no 802.11s mode"),
        ([*MESH, "--mesh-interface", "eth0"], "no free Wi-Fi adapter eth0"),
        ([*MESH, "--mesh-password", "short"], "8 to 63"),
        ([*MESH, "--interface", "127.0.0.1"], "would keep this device off the mesh"),
        ([*MESH, "--wifi-country", "EN"], "no country has the code EN"),
        (MESH[:3], "needs --wifi-country"),
        (MESH[:1], "needs --mesh-password"),
        (MESH[1:], "need --mesh-radio"),
    ],
)
def test_mesh_is_refused_without_a_change(bar, options, message):
    add_adapter(bar)
    before = bar.files()
    assert message in bar.tapmesh("setup", *options, code=2)
    assert bar.files() == before and bar.interfaces() == {"eth0", "wlan0", "wlan1"}


def test_mesh_uses_the_country_that_the_kernel_has(bar):
    add_adapter(bar)
    bar.outputs["iw reg get"] = "global\ncountry FR: DFS-ETSI\n"
    bar.tapmesh("setup", *MESH[:3])
    assert "country=FR" in bar.read(MESH_FILE)


def test_missing_adapter_is_reported_and_replaced_only_on_request(bar):
    add_adapter(bar)
    bar.tapmesh("setup", *MESH)
    bar.remove_interface("mesh0")
    add_adapter(bar, "wlan2")
    assert diagnose(bar)[-1][:2] == ("BAD", "its Wi-Fi adapter is missing")
    assert "adapter of the mesh is missing" in bar.tapmesh("setup", code=2)
    bar.tapmesh("setup", "--mesh-radio")
    assert bar.interfaces() == {"eth0", "wlan0", "mesh0"} and bar.starts[mesh_radio.UNIT] == 2


def test_mesh_stops_with_its_event_and_returns_for_the_next(bar, device):
    add_adapter(bar)
    bar.tapmesh("setup", *MESH)
    bar.tapmesh("retire")
    assert mesh_radio.UNIT not in bar.enabled | bar.running
    shutil.copytree(device, bar.device)
    bar.tapmesh("setup")
    assert mesh_radio.UNIT in bar.enabled & bar.running
