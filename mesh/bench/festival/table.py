"""The benchmark's table: its lines, their targets, and its text form."""

from collections.abc import Iterator, Mapping, Sequence
from enum import StrEnum
from typing import Any, Final, NamedTuple

type Figures = dict[str, Any]


class Row(StrEnum):
    """A measurement that can be selected. Each fills one or more lines of the table."""

    FIRST_START = "first-start"
    RESTART = "restart"
    UPGRADE = "upgrade"
    LIVE = "live"
    LIVE_TAP = "live-tap"
    GATEWAY = "gateway"
    SPARE = "spare"
    PHONE = "phone"
    STORAGE = "storage"
    STOPPED = "stopped"
    REPORTS = "reports"
    NIGHT = "night"
    DASHBOARD = "dashboard"
    METRICS = "metrics"
    GUEST_PAGE = "guest-page"
    SEASON = "season"
    SYNC = "sync"
    TAP = "tap"
    CLONE_UPLINK = "clone-uplink"
    CLONE_PHONE = "clone-phone"
    CLONE_TEN_PHONES = "clone-ten-phones"
    CLONE_UNMETERED = "clone-unmetered"
    CLONE_WALK = "clone-walk"
    CLONE_NO_LEDGER = "clone-no-ledger"


CLONE_ROWS: Final = frozenset(row for row in Row if row.startswith("clone-"))
"""These generate a festival of their own, and run only at full size."""


class Line(NamedTuple):
    """`template` formats the row's figures. `target` applies at the reference size."""

    row: Row
    label: str
    template: str
    target: str = ""


def _connected_zone_lines(row: Row, path: str) -> Iterator[Line]:
    """Yield the lines of a zone that has a mobile link. The targets are those of a metered one."""
    is_metered = row is not Row.CLONE_UNMETERED
    data_target, delay_target, check_target = ("3 MB", "30 s", "passes") if is_metered else ("", "", "")
    yield Line(row, f"{path}: data an hour at 3 sales/s", "{quiet_mb_per_hour:.1f} MB", data_target)
    yield Line(row, "  64 kbit/s, 30 sales/s: copy declined, p50 / max", _DECLINE_DELAYS, delay_target)
    yield Line(row, "  duration of that tap", "{decline_tap_s:.1f} s")
    yield Line(row, "  online checks on that link, and the slowest", _CHECKS, check_target)
    if row is Row.CLONE_TEN_PHONES:
        yield Line(row, "  the same in all zones at the same time", _CHECKS.replace("{check", "{rush_check"))
    yield Line(row, "  server's share of a core at 3, 30 sales/s", _SERVER_SHARES)
    if is_metered:
        yield Line(row, "  after 3 hours: until every copy is declined", _CATCH_UP, "1 MB")
        yield Line(row, "  until the link is idle", "{idle_mb:.2f} MB")
    if row is not Row.CLONE_UPLINK:
        yield Line(row, "  responses with status 429", "{rate_limited}", "0")


