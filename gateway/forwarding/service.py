"""Connects forwarding to a device program: progress output, the `status` command, and background forwarding."""

from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager
from typing import Final

import trio

from gateway.backends import notices
from gateway.forwarding import sender
from gateway.forwarding.backend_reports import BackendReporter
from gateway.forwarding.manager import UpstreamManager, UpstreamNotice
from gateway.forwarding.metrics import UpstreamMetrics
from gateway.forwarding.plan import plan_upstreams
from gateway.forwarding.uplink import Uplink, UplinkSettings
from gateway.upstreams.addresses import BACKEND_ONLY_PROBLEM, BACKEND_ONLY_REMEDY, AnyAddress
from gateway.upstreams.settlement import SettlementAddress
from mesh.core.kinds import Role
from mesh.limits import UPSTREAM_POLL_S
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.service.program import Program
from mesh.shell.system.alerts import Alert
from mesh.shell.system.output import Json
from mesh.values import replace

_PROBLEM_EVENTS: Final = frozenset({"refused", "unreachable", "warning"})
_SEARCH_S: Final = 5.0
"""The time that mDNS gets before the log and other devices are told that there is no ledger."""
_NO_LEDGER: Final = "no ledger was found, so sales stay queued and offline limits do not renew"
_NO_LEDGER_REMEDY: Final = (
    "start the settlement service on this network, or enter its address in the office's Settings "
    "('tapmesh venue edit --ledger https://HOST:7443')"
)


class UpstreamReporter:
    """Prints upstream notices as JSON events or text. With `problems_only`, routine text is hidden from bar staff."""

    def __init__(self, program: Program, upstream_count: int, *, problems_only: bool = False) -> None:
        self._program = program
        self._has_several = upstream_count > 1
        self._problems_only = problems_only

    def report(self, address: AnyAddress, notice: UpstreamNotice) -> None:
        """Emit one notice. JSON always names the upstream; text does so if there are several."""
        match notice:
            case sender.Forwarded(sent, stored, remaining):
                text = f"forwarded {sent} entries ({stored} new); {remaining} pending"
                self._emit(address, "forwarded", text, sent=sent, stored=stored, remaining=remaining)
            case sender.LogRefused(log_id, reason):
                text = f"upstream rejected log {log_id.hex()}: {reason}. It is kept here; other logs are unaffected"
                self._emit(address, "refused", text, log=log_id.hex(), reason=reason)
            case sender.ServiceUnreachable(text):
                self._emit(address, "unreachable", text, text=text)
            case sender.ServiceConnected(epoch):
                self._emit(address, "reached", "connected to the settlement service", epoch=epoch.hex())
            case sender.AddressChosen():
                self._program.emit(
                    "ledger", None if self._problems_only else f"ledger at {address}", address=str(address)
                )
            case sender.ResendFinished(resent, changed):
                text = f"resend finished: {resent} entries sent, {changed} new"
                self._emit(address, "resent", text, resent=resent, changed=changed)
            case sender.CheckResponsesPublished(answers):
                self._emit(address, "checks", f"published {answers} online check responses", answers=answers)
            case sender.FiscalAcksPublished(marks):
                text = f"published {marks} fiscal acknowledgements"
                self._emit(address, "fiscal_marks", text, marks=marks)
            case sender.AcknowledgementsPublished(receipts):
                self._emit(address, "receipts", f"published {receipts} acknowledgements", receipts=receipts)
            case _:
                self._report_backend(address, notice)

    def _report_backend(self, address: AnyAddress, notice: notices.BackendNotice) -> None:
        match notice:
            case notices.BackendUnavailable(text):
                self._emit(address, "unreachable", text, text=text)
            case notices.BackendRecovered():
                self._emit(address, "recovered", "reconnected to the backend")
            case notices.BackendRolledBack(remaining):
                text = f"the database may have lost rows that it acknowledged; resending, {remaining} pending"
                self._emit(address, "rolled_back", text, remaining=remaining)
            case notices.BackendBackfilling(remaining):
                text = f"resending once, to add the venue's id to earlier rows; {remaining} pending"
                self._emit(address, "backfilling", text, remaining=remaining)
            case notices.BackendWarning(text):
                self._emit(address, "warning", f"WARNING: {text}", text=text)
            case notices.TapsDelivered(taps, remaining):
                text = f"delivered {taps} taps; {remaining} pending"
                self._emit(address, "told", text, taps=taps, remaining=remaining)
            case notices.SalesDelivered(sales, remaining):
                text = f"delivered {sales} sales; {remaining} pending"
                self._emit(address, "told", text, taps=0, sales=sales, remaining=remaining)
            case notices.SaleRefused(sale, reason):
                text = f"{reason}. Sale {sale.sale} will be retried: see 'tapmesh gateway dead-letters'"
                self._emit(address, "refused", text, sale=sale.sale, reason=reason)
            case notices.TapRefused(event, reason):
                text = f"{reason}. Tap {event.tap} will be retried: see 'tapmesh gateway dead-letters'"
                self._emit(address, "refused", text, log=event.log, tap=event.tap, reason=reason)

    def _emit(self, address: AnyAddress, event: str, text: str, /, **fields: Json) -> None:
        name = str(address)
        line = f"{name}: {text}" if self._has_several and name not in text else text
        is_hidden = self._problems_only and event not in _PROBLEM_EVENTS
        self._program.emit(event, None if is_hidden else line, upstream=name, **fields)


