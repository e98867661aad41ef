"""`tapmesh selftest` with real processes and a scripted operator.

The network cable is a proxy that drops data when unplugged, and a power cut is `kill -9`.
"""

from __future__ import annotations

import json
import signal
import socket
import threading
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

import pytest

from tests.programs import Line, Program, free_udp_port, run
from tests.system.wristbands import until_gone

HERE: Final = "127.0.0.1"
VENUE: Final = "mesh.commands.venue:venue"
SETTLEMENT: Final = "gateway.settlement.cli:settlement"
SELFTEST: Final = "gateway.selftest.cli:selftest"
PRICES: Final = "product;price\nBeer;6,50\nLemonade;3,20\n"
DELIVERY: Final = "bar;product;number\nBar A;Lemonade;1\n"


def done(command: str, *arguments: str | Path) -> str:
    finished = run(command, *arguments)
    assert finished.returncode == 0, finished.stderr
    return finished.stdout


class Cable:
    """A proxy between the register and its gateway."""

    def __init__(self, far_port: int) -> None:
        self._far_port = far_port
        self._is_in = threading.Event()
        self._is_in.set()
        self._ends: list[socket.socket] = []
        self._plug = socket.create_server((HERE, 0))
        self.port: int = self._plug.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def pull(self) -> None:
        self._is_in.clear()
        for end in self._ends:
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)

    def put_in(self) -> None:
        self._is_in.set()

    def close(self) -> None:
        self.pull()
        self._plug.shutdown(socket.SHUT_RDWR)
        self._plug.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                near, _ = self._plug.accept()
                threading.Thread(target=self._join, args=(near,), daemon=True).start()

    def _join(self, near: socket.socket) -> None:
        with near, suppress(OSError):
            self._is_in.wait()
            with socket.create_connection((HERE, self._far_port)) as far:
                self._ends += [near, far]
                back = threading.Thread(target=self._carry, args=(far, near), daemon=True)
                back.start()
                self._carry(near, far)
                back.join()

    @staticmethod
    def _carry(source: socket.socket, sink: socket.socket) -> None:
        with suppress(OSError):
            while data := source.recv(1 << 16):
                sink.sendall(data)
        for end in (source, sink):
            with suppress(OSError):
                end.shutdown(socket.SHUT_RDWR)


