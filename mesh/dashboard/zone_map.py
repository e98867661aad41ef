"""The map: zones in two columns below the ledger, each with its devices, their links and its couriers.

Links between zones are merged into one line per pair. They run in the gap between the columns, as do the uplinks.
"""

import math
import unicodedata
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from heapq import nlargest
from itertools import batched
from operator import attrgetter
from typing import Final

from mesh.core.text import format_count
from mesh.dashboard.sections import note, section
from mesh.dashboard.text import amount, clock
from mesh.dashboard.zones import Zone, lamp, presence_lamp
from mesh.payments.formatting.stops import REASON_LABELS
from mesh.payments.views.night.report import Link, NightReport
from mesh.payments.views.night.stops import Reason
from mesh.web.markup import Content, Markup, tag

_WIDTH: Final = 400
_COLUMN_WIDTH: Final = 182
_TOP: Final = 46
_GAP: Final = 8
_LINE: Final = 16
_TITLE_HEIGHT: Final = 24
_GRAPH_HEIGHT: Final = 100
_GRAPH_MIDDLE: Final = _TITLE_HEIGHT + _GRAPH_HEIGHT / 2
_LABEL_HEIGHT: Final = 20
_LABELLED_NODES_MAX: Final = 8
_RING_NODES_MAX: Final = 24
_GRID_LINKS_MAX: Final = 5
"""A larger zone is a grid, which shows only the links that lag most."""
_COURIERS_MAX: Final = 2
_COURIER_HEIGHT: Final = 3 * _LINE
_LEGEND: Final = {
    "active": "active",
    "by_courier": "awaiting a courier",
    "silent": "silent",
    "closing": "closed, syncing",
    "closed": "closed, settled",
}


@dataclass(frozen=True, slots=True)
class _Node:
    name: str
    style: str
    x: float
    y: float
    width: float
    height: float


@dataclass(frozen=True, slots=True)
class _Caption:
    text: str
    style: str = ""


@dataclass(frozen=True, slots=True)
class _Box:
    zone: Zone
    x: float
    y: float
    width: float
    height: float
    text_y: float
    """The baseline of the first line below the devices."""
    nodes: Mapping[str, _Node]
    """By serial number, relative to the box."""
    captions: Sequence[_Caption]

    @property
    def port(self) -> tuple[float, float]:
        """The point where lines from other zones end."""
        return self.x or min(self.width, _WIDTH / 2), self.y + _GRAPH_MIDDLE


def render_map(report: NightReport, zones: Sequence[Zone]) -> Markup:
    title = "Site map"
    if not zones:
        return section("map", title, note("No devices yet."))
    boxes = list(_lay_out(report, zones))
    content = _zone_links(report.links, boxes), _ledger(boxes), [_box(report, box) for box in boxes]
    height = boxes[-1].y + boxes[-1].height + 1
    picture = tag("svg.map", content, viewBox=f"-1 0 {_WIDTH + 2} {height}", role="img", aria_label=title)
    legend = [tag(f"li.lamp.{style}", text) for style, text in _LEGEND.items()]
    return section("map", title, picture, tag("ul.legend", legend))


def _lay_out(report: NightReport, zones: Sequence[Zone]) -> Iterator[_Box]:
    y: float = _TOP
    width = _WIDTH if len(zones) == 1 else _COLUMN_WIDTH
    for pair in batched(zones, 2):
        row = [(zone, _place_nodes(zone, width), list(_captions(report, zone))) for zone in pair]
        lowest = max((node.y + node.height for _, nodes, _ in row for node in nodes.values()), default=0)
        text_y = max(_TITLE_HEIGHT + _GRAPH_HEIGHT, lowest) + _LINE - 4
        height = text_y + max(_footer_height(zone, captions) for zone, _, captions in row) + 12
        for column, (zone, nodes, captions) in enumerate(row):
            yield _Box(zone, column * (_WIDTH - width), y, width, height, text_y, nodes, captions)
        y += height + _GAP


def _footer_height(zone: Zone, captions: Sequence[_Caption]) -> int:
    return len(captions) * _LINE + min(len(zone.couriers), _COURIERS_MAX) * _COURIER_HEIGHT


def _captions(report: NightReport, zone: Zone) -> Iterator[_Caption]:
    """Yield the lines about a zone's relay and its first stop. The table of stops has them all."""
    if any(gateway.is_relayed and gateway.is_forwarding for gateway in zone.gateways):
        yield _Caption("Online through a phone")
    if not zone.stops:
        if zone.is_cut_off and zone.presences:
            times = (presence.heard_ms for presence in zone.presences if presence.heard_ms is not None)
            yield _last_contact(report, max(times, default=None))
        return
    position = min(zone.stops)
    stop = zone.stops[position]
    style = "" if stop.reason == Reason.WAITING else "warning"
    yield _Caption(f"Stop {position}: {REASON_LABELS[stop.reason].lower()}", style)
    if stop.bar is not None:
        yield _Caption(f"At {stop.bar}")
    yield _last_contact(report, stop.heard_ms)
    if stop.clone_limit_minor is not None:
        yield _Caption(f"Clone risk {amount(report, stop.clone_limit_minor)}")


