"""The service behind `tapmesh fiscal run`: one submission task per register, and one loop that polls the ledger."""

from collections import deque
from collections.abc import Callable
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final, NoReturn

import trio

from gateway.fiscal import client as api
from gateway.fiscal.acknowledgements import AcknowledgementPublisher, AcknowledgementWriter
from gateway.fiscal.agent import IDLE_S, RETRY_S_MAX, AgentContext, AgentProgress, SystemAgent
from gateway.fiscal.exclusion import UNVERIFIED_SYSTEMS, adopt_resets, exclude_other_machines
from gateway.fiscal.lookup import fetch_history
from gateway.fiscal.metrics import FiscalMetrics
from gateway.fiscal.outbox import FiscalOutbox, open_outbox
from gateway.fiscal.resources import ApiError, ApiResource, list_resources
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.fiscal.service import ClientFactory, load_client_factory, load_register_config, open_sales
from gateway.fiscal.setup import PREEXISTING_SYSTEMS, declare_version
from gateway.settlement.accounting.rows import LedgerUnavailable
from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.opening import locate_ledger
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError
from mesh.payments.formats.fiscal_mark import FiscalMark
from mesh.shell.identity.keys import load_identity
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.system.log_levels import Level
from mesh.shell.system.runtime import SYSTEM_RUNTIME, first_error
from mesh.values import replace

_CONCURRENT_LISTINGS: Final = 16
_VERSION_RETRY_S: Final = 3600
_WITHOUT_SYSTEM: Final = (
    "{name} has no system at the fiscal API, so its sales cannot be sent: add it to the company file, run 'tapmesh "
    "fiscal setup' again, then restart the agent"
)


class UsedElsewhere(LocalError):
    """Another machine's agent has sent sales to these systems."""


@dataclass(frozen=True, slots=True)
class AgentEvents:
    """Callbacks for the agent's log events."""

    on_progress: Callable[[AgentProgress], None]
    warn: Callable[[str], None]
    on_active: Callable[[int], None]
    """Receives the number of systems, each time that the agent starts sending."""
    on_standby: Callable[[str, Level], None]
    """Receives the reason why the agent cannot send, whenever it changes."""


async def run_agent(
    directory: Path,
    events: AgentEvents,
    *,
    takes_over: bool,
    retries_rejected: bool,
    timeout_s: float,
    monitor: Monitor,
) -> NoReturn:
    """Submit sales until cancelled. After losing the ledger or the lease, start again from the outbox."""
    root, metrics = load_identity(directory).root, FiscalMetrics(monitor)

    def stand_by(reason: str, level: Level) -> None:
        if reason != metrics.standby_reason:
            metrics.standby_reason = reason
            events.on_standby(reason, level)

    def on_active(systems: int) -> None:
        metrics.standby_reason = ""
        events.on_active(systems)

    with open_outbox(directory) as outbox:
        clients = load_client_factory(outbox, directory, timeout_s, metrics.on_response)
        if retries_rejected:
            outbox.forget_rejected()
        send = partial(_send_sales, directory, root, outbox, clients, replace(events, on_active=on_active), metrics)
        connection = locate_ledger(directory, root).connect_fiscal()
        while True:
            try:
                # An empty ledger must not appear in the middle of a restore.
                async with exclude_other_machines(connection, outbox, stand_by, creates_ledger=False):
                    await send(takes_over=takes_over)
            except* LedgerUnavailable as errors:
                stand_by(str(first_error(errors)), Level.WARNING)
            await trio.sleep(IDLE_S)
            if outbox.lease is None:  # The ledger may have been moved to PostgreSQL.
                connection = locate_ledger(directory, root).connect_fiscal()


