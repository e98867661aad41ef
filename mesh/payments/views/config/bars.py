"""Bars: named groups of registers, with the payment methods that they take (docs/spec/bars.md).

::

    bar       = [name, [method, ...], is_removed]
    placement = [revision, register, bar]
    trader    = [name, address, vat_number]
    terminals = [name, has_terminals]

Each is one field of the venue configuration. Registers are placed by name, so a replacement is where its predecessor
was. A placement is only an instruction: money counts at the bar that the register's own log states.
"""

import hashlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import Final, NamedTuple, TypeGuard

from mesh.core.certificate import DeviceCertificate
from mesh.core.chain import Genesis
from mesh.core.codec import Value, decode_array, encode
from mesh.core.device_name import check_device_name, folded_name, same_device_name
from mesh.core.kinds import Role
from mesh.core.log_flags import BAR_TAG_BYTES, stated_bar_tag
from mesh.errors import PeerError
from mesh.limits import ENTRY_BODY_BYTES_MAX, SELLER_TEXT_CHARS_MAX
from mesh.payments.entries.fields import UINT32_MAX, is_int_in
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.views.config.setting_types import text
from mesh.values import replace

OPTIONAL_METHODS: Final = (PaymentMethod.CASH, PaymentMethod.CARD, PaymentMethod.VOUCHER)
"""The methods that a bar may refuse. Every bar takes wristbands."""
ALL_METHODS: Final = frozenset(PaymentMethod)
KEY_PREFIXES: Final = ("bar:", "device_bar:", "trader:", "bar_terminals:")
_SERIAL_BYTES: Final = 16
_is_detail: Final = text(SELLER_TEXT_CHARS_MAX).is_valid


@dataclass(frozen=True, slots=True)
class Bar:
    name: str
    methods: frozenset[PaymentMethod] = frozenset(OPTIONAL_METHODS)
    """Those of `OPTIONAL_METHODS` that it takes."""
    is_removed: bool = False
    has_terminals: bool = False
    """True if its registers have hand-operated card terminals. Nothing verifies such payments, so it is no default."""


class Placement(NamedTuple):
    """An office's latest instruction to a register to work for this bar. Its highest revision is the current one."""

    revision: int
    register: str
    bar: str
    """The register's own name if it leaves all bars."""


class TraderDetails(NamedTuple):
    """What a trader's receipts say about it."""

    name: str
    address: str = ""
    vat_number: str = ""


