"""A real reader whose output is not writable, or whose input holds orders from before its start."""

import fcntl
import json
import os
import pty
import subprocess
import sys
import termios
import time
from contextlib import ExitStack, contextmanager, suppress

import pytest

from mesh.payments.service.status_socket import NotRunning, connect_status
from mesh.shell.system.standard_input import take_fifo_backlog
from tests.support.deadline import DEADLINE_S
from tests.support.processes.commands import TAPMESH, WRISTBAND
from tests.support.processes.deployment import create_office, enrol
from tests.support.processes.programs import Program, free_udp_port, run


@pytest.fixture
def bar(tmp_path):
    return enrol(create_office(tmp_path / "event"), "Bar", "reader", "till")


@contextmanager
def reader_with_wristband(bar, **streams):
    port = free_udp_port()
    options = ("--dir", bar, "--device", f"udp:127.0.0.1:{port}", "--no-network", "--json")
    with (
        Program(WRISTBAND, "run", "--port", str(port), "--image", bar.parent / "band", "--json", "--no-waiting"),
        subprocess.Popen([sys.executable, "-m", "mesh", "reader", "run", *options], **streams) as process,
    ):
        try:
            yield process
        finally:
            process.kill()


def until_status(bar, condition):
    """Poll, because the program has no output to wait for."""
    deadline = time.monotonic() + DEADLINE_S
    while time.monotonic() < deadline:
        with suppress(NotRunning), connect_status(bar, DEADLINE_S) as program:
            if condition(program.request()):
                return
        time.sleep(0.1)
    raise AssertionError("the status never met the condition")


@contextmanager
def unwritable(kind):
    with ExitStack() as stack:
        far, near = pty.openpty() if kind == "stopped terminal" else os.pipe()
        stack.callback(os.close, near)
        consumer = stack.enter_context(os.fdopen(far))
        match kind:
            case "stopped terminal":
                termios.tcflow(near, termios.TCOOFF)
            case "full pipe":
                os.write(near, bytes(fcntl.fcntl(near, fcntl.F_GETPIPE_SZ)))
            case "closed pipe":
                consumer.close()
            case "full disk":
                near = os.open("/dev/full", os.O_WRONLY)
                stack.callback(os.close, near)
        yield near


@pytest.mark.full
@pytest.mark.parametrize("kind", ["stopped terminal", "closed pipe", "full disk"])
def test_reader_with_unwritable_output_takes_money_warns_and_stops_cleanly(bar, kind):
    with unwritable(kind) as out, reader_with_wristband(bar, stdin=subprocess.PIPE, stdout=out, stderr=out) as reader:
        os.write(reader.stdin.fileno(), b"topup 20\n")  # Piped before the reader is ready, and still carried out.
        until_status(bar, lambda status: status["own"]["here_only"]["taps"] and status["warnings"])
        assert "WARNING: standard output" in run(TAPMESH, "status", bar).stdout
        doctor = run(TAPMESH, "doctor", "--dir", bar, "--no-network", "--device", "none", "--json")
        assert ("output", "remark") in [(one["name"], one["outcome"]) for one in json.loads(doctor.stdout)["checks"]]
        reader.terminate()
        assert reader.wait(DEADLINE_S) == 0


@pytest.mark.full
@pytest.mark.parametrize(
    ("name", "kind"), [("node", "full pipe"), ("settlement", "full disk"), ("fiscal", "full disk")]
)
def test_program_that_cannot_print_its_error_still_exits_with_its_code(tmp_path, name, kind):
    with unwritable(kind) as out:
        command = [sys.executable, "-m", "mesh", name, "run", "--dir", tmp_path]
        assert subprocess.call(command, stdout=out, stderr=out, timeout=DEADLINE_S) == 2


def test_both_streams_keep_their_order_and_are_flushed_at_exit():
    script = (
        "import sys; from mesh.shell.system.standard_output import queue_standard_output\n"
        "queue_standard_output(as_json=False)\n"
        "for number in range(30_000): print(number, file=sys.stderr if number % 2 else sys.stdout)"
    )
    output = subprocess.check_output([sys.executable, "-c", script], stderr=subprocess.STDOUT, timeout=DEADLINE_S)
    assert list(map(int, output.split())) == list(range(30_000))


@pytest.mark.full
def test_order_left_in_the_fifo_is_discarded_and_the_next_one_is_taken(bar, tmp_path):
    os.mkfifo(tmp_path / "orders")
    with (tmp_path / "orders").open("r+b", buffering=0) as orders:
        orders.write(b"topup 9.00\nquit\ntopup 1")
        with reader_with_wristband(bar, stdin=orders, stdout=subprocess.PIPE) as reader:
            events = (event for event in map(json.loads, reader.stdout) if event["event"] in {"refused", "green"})
            assert "discarded: topup 9.00; quit; topup 1." in next(events)["reason"]
            orders.write(b"topup 20.00\n")
            assert next(events)["amount_minor"] == 2000
            assert "WARNING: orders from before" in run(TAPMESH, "status", bar).stdout


def test_input_from_a_file_is_not_discarded(tmp_path):
    (tmp_path / "orders").write_text("sale 5\n")
    with (tmp_path / "orders").open() as orders:
        assert take_fifo_backlog(orders.fileno()) == []
        assert orders.read() == "sale 5\n"
