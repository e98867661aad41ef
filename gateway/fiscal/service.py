"""The service behind `tapmesh fiscal run`: one submission task per register, and one loop that polls the ledger."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import trio

from gateway.fiscal import client as api
from gateway.fiscal.acknowledgements import build_acknowledgement
from gateway.fiscal.agent import IDLE_S, AgentContext, AgentProgress, SystemAgent
from gateway.fiscal.lookup import fetch_remote_records
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, NotSetUp, ProcessedSale, open_outbox
from gateway.fiscal.pending import TakeoverState
from gateway.fiscal.phases import RecordAccepted, Stopped
from gateway.fiscal.receipt import system_vat_codes
from gateway.fiscal.records import Declared
from gateway.fiscal.sales_source import LedgerSalesSource
from gateway.fiscal.settings import Settings, read_settings
from gateway.fiscal.setup import key_path, read_key
from gateway.fiscal.takeover import first_record_key, group_into_chains
from gateway.settlement.fiscal_marks import FiscalAckRegression, FiscalAckStore
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError, PeerError
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.runtime import SYSTEM_RUNTIME

# Keys of the outbox's configuration table.
API: Final = "api"
SETTINGS: Final = "settings"
ZONE: Final = "time zone"
PREEXISTING_SYSTEMS: Final = "used by another agent"
ABANDONED_LOGS: Final = "logs given up"


ACKNOWLEDGEMENT_INTERVAL_S: Final = 10.0
"""Minimum interval between a register's acknowledgements while it has a backlog. Each costs a disk write."""
_WITHOUT_SYSTEM: Final = (
    "{name} has no system at the fiscal API, so its sales cannot be sent: add it to the company's file, run 'tapmesh "
    "fiscal setup' again, then restart the agent"
)


class UsedElsewhere(LocalError):
    """Another machine's agent has sent sales to these systems."""


class AcknowledgementPublisher:
    """Stores fiscal acknowledgements, which the mesh replicates to tell registers which sales were submitted."""

    def __init__(
        self, acks: FiscalAckStore, sent: Iterable[ProcessedSale], on_progress: Callable[[AgentProgress], None]
    ) -> None:
        self._acks, self._on_progress = acks, on_progress
        self._last_sales = {sale.system: sale for sale in sent}
        self._records: dict[str, RecordAccepted] = {}
        self._next_publish_at: dict[str, float] = {}

    def on_progress(self, progress: AgentProgress) -> None:
        """Store an acknowledgement if one is due and no sale is partly submitted, then forward the notification."""
        system = progress.chain.system
        if progress.sale is not None:
            self._last_sales[system] = progress.sale
        if progress.record is not None:
            self._records[system] = progress.record
        is_stopped = isinstance(progress.chain.phase, Stopped)
        is_between_sales = progress.chain.intention is None and (progress.record is not None or is_stopped)
        is_due = not progress.waiting or is_stopped or trio.current_time() >= self._next_publish_at.get(system, 0.0)
        if is_between_sales and is_due and system in self._last_sales and system in self._records:
            self._next_publish_at[system] = trio.current_time() + ACKNOWLEDGEMENT_INTERVAL_S
            with suppress(FiscalAckRegression):  # A register restored from a backup reuses receipt numbers.
                self._acks.put(
                    build_acknowledgement(
                        progress.chain, self._last_sales[system], self._records[system], SYSTEM_RUNTIME.unix_ms()
                    )
                )
        self._on_progress(progress)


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


def load_abandoned_logs(outbox: FiscalOutbox) -> frozenset[bytes]:
    return frozenset(map(bytes.fromhex, json.loads(outbox.fact(ABANDONED_LOGS) or "[]")))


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
    timeout_s: float = api.REQUEST_TIMEOUT_S,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Submit sales until cancelled. Pass the number of active systems to `task_status.started`."""
    identity = load_identity(directory)
    with open_outbox(directory) as outbox:
        clients = load_client_factory(outbox, directory, timeout_s)
        ledger = LedgerSalesSource(directory, identity.root, SYSTEM_RUNTIME.unix_ms)
        ledger.abandoned_logs = load_abandoned_logs(outbox)
        await trio.to_thread.run_sync(ledger.refresh)
        processed = {sale.nonce: sale for sale in outbox.sales()}
        context = AgentContext(ledger, processed, outbox, clients.throttle.now_ms, SYSTEM_RUNTIME.jitter, trio.sleep)
        acks = FiscalAckStore(directory, identity.root)
        publisher = AcknowledgementPublisher(acks, context.sent.values(), on_progress)
        agents = []
        for system in outbox.systems():
            if not system.is_decommissioned:
                config = load_register_config(outbox, system, identity.root)
                agents.append(SystemAgent(system, config, clients.client(), context, publisher.on_progress))
        await _take_over(agents, outbox, clients, acks if takes_over else None)
        task_status.started(len(agents))
        async with trio.open_nursery() as nursery:
            for agent in agents:
                nursery.start_soon(_run_forever, agent)
            known = {agent.register for agent in agents}
            while True:
                for name in sorted(ledger.registers.keys() - known):
                    known.add(name)
                    if ledger.waiting(name, context.sent).sales:
                        warn(_WITHOUT_SYSTEM.format(name=name))
                await trio.sleep(IDLE_S)
                ledger.refresh()


async def _run_forever(agent: SystemAgent) -> None:
    while True:
        pause_s = await agent.run_once()
        await trio.sleep(pause_s)


async def _take_over(
    agents: list[SystemAgent], outbox: FiscalOutbox, clients: ClientFactory, acks: FiscalAckStore | None
) -> None:
    """Resume systems that existed before this machine was set up.

    `acks` is None without `--take-over`. In that case, raise :class:`UsedElsewhere` if the API has records.
    """
    preexisting = set(json.loads(outbox.fact(PREEXISTING_SYSTEMS) or "[]"))
    if not preexisting:
        return
    remote_records = await fetch_remote_records(clients.client())
    if isinstance(remote_records, api.RequestFailure):
        raise PeerError(
            f"{remote_records.message}. Cannot check whether another agent has used these systems, so nothing was sent"
        )
    chains = group_into_chains(remote_records)
    # Include systems without records, because a predecessor system may have received the register's sales.
    used = [agent for agent in agents if agent.chain.system in preexisting and remote_records]
    if used and acks is None:
        names = ", ".join(agent.register for agent in used)
        raise UsedElsewhere(
            f"another agent may have sent sales of {names}. Concurrent agents would break the record chains. Make sure "
            "that it has stopped permanently, then start this one with --take-over"
        )
    records = {record.entry: record for record in remote_records}
    newest = {} if acks is None else await trio.to_thread.run_sync(acks.newest)
    for agent in used:
        agent.take_over(TakeoverState(chains.get(first_record_key(agent.chain.system), []), records, newest))
    outbox.keep_fact(PREEXISTING_SYSTEMS, "[]")
