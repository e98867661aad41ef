"""`tapmesh selftest` with real processes and a scripted operator.

The network cable is a proxy that drops data when unplugged, and a power cut is `kill -9`.
"""

import json
import signal
import socket
import threading
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any, Final

import pytest

from tests.support.processes.commands import CARD_TERMINAL, CATALOGUE, SETTLEMENT, STOCK
from tests.support.processes.deployment import (
    HOST,
    Reader,
    create_office,
    enrol,
    port_of,
    publish_list,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import Line, Program, run_ok, unwrap

SELFTEST: Final = "gateway.selftest.cli:selftest"
PRICES: Final = "product;price\nBeer;6,50\nLemonade;3,20\n"
DELIVERY: Final = "bar;product;number\nBar A;Lemonade;1\n"


class Cable:
    """A proxy between the register and its gateway."""

    def __init__(self, far_port: int) -> None:
        self._far_port = far_port
        self._is_in = threading.Event()
        self._is_in.set()
        self._ends: list[socket.socket] = []
        self._plug = socket.create_server((HOST, 0))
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
            with socket.create_connection((HOST, self._far_port)) as far:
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
        office = create_office(directory / "event", "--test-event", name="Trial")
        publish_list(office, CATALOGUE, PRICES)
        publish_list(office, STOCK, DELIVERY)
        self.stack, self.books, gate = stack, enrol(office, "Books", "settlement"), enrol(office, "Gate", "gateway")
        self.reader = Reader(enrol(office, "Bar A", "reader", "till"), stack)
        self.service = stack.enter_context(start_settlement(self.books, "--shop", "0"))
        self.shop_port = str(self.service.until("shop")["port"])
        self.cable = Cable(port_of(stack.enter_context(start_gateway(gate, port_of(self.service)))))
        stack.callback(self.cable.close)
        terminal = stack.enter_context(Program(CARD_TERMINAL, "--port", "0", "--json"))
        cards = f"{HOST}:{terminal.until('listening')['port']}"
        self.options = ("--card-terminal", cards, "--peer", f"{HOST}:{self.cable.port}")

    def is_ready(self) -> bool:
        """True once the ledger knows the register and its stock."""
        stock, books = (
            json.loads(run_ok(SETTLEMENT, what, "--dir", self.books, "--json")) for what in ("stock", "show")
        )
        return bool(stock["stock"]) and any(bar["heard_ms"] for bar in books["open"])

    def open_register(self) -> Line:
        return self.reader.start(*self.options).first("ready")

    def does(self, do: str, product: str, way: str) -> None:
        match do:
            case "ring_up":
                self.reader.request(f"order {product}", "amber")
            case "pay":
                self.reader.request(way, "paid")
            case "sell" if way == "wristband":
                self.reader.tap(f"order {product}", events=("green",))
            case "sell":
                self.reader.request(f"order {product}", "amber")
                while self.reader.request(way, "paid", "amber")["event"] != "paid":
                    pass
            case "top_up":
                self.reader.tap("topup 20", events=("green",))
            case "show_receipt":
                text = self.reader.request("receipt", "receipt")["text"]
                assert "Beer" in text and "TEST EVENT Trial" in text
            case "cable_out":
                self.cable.pull()
            case "cable_in":
                self.cable.put_in()
            case "power_cut":
                self.reader.program.kill()
                self.open_register()
                self.reader.program.type("served")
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
def place(tmp_path: Path, stack: ExitStack) -> Place:
    return Place(tmp_path, stack)


@pytest.mark.proves("S3.15", "S3.16", "S3.17", "S3.18")
@pytest.mark.full
def test_offline_register_keeps_every_sale_and_reports_overselling(place: Place) -> None:
    assert place.open_register()["test_event"] is True
    place.reader.request("float 100", "drawer")
    while not place.is_ready():
        place.service.until("batch")
    given_up = place.selftest()
    given_up.until("wait")
    given_up.process.send_signal(signal.SIGINT)
    assert (given_up.wait(), "--from 1" in unwrap(given_up.stderr.read())) == (2, True)
    program = place.selftest()
    end = place.plays(program)
    results = [line for line in program.seen if line["event"] == "result"]
    assert [line["outcome"] for line in results] == ["held"] * 4, results
    assert (end["held"], program.wait()) == (4, 0)
    shown: Any = json.loads(run_ok(SETTLEMENT, "stock", "--dir", place.books, "--json"))
    assert [(one["left"], one["oversold"]) for one in shown["stock"]] == [(0, 0)], "the shop's order was given back"
