"""Connects forwarding to a device program: progress output, the `status` command, and background forwarding."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Sequence
from contextlib import asynccontextmanager
from dataclasses import asdict
from functools import partial
from typing import Final

import trio

from gateway.backends import notices
from gateway.forwarding import sender
from gateway.forwarding.ledger_search import LedgerSearch
from gateway.forwarding.manager import UpstreamManager, UpstreamNotice, open_upstreams
from gateway.forwarding.metrics import UpstreamMetrics
from gateway.forwarding.plan import UpstreamPlan, plan_upstreams
from gateway.upstreams.addresses import BACKEND_ONLY_PROBLEM, BACKEND_ONLY_REMEDY, AnyAddress, is_backend_only
from mesh.core.kinds import Role
from mesh.payments.service.program import Program
from mesh.shell.system.output import Json

_PROBLEM_EVENTS: Final = frozenset({"refused", "unreachable", "warning"})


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
    counters = [service.counters for service in upstreams.senders.values()]
    reached, remaining = all(status.reached for status in statuses), sum(status.remaining for status in statuses)
    if not statuses:
        reached, remaining = False, sum(uplink.remaining() for uplink in program.device.uplinks)
    refused = [text for status in statuses for text in status.refused]
    sent = sum(counts.sent for counts in counters)
    sent += sum(backend.delivered_count for backend in upstreams.workers)
    stored, published = sum(counts.stored for counts in counters), sum(counts.published for counts in counters)
    state = "connected" if reached else "not connected" if statuses else "not found"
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
        upstreams=[asdict(status) for status in statuses],
    )


@asynccontextmanager
async def forward(
    program: Program, plan: UpstreamPlan, *, problems_only: bool = False
) -> AsyncIterator[UpstreamManager]:
    """Forward until the program leaves the block to exit, reporting through its output and metrics."""
    addresses = plan.addresses
    reporter = UpstreamReporter(program, len(addresses), problems_only=problems_only)
    warn = partial(_warn, program, addresses)
    async with (
        open_upstreams(program.device, addresses, reporter.report, metered=program.options.metered) as upstreams,
        trio.open_nursery() as nursery,
    ):
        if plan.searches:
            await nursery.start(LedgerSearch(program, upstreams, warn).run)
        elif is_backend_only(addresses):
            warn(f"{BACKEND_ONLY_PROBLEM}. To do: {BACKEND_ONLY_REMEDY}")
        if program.monitor.is_enabled:
            metrics = UpstreamMetrics(program.device, upstreams)
            program.monitor.add_collector("upstreams", metrics.collect)
            nursery.start_soon(metrics.track_ages)
        try:
            yield upstreams
        finally:
            program.reporting.cancel()
        nursery.cancel_scope.cancel()


def _warn(program: Program, addresses: Sequence[AnyAddress], text: str) -> None:
    program.emit("warning", f"WARNING: {text}", upstream=str(addresses[0]) if addresses else None, text=text)


def forward_beside(program: Program, upstreams: Sequence[str]) -> Awaitable[None]:
    """Forward in the background of a reader, courier or replica until it exits.

    This is a plain function so that an invalid address fails before the program prints READY.
    """
    device, options = program.device, program.options
    roles = device.certificate.roles - {Role.SETTLEMENT}  # Only `gateway run` runs a ledger.
    plan = plan_upstreams(upstreams, roles, device.venue.document(), mdns=options.mdns and options.network)
    return _forward(program, plan)


async def _forward(program: Program, plan: UpstreamPlan) -> None:
    async with forward(program, plan, problems_only=True):
        await trio.sleep_forever()
