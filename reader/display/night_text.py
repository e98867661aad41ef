"""What a reader's screens say about its night (docs/guide/closing.md)."""

from typing import Final

from mesh.messages import _, sentences
from mesh.payments.device.closing import ReaderNight
from reader.display.panel_parts import NightStatus
from reader.messages import type_or_touch

OLD_CLOSE_MS: Final = 6 * 3_600_000
"""This long after a close, a screen offers to open the next night. The clock only advises: selling is never blocked."""
OPEN: Final = "open"
CLOSE: Final = "close"
_CORRECTIONS: Final = _("The event has ended: further sales and payouts are recorded as corrections.")
_NEW_EVENING: Final = _("New evening? Open the next night before you sell.")


def night_status(night: ReaderNight, now_ms: int, *, is_counted: bool) -> NightStatus:
    """`is_counted` is True from a count of the drawer until the next float or close."""
    number = night.number
    if night.is_event_over:
        return NightStatus(_("Event ended"), _("Sales are recorded as corrections."))
    choice = _open_label(night), _("Still night {number}").format(number=number)
    if night.closed_ms is None:
        step = (_("Close night {number}").format(number=number), CLOSE) if is_counted or night.is_archived else None
        label = _("Night {number}").format(number=number)
        if night.is_archived:
            return NightStatus(label, _NEW_EVENING, step, *choice)
        return NightStatus(label, step=step)
    label = _("Night {number} closed").format(number=number)
    if now_ms - night.closed_ms < OLD_CLOSE_MS:
        return NightStatus(label, _("A sale reopens it."), None, *choice)
    return NightStatus(label, _NEW_EVENING, (choice[0], OPEN), *choice)


def night_text(night: ReaderNight) -> str:
    """Describe the reader's night, and where a further sale belongs."""
    if night.is_event_over:
        return _CORRECTIONS
    if not night.is_closed:
        return _("Night {number} is open.").format(number=night.number)
    choose = type_or_touch("type 'open' or 'float'", _open_label(night))
    return sentences(closed_text(night.number, night), _("For the next night, {choose}.").format(choose=choose))


def closed_text(closed: int, night: ReaderNight, *, by_office: bool = False) -> str:
    """Confirm the close of night `closed`, after which the reader is in `night`."""
    if closed == night.number and not night.is_event_over:
        if by_office:
            return sentences(_("The office has closed night {number}.").format(number=closed), _("A sale reopens it."))
        text = _("Night {number} is closed. A further sale reopens it, and you must then close it again.")
        return text.format(number=closed)
    if closed == night.number:
        return sentences(_("This register is closed again."), _CORRECTIONS)
    text = _("The office has closed night {number}.") if by_office else _("Night {number} is closed.")
    moved = _("Further sales at this reader count towards night {number}.").format(number=night.number)
    return sentences(text.format(number=closed), _CORRECTIONS if night.is_event_over else moved)


def counted_text(night: ReaderNight) -> str:
    """Suggest the step that follows a count of the drawer."""
    choose = type_or_touch("type 'close'", _("Close night {number}").format(number=night.number))
    return _("Night {number} is still open. If this was its last shift, {choose}.").format(
        number=night.number, choose=choose
    )


def _open_label(night: ReaderNight) -> str:
    return _("Open night {number}").format(number=night.number + 1)
