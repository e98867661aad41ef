"""The lines in which `tapmesh venue publish` names the devices that need attention."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator

from mesh.commands.output import LINE_CHARS
from mesh.core.zone import plain_zone
from mesh.shell.office.publishing import PublishingRound


def unreached_lines(result: PublishingRound) -> Iterator[str]:
    """Name every device that did not confirm, grouped by cause."""
    unreached = result.unreached()
    if not unreached:
        return
    total = len(unreached) + len(result.reached)
    yield f"NOT REACHED: {len(unreached)} of {total} devices. They may still use the old limits, lists and revocations."
    for is_discovered, heading in ((True, "Found, but did not confirm"), (False, "Not found on this network")):
        if names := [one.name for one in unreached if (one.node in result.discovered) == is_discovered]:
            yield f"  {heading}:"
            yield from name_lines(names)
    yield "  They catch up from any device or phone that has the news. To be sure, publish again near them."


def unknown_zone_lines(result: PublishingRound, zones: Collection[str]) -> Iterator[str]:
    """Name the devices that run in a zone other than the venue's `zones`."""
    known = set(map(plain_zone, zones))
    names: dict[str, list[str]] = {}
    for device in [*result.reached.values(), *result.unreached()]:
        peer = result.discovered.get(device.node)
        if peer is not None and plain_zone(peer.zone) not in known:
            names.setdefault(peer.zone, []).append(device.name)
    for zone in sorted(names):
        yield f"Zone {zone!r} is not in the venue document. Restart these devices with another --zone:"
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
