"""The readiness and metrics of the fiscal agent, active or standby.

An agent's queue is refilled only when it is empty, so during an outage it does not show what is waiting. The backlog is
therefore read from the ledger as `tapmesh fiscal status` does, but from the agent's cursors, and only for registers
with new entries. Each scrape has a time budget for that; the other registers keep their counts until their turn.
"""

import time
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from http import HTTPStatus
from itertools import islice
from typing import Final

from gateway.fiscal.agent import AgentContext, SystemAgent
from gateway.fiscal.client import RequestFailure
from gateway.fiscal.outbox import FiscalSystem
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.settlement.accounting.rows import LedgerUnavailable
from mesh.shell.monitoring.monitor import STARTING, Monitor
from mesh.shell.monitoring.samples import Metric, Sample
from mesh.web.http import Response

RECOUNT_S_MAX: Final = 0.1
"""A scrape starts no further recount after this long."""
_REGISTER: Final = ("register",)

ACTIVE: Final = Metric("tapmesh_fiscal_active", "Whether this agent submits sales; 0 on a standby.")
API_UP: Final = Metric("tapmesh_fiscal_api_up", "Whether the last request got a response other than a server error.")
WAITING: Final = Metric("tapmesh_fiscal_waiting_sales", "Sales in the ledger that are not declared yet.", _REGISTER)
WAITING_AGE: Final = Metric(
    "tapmesh_fiscal_waiting_age_seconds", "Age of the oldest waiting sale, by the register's clock.", _REGISTER
)
REJECTED: Final = Metric("tapmesh_fiscal_rejected_sales", "Sales and receipt copies that the API rejected.", _REGISTER)
BLOCKED: Final = Metric("tapmesh_fiscal_blocked", "Whether the register's sales cannot be sent now.", _REGISTER)


class FiscalMetrics:
    """Reports through `monitor`. The agent sets `standby_reason`, and enters :meth:`active` while it submits."""

    def __init__(self, monitor: Monitor) -> None:
        self.standby_reason = ""
        self._registers: _RegisterMetrics | None = None
        self._is_api_up: bool | None = None
        monitor.add_check(self._obstacle)
        monitor.add_collector("process", self._collect_process)
        monitor.add_collector("registers", self._collect_registers)
        monitor.has_started = True

    def on_response(self, response: Response | RequestFailure) -> None:
        self._is_api_up = isinstance(response, Response) and response.status < HTTPStatus.INTERNAL_SERVER_ERROR

    @contextmanager
    def active(
        self,
        ledger: LedgerSalesSource,
        context: AgentContext,
        agents: Sequence[SystemAgent],
        systems: Iterable[FiscalSystem],
    ) -> Iterator[None]:
        self._registers = _RegisterMetrics(ledger, context, agents, {system.id: system.register for system in systems})
        try:
            yield
        finally:
            self._registers = None

    def _obstacle(self) -> str | None:
        if self._registers is not None:
            return None
        return f"standby: {self.standby_reason}" if self.standby_reason else STARTING

    async def _collect_process(self) -> list[Sample]:
        api = [] if self._is_api_up is None else [API_UP.sample(self._is_api_up)]
        return [ACTIVE.sample(self._registers is not None), *api]

    async def _collect_registers(self) -> list[Sample]:
        if self._registers is not None:
            with suppress(LedgerUnavailable):
                return await self._registers.collect()
        return []


@dataclass(slots=True)
class _Backlog:
    entries: int
    """The register's entries in the ledger when the sales were counted."""
    sales: deque[tuple[bytes, int]]
    """The nonce and time of each waiting sale, oldest first."""


@dataclass(slots=True)
class _RegisterMetrics:
    ledger: LedgerSalesSource
    context: AgentContext
    agents: Sequence[SystemAgent]
    register_by_system: dict[str, str]
    _backlogs: dict[str, _Backlog] = field(default_factory=dict)
    """By register, least recently counted first."""
    _rejected: list[bytes] = field(default_factory=list)
    _processed_seen: int = 0

    async def collect(self) -> list[Sample]:
        await self.context.worker.run(self._recount)
        sent, errors = self.context.sent, {agent.register: agent.last_error for agent in self.agents}
        rejected, samples = self._count_rejected(), []
        for name in sorted(errors.keys() | self._backlogs.keys()):
            if name in self.ledger.registers and name not in self._backlogs:
                continue  # Not counted yet.
            sales = self._backlogs[name].sales if name in self._backlogs else deque()
            while sales and sales[0][0] in sent:
                sales.popleft()
            if name in errors or sales:  # A till that only tops up needs no system.
                age_ms = max(0, self.ledger.register_ms(name) - sales[0][1]) if sales else 0
                is_blocked = name not in errors or bool(errors[name])
                values = {
                    WAITING: len(sales),
                    WAITING_AGE: age_ms / 1000,
                    REJECTED: rejected[name],
                    BLOCKED: is_blocked,
                }
                samples += [metric.sample(value, name) for metric, value in values.items()]
        return samples

    def _recount(self) -> None:
        """Count the waiting sales of registers with new entries. Runs in the ledger's thread."""
        deadline = time.monotonic() + RECOUNT_S_MAX
        for name in [*(self.ledger.registers.keys() - self._backlogs.keys()), *self._backlogs]:
            entries = sum(log.entries for log in self.ledger.registers[name].logs.values())
            if name not in self._backlogs or self._backlogs[name].entries != entries:
                waiting = self.ledger.waiting(name, self.context.sent, peek=True).sales
                self._backlogs.pop(name, None)
                self._backlogs[name] = _Backlog(
                    entries, deque((sale.body.nonce, sale.entry.time_ms) for sale in waiting)
                )
                if time.monotonic() > deadline:
                    return

    def _count_rejected(self) -> Counter[str | None]:
        """Count by register, looking only at the sales that were processed since the last call."""
        sent = self.context.sent
        new = islice(reversed(sent.values()), len(sent) - self._processed_seen)
        self._rejected += [sale.nonce for sale in new if sale.rejection]
        self._processed_seen = len(sent)
        return Counter(
            self.register_by_system.get(sent[nonce].system) for nonce in self._rejected if sent[nonce].rejection
        )
