"""The history of the venue configuration: edits that lost to a concurrent edit, and zones that were removed.

Automerge resolves concurrent writes to a field by operation counter, not by time, and its Python bindings do not
expose the losing values. They are found by comparing the document before and after each change.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import cache, reduce
from operator import or_
from typing import Any, Final

from mesh.core.zone import plain_zone
from mesh.payments.entries.automerge_change import parse_change
from mesh.payments.formats.offline_limits import BOUNDS, ConfiguredLimits
from mesh.payments.views.config.automerge_document import (
    ACTOR_BYTES,
    NO_FISCAL,
    BadConfig,
    BadEdit,
    ConfigEdit,
    UnreadableChange,
    load,
    make_change,
    read_fields,
)

ZONE_PREFIX: Final = "zone "
"""Each zone is a field of its own. Its value is the zone's name, or None if there is no such zone."""

type Version = int
"""A set of changes, as a bit for the index of each."""


@dataclass(frozen=True, slots=True)
class ReplacedValue:
    """A value of a field that does not apply, and the value that applies instead."""

    field: str
    value: object
    current: object


def field_values(changes: Sequence[bytes]) -> dict[str, Any]:
    """Return the fields of the document that `changes` (ancestors first) make; empty if it is not valid."""
    try:
        fields = read_fields(load(changes))
    except BadConfig, UnreadableChange:
        return {}
    values = asdict(fields)
    del values["device_zones"]  # They follow the device list, and are not a manager's edits.
    del values["bars"]  # Each bar and register is a field of its own.
    del values["sold_out_switches"]  # So is each product.
    values |= values.pop("limits")
    values |= {ZONE_PREFIX + plain_zone(zone): zone for zone in values.pop("zones")}
    return values | {"fiscal": NO_FISCAL if fields.fiscal is None else fields.fiscal.value}


def differences(before: Mapping[str, object], after: Mapping[str, object]) -> list[ReplacedValue]:
    """Compare two results of `field_values`."""
    pairs = (ReplacedValue(field, before.get(field), after.get(field)) for field in sorted({*before, *after}))
    return [pair for pair in pairs if pair.value != pair.current]


def lost_edits(changes: Sequence[bytes]) -> list[ReplacedValue]:
    """Return the edits that lost to a concurrent edit, until a manager sets the field again to either value."""
    ancestors = _ancestors(changes)
    latest = _latest_writes(changes, ancestors)
    if not latest or not (current := field_values(changes)):
        return []
    lost = []
    for field, writes in sorted(latest.items()):
        losers = dict.fromkeys(value for value in writes.values() if value != current.get(field))
        if not losers:
            continue
        if field.startswith(ZONE_PREFIX):
            # A lost removal leaves nothing in the document to overwrite, so any edit after the merge accepts it.
            is_unresolved = not any(all(_contains(known, index) for index in writes) for known in ancestors)
        else:
            is_unresolved = _has_conflict(changes, field, current[field])
        if is_unresolved:
            lost += [ReplacedValue(field, value, current.get(field)) for value in losers]
    return lost


def _ancestors(changes: Sequence[bytes]) -> list[Version]:
    """Return, for each change, the changes that its author knew."""
    versions: dict[bytes, Version] = {}
    ancestors: list[Version] = []
    for index, change in enumerate(map(parse_change, changes)):
        ancestors.append(reduce(or_, (versions[parent] for parent in change.dependencies), 0))
        versions[change.hash] = ancestors[index] | 1 << index
    return ancestors


def _concurrent_changes(ancestors: Sequence[Version]) -> list[int]:
    """Return the indices of the changes that neither follow nor precede some other change."""
    concurrent = 0
    for index, known in enumerate(ancestors):
        if unknown := (1 << index) - 1 & ~known:
            concurrent |= unknown | 1 << index
    return [index for index in range(len(ancestors)) if _contains(concurrent, index)]


def _contains(version: Version, index: int) -> bool:
    return bool(version >> index & 1)


def _latest_writes(changes: Sequence[bytes], ancestors: Sequence[Version]) -> dict[str, dict[int, object]]:
    """Return each field's writes by concurrent changes, by change index, unless another of those overwrote them.

    Each of them takes a load of the document. Other changes cannot lose, and the caller notices those that resolve.
    """

    @cache
    def values_at(version: Version) -> dict[str, Any]:
        return field_values([change for index, change in enumerate(changes) if _contains(version, index)])

    latest: dict[str, dict[int, object]] = {}
    for index in _concurrent_changes(ancestors):
        known = ancestors[index]
        for write in differences(values_at(known), values_at(known | 1 << index)):
            earlier = latest.get(write.field, {})
            concurrent = {other: value for other, value in earlier.items() if not _contains(known, other)}
            latest[write.field] = concurrent | {index: write.current}
    return latest


def _has_conflict(changes: Sequence[bytes], field: str, current: Any) -> bool:
    """Setting a field to its current value makes a change only if there are losing values to delete."""
    edit = (
        ConfigEdit(limits=ConfiguredLimits(**{field: current})) if field in BOUNDS else ConfigEdit(**{field: current})
    )
    try:
        make_change(changes, bytes(ACTOR_BYTES), edit)
    except BadEdit:
        return False
    return True
