"""The stored state of a register: who is signed in on which screen, and whether the drawer is open.

::

    state = [console cashier, is open, [[screen, cashier], ...], latest screen,
             [wrong PINs, latest_ms], [[cashier, PIN hash], ...]]

Earlier releases also stored only the first two or four fields.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

from mesh.core.codec import Value, decode_array, encode
from mesh.errors import StorageError
from mesh.limits import INTENT_BYTES_MAX, SCREENS_REMEMBERED_MAX
from mesh.payments.entries.staff import NO_CASHIER
from mesh.values import replace
from reader.orders.saved_order import REGISTER_KEY
from reader.register.wrong_pins import WrongPins

CONSOLE: Final = ""
"""The screen name of typed commands."""
_UNREADABLE: Final = "the register's state in this device's store cannot be read: stop using this device"


@dataclass(frozen=True, slots=True)
class SignIns:
    """The cashier of each screen. A screen never uses the cashier of another, except the console's."""

    console: int = NO_CASHIER
    """The cashier who signed in by typing. Screens that are not listed use this one."""
    screens: Mapping[str, int] = field(default_factory=dict)
    """The screens that have signed in or out, the most recent last."""
    latest: str = CONSOLE
    """The screen of the latest sign-in. The console uses its cashier while it has none of its own."""

    def cashier_at(self, screen: str) -> int:
        if screen == CONSOLE:
            return self.console or self.screens.get(self.latest, NO_CASHIER)
        return self.screens.get(screen, self.console)

    @property
    def cashiers(self) -> set[int]:
        """Everyone who is signed in."""
        return {self.console, *self.screens.values()} - {NO_CASHIER}

    def with_cashier(self, screen: str, cashier: int) -> SignIns:
        """Sign a cashier in on a screen, or sign it out with `NO_CASHIER`."""
        if screen == CONSOLE:
            # A typed sign-in also serves the screens that had signed out.
            return SignIns(cashier, {name: number for name, number in self.screens.items() if number})
        others = [(name, number) for name, number in self.screens.items() if name != screen]
        screens = dict([*others, (screen, cashier)][-SCREENS_REMEMBERED_MAX:])
        return SignIns(self.console, screens, screen if cashier else self.latest)

    def without_screens(self, is_gone: Callable[[str], bool]) -> SignIns:
        screens = {name: number for name, number in self.screens.items() if not is_gone(name)}
        return replace(self, screens=screens)

    def without_cashiers(self, gone: set[int]) -> SignIns:
        """Sign these cashiers out everywhere."""
        screens = {name: NO_CASHIER if number in gone else number for name, number in self.screens.items()}
        return SignIns(NO_CASHIER if self.console in gone else self.console, screens, self.latest)


@dataclass(frozen=True, slots=True)
class RegisterState:
    """A change that has a TILL entry is stored in the same transaction."""

    sign_ins: SignIns = field(default_factory=SignIns)
    is_open: bool = False
    """True once the opening float is counted, so that cash is accepted."""
    wrong_pins: WrongPins = field(default_factory=WrongPins)
    pin_hashes: Mapping[int, bytes] = field(default_factory=dict)
    """By cashier, the hash of the PIN that signed them in."""

    def encode(self) -> bytes:
        screens: list[Value] = [[name, number] for name, number in self.sign_ins.screens.items()]
        hashes: list[Value] = [[cashier, hashed] for cashier, hashed in self.pin_hashes.items()]
        wrong_pins = self.wrong_pins.number, self.wrong_pins.latest_ms
        return encode([self.sign_ins.console, self.is_open, screens, self.sign_ins.latest, wrong_pins, hashes])


def read_register_state(rows: Iterable[tuple[bytes, bytes]]) -> RegisterState:
    """Find the state among the rows of own.db's intent table, or raise `StorageError`."""
    stored = dict(rows).get(REGISTER_KEY)
    if stored is None:
        return RegisterState()
    match decode_array(stored, bytes_max=INTENT_BYTES_MAX):
        case [int(console), bool(is_open)]:
            return RegisterState(SignIns(console), is_open)
        case [int(console), bool(is_open), list(screens), str(latest)]:
            return RegisterState(SignIns(console, dict(map(_decode_screen, screens)), latest), is_open)
        case [int(console), bool(is_open), list(screens), str(latest), [int(number), int(latest_ms)], list(hashes)]:
            sign_ins = SignIns(console, dict(map(_decode_screen, screens)), latest)
            wrong_pins = WrongPins(number=number, latest_ms=latest_ms)
            return RegisterState(sign_ins, is_open, wrong_pins, dict(map(_decode_hash, hashes)))
        case _:
            raise StorageError(_UNREADABLE)


def _decode_screen(value: Value) -> tuple[str, int]:
    match value:
        case [str(name), int(cashier)]:
            return name, cashier
        case _:
            raise StorageError(_UNREADABLE)


def _decode_hash(value: Value) -> tuple[int, bytes]:
    match value:
        case [int(cashier), bytes(hashed)]:
            return cashier, hashed
        case _:
            raise StorageError(_UNREADABLE)
