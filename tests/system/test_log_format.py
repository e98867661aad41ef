"""Times and levels in the output of a real program, for each kind of destination."""

import json
import os
import pty
import re
from datetime import UTC, datetime
from tempfile import TemporaryFile

import pytest

from mesh.core.kinds import Role
from mesh.shell.system.log_format import LOG_FORMAT_VARIABLE
from tests.support.backends.example_receiver import Bar
from tests.support.deadline import DEADLINE_S
from tests.support.processes.commands import NODE
from tests.support.processes.nodes import Enrolled, own_venue
from tests.support.processes.programs import Forked, run

TIME = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z"
UNKNOWN_ZONE = "zone 'south' is not in the venue configuration"


@pytest.fixture
def node(tmp_path):
    """The arguments of a node that prints a warning and READY, and exits."""
    bar = Bar(own_venue(), tmp_path, "Bar A")
    bar.open_event()
    return ("run", "--dir", str(bar.directory), "--zone", "south", "--no-network", "--until-eof")


@pytest.fixture
def failing_node(tmp_path):
    """The arguments of a node that cannot start, because it has no zone."""
    return ("run", "--dir", str(Enrolled(own_venue(), tmp_path, "spare", Role.READER).directory), "--no-network")


def run_into(descriptor, arguments):
    with TemporaryFile() as empty:
        Forked(NODE, arguments, (empty.fileno(), descriptor, descriptor)).wait(DEADLINE_S)


def run_in_journal(monkeypatch, arguments):
    with TemporaryFile("w+") as journal:
        status = os.fstat(journal.fileno())
        monkeypatch.setenv("JOURNAL_STREAM", f"{status.st_dev}:{status.st_ino}")
        run_into(journal.fileno(), arguments)
        journal.seek(0)
        return journal.read().splitlines()


@pytest.mark.proves("C13")
def test_every_json_event_has_a_utc_time_and_a_level(node, monkeypatch):
    monkeypatch.setenv("TZ", "Asia/Tokyo")
    began = datetime.now(UTC).replace(microsecond=0)
    events = [json.loads(line) for line in run(NODE, *node, "--json").stdout.splitlines()]
    assert [(event["event"], event["level"]) for event in events if event["event"] != "held"] == [
        ("note", "warning"),
        ("ready", "info"),
    ]
    for event in events:
        assert re.fullmatch(TIME, event["time"]) and began <= datetime.fromisoformat(event["time"]) <= datetime.now(UTC)


def test_log_lines_in_a_file_get_a_time_and_a_level_but_ready_does_not(node, monkeypatch):
    monkeypatch.setenv("JOURNAL_STREAM", "1:1")  # Inherited from a service, and not this stream.
    warning, ready = run(NODE, *node).stdout.splitlines()
    assert re.match(f"{TIME} WARNING {UNKNOWN_ZONE}", warning) and ready.startswith("READY Bar A")


def test_terminal_gets_plain_lines(node):
    ours, theirs = pty.openpty()
    with os.fdopen(ours) as terminal, os.fdopen(theirs):
        run_into(theirs, node)
        assert terminal.readline().startswith(UNKNOWN_ZONE) and terminal.readline().startswith("READY")


def test_journal_gets_priorities_and_no_times(node, failing_node, monkeypatch):
    warning, ready = run_in_journal(monkeypatch, node)
    assert warning.startswith(f"<4>{UNKNOWN_ZONE}") and ready.startswith("READY")
    (error,) = run_in_journal(monkeypatch, failing_node)
    assert error.startswith("<3>Error: no zone is configured")


def test_fatal_error_ends_the_log_and_standard_error_is_unchanged(failing_node):
    text, as_json = run(NODE, *failing_node), run(NODE, *failing_node, "--json")
    assert re.match(f"{TIME} ERROR exiting with status 2: no zone is configured", text.stdout)
    event = json.loads(as_json.stdout)
    assert (event["event"], event["level"], event["exit_code"]) == ("fatal", "error", 2)
    assert text.stderr == as_json.stderr == f"Error: {event['text']}\n"


def test_variable_selects_the_format(node, monkeypatch):
    monkeypatch.setenv(LOG_FORMAT_VARIABLE, "Plain")
    assert run(NODE, *node).stdout.startswith(UNKNOWN_ZONE)
    monkeypatch.setenv(LOG_FORMAT_VARIABLE, "xml")
    refused = run(NODE, *node)
    assert refused.returncode == 2 and "must be one of plain, journal, timestamps" in refused.stderr
