"""Reconnecting a lost NFC reader, and what the screen shows meanwhile."""

from types import SimpleNamespace
from unittest.mock import Mock

import trio

from reader.chips.profile import NoReaderDevice
from reader.program.antenna_monitor import RETRY_S, AntennaMonitor
from tests.support.register.verdicts import without_nfc_reader


async def test_each_cause_is_announced_once_per_loss(autojump_clock, nursery):
    async def in_thread(work):
        return work()

    missing = NoReaderDevice("missing", is_opening=True)
    antenna, changes = Mock(poll=Mock(side_effect=[missing, missing, None, None])), []
    monitor = AntennaMonitor(antenna, SimpleNamespace(in_thread=in_thread))
    nursery.start_soon(monitor.run, changes.append)
    for _ in range(2):
        monitor.report_loss(NoReaderDevice("unplugged"))
        assert monitor.faults() and monitor.alerts()[0].todo == "unplugged"
        await trio.sleep(10 * RETRY_S)
        assert not monitor.faults() and not monitor.alerts()
    assert changes == ["unplugged", "missing", None, "unplugged", None]


def test_missing_reader_is_no_alarm_while_it_is_optional():
    monitor = AntennaMonitor(Mock(), Mock())
    monitor.is_optional = lambda: True
    monitor.report_loss(NoReaderDevice("plug it in"))
    (note,) = monitor.alerts()
    assert not monitor.faults() and not note.blocking and note.todo == "plug it in"


def test_screen_names_the_problem_and_offers_other_payments():
    idle, sale, *_ = without_nfc_reader()
    assert idle.title == "NO NFC READER" and "sale" in idle.choices and "topup" not in idle.choices
    assert "the NFC reader is disconnected" in sale.staff and "cash" in sale.choices and "Tap" not in sale.attendee


def test_order_that_only_a_wristband_can_finish_asks_for_the_reader():
    for panel in without_nfc_reader()[2:]:
        assert (panel.title, panel.choices) == ("NO NFC READER", ("cancel",)) and "Reconnect" in panel.staff