_DECLINE_DELAYS: Final = "{declined_p50_s:.1f} / {declined_max_s:.1f} s"
_CHECKS: Final = "{checks_passed} of {checks} pass, {check_max_s:.1f} s"
_SERVER_SHARES: Final = "{quiet_server_percent:.0f}, {busy_server_percent:.0f} %"
_CATCH_UP: Final = "{catch_up_mb:.2f} MB, {catch_up_s:.0f} s, {catch_up_server_cpu_s:.1f} server CPU s"
_WALK_LOAD: Final = "{load_mb:.1f} MB, {load_s:.0f} s, {load_server_cpu_s:.1f} server CPU s"
_CORE_SHARES: Final = "{idle_core_percent:.1f}, {average_core_percent:.1f}, {peak_core_percent:.0f} %"
LINES: Final = (
    Line(Row.FIRST_START, "reader: first start, no checkpoint", "{cpu_s:.1f} CPU s, {peak_mb} MB"),
    Line(Row.RESTART, "reader: restart after kill -9", "{cpu_s:.1f} CPU s, {peak_mb} MB", "3 CPU s, 150 MB"),
    Line(Row.UPGRADE, "reader: upgrade that keeps the checkpoint", "{cpu_s:.1f} CPU s, {peak_mb} MB", "3 CPU s"),
    Line(Row.LIVE, "CPU time per sale at 100 sales/s", "{cpu_ms_per_sale:.2f} ms"),
    Line(Row.LIVE, "  as a number of signature checks", "{signature_checks_per_sale:.0f}", "32"),
    Line(Row.LIVE, "  written to files", "{written_kb_per_sale:.1f} kB", "8 kB"),
    Line(Row.LIVE, "  relay delay, p50 / p99", "{peak_relay_p50_ms:.0f} / {peak_relay_p99_ms:.0f} ms"),
    Line(Row.LIVE, "  relay delay at 3 sales/s", "{average_relay_p50_ms:.0f} / {average_relay_p99_ms:.0f} ms"),
    Line(Row.LIVE, "share of a core at 0, 3, 100 sales/s", _CORE_SHARES),
    Line(Row.LIVE, "  machine too busy for these figures", "{too_busy}", "no"),
    Line(Row.LIVE_TAP, "software overhead per tap, no load: p50 / p99", "{quiet_p50_ms:.1f} / {quiet_p99_ms:.1f} ms"),
    Line(Row.LIVE_TAP, "  p99.9", "{quiet_p99_9_ms:.1f} ms of {quiet_taps:,} taps"),
    Line(Row.LIVE_TAP, "  at 100 live sales a second", "{peak_p50_ms:.1f} / {peak_p99_ms:.1f} ms", "p50 3.2 ms"),
    Line(Row.LIVE_TAP, "  p99.9", "{peak_p99_9_ms:.1f} ms of {peak_taps:,} taps", "21 ms"),
    Line(Row.LIVE_TAP, "detection to approval on flash, no load: p50", "{quiet_total_p50_ms:.0f} ms"),
    Line(Row.LIVE_TAP, "  at 100 live sales a second", "{peak_total_p50_ms:.0f} ms"),
    Line(Row.LIVE_TAP, "  p99.9", "{peak_total_p99_9_ms:.0f} ms", "200 ms"),
    Line(Row.LIVE_TAP, "  longest step of the event loop", "{peak_longest_step_ms:.1f} CPU ms"),
    Line(Row.LIVE_TAP, "  largest sync", "{peak_largest_sync_kb:.0f} kB"),
    Line(Row.LIVE_TAP, "  at the priority of its unit, which needs root", "{peak_has_priority}", "yes"),
    Line(Row.LIVE_TAP, "  machine too busy for these figures", "{too_busy}", "no"),
    Line(Row.GATEWAY, "gateway: start until it forwards", "{cpu_s:.1f} CPU s, {peak_mb} MB", "3 CPU s"),
    Line(Row.SPARE, "spare: until it has every entry", "{cpu_s:.1f} CPU s, {peak_mb} MB", "40 CPU s"),
    Line(Row.SPARE, "  until all signatures are verified", "{verified_cpu_s:.1f} CPU s"),
    Line(Row.SPARE, "  longest step of the event loop", "{longest_step_ms:.1f} CPU ms"),
    Line(Row.SPARE, "  cost to its peer", "{peer_cpu_s:.1f} CPU s"),
    Line(Row.SPARE, "  declines known double spends after", "{double_spend_declined_cpu_s:.1f} CPU s", "first"),
    Line(Row.SPARE, "  double spends accepted before that", "{double_spends_accepted}"),
    Line(Row.SPARE, "  reports that it is catching up", "{says_behind}", "yes"),
    Line(Row.SPARE, "  stale copies accepted meanwhile", "{stale_accepted} of {stale_presented}"),
    Line(Row.PHONE, "phone: first response", "{answer_cpu_s:.1f} CPU s, {answer_wall_s:.1f} s", "1 s"),
    Line(Row.PHONE, "  offered to an empty phone", "{offered_mb:.1f} MB", "20 MB"),
    Line(Row.PHONE, "  time to receive urgent data", "{urgent_wall_s:.1f} s, {urgent_mb:.1f} MB", "10 s"),
    Line(Row.STORAGE, "acknowledgements on a reader", "{acknowledgements_mb:.1f} MB", "30 MB"),
    Line(Row.STORAGE, "  including heartbeats", "{with_heartbeats_mb:.1f} MB", "30 MB"),
    Line(Row.STORAGE, "  all of the reader's files", "{reader_mb:.0f} MB"),
    Line(Row.STOPPED, "doctor of a stopped device", "{doctor_cpu_s:.1f} CPU s", "3 CPU s"),
    Line(Row.STOPPED, "status of a stopped device", "{status_cpu_s:.1f} CPU s", "3 CPU s"),
    Line(Row.REPORTS, "settlement takings", "{takings_cpu_s:.1f} CPU s, {takings_mb} MB", "10 CPU s, 200 MB"),
    Line(Row.REPORTS, "report of one bar", "{report_cpu_s:.1f} CPU s, {report_mb} MB", "3 CPU s"),
    Line(Row.NIGHT, "night on a killed reader", "{stopped_cpu_s:.1f} CPU s, {stopped_mb} MB", "3 CPU s"),
    Line(Row.NIGHT, "  on a running reader", "{running_cpu_s:.1f} CPU s, {running_mb} MB", "3 CPU s"),
    Line(Row.NIGHT, "  on the ledger", "{ledger_cpu_s:.1f} CPU s, {ledger_mb} MB", "3 CPU s"),
    Line(Row.NIGHT, "  on the ledger, without its cache", "{first_ledger_cpu_s:.1f} CPU s, {first_ledger_mb} MB"),
    Line(Row.DASHBOARD, "emulated tap, p50 / p99", "{without_p50_ms:.1f} / {without_p99_ms:.1f} ms"),
    Line(Row.DASHBOARD, "  with the reader's dashboard open", "{with_p50_ms:.1f} / {with_p99_ms:.1f} ms", "unchanged"),
    Line(Row.METRICS, "tap with the metrics port, p50 / p99", "{without_p50_ms:.1f} / {without_p99_ms:.1f} ms"),
    Line(Row.METRICS, "  scraped twice a second", "{with_p50_ms:.1f} / {with_p99_ms:.1f} ms", "unchanged"),
    Line(Row.METRICS, "scrape: reader, gateway, service", "{reader_ms:.0f}, {gateway_ms:.0f}, {settlement_ms:.0f} ms"),
    Line(Row.GUEST_PAGE, "guest page: requests a second", "{requests_per_s:.0f}", "100"),
    Line(Row.GUEST_PAGE, "  response time, p50 / p99", "{request_p50_ms:.0f} / {request_p99_ms:.0f} ms"),
    Line(Row.GUEST_PAGE, "  CPU time per request, memory", "{cpu_ms_per_request:.1f} ms, {peak_mb} MB"),
    Line(Row.GUEST_PAGE, "  upload without it, p50 / p99", "{without_p50_ms:.0f} / {without_p99_ms:.0f} ms"),
    Line(Row.GUEST_PAGE, "  upload meanwhile", "{with_p50_ms:.0f} / {with_p99_ms:.0f} ms", "unchanged"),
    Line(Row.SEASON, "season of blocks and Sold out switches", "{actions:,} actions, {commands:,} commands"),
    Line(Row.SEASON, "  traffic per action, first / last", "{first_kb:.1f} / {last_kb:.1f} kB", "1 kB"),
    Line(Row.SEASON, "  keepalives besides", "{first_idle_kb_per_s:.2f} / {last_idle_kb_per_s:.2f} kB/s"),
    Line(Row.SEASON, "  action in the browser", "{first_cpu_s:.2f} / {last_cpu_s:.2f} CPU s", "1.3 times"),
    Line(Row.SEASON, "  the next page with figures", "{first_page_cpu_s:.1f} / {last_page_cpu_s:.1f} CPU s"),
    Line(Row.SEASON, "  cases block", "{first_command_cpu_s:.1f} / {last_command_cpu_s:.1f} CPU s", "1.3 times"),
    Line(Row.SEASON, "  a reader's memory", "{first_reader_mb} / {last_reader_mb} MB"),
    Line(Row.SEASON, "  a reader's restart", "{first_restart_cpu_s:.1f} / {last_restart_cpu_s:.1f} CPU s"),
    Line(Row.SYNC, "bench sync: share of its limit", "{share_of_limit:.2f}", "0.55 or more"),
    Line(Row.SYNC, "  a bare node, without payment views", "{bare_share_of_limit:.2f}"),
    Line(Row.TAP, "overhead while catching up, p50 / p99.9", "{p50_ms:.1f} / {p99_9_ms:.1f} ms", "3.2 / 21 ms"),
    Line(Row.TAP, "  during a checkpoint", "{checkpoint_p50_ms:.1f} / {checkpoint_p99_9_ms:.1f} ms", "3.2 / 21 ms"),
    *_connected_zone_lines(Row.CLONE_UPLINK, "metered uplink"),
    *_connected_zone_lines(Row.CLONE_PHONE, "metered phone"),
    *_connected_zone_lines(Row.CLONE_TEN_PHONES, "worst of ten metered phones"),
    *_connected_zone_lines(Row.CLONE_UNMETERED, "unmetered phone"),
    Line(Row.CLONE_WALK, "walk after 3 hours: loading at the server", _WALK_LOAD),
    Line(
        Row.CLONE_WALK, "  at the bar, until every copy is declined", "{catch_up_mb:.2f} MB, {catch_up_s:.0f} s", "1 MB"
    ),
    Line(Row.CLONE_NO_LEDGER, "walk after 3 hours without a ledger: the load", "{load_mb:.1f} MB"),
    Line(
        Row.CLONE_NO_LEDGER, "  copies of the last hour that it exposes", "{recent_exposed} of {recent_copies}", "all"
    ),
    Line(Row.CLONE_NO_LEDGER, "  it exposes every copy of the last", "{exposed_min:.0f} min", "60 min"),
)


