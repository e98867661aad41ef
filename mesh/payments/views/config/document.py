"""The venue configuration ("venue document"), which managers edit concurrently and every device reads.

Each VENUE_CHANGE entry carries one Automerge change. The change is applied if

* its author is a manager;
* it is well-formed (:mod:`mesh.payments.entries.automerge_change`), and its actor id is the entry's log id;
* at least one entry that carries it is not cut off by a revocation (:mod:`mesh.replication.trust`); and
* it belongs to the causal closure of such changes (:mod:`mesh.payments.views.config.causal_closure`).

Devices that store the same entries therefore have the same configuration. It never contains balances.
"""

import dataclasses
import hashlib
from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from msgspec import Struct

from mesh.core.kinds import Role
from mesh.errors import PeerError
from mesh.payments.entries.automerge_change import BadChange, Change, parse_change
from mesh.payments.formats.cash_rounding import NO_ROUNDING
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.offline_limits import DEFAULT_LIMITS, Caps, ConfiguredLimits, OfflineLimits
from mesh.payments.formats.rules_history import rules_of
from mesh.payments.views.config.automerge_document import (
    BadConfig,
    ConfigFields,
    FiscalCountry,
    UnreadableChange,
    load,
    read_fields,
)
from mesh.payments.views.config.bars import NO_BARS, Bars
from mesh.payments.views.config.causal_closure import CausalClosure, ExclusionReason, causal_closure
from mesh.payments.views.config.settings import OptionalFields
from mesh.replication.trust import TrustView


@dataclass(frozen=True, init=False, repr=False, eq=False)
class _BaseConfig:
    name: str
    currency: Currency
    zones: tuple[str, ...]
    per_tap_cap_minor: int
    event: bytes
    """The 4-byte event id in every wristband record."""
    card_id_key: bytes
    """The 16-byte key under which chip serial numbers are hashed into wristband ids."""
    digest: bytes
    stated: ConfiguredLimits = DEFAULT_LIMITS
    """The limits that managers set explicitly. :attr:`limits` and :attr:`caps` fill in the defaults."""
    card_mac_key: bytes | None = None
    """The 16-byte MAC key for small chips. Only older configurations contain the key itself."""
    rules: int = field(kw_only=True)
    """The accounting rules version (:mod:`mesh.payments.views.membership.rules_version`)."""
    card_key_id: bytes | None = None
    """The id of the MAC key for small chips, which selling devices receive in CARD_KEY entries."""
    fiscal: FiscalCountry | None = None
    """The country to whose fiscal API sales are reported; None if there is none, or this release does not know it."""
    cash_rounding_minor: int = NO_ROUNDING
    """The increment to which registers round cash. Earlier releases ignore it."""


@dataclass(frozen=True)
class VenueConfig(OptionalFields, _BaseConfig):
    """A venue's current settings. `zones` is sorted, and `digest` is the SHA-256 of the sorted Automerge heads."""

    def zone_of(self, name: str) -> str | None:
        """Return the zone of a device that has no `zone` setting: from the device list, or else the only one."""
        return dict(self.device_zones).get(name, self.zones[0] if len(self.zones) == 1 else None)

    @property
    def has_access_codes(self) -> bool:
        """False for older events, whose wristband MAC key is absent or known to every device, even to couriers."""
        return self.card_key_id is not None

    @property
    def large_top_up_minor(self) -> int:
        """The amount above which a register's page asks staff to confirm a top-up."""
        return 2 * self.per_tap_cap_minor if self.confirm_top_up_minor is None else self.confirm_top_up_minor

    @property
    def takes_small_chips(self) -> bool:
        return self.card_mac_key is not None or self.card_key_id is not None

    @property
    def limits(self) -> OfflineLimits:
        return self.stated.with_cap(self.per_tap_cap_minor)

    @property
    def caps(self) -> Caps:
        return self.stated.caps(self.per_tap_cap_minor, caps_all_returns=rules_of(self.rules).caps_all_returns)


class RefusedChange(Struct, frozen=True):
    """A VENUE_CHANGE entry that is permanently invalid."""

    entry_id: bytes
    log_id: bytes
    seq: int
    reason: str


class StrandedChange(Struct, frozen=True):
    """An entry whose change is not currently applied. `missing` lists the hashes of its absent dependencies."""

    entry_id: bytes
    log_id: bytes
    seq: int
    why: ExclusionReason
    missing: tuple[bytes, ...]


class _EntryRef(NamedTuple):
    entry_id: bytes
    log_id: bytes
    seq: int


class _State(NamedTuple):
    closure: CausalClosure
    document: VenueConfig | None
    problem: str | None


