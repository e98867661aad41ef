"""Rendering of a JSON status document as text, at most 80 columns wide."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, Final, TypeAlias

from mesh.core.text import printable

StatusDocument: TypeAlias = "dict[str, Any]"

TEST_EVENT: Final = "TEST EVENT: sales made here are not real"
LINE_CHARS: Final = 80
_NAME_CHARS: Final = 20
_ZONE_CHARS: Final = 10
_BAR_CHARS: Final = 40
_LOGS_SHOWN: Final = 5
_TAPS_SHOWN: Final = 5
_BARS_SHOWN: Final = 5
_NO_STOPPED_READERS: Final[StatusDocument] = {"named": [], "unfinished": 0}
_NO_BARS: Final[StatusDocument] = {"bars": 0, "named": [], "run_twice": []}
"""Defaults for fields that an older running program does not report."""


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
        yield describe_night(status)
    if "settlement" in status:
        yield from _settlement(status["settlement"], running=status["running"])
    # A stopped device with further roles may also hold sales of its own.
    if "settlement" not in status or (not status["running"] and len(status["roles"]) > 1):
        yield from _mesh(status)
    yield from _warnings(status.get("warnings", ()))


def describe_night(status: StatusDocument) -> str:
    if status["event_ended"]:
        return "the event has ended: sales here are recorded as corrections"
    return f"night {status['night']}: {'closed' if status['night_closed'] else 'open'}"


def _settlement(settlement: StatusDocument, *, running: bool) -> Iterator[str]:
    if reason := settlement.get("standby"):
        yield f"settlement service: running, but not active: {reason}"
        return
    if running:
        yield f"settlement service: running, {_count(settlement['devices_connected'], 'device')} connected"
    else:
        yield "settlement service: NOT RUNNING; new sales stay on the devices until it runs"
    if (ledger := settlement["ledger"]) is None:
        yield "ledger: none here; the service creates one when it starts"
        return
    yield f"ledger: {_count(ledger['taps'], 'tap')} of {_count(ledger['cards'], 'wristband')}"
    yield f"  {ledger['entries']:,} entries of {_count(ledger['logs'], 'log')}, {ledger['verified']:,} verified"
    yield f"  epoch {ledger['epoch']}"


def _mesh(status: StatusDocument) -> Iterator[str]:
    stored, size = status["held"], format_size(status["held"]["bytes"])
    yield f"holds {stored['entries']:,} entries of {_count(stored['logs'], 'log')} ({size} on disk)"
    if status["running"]:
        yield from _peers(status["peers"], status.get("upstreams") or ())
        if catch_up := status.get("catch_up"):
            yield _catch_up(catch_up)
        if status["missing"]["logs"] or not catch_up:
            yield from _missing(status["missing"], status["coming"])
    else:
        yield "peers: unknown, because no process is using this device"
    yield from _open_bars(status.get("open", _NO_BARS))
    for item in status.get("beyond_caps") or ():
        yield f"BEYOND ITS CAPS: {truncate(item['device'], _NAME_CHARS)}; see 'tapmesh settlement show'"
    for item in status.get("carried", ()):
        age = format_duration(max(0, status["unix_ms"] - item["since_ms"]) / 1000)
        authors = truncate(" and ".join(item["devices"]), 2 * _NAME_CHARS)
        yield f"phone {item['phone'][:4]} carries what {authors} sold, for {age}"
    for item in status.get("upstreams") or ():
        refused = f", {len(item['refused'])} refused" if item["refused"] else ""
        state = "" if item["reached"] else " NOT REACHED"
        yield f"upstream{state}: {item['remaining']:,} to go{refused}, {item['upstream']}"
    yield from _unfinished(status.get("stopped", _NO_STOPPED_READERS))
    yield from _money_at_risk(status["own"], running=status["running"])
    if "fiscal" in status:
        yield _fiscal(status["fiscal"])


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
        yield f"peers: nobody is linked; what is sold now {'goes upstream' if forwards else 'is on this device only'}"
        return
    yield f"{'peer':<{_NAME_CHARS}} {'zone':<{_ZONE_CHARS}} {'linked':>8} {'they lack':>10} {'we lack':>9}  coming"
    for peer in peers:
        coming = peer["coming"]
        planned = f"{coming['entries']:,} ({format_size(coming['bytes'])})" if coming["entries"] else "-"
        yield (
            f"{truncate(peer['name'], _NAME_CHARS):<{_NAME_CHARS}} "
            f"{truncate(peer['zone'], _ZONE_CHARS):<{_ZONE_CHARS}} {format_duration(peer['linked_s']):>8} "
            f"{peer['they_lack']['entries']:>10,} {peer['we_lack']['entries']:>9,}  "
            f"{'in step' if peer['in_step'] else planned}"
        )


def _catch_up(catch_up: StatusDocument) -> str:
    filled = catch_up["percent"] * _BAR_CHARS // 100
    return (
        f"CATCHING UP [{'#' * filled:<{_BAR_CHARS}}] {catch_up['percent']}%{', stalled' if catch_up['stalled'] else ''}"
    )


def _missing(missing: StatusDocument, coming: StatusDocument) -> Iterator[str]:
    if not missing["logs"]:
        yield "nothing is known to exist that is not held here"
        return
    yield (
        f"known to exist, not held: {missing['entries']:,} entries of {_count(missing['logs'], 'log')}; "
        f"on the way: {coming['entries']:,} ({format_size(coming['bytes'])})"
    )
    for log in missing["named"][:_LOGS_SHOWN]:
        authors = truncate(log["device"], _NAME_CHARS) if log["device"] else f"log {log['log'][:12]}"
        yield f"  {log['entries']:,} of {authors}, from {' or '.join(log['from']) or 'nobody who is linked now'}"
    if missing["logs"] > _LOGS_SHOWN:
        yield f"  and {_count(missing['logs'] - _LOGS_SHOWN, 'log')} more"


def _open_bars(bars: StatusDocument) -> Iterator[str]:
    for name in bars["run_twice"]:
        yield f"TWO MACHINES RUN AS {truncate(name, _NAME_CHARS)}: stop the copy, and keep both directories"
    for name in bars.get("older", ()):
        yield f"AN OLDER VERSION RUNS AT {truncate(name, _NAME_CHARS)}: its rules differ; update it"
    unlinked = [bar for bar in bars["named"] if not bar["linked"]]
    if unlinked:
        yield "bars without a connection or a clean stop; their newest sales may not be synced:"
    for bar in unlinked[:_BARS_SHOWN]:
        heard = "never heard of" if bar["silent_s"] is None else f"last heard of {format_duration(bar['silent_s'])} ago"
        state = {True: ": running", False: ": SILENT", None: ""}[bar.get("active")]  # Older programs do not report it.
        yield f"  {truncate(bar['device'], _NAME_CHARS)}, {heard}{state}"
    if len(unlinked) > _BARS_SHOWN:
        yield f"  and {len(unlinked) - _BARS_SHOWN:,} more, heard of later"


def _unfinished(stopped: StatusDocument) -> Iterator[str]:
    for tap in stopped["named"][:_TAPS_SHOWN]:
        label = f"{tap['operation'].replace('_', '-')} of {tap['amount'] or tap['amount_minor']}"
        yield f"unfinished at {truncate(tap['device'], _NAME_CHARS)}: {label}, wristband {tap['wristband']}"
    if stopped["unfinished"]:
        more = stopped["unfinished"] - _TAPS_SHOWN
        others = f"and {more:,} more; " if more > 0 else ""
        yield f"  {others}to finish a tap, present the wristband to its reader"


def _money_at_risk(own: StatusDocument, *, running: bool) -> Iterator[str]:
    at_risk = own["here_only"]
    records = [(total["operation"].replace("_", "-"), total) for total in at_risk["sums"]]
    records += [(total["type"].replace("_", " "), total) for total in at_risk.get("register", ())]
    if not records:
        yield "on this device only: no money"
    for name, total in records:
        amount = total["amount"] or f"{total['amount_minor']:,} minor units"
        label = name + ("" if total["count"] == 1 else "s")
        yield f"on this device only: {total['count']:,} {label}, {amount}"
    if records:
        yield f"  the oldest {format_duration(at_risk['oldest_s'])} ago; keep this device safe until it has synced"
        if not running:
            yield "  (start its program: replicas are counted only after peers confirm them)"
    yield from _replicas(own["logs"])


def _fiscal(fiscal: StatusDocument) -> str:
    if fiscal["urgency"] == "stop":
        return "TAX OFFICE: NO NEW ORDER IS TAKEN HERE; the register says what to do"
    if fiscal["state"] == "stopped":
        return "TAX OFFICE: NOTHING MORE IS SENT; tell the office, which has to act"
    if fiscal["unsent_s"] is None:
        return "tax office: it has every sale of this register"
    behind = f"{fiscal['unsent_s'] // 3600} h behind"
    if fiscal["urgency"] == "none":
        return f"tax office: {behind}"
    until = datetime.fromtimestamp(fiscal["until_ms"] / 1000, UTC).astimezone().strftime("%H:%M")
    return f"TAX OFFICE: {behind}; bring a network or a courier here by {until}"


def _replicas(logs: Sequence[StatusDocument]) -> Iterator[str]:
    money = [log for log in logs if log["lane"] == "MONEY" and log["head_seq"] >= 0]
    holders = list(dict.fromkeys(name for log in money for name in log["holders"]))
    if holders:
        under_replicated = sum(log["head_seq"] > max(log["kept_by_two"], log["receipt_seq"]) for log in money)
        more = "" if under_replicated == 0 else f"; not yet on a second one: {_count(under_replicated, 'log')}"
        yield f"copies on disk at {' and '.join(truncate(name, _NAME_CHARS) for name in holders[:2])}{more}"
    settled = sum(log["receipt_seq"] + 1 for log in money)
    if settled:
        yield f"settled: {settled:,} of {sum(log['head_seq'] + 1 for log in money):,} own money entries have a receipt"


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
    """Format a duration as `[Nd ]HH:MM:SS`.

    >>> format_duration(3725)
    '01:02:05'
    """
    whole = int(seconds)
    days, rest = divmod(whole, 86_400)
    clock = f"{rest // 3600:02}:{rest // 60 % 60:02}:{rest % 60:02}"
    return f"{days}d {clock}" if days else clock


def _count(count: int, label: str) -> str:
    return f"{count:,} {label}" if count == 1 else f"{count:,} {label}s"
