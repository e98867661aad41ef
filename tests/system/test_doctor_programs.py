"""The verdict of `doctor`, compared with what the real program then does."""

import json
import os
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack, closing, suppress

import apsw
import pytest
import trio
from click.testing import CliRunner

from gateway.fiscal import service
from gateway.fiscal.outbox import open_outbox
from gateway.fiscal.setup import key_path
from gateway.settlement.sqlite_store import SqliteLedger
from mesh.cli import main
from mesh.payments.doctor import device as device_checks
from mesh.payments.doctor.checks import ExaminedDevice
from mesh.payments.doctor.permissions import check_permissions
from mesh.payments.running.device import open_device
from mesh.payments.service.preflight import load_preflight
from mesh.payments.service.settings import SETTING_SPECS
from mesh.shell.identity.keys import load_identity
from reader.program.equipment_check import check_equipment
from reader.register.printer_status import NO_PAPER
from tests.support.hardware.network_printer import NetworkPrinter
from tests.support.hardware.printer import READY, STATUS_REQUEST
from tests.support.night.closing import tapmesh
from tests.support.processes.commands import TAPMESH
from tests.support.processes.programs import Program, free_tcp_ports

BASE = {"zone": "north", "interface": "127.0.0.1", "mdns": False, "device": "none", "listen": "127.0.0.1:0"}
ROLES = {
    "reader": ["reader"],
    "gateway": ["gateway"],
    "courier": ["courier"],
    "settlement": ["settlement"],
    "combined": ["gateway", "settlement"],
    "node": ["manager"],
}
ABSENT = "192.0.2.7"
"""An address that this machine lacks. It is only ever bound."""
SAMPLE = {
    "reader: starts",
    "reader: both use port",
    "reader: not a printer address",
    "gateway: starts",
    "gateway: ('ledger_listen') is in use",
    "courier: needs the network",
    "node: is corrupt",
    "settlement: has version 9",
    "fiscal: API key",
    "dashboard: is empty",
    "guest-page: does not exist",
}
"""Each case starts a process, so the others run only in the soak tests."""


def write(name, text, mode=0o600):
    def change(directory):
        (directory / name).write_text(text)
        (directory / name).chmod(mode)

    return change


def remove(name):
    return lambda directory: (directory / name).unlink()


def sql(name, statement):
    def change(directory):
        with closing(apsw.Connection(str(directory / name))) as db:
            db.execute(statement)

    return change


def fiscal_setup(key):
    def change(directory):
        with open_outbox(directory) as outbox:
            outbox.keep_fact(service.API, "https://127.0.0.1:9")
        write(key_path(directory), key)(directory)

    return change


def case(program, problem, change=None, *, device=None, options=(), **settings):
    """`problem` is a phrase in doctor's diagnosis, or None if the program starts. `device` is another's directory."""
    values = (program, device, options, settings, change, problem)
    name = f"{program}: {problem or 'starts'}"
    return pytest.param(*values, id=name, marks=pytest.mark.full if name in SAMPLE else pytest.mark.soak)


