"""`tapmesh fiscal run`: one task for each system, one look at the ledger for all."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

import trio

from gateway.fiscal.acknowledgements import build_acknowledgement
from gateway.fiscal.address import parse_api_address
from gateway.fiscal.agent import IDLE_S, AgentContext, AgentProgress, SystemAgent
from gateway.fiscal.client import (
    REQUEST_TIMEOUT_S,
    ApiThrottle,
    FiscalClient,
    HttpsTransport,
    RequestFailure,
    TokenCache,
)
from gateway.fiscal.lookup import fetch_remote_records
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, NotSetUp, ProcessedSale, open_outbox
from gateway.fiscal.pending import TakeoverState
from gateway.fiscal.phases import RecordAccepted, Stopped
from gateway.fiscal.receipt import VatCodes, vat_codes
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

API: Final = "api"
SETTINGS: Final = "settings"
ZONE: Final = "time zone"
PREEXISTING_SYSTEMS: Final = "used by another agent"
ABANDONED_LOGS: Final = "logs given up"


ACKNOWLEDGEMENT_INTERVAL_S: Final = 10.0
"""Between two marks of a register that catches up."""
_WITHOUT_SYSTEM: Final = (
    "{name} sells, and has no system at the fiscal API, so its sales wait: name it in the company's file, run 'tapmesh "
    "fiscal setup' again, then start the agent again"
)


class UsedElsewhere(LocalError):
    """Another machine's agent has sent sales to these systems."""


class AcknowledgementPublisher:
    """Leaves marks for the mesh: each register hears from them which of its sales are safe."""

    def __init__(
        self, marks: FiscalAckStore, sent: Iterable[ProcessedSale], tell: Callable[[AgentProgress], None]
    ) -> None:
        self._marks, self._tell = marks, tell
        self._last = {one.system: one for one in sent}
        """The last sale of each system."""
        self._records: dict[str, RecordAccepted] = {}
        self._put_at: dict[str, float] = {}

    def on_progress(self, news: AgentProgress) -> None:
        """Between two sales, and when a register's system stops."""
        system = news.chain.system
        if news.sale is not None:
            self._last[system] = news.sale
        if news.record is not None:
            self._records[system] = news.record
        is_stopped = isinstance(news.chain.phase, Stopped)
        is_between = news.chain.intention is None and (news.record is not None or is_stopped)
        # While much is sent, a mark now and then is enough: each is written to the disk.
        is_due = not news.waiting or is_stopped or trio.current_time() >= self._put_at.get(system, 0.0)
        if is_between and is_due and system in self._last and system in self._records:
            self._put_at[system] = trio.current_time() + ACKNOWLEDGEMENT_INTERVAL_S
            with suppress(FiscalAckRegression):  # A register that was restored from a backup counts receipts again.
                self._marks.put(
                    build_acknowledgement(
                        news.chain, self._last[system], self._records[system], SYSTEM_RUNTIME.unix_ms()
                    )
                )
        self._tell(news)


@dataclass(frozen=True, slots=True)
class ClientFactory:
    """The way to the API: any number of connections with one token."""

    address: str
    tokens: TokenCache
    throttle: ApiThrottle
    timeout_s: float

    def client(self) -> FiscalClient:
        return FiscalClient(HttpsTransport(parse_api_address(self.address), self.timeout_s), self.tokens, self.throttle)


def make_client_factory(address: str, key: Path, patience_s: float = REQUEST_TIMEOUT_S) -> ClientFactory:
    """Nothing is sent by this."""
    pace = ApiThrottle(SYSTEM_RUNTIME.jitter, SYSTEM_RUNTIME.unix_ms)
    return ClientFactory(
        address,
        TokenCache(read_key(key), HttpsTransport(parse_api_address(address), patience_s), pace),
        pace,
        patience_s,
    )


def load_client_factory(outbox: FiscalOutbox, directory: Path, patience_s: float = REQUEST_TIMEOUT_S) -> ClientFactory:
    """To the API that was set up here."""
    address = outbox.fact(API)
    if address is None:
        raise NotSetUp(f"no fiscal API was set up in {directory} yet: run 'tapmesh fiscal setup' first")
    return make_client_factory(address, key_path(directory), patience_s)


def load_settings(outbox: FiscalOutbox) -> Settings:
    return read_settings(json.loads(outbox.fact(SETTINGS) or "{}"))


