"""A status document for people: short, and no line wider than 80 columns. Pure: a document in, lines out."""

from __future__ import annotations

import textwrap
from collections.abc import Iterator, Sequence
from datetime import UTC, datetime
from typing import Any, Final, TypeAlias

from mesh.core.text import printable

StatusDocument: TypeAlias = "dict[str, Any]"
"""As mesh.shell.service.status makes it, read from JSON."""

TEST_EVENT: Final = "TEST EVENT: nothing that is sold here is sold for real"
LINE_CHARS: Final = 80
_NAME_CHARS: Final = 20
_ZONE_CHARS: Final = 10
_LOGS_SHOWN: Final = 5
_TAPS_SHOWN: Final = 5
_BARS_SHOWN: Final = 5
_NO_STOPPED_READERS: Final[StatusDocument] = {"named": [], "unfinished": 0}
_NO_BARS: Final[StatusDocument] = {"bars": 0, "named": [], "run_twice": []}
"""Both for a program that was started before an update and does not say."""


def format_status(status: StatusDocument) -> list[str]:
    """What `tapmesh status` shows."""
    return [truncate(line, LINE_CHARS) for line in _lines(status)]


def _lines(status: StatusDocument) -> Iterator[str]:
    if status.get("test_event"):  # a program that was started before an update does not say
        yield TEST_EVENT
    where = f", zone {status['zone']}" if status["zone"] else ""
    yield f"{truncate(status['name'], 40)} ({', '.join(status['roles'])}){where}"
    if "tapmesh_version" in status:  # a running 0.1.0 does not report it
        yield f"tapmesh {status['tapmesh_version']}"
    if "settlement" in status:
        yield from _settlement(status["settlement"], running=status["running"])
    # A stopped device with further roles may also hold sales of its own.
    if "settlement" not in status or (not status["running"] and len(status["roles"]) > 1):
        yield from _mesh(status)
    yield from _warnings(status.get("warnings", ()))


def _settlement(settlement: StatusDocument, *, running: bool) -> Iterator[str]:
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
    held = status["held"]
    yield f"holds {held['entries']:,} entries of {_count(held['logs'], 'log')} ({format_size(held['bytes'])} on disk)"
    if status["running"]:
        yield from _peers(status["peers"], status.get("upstreams") or ())
        yield from _missing(status["missing"], status["coming"])
    else:
        yield "peers: unknown, because no program runs with this device"
    yield from _open_bars(status.get("open", _NO_BARS))
    for one in status.get("beyond_caps") or ():
        yield f"BEYOND ITS CAPS: {truncate(one['device'], _NAME_CHARS)}; 'tapmesh settlement show' says more"
    for one in status.get("carried", ()):
        away = format_duration(max(0, status["unix_ms"] - one["since_ms"]) / 1000)
        whose = truncate(" and ".join(one["devices"]), 2 * _NAME_CHARS)
        yield f"phone {one['phone'][:4]} carries what {whose} sold, for {away}"
    for one in status.get("upstreams") or ():
        refused = f", {len(one['refused'])} refused" if one["refused"] else ""
        how = "" if one["reached"] else " NOT REACHED"
        yield f"upstream{how}: {one['remaining']:,} to go{refused}, {one['upstream']}"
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
        forwards = any(one["reached"] for one in upstreams)
        yield f"peers: nobody is linked; what is sold now {'goes upstream' if forwards else 'is on this device only'}"
        return
    yield f"{'peer':<{_NAME_CHARS}} {'zone':<{_ZONE_CHARS}} {'linked':>8} {'they lack':>10} {'we lack':>9}  coming"
    for peer in peers:
        coming = peer["coming"]
        planned = f"{coming['entries']:,} ({format_size(coming['bytes'])})" if coming["entries"] else "-"
        yield (
            f"{truncate(peer['name'], _NAME_CHARS):<{_NAME_CHARS}} {truncate(peer['zone'], _ZONE_CHARS):<{_ZONE_CHARS}} "
            f"{format_duration(peer['linked_s']):>8} {peer['they_lack']['entries']:>10,} {peer['we_lack']['entries']:>9,}  "
            f"{'in step' if peer['in_step'] else planned}"
        )