CASES = [
    case("reader", None, screen="{free}", printer="127.0.0.1:9", texts="de", card_terminal="by hand"),
    case("reader", "not enrolled as a reader", device="gateway"),
    case("reader", "did you mean", zoen="north"),
    case("reader", "no zone is configured", zone=None),
    case("reader", "--screen", screen="http"),
    case("reader", "('screen') is in use by process", screen="{busy}"),
    case("reader", "both use port", screen="{free}", metrics="127.0.0.1:{free}"),
    case("reader", "--tablets needs --screen", tablets="127.0.0.1:0"),
    case("reader", "at which tablets reach", screen="0", tablets="0.0.0.0:0"),
    case("reader", "not a valid TLS certificate", write("tablets.pem", "x"), screen="0", tablets="127.0.0.1:0"),
    case("reader", "(the screen key) is empty", write("screen.key", ""), screen="{free}"),
    case("reader", "not a printer address", printer="lp0"),
    case("reader", "--card-terminal", card_terminal="manual"),
    case("reader", "absent.po", texts="absent.po"),
    case("reader", "invalid NFC reader path", device_path="ubs", wait_for_device=True),
    case("reader", "json+https://", upstream="shop.example"),
    case("reader", "own.db is missing or empty", write("own.db", "")),
    case("reader", "schema version 9", sql("own.db", "PRAGMA user_version=9")),
    case("node", "is corrupt", sql("replica.db", "UPDATE run SET entries = x'00'")),
    case("reader", "chmod 600", lambda directory: (directory / "link.key").chmod(0o644)),
    case("gateway", None),
    case("gateway", None, device="combined", ledger_listen="127.0.0.1:0", shop="0"),
    case("gateway", "('ledger_listen') is in use", device="combined", ledger_listen="127.0.0.1:{busy}"),
    case("gateway", "not an address of this machine", device="combined", listen=f"{ABSENT}:0"),
    case("gateway", "no ledger in it", write("settlement.db", ""), device="combined", ledger_listen="127.0.0.1:0"),
    case("gateway", "no zone is configured", device="combined", zone=None),
    case("gateway", "both use port 7443", device="combined", shop="7443"),
    case("gateway", "not as gateway", device="reader"),
    case("gateway", "('listen') is in use", listen="127.0.0.1:{busy}"),
    case("courier", None),
    case("courier", "needs the network", network=False),
    case("node", None, listen=f"{ABSENT}:0"),
    case("node", None, listen="127.0.0.1:{busy}", network=False),
    case("node", None, zone=None, options=("--zone", "south")),
    case("node", "invalid address", listen="127.0.0.1:70000"),
    case("node", "('metrics') is in use", metrics="127.0.0.1:{busy}"),
    case("node", "no zone is configured", remove("replica.db"), zone=None),
    case("node", "printable characters", remove("replica.db"), zone="n" * 200),
    case("settlement", None, shop="0"),
    case("settlement", "not enrolled as settlement", device="courier"),
    case("settlement", "not an address of this machine", listen=f"{ABSENT}:0"),
    case("settlement", "('shop') is in use", shop="{busy}"),
    case("settlement", "at least 32 characters", write("shop-secret", "short"), shop="0"),
    case("settlement", "no ledger in it", write("settlement.db", "")),
    case("settlement", "has version 9", sql("settlement.db", "PRAGMA user_version=9")),
    case("settlement", "must have the form", ledger="mysql://ledger"),
    case("settlement", "was moved", lambda home: (home / "settlement.db").rename(home / "settlement.db.migrated")),
    case("fiscal", "tapmesh fiscal setup", device="settlement"),
    case("fiscal", "--patience", fiscal_setup("key\nsecret\n"), device="settlement", patience="soon"),
    case("fiscal", "API key", fiscal_setup(""), device="settlement"),
    case("dashboard", None, device="gateway", options=("--listen", "127.0.0.1:0")),
    case("dashboard", "is in use", device="gateway", options=("--listen", "127.0.0.1:{busy}")),
    case("dashboard", "is empty", write("dashboard.token", ""), device="gateway", options=("--listen", "127.0.0.1:0")),
    case("guest-page", None, device="page", options=("--ledger", "{home}/settlement")),
    case("guest-page", "does not exist", device="page", options=("--ledger", "{home}/reader")),
    case(
        "guest-page",
        "claims.db",
        write("claims.db", "x" * 999),
        device="page",
        options=("--ledger", "{home}/settlement"),
    ),
]


