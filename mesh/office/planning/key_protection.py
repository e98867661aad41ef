"""What the settings for keyed wristbands prevent, for `tapmesh exposure`. They never lower its upper bounds."""

from typing import Any, Final

from mesh.payments.views.membership.chip_keys import KeySettings

_OFF: Final = (
    "Keyed wristbands are off, so a phone can read, roll back or erase an unkeyed NTAG 424 DNA, and a copy pays until "
    "the mesh detects it. 'tapmesh venue keys on' prevents that for new NTAG 424 DNA wristbands. A thief can still "
    "bring an unkeyed chip, unless you add --keyed-only."
)
_ON: Final = (
    "Keyed wristbands are on: a phone cannot read, roll back or erase one, and a copy is declined at its first tap."
)
_UNKEYED_ACCEPTED: Final = (
    "Unkeyed chips are still accepted, so the figures for clones apply to them in full, also to a chip that a thief "
    "brings. 'tapmesh venue keys on --keyed-only' declines them."
)
_UNKEYED_DECLINED: Final = "Unkeyed chips are declined, so the figures for clones apply only to a thief who has keys."
_FROM_TILLS: Final = (
    "Only the mesh detects a copy made with keys from a stolen reader (until the wristband is rotated), from a stolen "
    "till (no rotation helps), or from a first top-up that was sniffed or given to an emulator (that wristband only)."
)
_FROM_OFFICE: Final = (
    "Only the mesh detects a copy made with keys from a stolen reader or till, until the wristband is rotated."
)
_NEVER: Final = "Keys do not prevent a relay attack, or lower the loss from a stolen device before its revocation."


def explain_keys(settings: KeySettings) -> list[str]:
    if not settings.is_on:
        return [_OFF]
    return [
        f"{_ON} {_UNKEYED_DECLINED if settings.keyed_only else _UNKEYED_ACCEPTED}",
        f"{_FROM_OFFICE if settings.in_bulk else _FROM_TILLS} {_NEVER}",
    ]


def keys_json(settings: KeySettings) -> dict[str, Any]:
    return {
        "on": settings.is_on,
        "keyed_only": settings.keyed_only,
        "personalised_by": "office" if settings.in_bulk else "tills",
        "generation": settings.active or None,
    }
