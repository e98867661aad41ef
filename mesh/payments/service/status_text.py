"""Rendering of a JSON status document as text, at most 80 columns wide."""

import textwrap
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, Final

from mesh.core.text import format_count, printable

type StatusDocument = dict[str, Any]

TEST_EVENT: Final = "TEST EVENT: sales made here are not real"
LINE_CHARS: Final = 80
_NAME_CHARS: Final = 20
_ZONE_CHARS: Final = 10
_SOURCES_CHARS: Final = 30
_BAR_CHARS: Final = 40
_LOGS_SHOWN: Final = 5
_TAPS_SHOWN: Final = 5
_BARS_SHOWN: Final = 5
_NO_STOPPED_READERS: Final[StatusDocument] = {"named": [], "unfinished": 0}
_NO_BARS: Final[StatusDocument] = {"bars": 0, "named": [], "run_twice": []}
"""Defaults for fields that an older running program does not report."""
_CONNECTIONS: Final = {
    "online": "Connected to the ledger",
    "connecting": "Looking for a path to the ledger",
    "no_ledger": "NO LEDGER: only other devices are reached, so the offline limits do not renew",
    "courier": "Not connected to the ledger: couriers serve this zone",
}
"""The lack of any network is reported in place of the peers."""
_RECORD_NAMES: Final = {
    "issue": "first top-up",
    "top_up": "top-up",
    "reissue": "wristband replacement",
    "ticket": "duplicate ticket alert",
    "drawer_deposit": "cash-in",
    "drawer_withdrawal": "cash-out",
}
"""Operations and register records whose JSON name is not the term for people."""


def format_status(status: StatusDocument) -> list[str]:
    return [truncate(line, LINE_CHARS) for line in _lines(status)]


def _lines(status: StatusDocument) -> Iterator[str]:
    if status.get("test_event"):  # An older running program does not report it.
        yield TEST_EVENT
    where = f", zone {status['zone']}" if status["zone"] else ""
    yield f"{truncate(status['name'], 40)} ({', '.join(status['roles'])}){where}"
    if "tapmesh_version" in status:  # a running 0.1.0 does not report it
        yield f"tapmesh {status['tapmesh_version']}"
    if "night" in status:
        yield describe_night(status).capitalize()
    if "settlement" in status:
        yield from _settlement(status["settlement"], running=status["running"])
    # A gateway with its own ledger has a zone. A stopped device with further roles may also hold sales of its own.
    if "settlement" not in status or status["zone"] or (not status["running"] and len(status["roles"]) > 1):
        yield from _mesh(status)
    yield from _warnings(status.get("warnings", ()))


def describe_night(status: StatusDocument) -> str:
    if status["event_ended"]:
        return "the event has ended: sales here are recorded as corrections"
    return f"night {status['night']}: {'closed' if status['night_closed'] else 'open'}"


def _settlement(settlement: StatusDocument, *, running: bool) -> Iterator[str]:
    if reason := settlement.get("standby"):
        yield f"Settlement service: on standby: {reason}"
        return
    if running:
        yield f"Settlement service: running, {format_count(settlement['devices_connected'], 'device')} connected"
    else:
        yield "Settlement service: NOT RUNNING; new sales stay on the devices until it runs"
    if (ledger := settlement["ledger"]) is None:
        yield "Ledger: none yet; the service creates one when it starts"
        return
    yield f"Ledger: {format_count(ledger['taps'], 'tap')} by {format_count(ledger['cards'], 'wristband')}"
    yield f"  {ledger['entries']:,} entries in {format_count(ledger['logs'], 'log')}, {ledger['verified']:,} verified"
    yield f"  ledger id (epoch): {ledger['epoch']}"


def _mesh(status: StatusDocument) -> Iterator[str]:
    stored, size = status["held"], format_size(status["held"]["bytes"])
    yield f"Stored: {stored['entries']:,} entries in {format_count(stored['logs'], 'log')} ({size} on disk)"
    if status["running"]:
        if status.get("relayed"):
            yield "Connected to the ledger through a phone's mobile data"
        elif connection := _CONNECTIONS.get(status.get("connection", "")):
            yield connection
        if status["peers"] or not status.get("relayed"):
            yield from _peers(status["peers"], status.get("upstreams") or ())
        if catch_up := status.get("catch_up"):
            yield _catch_up(catch_up)
        lacks_entries = any(one.get("to_download") or one.get("omitted") for one in status.get("upstreams") or ())
        is_behind = catch_up or lacks_entries or status.get("open", _NO_BARS).get("unknown")
        if status["missing"]["logs"]:
            yield from _missing(status["missing"], status["coming"])
        elif status["peers"] and all(peer["in_step"] for peer in status["peers"]) and not is_behind:
            yield "Up to date"
    else:
        yield "Not running: showing the data on this device's disk"
    yield from _open_bars(status.get("open", _NO_BARS))
    for item in status.get("beyond_caps") or ():
        yield f"CAP EXCEEDED: {truncate(item['device'], _NAME_CHARS)}; see 'tapmesh settlement show'"
    for item in status.get("carried", ()):
        age = format_duration(max(0, status["unix_ms"] - item["since_ms"]) / 1000)
        authors = truncate(", ".join(item["devices"]), _SOURCES_CHARS)
        yield f"Phone {item['phone'][:4]} picked up sales from {authors} {age} ago"
    for item in status.get("upstreams") or ():
        if status.get("relayed") and not item["reached"]:  # Its queue and its error ignore what the phone delivers.
            yield f"Upstream reached only through the phone: {item['upstream']}"
        else:
            yield from _upstream(item)
    yield from _unfinished(status.get("stopped", _NO_STOPPED_READERS))
    yield from _money_at_risk(status["own"], running=status["running"])
    if "fiscal" in status:
        yield _fiscal(status["fiscal"])