@pytest.fixture(scope="module")
def home(tmp_path_factory):
    """An event with two zones, and a device for each program that has run before."""
    home = tmp_path_factory.mktemp("devices")
    venue = ("--venue", home / "event")

    async def first_start(directory):
        async with open_device(directory):
            pass

    tapmesh("venue", "init", venue[1], "--name", "R", "--zone", "north", "--zone", "south", "--per-tap-cap", "50")
    for name, roles in ROLES.items():
        tapmesh("venue", "enrol", name, *(f"--role={role}" for role in roles), *venue, "--device", home / name)
    trio.run(first_start, home / "reader")
    (home / "reader/checkpoint.db").unlink(missing_ok=True)
    SqliteLedger(home / "settlement/settlement.db", load_identity(home / "settlement").root).close()
    tapmesh("guest-page", "settings", *venue, "--out", home / "page.json")
    (home / "page").mkdir()
    return home


@pytest.fixture(autouse=True)
def fast_disk(monkeypatch):
    monkeypatch.setattr(device_checks, "measure_fsync", lambda directory: [1.0])


@pytest.fixture
def busy():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener.getsockname()[1]


def configure(directory, **settings):
    values = BASE | {key.removesuffix("_path"): value for key, value in settings.items()}
    lines = [f"{key} = {json.dumps(value)}\n" for key, value in values.items() if value is not None]
    (directory / "device.toml").write_text("".join(lines))


def problems(directory, *command):
    result = CliRunner().invoke(main, ["doctor", "--dir", str(directory), "--no-network", "--json", "--", *command])
    report = json.loads(result.stdout or "null")
    assert report is not None and report["ready"] == (result.exit_code == 0), result.exception
    return " ".join(f"{check['found']} {check['todo']}" for check in report["checks"] if check["outcome"] == "bad")


def starts(words):
    with Program(TAPMESH, *words, "--json") as program:
        with suppress(AssertionError):  # It has exited.
            return bool(program.until("ready"))
        assert program.wait() in {2, 3, 4}, "a refusal must not be a crash"
        return False


@pytest.mark.parametrize(("program", "device", "options", "settings", "change", "problem"), CASES)
def test_doctor_is_ready_exactly_if_the_program_starts(  # noqa: PLR0917
    home, tmp_path, busy, program, device, options, settings, change, problem
):
    def fill(value):
        return value.format(busy=busy, free=free, home=home) if isinstance(value, str) else value

    (free,) = free_tcp_ports(1)
    directory = shutil.copytree(home / (device or program), tmp_path / "device")
    configure(directory, **{key: fill(value) for key, value in settings.items()})
    if change is not None:
        change(directory)
    command = [program, *(() if program == "dashboard" else ("run",)), *map(fill, options)]
    if program == "guest-page":
        command += ["--settings", str(home / "page.json"), "--listen", "127.0.0.1:0"]
    is_implied = not options and (device in {None, "combined"} or (program == "fiscal" and change is not None))

    found = problems(directory, *(() if is_implied else command))
    assert problem in found if problem else found == "", found
    assert starts([*command, "--dir", directory]) == (problem is None)