async def _send_sales(
    directory: Path,
    root: VenueRoot,
    outbox: FiscalOutbox,
    clients: ClientFactory,
    events: AgentEvents,
    metrics: FiscalMetrics,
    *,
    takes_over: bool,
) -> None:
    listed = await _list_if_unverified(outbox, clients.client(), events.warn)
    ledger, processed = await trio.to_thread.run_sync(open_sales, outbox, directory, root)
    with closing(ledger), closing(FiscalAckStore(directory, root)) as acks:
        context = AgentContext(ledger, processed, outbox, clients.throttle.now_ms, SYSTEM_RUNTIME.jitter)
        await context.worker.run(ledger.refresh)
        writer = AcknowledgementWriter(acks, events.on_progress)
        publisher = AcknowledgementPublisher(writer.add, processed.values(), writer.add)
        agents = []
        for system in outbox.active_systems():
            config = load_register_config(outbox, system, root)
            agents.append(SystemAgent(system, config, clients.client(), context, publisher.on_progress))
        needs_acks = listed or (takes_over and outbox.read_set(PREEXISTING_SYSTEMS))
        newest = list((await context.worker.run(acks.newest)).values()) if needs_acks else []
        try:
            await _take_over(agents, outbox, clients, newest if takes_over else None)
        except ApiError as error:
            raise ApiError(f"{error}. Cannot check what another agent has sent, so nothing was sent") from error
        rejected = {sale.system: sale for sale in processed.values() if sale.rejection}
        unverified, listings = outbox.read_set(UNVERIFIED_SYSTEMS), trio.Semaphore(_CONCURRENT_LISTINGS)

        async def run_forever(agent: SystemAgent) -> NoReturn:
            system = agent.chain.system
            while system in unverified:
                async with listings:
                    pause_s = await agent.verify(listed, newest)
                if not pause_s:
                    unverified.remove(system)
                    outbox.write_set(UNVERIFIED_SYSTEMS, unverified)
                await trio.sleep(pause_s)
            publisher.publish(agent.chain)  # The last run may have ended before its final acknowledgement.
            if system in rejected and processed[rejected[system].nonce].rejection:
                writer.add(AgentProgress(agent.register, agent.chain, 0, sale=rejected[system]))
            while True:
                pause_s = await agent.run_once()
                await trio.sleep(pause_s)

        with metrics.active(ledger, context, agents, outbox.systems()):
            events.on_active(len(agents))
            async with trio.open_nursery() as nursery:
                nursery.start_soon(writer.run)
                for agent in agents:
                    nursery.start_soon(run_forever, agent)
                nursery.start_soon(_declare_version, clients.client(), outbox, events.warn)
                await _poll(ledger, context, {agent.register for agent in agents}, events.warn)


async def _poll(ledger: LedgerSalesSource, context: AgentContext, known: set[str], warn: Callable[[str], None]) -> None:
    """Watch for new entries, and warn once about each register that sells without a system."""
    while True:
        for name in sorted(set(ledger.registers) - known):
            if ledger.has_new_entries(name) and (await context.worker.run(ledger.waiting, name, context.sent)).sales:
                known.add(name)
                warn(_WITHOUT_SYSTEM.format(name=name))
        await trio.sleep(IDLE_S)
        await context.worker.run(ledger.refresh)


async def _list_if_unverified(
    outbox: FiscalOutbox, client: api.FiscalClient, warn: Callable[[str], None]
) -> list[ApiResource]:
    """Return the API's systems if the outbox may be stale, after adopting any resets. Wait through an outage."""
    pause_s = IDLE_S
    while outbox.read_set(UNVERIFIED_SYSTEMS):
        try:
            listed = await list_resources(client, "systems")
        except ApiError as error:
            if pause_s == IDLE_S:
                warn(f"{error}. Nothing is sent until the API has listed what another agent may have sent")
            await trio.sleep(pause_s)
            pause_s = min(2 * pause_s, RETRY_S_MAX)
        else:
            adopt_resets(outbox, listed)
            return listed
    return []


async def _declare_version(client: api.FiscalClient, outbox: FiscalOutbox, warn: Callable[[str], None]) -> None:
    while True:
        try:
            return await declare_version(client, outbox)
        except ApiError:
            warn("the software version could not be updated at the fiscal API yet; sales are still sent")
            await trio.sleep(_VERSION_RETRY_S)


async def _take_over(
    agents: list[SystemAgent], outbox: FiscalOutbox, clients: ClientFactory, acks: list[FiscalMark] | None
) -> None:
    """Resume systems that existed before this machine was set up.

    `acks` is None without `--take-over`. In that case, raise :class:`UsedElsewhere` if the API has records.
    """
    preexisting = outbox.read_set(PREEXISTING_SYSTEMS)
    if not preexisting:
        return
    waiting = deque(agent for agent in agents if agent.chain.system in preexisting)

    async def resume_waiting(client: api.FiscalClient) -> None:
        while waiting:
            agent = waiting.popleft()
            history = await fetch_history(client, agent.chain.system, systems, acks or ())
            if acks is not None:
                await agent.take_over(history)
            elif history.records:
                raise UsedElsewhere(
                    f"another agent may have sent sales of {agent.register}. Concurrent agents would break the record "
                    "chains. Make sure that it has stopped permanently, then start this one with --take-over"
                )

    systems = await list_resources(clients.client(), "systems")
    try:
        async with trio.open_nursery() as nursery:
            for _ in range(min(len(waiting), _CONCURRENT_LISTINGS)):
                nursery.start_soon(resume_waiting, clients.client())
    except ExceptionGroup as failures:
        raise failures.exceptions[0] from None
    outbox.write_set(UNVERIFIED_SYSTEMS, outbox.read_set(UNVERIFIED_SYSTEMS) - preexisting)
    outbox.write_set(PREEXISTING_SYSTEMS, ())
