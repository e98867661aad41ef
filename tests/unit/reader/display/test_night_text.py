"""What a reader says about its night."""

from rich.console import Console

from mesh.payments.device.closing import ReaderNight
from mesh.payments.formats.currency import Currency
from reader.display.night_text import OLD_CLOSE_MS, closed_text, night_status
from reader.display.panel_parts import Light, Panel, ScreenState
from reader.screen.terminal_view import draw


def test_only_an_old_close_makes_the_screen_suggest_the_next_night():
    closed = ReaderNight(1, closed_ms=OLD_CLOSE_MS)
    for now_ms in (0, 2 * OLD_CLOSE_MS - 1):
        status = night_status(closed, now_ms, is_counted=False)
        assert (status.label, status.step, status.opening) == ("Night 1 closed", None, "Open night 2")
    assert night_status(closed, 2 * OLD_CLOSE_MS, is_counted=False).step == ("Open night 2", "open")


def test_count_suggests_the_close_unless_the_event_has_ended():
    assert night_status(ReaderNight(2), 0, is_counted=False).step is None
    assert night_status(ReaderNight(2), 0, is_counted=True).step == ("Close night 2", "close")
    status = night_status(ReaderNight(3, is_event_over=True), 0, is_counted=True)
    assert (status.label, status.step, status.opening) == ("Event ended", None, "")


def test_sale_after_an_archive_offers_both_to_close_and_to_open():
    status = night_status(ReaderNight(1, is_archived=True), 0, is_counted=False)
    assert (status.step, status.opening) == (("Close night 1", "close"), "Open night 2")


def test_reply_to_a_close_says_where_a_further_sale_belongs():
    assert "Night 1 is closed. A further sale reopens it" in closed_text(1, ReaderNight(1, closed_ms=0))
    assert "count towards night 2" in (text := closed_text(1, ReaderNight(2))) and "reopens" not in text
    assert "corrections" in (text := closed_text(1, ReaderNight(2, is_event_over=True))) and "night 2" not in text


def test_terminal_view_names_the_night_and_the_next_step():
    night = night_status(ReaderNight(1, closed_ms=0), OLD_CLOSE_MS, is_counted=False)
    state = ScreenState(0, Panel(Light.PLAIN, "READY"), None, "", Currency("EUR", 2), None, night=night)
    assert "Night 1 closed   Open night 2: open" in draw(Console(force_terminal=True), state, 80, 24)