@pytest.mark.full
def test_running_program_keeps_its_ports_and_options_but_not_a_new_mistake(home, tmp_path, busy):
    directory = shutil.copytree(home / "courier", tmp_path / "courier")
    listen, metrics = (f"127.0.0.1:{port}" for port in free_tcp_ports(2))
    configure(directory, zone=None, listen=listen, metrics=metrics)
    words = ["courier", "run", "--dir", "courier", "--zone", "south", "--until-eof"]
    command = [sys.executable, "-c", "from mesh.cli import main; main()", *words]
    with subprocess.Popen(command, cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as courier:
        assert any(line.startswith("READY") for line in courier.stdout)
        assert problems(directory) == ""
        assert "'tapmesh courier run' is using this device" in problems(directory, "node", "--zone", "south")
        configure(directory, zone=None, listen=listen, metrics=f"127.0.0.1:{busy}")
        assert f"('metrics') is in use by process {os.getpid()}" in problems(directory)
        courier.stdin.close()
        courier.stdout.read()


@pytest.mark.full
def test_retired_device_is_not_ready(home, tmp_path):
    venue, reader = (shutil.copytree(home / name, tmp_path / name) for name in ("event", "reader"))
    configure(reader)
    for words in (["moved"], ["retire", "reader"], ["starter", "--out", tmp_path / "update"]):
        tapmesh("venue", *words, "--venue", venue)
    tapmesh("device", "load", tmp_path / "update", "--dir", reader)
    assert "was retired by the office" in problems(reader)


def test_files_that_the_owner_cannot_use_are_named(tmp_path):
    def denied():
        return " ".join(check.found for check in check_permissions(ExaminedDevice(tmp_path, None, 0.0)))

    is_root = os.geteuid() == 0
    if is_root:
        os.chown(tmp_path, 65534, 65534)  # The files below are then root's, as after sudo.
    write("device.toml", "", 0o444)(tmp_path)
    assert denied() == ""
    for name, mode in (("lock", 0o644), ("own.db-wal", 0o644), ("screen.key", 0o600)):
        write(name, "", mode if is_root else (mode & 0o044) << 4 & 0o400)(tmp_path)
    assert denied().endswith("lacks access to lock, own.db-wal, screen.key")


def test_device_settings_marks_each_invalid_value(tmp_path):
    def shown(*options, code):
        return tapmesh("device", "settings", "--dir", tmp_path, *options, code=code)

    configure(tmp_path, zone="Forêt", screen="7480", texts="fr", upstream="https://127.0.0.1:7443", patience="5")
    assert '"Forêt"' in shown(code=0)
    invalid = {
        **dict.fromkeys(("interface", "screen", "card_terminal", "printer", "shop", "ledger", "patience"), "ë"),
        "zone": "n" * 200,
        "listen": "127.0.0.1:70000",
        "device": "ubs",
        "texts": "absent.po",
        "upstream": "shop",
    }
    configure(tmp_path, **invalid)
    assert shown(code=2).count("(INVALID)") == len(invalid)
    assert {key for key, row in json.loads(shown("--json", code=2)).items() if "problem" in row} == set(invalid)


def test_every_setting_and_every_program_is_validated():
    context = main.make_context("tapmesh", [], resilient_parsing=True)
    groups = {name: main.get_command(context, name) for name in main.list_commands(context)}
    programs = {name for name, group in groups.items() if "run" in getattr(group, "commands", ())}
    preflights = [load_preflight(name) for name in programs - {"payouts", "sim", "bench", "wristband"}]
    parameters = {parameter.name for preflight in preflights for parameter in preflight.command.params}
    assert {spec.parameter for spec in SETTING_SPECS} - parameters == {"ledger"}


def test_card_terminal_and_printer_are_contacted_without_a_payment_or_a_print(home):
    def examine(**options):
        diagnoses = check_equipment(ExaminedDevice(home / "reader", None, 0, flags, **options))
        return {diagnosis.name: diagnosis.todo or diagnosis.severity.value for diagnosis in diagnoses}

    with ExitStack() as stack:
        terminal = stack.enter_context(socket.socket())
        terminal.bind(("127.0.0.1", 0))
        status = {**READY, 4: 0x72}
        printer = NetworkPrinter(stack, status)
        flags = {"card_terminal": f"127.0.0.1:{terminal.getsockname()[1]}", "printer": printer.option.split("=")[1]}
        assert examine(may_use_network=False) == {}
        assert examine() == {"terminal": "check its power and network, or correct --card-terminal", "printer": NO_PAPER}

        terminal.listen()
        status.update(READY)
        assert examine() == {"terminal": "ok", "printer": "ok"}
        assert stack.enter_context(terminal.accept()[0]).recv(1) == b""
        assert STATUS_REQUEST.sub(b"", printer.paper("").encode()) == b""

    flags = {"card_terminal": "manual", "printer": "lp0"}
    assert examine() == {}
