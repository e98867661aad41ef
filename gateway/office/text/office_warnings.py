"""Warnings printed by office commands: conflicting edits, amounts too large for a chip, and unreached devices."""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.text import LINE_CHARS
from mesh.core.zone import plain_zone
from mesh.office.limits import LIMIT_NAMES
from mesh.office.publishing import PublishingRound
from mesh.payments.entries.wristband_record import PACKED_AMOUNT_MINOR_MAX
from mesh.payments.formats.currency import Currency
from mesh.payments.views.config.document import VenueConfig, VenueConfigView
from mesh.payments.views.config.history import ZONE_PREFIX, differences, field_values, lost_edits
from mesh.payments.views.config.settings import SETTINGS

FIELD_OPTIONS: Final = {
    **{key: setting.option for key, setting in SETTINGS.items() if key not in {"guest_page", "ledger"}},
    **LIMIT_NAMES,
    "card_mac_key": "--allow-ntag",
    "keyed_wristbands": "'venue keys on'",
    "override_pin": "--new-pin",
    "keyed_only": "'venue keys on --keyed-only'",
    "keyed_in_bulk": "'venue keys on --personalise office'",
    "unchecked_return_nights": "the night from which deposit returns are checked",
    "chip_key_ids": "the set of wristband keys",
    "key_generation_sent": "the newest key generation sent",
    "key_generation": "the active key generation",
}
"""The option that sets each field. Other fields are shown under their own names."""
_SWITCHES: Final = frozenset({"keyed_wristbands", "keyed_only", "keyed_in_bulk"})


def merge_lines(view: VenueConfigView, before: Sequence[bytes]) -> Iterator[str]:
    """Describe edits that lost a merge conflict, and other configuration changes since the change set `before`."""
    config, changes = view.document(), view.changes()
    if config is None:
        yield f"WARNING: after merging another office's edits, {view.problem()} with 'tapmesh venue edit'."
        return
    lost = lost_edits(changes)
    for edit in differences(field_values(before), field_values(changes)):
        if edit not in lost:
            old, new = (_format_value(edit.field, value, config.currency) for value in (edit.value, edit.current))
            yield f"Received from the devices: {FIELD_OPTIONS.get(edit.field, edit.field)} is now {new} (was {old})."
    if lost:
        yield "CONFLICT: two offices, or an office and its restored copy, edited the same setting:"
        for edit in lost:
            old, new = (_format_value(edit.field, value, config.currency) for value in (edit.value, edit.current))
            yield f"  {FIELD_OPTIONS.get(edit.field, edit.field)}: {new} applies; the edit to {old} was lost"
        yield "  Set the value that you want with 'tapmesh venue edit' or 'venue limits', then publish again."


def _format_value(field: str, value: object, currency: Currency) -> str:
    match value:
        case _ if field in _SWITCHES:
            return "set" if value else "not set"
        case None:
            return "not defined" if field.startswith(ZONE_PREFIX) else "the default"
        case bytes():
            return "a secret key"
        case int() if field.endswith("_minor"):
            return currency.format(value)
        case _:
            return repr(value)


def chip_limit_lines(config: VenueConfig) -> Iterator[str]:
    """Warn if the configured limits exceed the largest amount that an NTAG21x can store."""
    amounts = {
        "the per-tap cap": config.per_tap_cap_minor,
        "the offline ceiling": config.limits.ceiling_minor,
        "the top-up cap": config.caps.top_up_minor,
        "the payout cap": config.caps.payout_minor,
    }
    return chip_amount_lines(config, amounts)


def chip_amount_lines(config: VenueConfig, amounts: Mapping[str, int]) -> Iterator[str]:
    """Warn about any of the named `amounts`, in minor units, that an NTAG21x cannot store."""
    money = config.currency.format
    excessive = [f"  {name}, {money(minor)}" for name, minor in amounts.items() if minor > PACKED_AMOUNT_MINOR_MAX]
    if excessive and config.takes_small_chips:
        yield f"WARNING: NTAG213, 215 and 216 wristbands hold at most {money(PACKED_AMOUNT_MINOR_MAX)}, less than"
        yield from excessive
        yield "  Top-ups and sales beyond that are declined. Use NTAG 424 DNA wristbands, or lower these amounts."


def unreached_lines(result: PublishingRound) -> Iterator[str]:
    """Name every device that did not confirm, grouped by cause."""
    if result.undelivered:
        yield f"NOT DELIVERED: no device has confirmed {result.undelivered:,} entries stored here. Publish again."
    unreached = result.unreached()
    if not unreached:
        return
    total = len(unreached) + len(result.reached)
    yield f"NOT REACHED: {len(unreached)} of {total} devices. They may lack recent revocations and decisions."
    for is_discovered, heading in ((True, "Found, but did not confirm"), (False, "Not found on this network")):
        if names := [device.name for device in unreached if (device.node in result.discovered) == is_discovered]:
            yield f"  {heading}:"
            yield from name_lines(names)
    yield "  They can get updates from other devices or a courier. To be sure, publish again on their network."


def unconfirmed_lines(registers: Collection[str]) -> Iterator[str]:
    if registers:
        yield "NOT CONFIRMED: these registers may not have this change yet:"
        yield from name_lines(registers)


def list_status_lines(lacking: Mapping[DeviceCertificate, Sequence[str]]) -> Iterator[str]:
    """Summarise the Lists page's table. `lacking` has each bar with the lists that it has not confirmed."""
    if lacking:
        yield f"Lists and settings: {sum(not labels for labels in lacking.values())} of {len(lacking)} bars up to date."
    for label in sorted({label for labels in lacking.values() for label in labels}):
        yield f"  {label} not confirmed by:"
        yield from name_lines(bar.name for bar, labels in lacking.items() if label in labels)


def unknown_zone_lines(result: PublishingRound, zones: Collection[str]) -> Iterator[str]:
    """Name the devices that run in a zone other than the venue's `zones`."""
    known = set(map(plain_zone, zones))
    names: dict[str, list[str]] = {}
    for device in [*result.reached.values(), *result.unreached()]:
        peer = result.discovered.get(device.node)
        if peer is not None and plain_zone(peer.zone) not in known:
            names.setdefault(peer.zone, []).append(device.name)
    for zone in sorted(names):
        yield f"Zone {zone!r} is not in the venue configuration. Restart these devices with another --zone:"
        yield from name_lines(names[zone])


def name_lines(names: Iterable[str]) -> Iterator[str]:
    """List names in natural order, in indented lines that never split a name.

    >>> list(name_lines(["Bar 10", "Bar 9"]))
    ['    Bar 9, Bar 10']
    """
    line = ""
    for name in sorted(names, key=lambda name: re.sub(r"\d+", lambda digits: digits[0].zfill(20), name.casefold())):
        if line and len(f"{line}, {name},") > LINE_CHARS:
            yield f"{line},"
            line = ""
        line = f"{line}, {name}" if line else f"    {name}"
    yield line