def _last_contact(report: NightReport, heard_ms: int | None) -> _Caption:
    return _Caption("No contact yet" if heard_ms is None else f"Last contact {clock(report, heard_ms)}")


def _place_nodes(zone: Zone, width: float) -> dict[str, _Node]:
    members = {
        gateway.serial: (gateway.name, f"gateway.{presence_lamp(gateway.presence)}") for gateway in zone.gateways
    } | {device.serial: (device.name, lamp(device)) for device in zone.devices}
    return {
        serial: _Node(name, style, *_place(index, len(members), width))
        for index, (serial, (name, style)) in enumerate(members.items())
    }


def _place(index: int, total: int, width: float) -> tuple[float, float, float, float]:
    """Return a node's centre and size. A few nodes are labels in columns, more are dots on a ring, or on a grid."""
    if total <= 2:
        return width / 2, _TITLE_HEIGHT + (index + 0.5) * _GRAPH_HEIGHT / total, 0.8 * width, _LABEL_HEIGHT
    if total <= _LABELLED_NODES_MAX:
        (row, column), size = divmod(index, 2), 0.38 * width
        y = _TITLE_HEIGHT + (row + 0.5) * _GRAPH_HEIGHT / math.ceil(total / 2)
        return (8 + size / 2, width - 8 - size / 2)[column], y, size, _LABEL_HEIGHT
    if total <= _RING_NODES_MAX:
        angle, size = math.tau * index / total, min(14, 220 / total)
        x, y = (width / 2 - 18) * math.sin(angle), (12 - _GRAPH_HEIGHT / 2) * math.cos(angle)
        return width / 2 + x, _GRAPH_MIDDLE + y, size, size
    row, column = divmod(index, int(width // _LINE) - 1)
    return 18 + column * _LINE, _TITLE_HEIGHT + 12 + row * _LINE, 11, 11


def _box(report: NightReport, box: _Box) -> Markup:
    nodes = box.nodes
    links = [link for link in report.links if link.first in nodes or link.second in nodes]
    inner = [link for link in links if link.first in nodes and link.second in nodes]
    if len(nodes) > _RING_NODES_MAX:
        inner = nlargest(_GRID_LINKS_MAX, (link for link in inner if link.lag_entries), attrgetter("lag_entries"))
    lines = (_line(link.lag_entries, _curve(nodes[link.first], nodes[link.second], box.width / 2)) for link in inner)
    silent = sum(node.style.endswith("silent") for node in nodes.values())
    lag = max((link.lag_entries for link in links), default=None)
    is_cut_off = box.zone.is_cut_off
    y = box.text_y
    captions = (
        _label(caption.style, caption.text, box.width - 10, x=10, y=y + line * _LINE)
        for line, caption in enumerate(box.captions, 1)
    )
    return tag(
        "g",
        tag("rect.zone.cut-off" if is_cut_off else "rect.zone", width=box.width, height=box.height, rx=8),
        _label("name", box.zone.name, box.width - 20, x=10, y=18),
        lines,
        map(_node, nodes.values()),
        tag("text.warning" if lag and not is_cut_off else "text", _zone_state(box.zone, lag), x=10, y=y)
        if nodes
        else None,
        tag("text.warning", f"{silent} silent", x=box.width - 10, y=y, text_anchor="end") if silent else None,
        captions,
        _couriers(report, box),
        transform=f"translate({box.x} {box.y})",
    )


def _zone_state(zone: Zone, lag_entries: int | None) -> str:
    if zone.is_unknown:
        return "Unknown here"
    if zone.is_cut_off:
        return "No connection"
    if not lag_entries and any(device.has_unknown_payments for device in zone.devices):
        return "Partly in sync"
    return "Connected" if lag_entries is None else _describe_lag(lag_entries)


def _describe_lag(entries: int) -> str:
    return f"{entries:,} to sync" if entries else "In sync"


def _curve(first: _Node, second: _Node, middle: float) -> str:
    """Bend a link towards the middle of its box, so that it does not pass behind other devices."""
    x1, x2 = (node.x + max(-node.width / 2, min(node.width / 2, middle - node.x)) for node in (first, second))
    return f"M{x1:.0f} {first.y:.0f}Q{middle:.0f} {(first.y + second.y) / 2:.0f} {x2:.0f} {second.y:.0f}"


def _node(node: _Node) -> Markup:
    states = (_LEGEND.get(style, style.replace("_", " ")) for style in node.style.split("."))
    title = tag("title", f"{node.name}: {', '.join(states)}")
    x, y = node.x - node.width / 2, node.y - node.height / 2
    radius = 2 if node.style.startswith("gateway") else node.height / 2
    shape = tag("rect", x=x, y=y, width=node.width, height=node.height, rx=radius)
    if node.height < _LABEL_HEIGHT:
        return tag(f"g.node.{node.style}", title, shape)
    label = tag("text", _shorten(node.name, node.width - 4), x=node.x, y=node.y + 4, text_anchor="middle")
    return tag(f"g.node.{node.style}", title, shape, label)


def _couriers(report: NightReport, box: _Box) -> Iterator[Content]:
    """Draw the couriers that were seen last. The table of couriers has them all."""
    for index, courier in enumerate(box.zone.couriers[:_COURIERS_MAX]):
        y = box.text_y + (len(box.captions) + 1) * _LINE + index * _COURIER_HEIGHT + 2
        sources = courier.carrying_from
        seen = "Connected" if courier.is_connected else f"Last seen {clock(report, courier.seen_ms)}"
        yield tag(
            "rect.phone.connected" if courier.is_connected else "rect.phone", x=11, y=y - 8, width=12, height=21, rx=3
        )
        yield _label("courier", courier.name, box.width - 36, x=30, y=y)
        yield _label("", seen, box.width - 32, x=30, y=y + _LINE - 2)
        if sources:
            load = f"Has sales from {format_count(len(sources), 'register')}"
            yield _label("", load, box.width - 32, x=30, y=y + 2 * (_LINE - 2))


def _zone_links(links: Sequence[Link], boxes: Sequence[_Box]) -> Iterator[Markup]:
    index_of = {serial: index for index, box in enumerate(boxes) for serial in box.nodes}
    lags: dict[tuple[int, int], int] = {}
    for link in links:
        first, second = sorted((index_of.get(link.first, -1), index_of.get(link.second, -1)))
        if -1 < first < second:
            lags[first, second] = max(lags.get((first, second), 0), link.lag_entries)
    for (first, second), lag in sorted(lags.items(), key=lambda item: item[1]):
        (x1, y1), (x2, y2), middle = boxes[first].port, boxes[second].port, _WIDTH / 2
        title = f"{boxes[first].zone.name} and {boxes[second].zone.name}: {_describe_lag(lag)}"
        yield _line(lag, f"M{x1} {y1}C{middle} {y1} {middle} {y2} {x2} {y2}", tag("title", title))


def _ledger(boxes: Sequence[_Box]) -> Iterator[Markup]:
    """Draw the ledger, and an uplink from each zone that has a gateway."""
    middle, uplinks = _WIDTH / 2, []
    for box in (box for box in boxes if any(not gateway.presence.is_unknown for gateway in box.zone.gateways)):
        is_up = any(gateway.is_forwarding for gateway in box.zone.gateways)
        x, y, lane = box.port[0], box.y + 16, middle + (box.port[0] - middle) / 4
        uplinks.append(is_up)
        yield tag("path.uplink" if is_up else "path.uplink.down", d=f"M{x} {y}Q{lane} {y} {lane} {y - 14}V26")
    gateways = [gateway for box in boxes for gateway in box.zone.gateways if not gateway.presence.is_unknown]
    is_down = bool(gateways) and all(one.presence.is_active and one.uplink_up is False for one in gateways)
    text = "Ledger" if any(uplinks) else "Ledger: no connection" if is_down else "Ledger: state unknown"
    shape = tag("rect", x=middle - 80, y=2, width=160, height=24, rx=2)
    label = tag("text", text, x=middle, y=18, text_anchor="middle")
    yield tag("g.node.active" if any(uplinks) else "g.node.unreached", shape, label)


def _line(lag_entries: int, path: str, *content: Content) -> Markup:
    return tag("path.link.lagging" if lag_entries else "path.link", content, d=path)


def _label(style: str, text: str, width: float, *, x: float, y: float) -> Markup:
    short = _shorten(text, width * 0.87 if style else width)  # The styles are bold.
    return tag(f"text.{style}", short, None if short == text else tag("title", text), x=x, y=y)


def _shorten(text: str, width: float) -> str:
    """Cut the middle of a long name, because names often differ only in a final number. SVG text does not wrap."""
    short, kept = text, len(text)
    while kept > 3 and sum(map(_character_width, short)) > width:
        kept -= 1
        short = f"{text[: kept - kept // 3].rstrip()}…{text[-(kept // 3) :].lstrip()}"
    return short


def _character_width(character: str) -> float:
    """Estimate a width in the map's font."""
    if character in "MWmw…" or unicodedata.east_asian_width(character) == "W":
        return 12
    return 8 if character.isupper() else 3.6 if character in " ,.:fijlrt" else 6.8