def delay_figures(name: str, delays_s: Sequence[float]) -> Figures:
    ordered = sorted(delays_s)
    return {f"{name}_p{rank}_ms": round(1000 * ordered[len(ordered) * rank // 100], 1) for rank in (50, 99)}


def format_table(columns: Sequence[Mapping[str, Any]]) -> Iterator[str]:
    """Yield a Markdown table with a column for each size's `sales` and `rows`."""
    cells = [["", *(f"{column['sales']:,} sales" for column in columns), "target"]]
    cells += [
        [line.label, *(_cell(line, column["rows"].get(line.row)) for column in columns), line.target]
        for line in LINES
        if line.row in columns[-1]["rows"]
    ]
    widths = [max(map(len, column)) for column in zip(*cells, strict=True)]
    cells.insert(1, ["-" * width for width in widths])
    for row in cells:
        yield "| " + " | ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)) + " |"


def _cell(line: Line, figures: Figures | None) -> str:
    if figures is None:
        return ""
    if "skipped" in figures:
        return f"skipped: {figures['skipped']}"
    words = {key: ("no", "yes")[value] for key, value in figures.items() if isinstance(value, bool)}
    known = {key: value for key, value in figures.items() if value is not None}
    try:
        return line.template.format_map(known | words)
    except KeyError:
        return "not observed"
