"""`tapmesh doctor`: READY, or what is missing and what to do, on real devices."""

import json
import shutil
import socket
from collections.abc import Callable
from contextlib import ExitStack
from importlib.metadata import version
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path
from tempfile import TemporaryDirectory
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from mesh.core.kinds import Role
from mesh.payments.doctor import network
from mesh.payments.doctor.checks import ExaminedDevice, Severity
from mesh.payments.doctor.device import BEHIND_S_MAX, check_clock, check_disk, measure_fsync
from mesh.payments.doctor.network import NetworkSurvey
from mesh.payments.running.device import open_device
from mesh.payments.service.program import RELEASE_YEAR
from mesh.shell.net.interfaces import OwnAddress
from tests.support.devices.joining import LOOPBACK, make_event, open_for_joining
from tests.support.network.proxy import environment
from tests.support.processes.commands import DOCTOR
from tests.support.processes.nodes import Enrolled, aborts, own_venue
from tests.support.processes.programs import free_udp_port, run

__all__ = ["environment"]


@pytest.fixture
def bar(tmp_path: Path) -> Path:
    """A reader that joined by its code, and never ran."""

    async def join() -> None:
        async with open_for_joining(await make_event(tmp_path / "event")) as office:
            (code,) = office.invite("Bar A")
            await office.join(code, tmp_path / "bar-a")

    trio.run(join)
    settings = tmp_path / "bar-a" / "device.toml"
    settings.write_text(f'zone = "north"\ninterface = "{LOOPBACK}"\n', encoding="utf-8")
    return tmp_path / "bar-a"


def _doctor(directory: Path, *options: str) -> tuple[int, dict[str, dict[str, Any]], bool]:
    """Return the exit code, the checks by name and the readiness verdict."""
    done = run(DOCTOR, "--dir", directory, "--json", *options)
    assert done.stderr == "", done.stderr
    report = json.loads(done.stdout)
    return done.returncode, {check["name"]: check for check in report["checks"]}, report["ready"]


def _emulated() -> tuple[str, str]:
    return "--device", f"udp:{LOOPBACK}:{free_udp_port()}"


