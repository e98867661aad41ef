"""The service behind `tapmesh fiscal run`: one submission task per register, and one loop that polls the ledger."""

from __future__ import annotations

import json
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import trio

from gateway.fiscal import client as api
from gateway.fiscal.acknowledgements import AcknowledgementPublisher
from gateway.fiscal.agent import IDLE_S, AgentContext, AgentProgress, SystemAgent
from gateway.fiscal.lookup import fetch_history
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, NotSetUp, ProcessedSale, open_outbox
from gateway.fiscal.receipt import system_vat_codes
from gateway.fiscal.records import Declared
from gateway.fiscal.resources import ApiError, list_resources
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.fiscal.settings import Settings, read_settings
from gateway.fiscal.setup import PREEXISTING_SYSTEMS, declare_version, key_path, read_key
from gateway.settlement.fiscal_marks import FiscalAckStore
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.runtime import SYSTEM_RUNTIME

# Keys of the outbox's configuration table.
API: Final = "api"
SETTINGS: Final = "settings"
ZONE: Final = "time zone"
ABANDONED_LOGS: Final = "logs given up"

_CONCURRENT_LISTINGS: Final = 16
_VERSION_RETRY_S: Final = 3600
_WITHOUT_SYSTEM: Final = (
    "{name} has no system at the fiscal API, so its sales cannot be sent: add it to the company's file, run 'tapmesh "
    "fiscal setup' again, then restart the agent"
)


class UsedElsewhere(LocalError):
    """Another machine's agent has sent sales to these systems."""


@dataclass(frozen=True, slots=True)
class ClientFactory:
    """Creates API clients that share one token and one throttle."""

    address: str
    tokens: api.TokenCache
    throttle: api.ApiThrottle
    timeout_s: float

    def client(self) -> api.FiscalClient:
        return api.FiscalClient(
            api.HttpsTransport(api.parse_api_address(self.address), self.timeout_s), self.tokens, self.throttle
        )


def make_client_factory(address: str, key: Path, timeout_s: float = api.REQUEST_TIMEOUT_S) -> ClientFactory:
    """Read the API key from the file `key`. No connection is opened yet."""
    throttle = api.ApiThrottle(SYSTEM_RUNTIME.jitter, SYSTEM_RUNTIME.unix_ms)
    return ClientFactory(
        address,
        api.TokenCache(read_key(key), api.HttpsTransport(api.parse_api_address(address), timeout_s), throttle),
        throttle,
        timeout_s,
    )


def load_client_factory(
    outbox: FiscalOutbox, directory: Path, timeout_s: float = api.REQUEST_TIMEOUT_S
) -> ClientFactory:
    """Return a factory for the configured API, or raise :class:`NotSetUp`."""
    address = outbox.fact(API)
    if address is None:
        raise NotSetUp(f"no fiscal API was set up in {directory} yet: run 'tapmesh fiscal setup' first")
    return make_client_factory(address, key_path(directory), timeout_s)


def load_sales(
    outbox: FiscalOutbox, directory: Path, root: VenueRoot
) -> tuple[LedgerSalesSource, dict[bytes, ProcessedSale]]:
    """Return a reader of the ledger's sales, and the processed ones by nonce."""
    processed = {sale.nonce: sale for sale in outbox.sales()}
    ledger = LedgerSalesSource(directory, root, SYSTEM_RUNTIME.unix_ms, processed.values())
    ledger.abandoned_logs = frozenset(map(bytes.fromhex, json.loads(outbox.fact(ABANDONED_LOGS) or "[]")))
    ledger.refresh()
    return ledger, processed


def load_settings(outbox: FiscalOutbox) -> Settings:
    return read_settings(json.loads(outbox.fact(SETTINGS) or "{}"))