class Place:
    """A test event with one register and a scripted operator."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.directory, self.stack = directory, stack
        self.office, self.books, self.bar = directory / "event", directory / "books", directory / "bar"
        options = ("--name", "Trial", "--zone", "field", "--per-tap-cap", "50", "--test-event")
        done(VENUE, "init", self.office, *options)
        self._records("catalogue", "publish", PRICES)
        self._records("stock", "deliver", DELIVERY)
        for name, device, *roles in (
            ("Books", self.books, "settlement"),
            ("Gate", directory / "gate", "gateway"),
            ("Bar A", self.bar, "reader", "till"),
        ):
            granted = [word for role in roles for word in ("--role", role)]
            done(VENUE, "enrol", name, *granted, "--venue", self.office, "--device", device)
        service = ("run", "--dir", self.books, "--listen", f"{HERE}:0", "--shop", "0", "--json")
        self.service = stack.enter_context(Program(SETTLEMENT, *service))
        self.shop_port = str(self.service.until("shop")["port"])
        upstream = f"https://{HERE}:{self.service.until('ready')['port']}"
        alone = ("--no-mdns", "--listen", f"{HERE}:0", "--json")
        gate = stack.enter_context(
            Program("gateway.cli:gateway", "run", "--dir", directory / "gate", *alone, "--upstream", upstream)
        )
        self.cable = Cable(gate.until("ready")["port"])
        stack.callback(self.cable.close)
        terminal = stack.enter_context(Program("reader.simulated_terminal:simulated_terminal", "--port", "0", "--json"))
        cards = f"{HERE}:{terminal.until('listening')['port']}"
        self.nfc_port = free_udp_port()
        beside = ("--device", f"udp:{HERE}:{self.nfc_port}", "--card-terminal", cards)
        self.options = ("run", "--dir", self.bar, *alone, *beside, "--peer", f"{HERE}:{self.cable.port}")
        self.reader: Program

    def _records(self, what: str, verb: str, rows: str) -> None:
        path = self.directory / f"{what}.csv"
        path.write_text(rows, encoding="utf-8")
        done(f"mesh.commands.{what}:{what}", verb, path, "--venue", self.office, "--no-mdns")

    def is_ready(self) -> bool:
        """True once the ledger knows the register and its stock."""
        stock, books = (json.loads(done(SETTLEMENT, what, "--dir", self.books, "--json")) for what in ("stock", "show"))
        return bool(stock["stock"]) and any(bar["heard_ms"] for bar in books["open"])

    def open_register(self) -> Line:
        self.reader = self.stack.enter_context(Program("reader.cli:reader", *self.options))
        return self.reader.until("ready")

    # -- What people do --------------------------------------------------------------------------------------------

    def types(self, text: str, *events: str) -> Line:
        self.reader.type(text)
        return self.reader.until(*events)

    def taps(self, text: str) -> None:
        """Enter an order and present the wristband."""
        options = ("--port", str(self.nfc_port), "--image", self.directory / "band", "--json")
        with Program("reader.cli_wristband:wristband", "run", *options) as band:
            band.until("ready")
            self.types(text, "green")
        until_gone(self.reader)

    def does(self, do: str, product: str, way: str) -> None:
        match do:
            case "ring_up":
                self.types(f"order {product}", "amber")
            case "pay":
                self.types(way, "paid")
            case "sell" if way == "wristband":
                self.taps(f"order {product}")
            case "sell":
                self.types(f"order {product}", "amber")
                while self.types(way, "paid", "amber")["event"] != "paid":
                    pass
            case "top_up":
                self.taps("topup 20")
            case "show_receipt":
                text = self.types("receipt", "receipt")["text"]
                assert "Beer" in text and "TEST EVENT Trial" in text
            case "cable_out":
                self.cable.pull()
            case "cable_in":
                self.cable.put_in()
            case "power_cut":
                self.reader.kill()
                self.open_register()
                self.reader.type("served")
            case _:
                raise AssertionError(do)

    def selftest(self, *options: str) -> Program:
        chosen = ("--dir", self.books, "--shop", self.shop_port, "--silence", "0", "--json", *options)
        return self.stack.enter_context(Program(SELFTEST, *chosen))

    def plays(self, program: Program) -> Line:
        """Follow the self-test's instructions until it ends."""
        while True:
            line = program.until("step", "wait", "end")
            if line["event"] == "end":
                return line
            for action in line["actions"]:
                self.does(**action)
            if line["event"] == "step":
                program.type("")


@pytest.fixture
def place(tmp_path: Path) -> Iterator[Place]:
    with ExitStack() as stack:
        yield Place(tmp_path, stack)


@pytest.mark.proves("S3.15", "S3.16", "S3.17", "S3.18")
@pytest.mark.full
def test_offline_register_keeps_every_sale_and_reports_overselling(place: Place) -> None:
    assert place.open_register()["test_event"] is True
    place.types("float 100", "drawer")
    while not place.is_ready():
        place.service.until("batch")
    given_up = place.selftest()
    given_up.until("wait")
    given_up.process.send_signal(signal.SIGINT)
    assert (given_up.wait(), "--from 1" in " ".join(given_up.stderr.read().split())) == (2, True)
    program = place.selftest()
    end = place.plays(program)
    results = [line for line in program.seen if line["event"] == "result"]
    assert [line["outcome"] for line in results] == ["held"] * 4, results
    assert (end["held"], program.wait()) == (4, 0)
    shown: Any = json.loads(done(SETTLEMENT, "stock", "--dir", place.books, "--json"))
    assert [(one["left"], one["oversold"]) for one in shown["stock"]] == [(0, 0)], "the shop's order was given back"
