"""Scripts parse a register's replies, so only its log lines get a timestamp."""

from unittest.mock import Mock

from mesh.shell.system.log_format import PROCESS_LOG, LogFormat
from mesh.shell.system.output import Output
from reader.payments.abilities import Abilities
from reader.register.reply import notice_reply
from reader.screen.displays import LineDisplay
from reader.tap.events import CommandRejected


def test_refusals_get_no_timestamp(monkeypatch, capsys):
    monkeypatch.setattr(PROCESS_LOG, "stdout", LogFormat.TIMESTAMPS)
    display = LineDisplay(Mock(output=Output(as_json=False)), Mock(), Abilities)
    display.show(CommandRejected("no order"), {})
    display.show_rejection("unknown command")
    display.show_reply(notice_reply("refused", "", "not printed"))
    display.show_reply(notice_reply("nfc_restored", "", "working again"))
    *replies, logged = capsys.readouterr().out.splitlines()
    assert replies == ["AMBER  no order.", "AMBER  unknown command", "not printed"]
    assert logged.endswith("Z INFO working again")
