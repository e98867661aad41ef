"""A USB barcode scanner, which presses the keys of its own layout at a machine that may have another."""

import time

SHIFT = 8
_KEYS = (
    *(f"Digit{digit}" for digit in "1234567890"),
    *("Minus", "Equal", *(f"Key{letter}" for letter in "QWERTYUIOP"), "BracketLeft", "BracketRight"),
    *(*(f"Key{letter}" for letter in "ASDFGHJKL"), "Semicolon", "Quote"),
    *(*(f"Key{letter}" for letter in "ZXCVBNM"), "Comma", "Period", "Slash"),
)
LAYOUTS = {
    "us": ("1234567890-=qwertyuiop[]asdfghjkl;'zxcvbnm,./", '!@#$%^&*()_+QWERTYUIOP{}ASDFGHJKL:"ZXCVBNM<>?'),
    "de": ("1234567890ß qwertzuiopü+asdfghjklöäyxcvbnm,.-", '!"§$%&/()=? QWERTZUIOPÜ*ASDFGHJKLÖÄYXCVBNM;:_'),
    "fr": ("&é\"'(-è_çà)=azertyuiop $qsdfghjklmùwxcvbn,;:!", "1234567890°+AZERTYUIOP £QSDFGHJKLM%WXCVBN?./§"),
}
"""The characters of `_KEYS`, without and with Shift. A space is a dead key."""


def type_keys(page, keys, *, pause_s=0.3):
    """Type as a person does. The events' own times count, so nothing waits."""
    start_s = time.time()
    for number, key in enumerate(keys):
        _press(page, "", key, 0, start_s + number * pause_s)


def scan(page, code, scanner="us", machine="us"):
    time_s = time.time()  # A scan takes no time, however busy this machine is.
    for character in code:
        is_shifted = character not in LAYOUTS[scanner][0]
        index = LAYOUTS[scanner][is_shifted].index(character)
        key = LAYOUTS[machine][is_shifted][index].strip() or "Dead"
        if is_shifted:
            _press(page, "ShiftLeft", "Shift", SHIFT, time_s)
        _press(page, _KEYS[index], key, SHIFT * is_shifted, time_s)
    _press(page, "Enter", "Enter", 0, time_s)


def _press(page, code, key, modifiers, time_s):
    page.call("Input.dispatchKeyEvent", type="keyDown", code=code, key=key, modifiers=modifiers, timestamp=time_s)
