"""`Program`, through which the system tests run commands. This module is also the program that it runs."""

import json
import queue
import sys
from itertools import count
from types import SimpleNamespace

import pytest

from tests.support.deadline import DEADLINE_S
from tests.support.processes import programs
from tests.support.processes.programs import Program

THIS_MODULE = "tests.unit.test_programs"
MORE_THAN_A_PIPE_HOLDS = 2_000_000


def complain():
    sys.stderr.write("!" * MORE_THAN_A_PIPE_HOLDS)
    sys.stderr.flush()
    sys.stdout.write(json.dumps({"event": "done"}) + "\n")


def chatter():
    sys.stdout.writelines(json.dumps({"event": event}) + "\n" for event in [*["note"] * 10, "done"])


def test_long_error_output_does_not_block_the_program():
    with Program(f"{THIS_MODULE}:complain") as program:
        program.until("done")
        assert program.wait() == 0
        assert len(program.stderr.read()) == MORE_THAN_A_PIPE_HOLDS


def test_other_events_do_not_extend_the_deadline(monkeypatch):
    monkeypatch.setattr(programs, "time", SimpleNamespace(monotonic=count(step=DEADLINE_S / 4).__next__))
    with Program(f"{THIS_MODULE}:chatter") as program, pytest.raises(queue.Empty, match=r"waiting for.*done.*note"):
        program.until("done")


def test_port_is_not_offered_twice_while_nothing_has_bound_it():
    ports = [programs.free_udp_port() for _ in range(150)] + programs.free_tcp_ports(150)
    assert len(set(ports)) == len(ports)
