"""Bars: named groups of registers, with the payment methods that they take (docs/spec/bars.md).

::

    bar        = [name, [method, ...], is_removed]
    placements = [register, [[since_ms, first_night, bar], ...]]

Each is one field of the venue configuration. Registers are placed by name, so a replacement is where its predecessor
was. A register that is placed nowhere is the bar of its own name, so an event without bars needs no special case.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Final, NamedTuple, TypeGuard

from mesh.core.certificate import DeviceCertificate
from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name, folded_name, same_device_name
from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, NIGHTS_MAX, TIME_MS_MAX
from mesh.payments.entries.fields import is_int_in
from mesh.payments.entries.payment_methods import PaymentMethod

OPTIONAL_METHODS: Final = (PaymentMethod.CASH, PaymentMethod.CARD, PaymentMethod.VOUCHER)
"""The methods that a bar may refuse. Every bar takes wristbands."""
ALL_METHODS: Final = frozenset(PaymentMethod)
KEY_PREFIXES: Final = ("bar:", "device_bar:")
_SERIAL_BYTES: Final = 16


@dataclass(frozen=True, slots=True)
class Bar:
    name: str
    methods: frozenset[PaymentMethod] = frozenset(OPTIONAL_METHODS)
    """Those of `OPTIONAL_METHODS` that it takes."""
    is_removed: bool = False


class Placement(NamedTuple):
    """A register's move to a bar."""

    since_ms: int
    """The time from which its takings and stock count there. If 0, the whole move waits for `first_night`."""
    first_night: int
    """The first night whose takings belong to that bar's trader."""
    bar: str
    """The register's own name if it leaves all bars."""


@dataclass(frozen=True)
class Bars:
    """An event's bars, or in an edit, the bars and registers that change."""

    records: tuple[Bar, ...] = ()
    placements: tuple[tuple[str, tuple[Placement, ...]], ...] = ()
    """Each register's name with all its moves, oldest first."""

    @cached_property
    def _bars(self) -> Mapping[str, Bar]:
        return {folded_name(bar.name): bar for bar in self.records if not bar.is_removed}

    @cached_property
    def _placements(self) -> Mapping[str, tuple[Placement, ...]]:
        return {folded_name(register): moves for register, moves in self.placements}

    def __iter__(self) -> Iterator[Bar]:
        return iter(self._bars.values())

    def __bool__(self) -> bool:
        return bool(self._bars or self.placements)

    def get(self, name: str) -> Bar | None:
        return self._bars.get(folded_name(name))

    def history(self, register: str) -> tuple[Placement, ...]:
        return self._placements.get(folded_name(register), ())

    def bar_of(self, register: str, night: int = NIGHTS_MAX, time_ms: int = TIME_MS_MAX) -> str:
        """Return the name of a register's bar in a night and at a time, by default after all its moves."""
        moves = reversed(self.history(register))
        made = (one.bar for one in moves if (one.since_ms <= time_ms if one.since_ms else one.first_night <= night))
        name = next(made, register)
        return bar.name if (bar := self.get(name)) else name

    def paying_bar(self, register: str, night: int) -> str:
        """Return the bar whose trader gets the register's takings of a night."""
        return next((one.bar for one in reversed(self.history(register)) if one.first_night <= night), register)

    def group_of(self, register: str, night: int = NIGHTS_MAX, time_ms: int = TIME_MS_MAX) -> str:
        """Like :meth:`bar_of`, but return an empty string for a register that is on its own."""
        bar = self.bar_of(register, night, time_ms)
        return bar if self.get(bar) or not same_device_name(bar, register) else ""

    def has_moved(self, register: str) -> bool:
        """Return False if all of a register's sales count at one bar."""
        return any((one.since_ms, one.first_night) != (0, 1) for one in self.history(register))

    def registers(self, bar: str, known: Iterable[str]) -> list[str]:
        """Select the registers that are in a bar after all moves."""
        return sorted(name for name in known if same_device_name(self.bar_of(name), bar))

    def has_served(self, register: str, bar: str) -> bool:
        """Return True if the register has this name, or was ever in a bar of this name."""
        return any(same_device_name(name, bar) for name in (register, *(one.bar for one in self.history(register))))

    def names_of(self, register: str, night: int = NIGHTS_MAX) -> tuple[str, ...]:
        """Return the names by which lists address a register, most specific first. A bar's name means the bar."""
        bar = self.bar_of(register, night)
        return (bar,) if self.get(register) or bar == register else (register, bar)

    def methods(self, register: DeviceCertificate, night: int = NIGHTS_MAX) -> frozenset[PaymentMethod]:
        """Return the methods that a register may take. A till always takes cash, for top-ups and payouts."""
        bar = self.get(self.bar_of(register.name, night))
        methods = ALL_METHODS if bar is None else ALL_METHODS.difference(OPTIONAL_METHODS) | bar.methods
        return methods | {PaymentMethod.CASH} if Role.TILL in register.roles else methods

    def encode(self) -> Iterator[tuple[str, bytes]]:
        """Yield the keys and values of the configuration's fields."""
        bar_prefix, register_prefix = KEY_PREFIXES
        for bar in self.records:
            methods: list[Value] = [int(method) for method in sorted(bar.methods)]
            yield bar_prefix + folded_name(bar.name), encode([bar.name, methods, bar.is_removed])
        for register, moves in self.placements:
            yield register_prefix + folded_name(register), encode([register, [list(one) for one in moves]])


NO_BARS: Final = Bars()


@lru_cache(maxsize=1024)
def bar_serial(name: str) -> int:
    """Return the number that stands for a bar among the serials of a TRADER entry."""
    return int.from_bytes(hashlib.sha256(b"tapmesh/bar/1" + folded_name(name).encode()).digest()[:_SERIAL_BYTES])


def decode_bars(values: Iterable[object]) -> Bars:
    """Ignore invalid fields, because the configuration must be valid wherever older releases accept it."""
    records, placements = [], []
    for value in values:
        with suppress(PeerError):
            match decode_array(value, bytes_max=ENTRY_BODY_BYTES_MAX) if isinstance(value, bytes) else None:
                case [name, list(methods), bool(is_removed)] if _is_name(name):
                    records.append(Bar(name, frozenset(one for one in OPTIONAL_METHODS if one in methods), is_removed))
                case [name, list(moves)] if _is_name(name):
                    placements.append((name, tuple(map(_parse_placement, moves))))
    return Bars(tuple(records), tuple(placements))


def _parse_placement(value: Value) -> Placement:
    match value:
        case [since_ms, night, bar] if (
            is_int_in(since_ms, 0, TIME_MS_MAX) and is_int_in(night, 1, NIGHTS_MAX) and _is_name(bar)
        ):
            return Placement(since_ms, night, bar)
        case _:
            raise PeerError("a placement must be [since_ms, first_night, bar]")


def _is_name(value: Value) -> TypeGuard[str]:
    return isinstance(value, str) and check_device_name(value) is None