def _upstream(item: StatusDocument) -> Iterator[str]:
    refused = f", {len(item['refused'])} refused" if item["refused"] else ""
    if (carrier := item.get("standby")) is not None:
        yield f"Upstream on standby{carrier and f' for {printable(carrier)}'}: {item['upstream']}"
        return
    state = "" if item["reached"] else " NOT REACHED"
    yield f"Upstream{state}: {item['remaining']:,} to upload{refused}, {item['upstream']}"
    if item.get("trouble"):
        yield from _wrapped("  ", item["trouble"])
    if item.get("to_download"):
        yield f"  {item['to_download']:,} to download"
    if item.get("omitted"):
        yield f"  Metered: other sites' sales are not downloaded ({item['omitted']:,} entries)"


def _warnings(warnings: Sequence[StatusDocument]) -> Iterator[str]:
    for warning in warnings:
        yield from _wrapped("WARNING: ", warning["text"])
        if warning["todo"]:
            yield from _wrapped("  -> ", warning["todo"])


def _wrapped(prefix: str, text: str) -> list[str]:
    return textwrap.wrap(prefix + printable(text), LINE_CHARS, subsequent_indent="  ", break_on_hyphens=False)


def _peers(peers: Sequence[StatusDocument], upstreams: Sequence[StatusDocument]) -> Iterator[str]:
    if not peers:
        forwards = any(upstream["reached"] for upstream in upstreams)
        yield "No peers: new sales are uploaded directly" if forwards else "No connection: new sales are not synced"
        return
    yield _peer_row("Peer", "Zone", "Connected", "To send", "To receive", "State")
    for peer in peers:
        syncing = f"{format_size(peer['coming']['bytes'])} left" if peer["coming"]["entries"] else "syncing"
        yield _peer_row(
            truncate(peer["name"], _NAME_CHARS),
            truncate(peer["zone"], _ZONE_CHARS),
            format_duration(peer["linked_s"]),
            f"{peer['they_lack']['entries']:,}",
            f"{peer['we_lack']['entries']:,}",
            "in sync" if peer["in_step"] else syncing,
        )


def _peer_row(*cells: str) -> str:
    name, zone, connected, to_send, to_receive, state = cells
    return f"{name:<{_NAME_CHARS}} {zone:<{_ZONE_CHARS}} {connected:>11} {to_send:>9} {to_receive:>11}  {state}"


def _catch_up(catch_up: StatusDocument) -> str:
    filled = catch_up["percent"] * _BAR_CHARS // 100
    return (
        f"CATCHING UP [{'#' * filled:<{_BAR_CHARS}}] {catch_up['percent']}%{', stalled' if catch_up['stalled'] else ''}"
    )


def _missing(missing: StatusDocument, coming: StatusDocument) -> Iterator[str]:
    incoming = f"; receiving {coming['entries']:,} ({format_size(coming['bytes'])})" if coming["entries"] else ""
    yield f"Missing entries: {missing['entries']:,} in {format_count(missing['logs'], 'log')}{incoming}"
    for log in missing["named"][:_LOGS_SHOWN]:
        author = truncate(log["device"], _NAME_CHARS) if log["device"] else "a new log"
        source = f"via {' or '.join(log['from'])}" if log["from"] else "not on any connected peer"
        yield f"  {log['entries']:,} from {author}, {source}"
    if missing["logs"] > _LOGS_SHOWN:
        yield f"  and {format_count(missing['logs'] - _LOGS_SHOWN, 'more log')}"