@dataclass(frozen=True)
class Bars:
    """An event's bars, or in an edit, the bars and registers that change."""

    records: tuple[Bar, ...] = ()
    placements: tuple[Placement, ...] = ()
    traders: tuple[TraderDetails, ...] = ()

    @cached_property
    def _bars(self) -> Mapping[str, Bar]:
        return {folded_name(bar.name): bar for bar in self.records if not bar.is_removed}

    @cached_property
    def _histories(self) -> Mapping[str, tuple[str, ...]]:
        histories: dict[str, tuple[str, ...]] = {}
        for _, register, bar in sorted(self.placements):
            histories[folded_name(register)] = (*histories.get(folded_name(register), ()), bar)
        return histories

    def __iter__(self) -> Iterator[Bar]:
        return iter(self._bars.values())

    def __bool__(self) -> bool:
        return bool(self._bars or self.placements)

    def get(self, name: str) -> Bar | None:
        return self._bars.get(folded_name(name))

    def details(self, trader: str) -> TraderDetails:
        return next((one for one in self.traders if same_device_name(one.name, trader)), TraderDetails(trader))

    def history(self, register: str) -> tuple[str, ...]:
        """Return the bars at which a register was ever placed. The last is the current one."""
        return self._histories.get(folded_name(register), ())

    def group_of(self, register: str) -> str:
        """Return the bar at which a register is placed now, or an empty string if it is on its own."""
        return self.group(register, (register, *self.history(register))[-1])

    def stated(self, genesis: Genesis) -> str:
        """Return the bar of a money log, or an empty string. A register cannot claim one where it was never placed."""
        register, tag = genesis.certificate.name, stated_bar_tag(genesis)
        return self.group(register, next((bar for bar in self.history(register) if bar_tag(bar) == tag), register))

    def group(self, register: str, name: str) -> str:
        """Resolve the name in a placement. The register's own name means no bar, unless a bar has that name too."""
        if bar := self.get(name):
            return bar.name
        return "" if same_device_name(name, register) else name

    def registers(self, bar: str, known: Iterable[str]) -> list[str]:
        """Select the registers that are placed at a bar."""
        return sorted(name for name in known if same_device_name(self.group_of(name), bar))

    def has_served(self, register: str, bar: str) -> bool:
        """Return True if the register has this name, or was ever in a bar of this name."""
        return any(same_device_name(name, bar) for name in (register, *self.history(register)))

    def names_of(self, register: str, bar: str | None = None) -> tuple[str, ...]:
        """Return the names by which lists address a register, most specific first. A bar's name means the bar."""
        bar = (self.group_of(register) if bar is None else bar) or register
        return (bar,) if self.get(register) or bar == register else (register, bar)

    def of(self, register: str, at: str | None = None) -> Bar | None:
        """Return the bar whose payment methods apply to a register."""
        return self.get(self.names_of(register, at)[-1])

    def methods(self, register: DeviceCertificate, at: str | None = None) -> frozenset[PaymentMethod]:
        """Return the methods that a register may take. A till always takes cash, for top-ups and payouts."""
        bar = self.of(register.name, at)
        methods = ALL_METHODS if bar is None else ALL_METHODS.difference(OPTIONAL_METHODS) | bar.methods
        return methods | {PaymentMethod.CASH} if Role.TILL in register.roles else methods

    def encode(self) -> Iterator[tuple[str, bytes]]:
        """Yield the keys and values of the configuration's fields."""
        bar_prefix, register_prefix, trader_prefix, terminals_prefix = KEY_PREFIXES
        for bar in self.records:
            methods: list[Value] = [int(method) for method in sorted(bar.methods)]
            yield bar_prefix + folded_name(bar.name), encode([bar.name, methods, bar.is_removed])
            # Older releases would ignore a bar with a further item.
            yield terminals_prefix + folded_name(bar.name), encode([bar.name, bar.has_terminals])
        for placement in self.placements:
            key = f"{register_prefix}{bar_tag(placement.bar).hex()}:{folded_name(placement.register)}"
            yield key, encode([placement.revision, placement.register, placement.bar])
        for trader in self.traders:
            yield trader_prefix + folded_name(trader.name), encode([trader.name, trader.address, trader.vat_number])


NO_BARS: Final = Bars()


@lru_cache(maxsize=1024)
def bar_serial(name: str) -> int:
    """Return the number that stands for a bar among the serials of a TRADER entry."""
    return int.from_bytes(hashlib.sha256(b"tapmesh/bar/1" + folded_name(name).encode()).digest()[:_SERIAL_BYTES])


def bar_tag(name: str) -> bytes:
    """Return the bytes that stand for a bar in the genesis of a money log; none for no bar."""
    return bar_serial(name).to_bytes(_SERIAL_BYTES)[:BAR_TAG_BYTES] if name else b""


def decode_bars(values: Iterable[object]) -> Bars:
    """Ignore invalid fields, because the configuration must be valid wherever older releases accept it."""
    records, placements, traders, equipped = [], [], [], set()
    for value in values:
        with suppress(PeerError):
            match decode_array(value, bytes_max=ENTRY_BODY_BYTES_MAX) if isinstance(value, bytes) else None:
                case [name, list(methods), bool(is_removed)] if _is_name(name):
                    records.append(Bar(name, frozenset(one for one in OPTIONAL_METHODS if one in methods), is_removed))
                case [revision, name, bar] if is_int_in(revision, 1, UINT32_MAX) and _is_name(name) and _is_name(bar):
                    placements.append(Placement(revision=revision, register=name, bar=bar))
                case [name, str(address), str(number)] if _is_name(name) and all(map(_is_detail, (address, number))):
                    traders.append(TraderDetails(name=name, address=address, vat_number=number))
                case [name, True] if _is_name(name):
                    equipped.add(folded_name(name))
    records = [replace(bar, has_terminals=folded_name(bar.name) in equipped) for bar in records]
    return Bars(tuple(records), tuple(placements), tuple(traders))


def _is_name(value: Value) -> TypeGuard[str]:
    return isinstance(value, str) and check_device_name(value) is None
