"""The history of the venue configuration: edits that lost to a concurrent edit, and zones that were removed.

Automerge resolves concurrent writes to a field by operation counter, not by time, and its Python bindings do not
expose the losing values. They are found by comparing the document before and after each change.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from functools import cache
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
    fork = next((index for index, known in enumerate(ancestors) if len(known) < index), None)
    current = field_values(changes)
    if fork is None or not current:
        return []
    lost = []
    for field, writes in sorted(_latest_writes(changes, ancestors, fork).items()):
        losers = dict.fromkeys(value for value in writes.values() if value != current.get(field))
        if not losers:
            continue
        if field.startswith(ZONE_PREFIX):
            # A lost removal leaves nothing in the document to overwrite, so any edit after the merge accepts it.
            is_unresolved = not any(writes.keys() <= known for known in ancestors)
        else:
            is_unresolved = _has_conflict(changes, field, current[field])
        if is_unresolved:
            lost += [ReplacedValue(field, value, current.get(field)) for value in losers]
    return lost


def _ancestors(changes: Sequence[bytes]) -> list[frozenset[int]]:
    """Return, for each change, the indices of the changes that its author knew."""
    indices: dict[bytes, int] = {}
    ancestors: list[frozenset[int]] = []
    for index, change in enumerate(map(parse_change, changes)):
        indices[change.hash] = index
        parents = [indices[parent] for parent in change.dependencies]
        ancestors.append(frozenset(parents).union(*(ancestors[parent] for parent in parents)))
    return ancestors


def _latest_writes(
    changes: Sequence[bytes], ancestors: Sequence[frozenset[int]], fork: int
) -> dict[str, dict[int, object]]:
    """Return each field's writes that no descendant overwrote, by change index. History is linear before `fork`."""

    @cache
    def values_at(version: frozenset[int]) -> dict[str, Any]:
        return field_values([changes[index] for index in sorted(version)])

    common = frozenset.intersection(*ancestors[fork:])
    latest: dict[str, dict[int, object]] = {}
    for index, known in enumerate(ancestors):
        if index not in common:
            for write in differences(values_at(known), values_at(known | {index})):
                concurrent = {
                    other: value for other, value in latest.get(write.field, {}).items() if other not in known
                }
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