def _missing(missing: StatusDocument, coming: StatusDocument) -> Iterator[str]:
    if not missing["logs"]:
        yield "nothing is known to exist that is not held here"
        return
    yield (
        f"known to exist, not held: {missing['entries']:,} entries of {_count(missing['logs'], 'log')}; "
        f"on the way: {coming['entries']:,} ({format_size(coming['bytes'])})"
    )
    for one in missing["named"][:_LOGS_SHOWN]:
        whose = truncate(one["device"], _NAME_CHARS) if one["device"] else f"log {one['log'][:12]}"
        yield f"  {one['entries']:,} of {whose}, from {' or '.join(one['from']) or 'nobody who is linked now'}"
    if missing["logs"] > _LOGS_SHOWN:
        yield f"  and {_count(missing['logs'] - _LOGS_SHOWN, 'log')} more"


def _open_bars(bars: StatusDocument) -> Iterator[str]:
    for name in bars["run_twice"]:
        yield f"TWO MACHINES RUN AS {truncate(name, _NAME_CHARS)}: stop the copy, and keep both directories"
    for name in bars.get("older", ()):
        yield f"AN OLDER VERSION RUNS AT {truncate(name, _NAME_CHARS)}: it counts otherwise; update it"
    away = [one for one in bars["named"] if not one["linked"]]
    if away:
        yield "not closed and not linked here; what they sold since may be on them only:"
    for one in away[:_BARS_SHOWN]:
        heard = "never heard of" if one["silent_s"] is None else f"last heard of {format_duration(one['silent_s'])} ago"
        yield f"  {truncate(one['device'], _NAME_CHARS)}, {heard}"
    if len(away) > _BARS_SHOWN:
        yield f"  and {len(away) - _BARS_SHOWN:,} more, heard of later"


def _unfinished(stopped: StatusDocument) -> Iterator[str]:
    for one in stopped["named"][:_TAPS_SHOWN]:
        what = f"{one['operation'].replace('_', '-')} of {one['amount'] or one['amount_minor']}"
        yield f"unfinished at {truncate(one['device'], _NAME_CHARS)}: {what}, wristband {one['wristband']}"
    if stopped["unfinished"]:
        more = stopped["unfinished"] - _TAPS_SHOWN
        others = f"and {more:,} more; " if more > 0 else ""
        yield f"  {others}each is settled by holding that wristband to that reader"


def _money_at_risk(own: StatusDocument, *, running: bool) -> Iterator[str]:
    alone = own["here_only"]
    records = [(one["operation"].replace("_", "-"), one) for one in alone["sums"]]
    records += [(one["type"].replace("_", " "), one) for one in alone.get("register", ())]
    if not records:
        yield "on this device only: no money"
    for name, one in records:
        amount = one["amount"] or f"{one['amount_minor']:,} minor units"
        what = name + ("" if one["count"] == 1 else "s")
        yield f"on this device only: {one['count']:,} {what}, {amount}"
    if records:
        yield f"  the oldest {format_duration(alone['oldest_s'])} ago; keep this device safe until they are elsewhere"
        if not running:
            yield "  (start its program: until a peer says again what it keeps, nothing counts as kept)"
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
        at_two = sum(log["head_seq"] > max(log["kept_by_two"], log["receipt_seq"]) for log in money)
        more = "" if at_two == 0 else f"; not yet on a second one: {_count(at_two, 'log')}"
        yield f"copies on disk at {' and '.join(truncate(name, _NAME_CHARS) for name in holders[:2])}{more}"
    receipts = sum(log["receipt_seq"] + 1 for log in money)
    if receipts:
        yield f"settled: {receipts:,} of {sum(log['head_seq'] + 1 for log in money):,} own money entries have a receipt"


def truncate(text: str, chars: int) -> str:
    """A text that fits.

    >>> cut("The bar behind the stage", 12)
    'The bar beh…'
    """
    return text if len(text) <= chars else text[: chars - 1] + "…"


def format_size(count: int) -> str:
    """Bytes for people.

    >>> size(3_140_000)
    '3.1 MB'
    """
    return f"{count / 1e6:,.1f} MB" if count >= 100_000 else f"{count / 1e3:,.1f} kB"


def format_duration(seconds: float) -> str:
    """A length of time for people.

    >>> span(3725)
    '01:02:05'
    """
    whole = int(seconds)
    days, rest = divmod(whole, 86_400)
    clock = f"{rest // 3600:02}:{rest // 60 % 60:02}:{rest % 60:02}"
    return f"{days}d {clock}" if days else clock


def _count(count: int, what: str) -> str:
    return f"{count:,} {what}" if count == 1 else f"{count:,} {what}s"
