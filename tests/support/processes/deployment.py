"""Set up an event with the real commands, and start its programs on loopback."""

import json
from contextlib import ExitStack
from pathlib import Path

from tests.support.hardware.wristbands import until_gone
from tests.support.paths import TREE
from tests.support.processes.commands import DEVICE, GATEWAY, READER, SETTLEMENT, STOCK, VENUE, WRISTBAND
from tests.support.processes.programs import Line, Program, free_udp_port, run_ok

HOST = "127.0.0.1"
LISTEN = ("--listen", f"{HOST}:0")
LOCAL_OPTIONS = ("--no-mdns", *LISTEN, "--json")


def create_office(directory: Path, *options: str, name: str = "Riverside", zone: str = "north", cap: int = 50) -> Path:
    run_ok(VENUE, "init", directory, "--name", name, "--zone", zone, "--per-tap-cap", str(cap), *options)
    return directory


def enrol(office: Path, name: str, *roles: str, directory: Path | None = None) -> Path:
    """Enrol a device and return its directory. By default "Bar A" is stored in `bar-a`, beside the office."""
    directory = directory or office.with_name(name.lower().replace(" ", "-"))
    run_ok(VENUE, "enrol", name, *(f"--role={role}" for role in roles), "--venue", office, "--device", directory)
    return directory


def publish_list(office: Path, command: str, rows: str) -> None:
    """Record CSV text as the price list (`CATALOGUE`), the staff list (`STAFF`) or a delivery (`STOCK`)."""
    path, verb = office.with_name("list.csv"), "deliver" if command == STOCK else "publish"
    path.write_text(rows, encoding="utf-8")
    run_ok(command, verb, path, "--venue", office, "--no-mdns", "--interface", HOST)


def load_bootstrap_bundle(office: Path, *devices: Path) -> None:
    """Bring devices up to date with the office, through a file."""
    bundle = office.with_name("bootstrap")
    run_ok(VENUE, "starter", "--venue", office, "--out", bundle)
    for device in devices:
        run_ok(DEVICE, "load", bundle, "--dir", device)
    bundle.unlink()


def use_database(directory: Path, address: str) -> None:
    """Configure a settlement service to keep its ledger on PostgreSQL."""
    (directory / "device.toml").write_text(f'ledger = "{address}"\n', encoding="utf-8")


def ledger_report(directory: Path, tree: Path = TREE) -> Line:
    return json.loads(run_ok(SETTLEMENT, "show", "--dir", directory, "--json", tree=tree))


def start_settlement(directory: Path, *options: str, tree: Path = TREE) -> Program:
    return Program(SETTLEMENT, "run", "--dir", directory, *LISTEN, "--json", *options, tree=tree)


def start_gateway(directory: Path, upstream_port: int, *options: str, tree: Path = TREE) -> Program:
    upstream = f"--upstream=https://{HOST}:{upstream_port}"
    return Program(GATEWAY, "run", "--dir", directory, *LOCAL_OPTIONS, upstream, *options, tree=tree)


def stop(program: Program) -> None:
    """Send SIGTERM, and assert a clean exit."""
    program.process.terminate()
    assert program.wait() == 0, program.stderr.read()


def port_of(program: Program) -> int:
    """Wait until a program is ready, and return its listening port."""
    return program.first("ready")["port"]


def peer_option(program: Program) -> str:
    return f"--peer={HOST}:{port_of(program)}"


class Reader:
    """An enrolled reader and the emulated wristband presented to it. Closing `stack` kills their processes."""

    program: Program
    wristband: Program

    def __init__(self, directory: Path, stack: ExitStack, tree: Path = TREE) -> None:
        self.directory, self.stack, self.tree, self.nfc_port = directory, stack, tree, free_udp_port()

    def start(self, *options: str, nfc: bool = True, command: str = READER) -> Program:
        device = f"udp:{HOST}:{self.nfc_port}" if nfc else "none"
        arguments = ("run", "--dir", self.directory, "--device", device, *LOCAL_OPTIONS, *options)
        self.program = self.stack.enter_context(Program(command, *arguments, tree=self.tree))
        self.program.until("ready")
        return self.program

    def request(self, text: str, *events: str) -> Line:
        """Type a line, and return the next of these events: by default, any response of the register."""
        events = events or ("amber", "paid", "refused", "drawer", "signed_in", "report", "receipt")
        return self.program.request(text, *events)

    def present(self, image: str | Path = "band", *options: str) -> Program:
        """Start a wristband emulator. A relative `image` is stored beside the reader's directory."""
        arguments = ("--port", str(self.nfc_port), "--image", self.directory.parent / image, "--json", *options)
        self.wristband = self.stack.enter_context(Program(WRISTBAND, "run", *arguments))
        self.wristband.until("ready")
        return self.wristband

    def remove_wristband(self) -> None:
        self.wristband.kill()
        until_gone(self.program)

    def present_again(self, image: str | Path = "band", *options: str) -> Program:
        """Remove the wristband first: it pays only once per presentation."""
        self.remove_wristband()
        return self.present(image, *options)

    def replace(self, command: str, image: str | Path) -> Line:
        """Like :meth:`tap`, but type the command first: the old wristband must be the last that the till has seen."""
        armed = self.request(command, "amber", "refused")
        assert armed["event"] == "amber", armed
        self.present(image)
        outcome = self.program.until("green", "red")
        self.remove_wristband()
        return outcome

    def tap(self, order: str, image: str | Path = "band", events: tuple[str, ...] = ("green", "red")) -> Line:
        """Present a wristband for one order, remove it, and return the outcome."""
        self.present(image)
        outcome = self.request(order, *events)
        self.remove_wristband()
        return outcome
