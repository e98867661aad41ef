"""The DHCP, DNS and hostapd configuration in deploy/access-point, run with the real daemons."""

import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from mesh.commands.courier import courier
from mesh.payments.courier.poster import BadAccessPointConfig, render_poster
from mesh.payments.service.program import ACCESS_POINT
from tests.support.deadline import DEADLINE_S
from tests.support.network.lan import INTERFACE, Host, Lan
from tests.support.paths import TREE

FILES = TREE / "deploy" / "access-point"
RESOLVE = """
import json, socket, struct, sys
def ask(name):
    labels = b"".join(bytes([len(part)]) + part.encode() for part in name.split("."))
    question = struct.pack(">6H", 7, 0x100, 1, 0, 0, 0) + labels + b"\\0" + struct.pack(">2H", 1, 1)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.settimeout(10)
        asking.sendto(question, (sys.argv[1], 53))
        answer = asking.recv(512)
    return {"code": answer[3] & 15, "address": socket.inet_ntoa(answer[-4:]) if answer[7] else None}
print(json.dumps({name: ask(name) for name in sys.argv[2:]}))
"""


def request_lease(phone: Host, script: Path) -> dict[str, str]:
    """Request a DHCP lease, and return its options."""
    script.write_text('#!/bin/sh\n[ "$1" = bound ] && printf \'%s|%s|%s\' "$ip" "$router" "$dns"\nexit 0\n')
    script.chmod(0o755)
    asking = [*phone.namespace.inside, "udhcpc", "-i", INTERFACE, "-f", "-q", "-n", "-s", str(script)]
    done = subprocess.run(asking, capture_output=True, text=True, timeout=DEADLINE_S, check=True)
    return dict(zip(("ip", "router", "dns"), done.stdout.split("|"), strict=True))


@pytest.mark.full
def test_phone_gets_an_address_no_router_and_one_name(
    place: Lan, tmp_path: Path, require_program: Callable[[str], str]
) -> None:
    board, phone = place.host("board", "north"), place.host("phone", "north")
    require_program("udhcpc")
    board.namespace.ip(f"address add {ACCESS_POINT[0]}/24 dev {INTERFACE}")
    phone.lose_address()
    command = [*board.namespace.inside, require_program("dnsmasq"), "--keep-in-foreground", "--user=root"]
    command += [f"--conf-file={FILES / 'dnsmasq.conf'}", f"--interface={INTERFACE}"]
    command += [f"--dhcp-leasefile={tmp_path / 'leases'}", "--pid-file=", "--log-facility=-"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as serving:
        assert serving.stderr is not None
        next(line for line in serving.stderr if "DHCP, IP range 192.168.84.20" in line)
        given = request_lease(phone, tmp_path / "given")
        assert given["ip"].startswith("192.168.84.") and not given["router"] and given["dns"] == ACCESS_POINT[0]
        phone.namespace.ip(f"address add {given['ip']}/24 dev {INTERFACE}")
        asking = [*phone.namespace.inside, "python3", "-c", RESOLVE, ACCESS_POINT[0], "carry.internal", "example.com"]
        done = subprocess.run(asking, capture_output=True, text=True, timeout=DEADLINE_S, check=True)
        found: dict[str, Any] = json.loads(done.stdout)
        assert found["carry.internal"] == {"code": 0, "address": ACCESS_POINT[0]}
        assert found["example.com"] == {"code": 3, "address": None}, "no such name, and at once"
        serving.terminate()


def test_hostapd_understands_each_line(tmp_path: Path, require_program: Callable[[str], str]) -> None:
    """Without a radio hostapd fails, but it must not reject any line of the file."""
    done = subprocess.run(
        [require_program("hostapd"), str(FILES / "wlan0.conf")],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=False,
    )
    assert "Line " not in done.stdout + done.stderr
    assert "invalid" not in (done.stdout + done.stderr).lower()


def test_poster_shows_the_escaped_ssid() -> None:
    assert "Bars" in render_poster((FILES / "wlan0.conf").read_text("utf-8"))
    page = render_poster('ssid=Bar; "A" <b>\nwpa_passphrase=a:b\\c,d12\n')
    assert "Bar; &quot;A&quot; &lt;b&gt;" in page and "http://192.168.84.1" in page
    with pytest.raises(BadAccessPointConfig, match=r"no poster was made"):
        render_poster("ssid=Bars\n")


def test_poster_is_translated_by_language_or_file(tmp_path):
    own = tmp_path / "nl.po"
    own.write_text('msgid "Join the Wi-Fi"\nmsgstr "Wifi <kiezen>"\n', "utf-8")
    for number, (texts, expected) in enumerate((("de", "WLAN"), (str(own), "Wifi &lt;kiezen&gt;"))):
        out = tmp_path / f"{number}.html"
        CliRunner().invoke(courier, ["poster", str(FILES / "wlan0.conf"), "--out", str(out), "--texts", texts])
        assert expected in out.read_text("utf-8")