async def report_status(program: Program, upstreams: UpstreamManager) -> None:
    """Emit the `status` event, with totals and the status of each upstream."""
    statuses, entries = await upstreams.statuses(), program.device.entries_held
    counters = [service.counters for service in upstreams.uplink.senders.values()]
    reached, remaining = all(status.reached for status in statuses), sum(status.remaining for status in statuses)
    if not statuses:
        reached, remaining = False, sum(uplink.remaining() for uplink in program.device.uplinks)
    refused = [text for status in statuses for text in status.refused]
    sent = sum(counts.sent for counts in counters)
    sent += sum(backend.delivered_count for backend in upstreams.workers)
    stored, published = sum(counts.stored for counts in counters), sum(counts.published for counts in counters)
    state = "connected" if reached else "not connected" if statuses else "not found"
    state = "on standby" if statuses and all(status.standby is not None for status in statuses) else state
    text = (
        f"upstream {state}; {entries} entries stored, {remaining} pending, {sent} sent ({stored} new), "
        f"{published} acknowledgements published, {len(refused)} {'logs ' if counters else ''}rejected"
    )
    program.emit(
        "status",
        "\n  ".join([text, *(map(str, statuses) if len(statuses) > 1 else ())]),
        reached=reached,
        entries=entries,
        remaining=remaining,
        sent=sent,
        stored=stored,
        published=published,
        links=len(program.network.links),
        refused=refused,
        upstreams=[status.to_json() for status in statuses],
    )


@asynccontextmanager
async def forward(
    program: Program, addresses: Sequence[AnyAddress], *, problems_only: bool = False
) -> AsyncIterator[UpstreamManager]:
    """Forward until the program leaves the block to exit, reporting through its output and metrics."""
    device, options = program.device, program.options
    reporter = UpstreamReporter(program, len(addresses), problems_only=problems_only)
    backends = [address for address in addresses if not isinstance(address, SettlementAddress)]
    is_gateway = Role.GATEWAY in device.certificate.roles
    settings = UplinkSettings(
        [address for address in addresses if isinstance(address, SettlementAddress)],
        follows_hints=options.uplink,
        is_designated=is_gateway or bool(addresses),
        mdns=is_gateway and options.mdns and options.network,
        interface=options.interface,
        metered=options.metered,
    )
    uplink = Uplink(device, settings, reporter.report, program.network.addresses_of)
    upstreams = UpstreamManager(device, uplink, backends, reporter.report)
    progress = BackendReporter(device, upstreams)
    async with trio.open_nursery() as nursery:
        await nursery.start(uplink.run)
        if backends:
            nursery.start_soon(upstreams.run_backends)
            nursery.start_soon(upstreams.serve_retries)
            device.alerts.add_source(upstreams.alerts)
            device.faults.add_source(upstreams.faults)
            nursery.start_soon(progress.run)
        device.upstreams = upstreams.statuses
        if options.uplink and settings.is_designated:
            nursery.start_soon(_report_missing_ledger, program, uplink, backends)
        if program.monitor.is_enabled:
            metrics = UpstreamMetrics(device, upstreams)
            program.monitor.add_collector("upstreams", metrics.collect)
            nursery.start_soon(metrics.track_ages)
        try:
            yield upstreams
            if backends:
                await progress.report(is_last=True)
        finally:
            program.reporting.cancel()
        nursery.cancel_scope.cancel()


async def _report_missing_ledger(program: Program, uplink: Uplink, backends: Sequence[AnyAddress]) -> None:
    """A device that has backends may be meant only for those, so it warns in its log but reports no fault."""
    device, has_warned = program.device, False
    problem, remedy = (BACKEND_ONLY_PROBLEM, BACKEND_ONLY_REMEDY) if backends else (_NO_LEDGER, _NO_LEDGER_REMEDY)
    text = f"{problem}. To do: {remedy}"
    if not backends:
        uplink.needs_ledger = True
        device.alerts.add_source(lambda: [Alert("no_ledger", problem, remedy)] if uplink.is_searching else [])
        device.faults.add_source(lambda: [Fault(FaultCode.NO_LEDGER)] if has_warned and uplink.is_searching else [])
    while True:
        was_searching = uplink.is_searching
        await trio.sleep(_SEARCH_S if uplink.settings.mdns else UPSTREAM_POLL_S)
        had_warned, has_warned = has_warned, was_searching and uplink.is_searching
        if has_warned and not had_warned:
            program.emit("warning", f"WARNING: {text}", upstream=str(backends[0]) if backends else None, text=text)


def forward_beside(program: Program, upstreams: Sequence[str]) -> Awaitable[None]:
    """Forward in the background of a reader, courier or replica until it exits.

    This is a plain function so that an invalid address fails before the program prints READY.
    """
    return _forward(program, plan_upstreams(replace(program.options, upstreams=tuple(upstreams))))


async def _forward(program: Program, addresses: Sequence[AnyAddress]) -> None:
    async with forward(program, addresses, problems_only=True):
        await trio.sleep_forever()