def _open_bars(bars: StatusDocument) -> Iterator[str]:
    for name in bars["run_twice"]:
        yield f"TWO MACHINES RUN AS {truncate(name, _NAME_CHARS)}: stop the copy; keep both directories"
    unlinked = [bar for bar in bars["named"] if not bar["linked"]]
    if unlinked:
        yield "Bars not connected to this device (their latest sales may not be synced):"
    for bar in unlinked[:_BARS_SHOWN]:
        heard = "no contact yet" if bar["silent_s"] is None else f"last update {format_duration(bar['silent_s'])} ago"
        state = ": running" if bar["active"] else ": SILENT"
        yield f"  {truncate(bar['device'], _NAME_CHARS)}, {heard}{state}"
    if len(unlinked) > _BARS_SHOWN:
        yield f"  and {len(unlinked) - _BARS_SHOWN:,} more"
    if unknown := bars.get("unknown"):
        yield f"Metered site: the state of {format_count(unknown, 'register')} elsewhere is unknown here"


def _unfinished(stopped: StatusDocument) -> Iterator[str]:
    for tap in stopped["named"][:_TAPS_SHOWN]:
        label = f"{_record_name(tap['operation'])} of {tap['amount'] or tap['amount_minor']}"
        device = truncate(tap["device"], _NAME_CHARS)
        yield from _wrapped(f"Unfinished at {device}: ", f"{label}, wristband {tap['wristband']}")
    if stopped["unfinished"]:
        more = stopped["unfinished"] - _TAPS_SHOWN
        others = f"and {more:,} more; " if more > 0 else ""
        yield f"  {others}to finish one, start that reader and tap the wristband again"


def _money_at_risk(own: StatusDocument, *, running: bool) -> Iterator[str]:
    """A stopped device does not know what its peers have, only what the ledger has acknowledged."""
    at_risk, state = own["here_only"], "synced" if running else "settled"
    records = [(total["operation"], total) for total in at_risk["sums"]]
    records += [(total["type"], total) for total in at_risk.get("register", ())]
    for name, total in records:
        amount = total["amount"] or f"{total['amount_minor']:,} minor units"
        yield f"Not {state}: {format_count(total['count'], _record_name(name))}, {amount}"
    if records:
        age = format_duration(at_risk["oldest_s"])
        yield f"  The oldest is from {age} ago. Keep this device safe until it syncs."
        if not running:
            yield "  Start it to see whether other devices have a backup."
    else:
        yield f"No un{state} payments on this device"
    yield from _replicas(own["logs"])


def _record_name(name: str) -> str:
    return _RECORD_NAMES.get(name, name.replace("_", " "))


def _fiscal(fiscal: StatusDocument) -> str:
    if fiscal["urgency"] == "stop":
        return "Tax reporting: OVERDUE, SALES STOPPED; follow the message on the register"
    if fiscal["state"] == "stopped":
        return "Tax reporting: STOPPED; tell the office now"
    if fiscal["unsent_s"] is None:
        return "Tax reporting: up to date"
    behind = f"{fiscal['unsent_s'] // 3600} h behind"
    if fiscal["urgency"] == "none":
        return f"Tax reporting: {behind}"
    until = datetime.fromtimestamp(fiscal["until_ms"] / 1000, UTC).astimezone().strftime("%H:%M")
    return f"Tax reporting: {behind}; RECONNECT OR SEND A COURIER BY {until}"


def _replicas(logs: Sequence[StatusDocument]) -> Iterator[str]:
    money = [log for log in logs if log["lane"] == "MONEY" and log["head_seq"] >= 0]
    holders = list(dict.fromkeys(name for log in money for name in log["holders"]))
    if holders:
        is_under_replicated = any(log["head_seq"] > max(log["kept_by_two"], log["receipt_seq"]) for log in money)
        more = "; second backup pending" if is_under_replicated else ""
        yield f"Backed up on {' and '.join(truncate(name, _NAME_CHARS) for name in holders[:2])}{more}"
    settled = sum(log["receipt_seq"] + 1 for log in money)
    if settled:
        yield f"Settled: {settled:,} of this device's {sum(log['head_seq'] + 1 for log in money):,} payment log entries"


def truncate(text: str, chars: int) -> str:
    """Shorten text to at most `chars` characters.

    >>> truncate("The bar behind the stage", 12)
    'The bar beh…'
    """
    return text if len(text) <= chars else text[: chars - 1] + "…"


def format_size(count: int) -> str:
    """Format a number of bytes in kB or MB.

    >>> format_size(3_140_000)
    '3.1 MB'
    """
    return f"{count / 1e6:,.1f} MB" if count >= 100_000 else f"{count / 1e3:,.1f} kB"


def format_duration(seconds: float) -> str:
    """Format a duration in its one or two largest units.

    >>> [format_duration(seconds) for seconds in (12, 300, 3725, 97_200)]
    ['12 s', '5 min', '1 h 2 min', '1 day 3 h']
    """
    minutes = int(seconds) // 60
    days, hours = divmod(minutes // 60, 24)
    if days:
        return f"{format_count(days, 'day')} {hours} h"
    if hours:
        return f"{hours} h {minutes % 60} min"
    return f"{minutes} min" if minutes else f"{int(seconds)} s"
