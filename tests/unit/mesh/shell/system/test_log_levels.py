import pytest

from mesh.shell.system.log_format import PROCESS_LOG, LogFormat
from mesh.shell.system.log_levels import Level, event_level
from mesh.shell.system.output import Output


@pytest.mark.parametrize(
    ("event", "fields", "level"),
    [
        ("green", {}, "info"),
        ("note", {}, "warning"),
        ("note", {"level": Level.INFO}, "info"),
        ("standby", {"reason": "process 7 on ledger-1 is active", "level": Level.INFO}, "info"),
        ("standby", {"reason": "the connection was lost", "level": Level.WARNING}, "warning"),
        ("conflict", {}, "warning"),
        ("revoked", {"own": False}, "warning"),
        ("revoked", {"own": True}, "error"),
        ("closed", {}, "info"),
        ("closed", {"reason": "the disk failed"}, "error"),
        ("warm", {"obstacle": None}, "info"),
        ("warm", {"obstacle": "no venue configuration"}, "error"),
        ("catch_up", {"stalled": False}, "info"),
        ("catch_up", {"stalled": True}, "warning"),
    ],
)
def test_level_follows_the_event_and_its_fields(event, fields, level):
    assert event_level(event, fields) == level


def test_replies_of_a_register_are_not_log_lines(monkeypatch, capsys):
    monkeypatch.setattr(PROCESS_LOG, "stdout", LogFormat.TIMESTAMPS)
    output = Output(as_json=False)
    output.emit("green", "GREEN  sale")
    output.reply("refused", "AMBER  unknown command")
    output.emit("refused", "the service refuses log 5f3a")
    *replies, logged = capsys.readouterr().out.splitlines()
    assert replies == ["GREEN  sale", "AMBER  unknown command"]
    assert logged.endswith("Z WARNING the service refuses log 5f3a")


def test_each_line_of_a_message_gets_the_prefix():
    assert LogFormat.JOURNAL.apply("one\ntwo", Level.ERROR, is_log_line=False) == "<3>one\n<3>two"
