"""Declines for chips that can be read but must not be written."""

from typing import Final

from mesh.messages import _
from reader.card import CardView, ValidWristband
from reader.chips.profile import ChipObstacle
from reader.wristbands.authorisation import DeclineReason, TapRefusal

_DECLINES: Final = {
    ChipObstacle.LOCKED: (DeclineReason.LOCKED, _("Use another wristband: this one is write-protected or faulty.")),
    ChipObstacle.UNKEYED: (
        DeclineReason.UNKEYED,
        _("Use another wristband: this event accepts keyed wristbands only."),
    ),
    ChipObstacle.LONG_URL: (
        DeclineReason.OVERWRITTEN,
        _("Use another wristband: the URL on this one is longer than 42 bytes."),
    ),
    ChipObstacle.COPIED: (DeclineReason.OTHER_CHIP, _("Do not serve. This wristband is a copy.")),
    ChipObstacle.NOT_PERSONALISED: (
        DeclineReason.NOT_PERSONALISED,
        _("Use a wristband that the office has personalised, or let this till sync: this one has no keys."),
    ),
}
_WITH_A_BALANCE: Final = {
    ChipObstacle.LOCKED: _("Replace this wristband at a till: it is write-protected or faulty."),
    ChipObstacle.UNKEYED: _("Replace this wristband at a till: this event accepts keyed wristbands only."),
}
"""A till offers a reissue with these."""


def refusal_for(obstacle: ChipObstacle, view: CardView) -> TapRefusal:
    reason, text = _DECLINES[obstacle]
    return TapRefusal(reason, _WITH_A_BALANCE.get(obstacle, text) if isinstance(view, ValidWristband) else text)