@pytest.mark.parametrize(("fsync_ms", "severity"), [(10, Severity.GOOD), (40, Severity.REMARK), (80, Severity.BAD)])
def test_disk_is_judged_by_its_median_fsync(fsync_ms, severity, tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.payments.doctor.device.measure_fsync", lambda directory: [1, fsync_ms, 500])
    assert check_disk(SimpleNamespace(directory=tmp_path))[-1].severity is severity


@pytest.mark.full
def test_reader_that_joined_is_ready_before_it_ever_ran(bar: Path, stack: ExitStack) -> None:
    on_disk = stack.enter_context(TemporaryDirectory(dir="/var/tmp"))  # In memory, an fsync rounds to 0 ms.
    bar = shutil.copytree(bar, Path(on_disk, bar.name))
    code, checks, ready = _doctor(bar, *_emulated())
    assert (code, ready) == (0, True), checks
    assert checks["identity"]["facts"]["roles"] == ["reader"]
    assert checks["venue"]["facts"]["devices_known"] == 2
    assert checks["disk"]["facts"]["fsync_ms_median"] > 0
    assert checks["multicast"]["facts"]["hears_itself"]
    assert checks["versions"]["facts"]["versions"]["tapmesh"] == version("tapmesh")
    assert {"trio", "apsw", "zeroconf", "segno"} <= set(checks["versions"]["facts"]["versions"])
    text = run(DOCTOR, "--dir", bar, *_emulated()).stdout
    assert text.splitlines()[-1] == "READY"


@pytest.mark.full
def test_doctor_leaves_the_device_as_it_was(bar: Path) -> None:
    before = {path.name: path.read_bytes() for path in bar.iterdir()}
    _doctor(bar, *_emulated())
    after = {path.name: path.read_bytes() for path in bar.iterdir() if not path.name.endswith(("-shm", "-wal"))}
    assert after == before


@pytest.mark.full
def test_doctor_works_beside_the_program_that_runs_and_finds_its_neighbour(tmp_path: Path) -> None:
    venue = own_venue()
    one, other = Enrolled(venue, tmp_path, "one", Role.GATEWAY), Enrolled(venue, tmp_path, "other", Role.GATEWAY)
    for device in (one, other):
        (device.directory / "device.toml").write_text(f'interface = "{LOOPBACK}"\n', encoding="utf-8")
    other.append(*aborts(3))
    with ExitStack() as stack:
        neighbour = stack.enter_context(other.node())
        port = neighbour.until("ready")["port"]
        # Only one of them finds the other: two that dial each other at once have two links for a moment.
        running = stack.enter_context(one.node("--no-mdns", "--peer", f"{LOOPBACK}:{port}"))
        running.until("in_step")
        code, checks, ready = _doctor(one.directory)
        assert (code, ready) == (0, True), checks
        assert checks["running"]["facts"]["process"] == str(running.process.pid)
        assert f"{LOOPBACK}:{port}" in checks["peers"]["facts"]["reached"]
        assert checks["peers seen"]["facts"]["names"] == ["other"]
        assert not [line for line in running.seen if line["event"] == "parted"]


@pytest.mark.parametrize(
    ("variable", "case"),
    [
        ("HTTPS_PROXY", ("ana:hunter2@proxy.example:3128", "", "good", "/taps through the proxy http://proxy.example")),
        ("ALL_PROXY", ("socks5://ana:hunter2@proxy.example", "", "bad", "is not supported")),
        ("HTTP_PROXY", ("proxy.example:3128", "#token_file=$UNSET/token", "remark", "HTTP_PROXY does not apply")),
        ("NO_PROXY", ("*", "#token_file=absent", "bad", "absent: No such file")),
    ],
)
@pytest.mark.full
def test_proxy_and_credential_files_are_checked(bar, environment, variable, case):
    value, options, outcome, message = case
    upstreams = f"https://127.0.0.1:7443 json+https://shop.example/taps{options}"
    environment(**{variable: value}, TAPMESH_UPSTREAM=upstreams)
    _, checks, _ = _doctor(bar, "--no-network", *_emulated())
    assert checks["upstream"]["outcome"] == outcome
    assert message in checks["upstream"]["found"] and "hunter2" not in json.dumps(checks)


def test_missing_directory_explains_how_to_join(tmp_path: Path) -> None:
    code, checks, ready = _doctor(tmp_path / "nowhere")
    assert (code, ready) == (2, False)
    assert "tapmesh join CODE" in checks["identity"]["todo"]


def test_device_that_waits_for_its_certificate_says_so(bar: Path) -> None:
    (bar / "device.pem").unlink()
    code, checks, _ = _doctor(bar, "--no-network")
    assert code == 2
    assert "no certificate yet" in checks["identity"]["found"]


@pytest.mark.parametrize(
    ("harm", "check", "message"),
    [
        (lambda bar: (bar / "log.key").chmod(0o644), "identity", "chmod 600"),
        (lambda bar: shutil.copy(bar / "link.key", bar / "log.key"), "identity", "do not match its certificate"),
        (lambda bar: (bar / "root.pem").write_text("rubbish"), "identity", "is not a valid certificate"),
        (lambda bar: bar.chmod(0o777), "permissions", "chmod 700"),
        (lambda bar: (bar / "device.toml").write_text('zoen = "north"'), "settings", "did you mean 'zone'?"),
        (lambda bar: (bar / "device.toml").write_text('zone = "nroth"'), "settings", "not in the venue configuration"),
        (lambda bar: (bar / "device.toml").write_text('upstream = "shop.example"'), "upstream", "json+https://"),
        (lambda bar: [(bar / name).unlink() for name in ("device.toml", "replica.db")], "settings", "no zone is"),
        (lambda bar: (bar / "replica.db").unlink(), "venue", "no venue configuration"),
    ],
)
@pytest.mark.full
def test_each_fault_is_reported_with_its_remedy(
    bar: Path, harm: Callable[[Path], object], check: str, message: str
) -> None:
    harm(bar)
    code, checks, ready = _doctor(bar, "--no-network", *_emulated())
    assert (code, ready) == (2, False)
    assert checks[check]["outcome"] == "bad"
    assert message in f"{checks[check]['found']} {checks[check]['todo']}"


@pytest.mark.full
def test_damaged_store_exits_with_the_storage_error_code(bar: Path) -> None:
    (bar / "replica.db").write_bytes(b"this is no database" * 1000)
    code, checks, ready = _doctor(bar, "--no-network", *_emulated())
    assert (code, ready) == (4, False)
    assert "set-aside" in checks["replica.db"]["found"]


@pytest.mark.full
def test_device_whose_own_sales_are_gone_must_not_sell(bar: Path) -> None:
    async def first_start() -> None:
        async with open_device(bar):
            pass

    trio.run(first_start)
    assert _doctor(bar, "--no-network", *_emulated())[0] == 0
    (bar / "own.db").unlink()
    code, checks, _ = _doctor(bar, "--no-network", *_emulated())
    assert code == 4
    assert "own.db is missing" in checks["own.db"]["found"]


@pytest.mark.full
def test_reader_without_its_nfc_device_is_not_ready(bar: Path) -> None:
    code, checks, _ = _doctor(bar, "--no-network", "--device", "tty:nothing:pn532")
    assert code == 2
    assert "no NFC reader" in checks["nfc"]["found"]


@pytest.mark.full
def test_unreachable_peer_suggests_client_isolation(
    bar: Path,
) -> None:
    with socket.socket() as taken:
        taken.bind((LOOPBACK, 0))  # bound and not listening: whoever connects is refused
        address = f"{LOOPBACK}:{taken.getsockname()[1]}"
        settings = f'zone = "north"\ninterface = "{LOOPBACK}"\npeer = ["{address}"]\n'
        (bar / "device.toml").write_text(settings, encoding="utf-8")
        code, checks, _ = _doctor(bar, *_emulated())
    assert code == 2
    assert checks["peers"]["facts"]["unreached"] == [address]
    assert "client isolation" in checks["peers"]["todo"]
    assert "--peer ADDRESS:PORT" in checks["peers"]["todo"]


@pytest.mark.full
def test_device_without_peers_is_ready_with_a_remark(bar: Path) -> None:
    code, checks, _ = _doctor(bar, *_emulated())
    assert code == 0
    assert checks["peers"]["outcome"] == "remark"
    assert "client isolation" in checks["peers"]["todo"]


@pytest.mark.full
def test_interface_that_is_not_there_is_named(bar: Path) -> None:
    (bar / "device.toml").write_text('zone = "north"\ninterface = "203.0.113.77"\n', encoding="utf-8")
    code, checks, _ = _doctor(bar, *_emulated())
    assert code == 2
    assert "203.0.113.77" in checks["network"]["found"]


def test_machine_without_a_usable_address_is_told_so(bar: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (bar / "device.toml").write_text('zone = "north"\n', encoding="utf-8")
    monkeypatch.setattr(network, "survey_network", lambda *around: NetworkSurvey(True, (), {}))
    for address, outcome, message in (
        (OwnAddress(1, IPv4Address("127.0.0.1"), 8), Severity.BAD, "no network available for discovery"),
        (OwnAddress(2, IPv6Address("fe80::1%2"), 64), Severity.REMARK, "no IPv4 address"),
    ):
        monkeypatch.setattr(network, "own_addresses", lambda wanted, address=address: (address,))
        found = network.check_network(ExaminedDevice(bar, None, 0.0))[0]
        assert (found.severity, message in found.found) == (outcome, True)


@pytest.mark.proves("S1.19")
def test_wrong_clock_is_only_a_remark(tmp_path: Path) -> None:
    venue = own_venue()
    bar, other = Enrolled(venue, tmp_path, "bar", Role.READER), Enrolled(venue, tmp_path, "other", Role.READER)
    other.append(*aborts(1))
    with bar.node() as a, other.node():
        a.until("in_step")
    examined = ExaminedDevice(bar.directory, None, 0.0)
    (check,) = check_clock(examined)
    assert (check.severity, "1970" in check.found) == (Severity.REMARK, True)
    assert RELEASE_YEAR > 1970
    stored = examined.stored
    assert not isinstance(stored, Exception)
    assert stored.newest is not None
    newest_s = stored.newest.time_ms / 1000
    (good,) = check_clock(ExaminedDevice(bar.directory, None, newest_s))
    (behind,) = check_clock(ExaminedDevice(bar.directory, None, newest_s - 10 * BEHIND_S_MAX))
    assert (good.severity, behind.severity) == (Severity.GOOD, Severity.REMARK)
    assert "'other'" in behind.found


def test_measuring_the_disk_leaves_nothing_behind(tmp_path: Path) -> None:
    assert all(milliseconds > 0 for milliseconds in measure_fsync(tmp_path))
    assert list(tmp_path.iterdir()) == []