class VenueConfigView:
    """The configuration that results from a set of VENUE_CHANGE entries, evaluated lazily and cached."""

    __slots__ = ("_changes", "_entries", "_refused", "_state", "_trust", "_version")

    def __init__(self, trust: TrustView | None = None) -> None:
        self._trust = TrustView() if trust is None else trust
        self._version = self._trust.version
        self._changes: dict[bytes, Change] = {}
        self._entries: dict[bytes, set[_EntryRef]] = {}
        self._refused: dict[bytes, RefusedChange] = {}
        self._state: _State | None = None

    def fold(self, log_id: bytes, seq: int, entry_id: bytes, roles: Collection[Role], body: bytes) -> None:
        """Add a VENUE_CHANGE entry. `roles` come from the certificate in its log's genesis. Never raises."""
        try:
            change = _parse_authorised_change(log_id, roles, body)
        except PeerError as error:
            self._refused[entry_id] = RefusedChange(entry_id, log_id, seq, str(error))
            return
        entries, entry = self._entries.setdefault(change.hash, set()), _EntryRef(entry_id, log_id, seq)
        if entry not in entries:
            # Invalidate even for a known change: the entry that first carried it may have been cut off.
            entries.add(entry)
            self._changes[change.hash] = change
            self._state = None

    def document(self) -> VenueConfig | None:
        """Return the configuration, or None if there is no valid one. :meth:`problem` gives the reason."""
        return self._current().document

    def currency(self) -> Currency | None:
        return None if (config := self.document()) is None else config.currency

    def bars(self) -> Bars:
        """Return the bars, or none if there is no valid configuration."""
        return NO_BARS if (config := self.document()) is None else config.bars

    def problem(self) -> str | None:
        """Return a message that explains why there is no configuration, or None if there is one."""
        return self._current().problem

    def changes(self) -> tuple[bytes, ...]:
        """Return the applied changes, encoded and in causal order, as `make_change` needs them."""
        return tuple(change.raw for change in self._current().closure.order)

    def stranded(self) -> tuple[StrandedChange, ...]:
        """Return the entries that are not currently applied, ordered by id. Their authors can issue them again."""
        changes = [
            StrandedChange(entry.entry_id, entry.log_id, entry.seq, reason, self._missing(digest))
            for digest, reason in self._current().closure.stranded.items()
            for entry in self._entries[digest]
        ]
        return tuple(sorted(changes, key=lambda stranded: stranded.entry_id))

    def refused(self) -> tuple[RefusedChange, ...]:
        """Return the permanently invalid entries, ordered by id."""
        return tuple(self._refused[entry_id] for entry_id in sorted(self._refused))

    def _missing(self, digest: bytes) -> tuple[bytes, ...]:
        return tuple(sorted(set(self._changes[digest].dependencies) - self._changes.keys()))

    def _current(self) -> _State:
        if self._state is None or self._version != self._trust.version:
            self._version = self._trust.version
            cut_off = {digest for digest in self._changes if self._is_cut_off(digest)}
            self._state = _evaluate(self._changes, cut_off, self._trust)
        return self._state

    def _is_cut_off(self, digest: bytes) -> bool:
        return all(self._trust.is_cut_off(entry.log_id, entry.seq, entry.entry_id) for entry in self._entries[digest])


class NotAManager(PeerError):
    """The author of a change may not edit the venue configuration."""


class WrongActor(PeerError):
    """A change's actor id is not the id of the log that contains it."""


def _parse_authorised_change(log_id: bytes, roles: Collection[Role], body: bytes) -> Change:
    if Role.MANAGER not in roles:
        raise NotAManager("its author is not a manager")
    change = parse_change(body)
    if change.actor != log_id:
        raise WrongActor("its actor id does not match the id of its log")
    if change.seq < 1 or change.start_op < 1:
        raise BadChange("change and operation numbers must start at 1")
    return change


def _evaluate(changes: dict[bytes, Change], cut_off: set[bytes], trust: TrustView) -> _State:
    """Find the closure that Automerge can apply. Each retry excludes one unreadable change, so the loop terminates."""
    unreadable: set[bytes] = set()
    while True:
        closure = causal_closure(changes, unreadable, cut_off, trust.author)
        if not closure.order:
            return _State(closure, None, "no venue configuration has been received yet")
        encoded = [change.raw for change in closure.order]
        try:
            fields = read_fields(load(encoded))
        except UnreadableChange:
            unreadable.add(closure.order[_first_unreadable(encoded)].hash)
        except BadConfig as error:
            return _State(closure, None, str(error))
        else:
            return _State(closure, _make_config(closure, fields), None)


def _make_config(closure: CausalClosure, fields: ConfigFields) -> VenueConfig:
    values = {field.name: getattr(fields, field.name) for field in dataclasses.fields(fields)}
    values["currency"] = Currency(fields.currency, values.pop("exponent"))
    values["stated"] = values.pop("limits")
    rules = values.pop("rules")
    return VenueConfig(digest=hashlib.sha256(b"".join(closure.heads)).digest(), rules=rules, **values)


def _first_unreadable(encoded: list[bytes]) -> int:
    """Bisect a history that fails to load, and return the index of a change that makes a loadable prefix fail."""
    readable, broken = 0, len(encoded)
    while broken - readable > 1:
        middle = (readable + broken) // 2
        try:
            load(encoded[:middle])
        except UnreadableChange:
            broken = middle
        else:
            readable = middle
    return broken - 1