def load_register_config(outbox: FiscalOutbox, system: FiscalSystem, root: VenueRoot) -> Declared:
    """How the sales of its register are declared."""
    name = outbox.fact(ZONE) or "Europe/Paris"
    try:
        zone = ZoneInfo(name)
    except (ZoneInfoNotFoundError, ValueError) as error:
        raise LocalError(
            f"this machine does not know the time zone {name!r}: is the package tzdata installed?"
        ) from error
    settings = load_settings(outbox)
    return Declared(system.register, zone, _codes(json.loads(system.rates), settings.exemption), settings, root.is_test)


def _codes(rates: Mapping[str, list[Mapping[str, object]]], exemption: str) -> VatCodes:
    exemptions = [str(one["code"]) for one in rates["vat_exemptions"]]
    return vat_codes(rates["vat_rates"], exemption or next(iter(exemptions), ""))


async def run_agent(
    directory: Path,
    tell: Callable[[AgentProgress], None],
    remark: Callable[[str], None],
    *,
    takes_over: bool = False,
    patience_s: float = REQUEST_TIMEOUT_S,
    task_status: trio.TaskStatus[int] = trio.TASK_STATUS_IGNORED,
) -> None:
    """Send for ever. `started` is told the number of systems."""
    identity = load_identity(directory)
    with open_outbox(directory) as outbox:
        line = load_client_factory(outbox, directory, patience_s)
        ledger = LedgerSalesSource(directory, identity.root, SYSTEM_RUNTIME.unix_ms)
        ledger.abandoned_logs = frozenset(bytes.fromhex(one) for one in json.loads(outbox.fact(ABANDONED_LOGS) or "[]"))
        await trio.to_thread.run_sync(ledger.refresh)
        around = AgentContext(
            ledger,
            {one.nonce: one for one in outbox.sales()},
            outbox,
            line.throttle.now_ms,
            SYSTEM_RUNTIME.jitter,
            trio.sleep,
        )
        marks = FiscalAckStore(directory, identity.root)
        marking = AcknowledgementPublisher(marks, around.sent.values(), tell)
        agents = [
            SystemAgent(
                one, load_register_config(outbox, one, identity.root), line.client(), around, marking.on_progress
            )
            for one in outbox.systems()
            if not one.is_decommissioned
        ]
        await _take_over(agents, outbox, line, marks if takes_over else None)
        task_status.started(len(agents))
        async with trio.open_nursery() as nursery:
            for agent in agents:
                nursery.start_soon(_run_forever, agent)
            known = {agent.register for agent in agents}
            while True:
                for name in sorted(ledger.registers.keys() - known):
                    known.add(name)
                    if ledger.waiting(name, around.sent).sales:
                        remark(_WITHOUT_SYSTEM.format(name=name))
                await trio.sleep(IDLE_S)
                ledger.refresh()


async def _run_forever(agent: SystemAgent) -> None:
    while True:
        pause_s = await agent.run_once()
        await trio.sleep(pause_s)


async def _take_over(
    agents: list[SystemAgent], outbox: FiscalOutbox, line: ClientFactory, marks: FiscalAckStore | None
) -> None:
    """Go on where another machine's agent stopped, if people say that it did."""
    found = set(json.loads(outbox.fact(PREEXISTING_SYSTEMS) or "[]"))
    if not found:
        return
    held = await fetch_remote_records(line.client())
    if isinstance(held, RequestFailure):
        raise PeerError(
            f"{held.message}. Another agent may have used these systems, so nothing is sent before that is known"
        )
    theirs = group_into_chains(held)
    # Also one that has no record yet: a system before it may have had the register's sales.
    used = [one for one in agents if one.chain.system in found and held]
    if used and marks is None:
        names = ", ".join(one.register for one in used)
        raise UsedElsewhere(
            f"another agent may have sent sales of {names}. Two at once would break their chains. Be sure that it has "
            f"stopped for good, then start this one with --take-over"
        )
    records = {one.entry: one for one in held}
    newest = {} if marks is None else await trio.to_thread.run_sync(marks.newest)
    for agent in used:
        agent.take_over(TakeoverState(theirs.get(first_record_key(agent.chain.system), []), records, newest))
    outbox.keep_fact(PREEXISTING_SYSTEMS, "[]")