def load_register_config(outbox: FiscalOutbox, system: FiscalSystem, root: VenueRoot) -> Declared:
    name = outbox.fact(ZONE) or "Europe/Paris"
    try:
        zone = ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError) as error:
        raise LocalError(f"unknown time zone {name!r}: is the tzdata package installed?") from error
    settings = load_settings(outbox)
    return Declared(system.register, zone, system_vat_codes(system.rates, settings.exemption), settings, root.is_test)


async def run_agent(
    directory: Path,
    on_progress: Callable[[AgentProgress], None],
    warn: Callable[[str], None],
    *,
    takes_over: bool = False,
    retries_rejected: bool = False,
    timeout_s: float = api.REQUEST_TIMEOUT_S,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Submit sales until cancelled. Pass the number of active systems to `task_status.started`."""
    identity = load_identity(directory)
    with open_outbox(directory) as outbox:
        clients = load_client_factory(outbox, directory, timeout_s)
        if retries_rejected:
            outbox.forget_rejected()
        ledger, processed = load_sales(outbox, directory, identity.root)
        context = AgentContext(ledger, processed, outbox, clients.throttle.now_ms, SYSTEM_RUNTIME.jitter)
        acks = FiscalAckStore(directory, identity.root)
        publisher = AcknowledgementPublisher(acks, context.sent.values(), on_progress)
        agents = []
        for system in outbox.systems():
            if not system.is_decommissioned:
                config = load_register_config(outbox, system, identity.root)
                agents.append(SystemAgent(system, config, clients.client(), context, publisher.on_progress))
        try:
            await _take_over(agents, outbox, clients, acks if takes_over else None)
        except ApiError as error:
            raise ApiError(f"{error}. Cannot check what another agent has sent, so nothing was sent") from error
        task_status.started(len(agents))
        rejected = {sale.system: sale for sale in processed.values() if sale.rejection}
        async with trio.open_nursery() as nursery:
            for agent in agents:
                publisher.publish(agent.chain)  # The last run may have ended before its final acknowledgement.
                if agent.chain.system in rejected:
                    on_progress(AgentProgress(agent.register, agent.chain, 0, sale=rejected[agent.chain.system]))
                nursery.start_soon(_run_forever, agent)
            nursery.start_soon(_declare_version, clients.client(), outbox, warn)
            known = {agent.register for agent in agents}
            while True:
                for name in sorted(ledger.registers.keys() - known):
                    if ledger.has_new_entries(name) and ledger.waiting(name, context.sent).sales:
                        known.add(name)
                        warn(_WITHOUT_SYSTEM.format(name=name))
                await trio.sleep(IDLE_S)
                ledger.refresh()


async def _run_forever(agent: SystemAgent) -> None:
    while True:
        pause_s = await agent.run_once()
        await trio.sleep(pause_s)


async def _declare_version(client: api.FiscalClient, outbox: FiscalOutbox, warn: Callable[[str], None]) -> None:
    while True:
        try:
            return await declare_version(client, outbox)
        except ApiError:
            warn("the fiscal API was not told the new software version yet; sales are sent regardless")
            await trio.sleep(_VERSION_RETRY_S)


async def _take_over(
    agents: list[SystemAgent], outbox: FiscalOutbox, clients: ClientFactory, acks: FiscalAckStore | None
) -> None:
    """Resume systems that existed before this machine was set up.

    `acks` is None without `--take-over`. In that case, raise :class:`UsedElsewhere` if the API has records.
    """
    preexisting = set(json.loads(outbox.fact(PREEXISTING_SYSTEMS) or "[]"))
    if not preexisting:
        return
    waiting = deque(agent for agent in agents if agent.chain.system in preexisting)
    newest = {} if acks is None else await trio.to_thread.run_sync(acks.newest)

    async def resume_waiting(client: api.FiscalClient) -> None:
        while waiting:
            agent = waiting.popleft()
            history = await fetch_history(client, agent.chain.system, systems, newest.values())
            if acks is not None:
                agent.take_over(history)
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
    outbox.keep_fact(PREEXISTING_SYSTEMS, "[]")
