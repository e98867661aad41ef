"""The script of `tapmesh demo --fiscal`. Each act waits for its expected events, or raises :class:`DemoFailed`."""

from __future__ import annotations

import json
import shutil
from dataclasses import dataclass, field
from typing import Any, Final

import trio

from mesh.demo.acts import LOOPBACK_OPTIONS
from mesh.demo.event import LOOPBACK, format_money
from mesh.demo.fiscal_event import FIELD, REGISTERS, VILLAGE, FiscalEvent, set_up, set_up_company
from mesh.demo.processes import ChildProcess, DemoFailed, LineMatcher, OutputLine, ProcessGroup, event, run
from mesh.demo.shifted_clock import set_clock_offset
from mesh.demo.stage import Stage

BURNT_BAR: Final = "Bar C"
NEIGHBOUR: Final = "Bar B"
API: Final = "Fiscal API"
CALL_MS: Final = 200
"""Reported latency of the real API. It slows the replay enough to kill the agent partway through."""
_SOLD_ONLINE: Final = 1
"""Sales per register before the outage."""
_REPLICATION_S_MAX: Final = 30.0


@dataclass(slots=True)
class FiscalDemo:
    """The demo's running processes, and the observations needed for the final checks."""

    event: FiscalEvent
    stage: Stage
    children: ProcessGroup
    registers: dict[str, ChildProcess] = field(default_factory=dict)
    others: dict[str, ChildProcess] = field(default_factory=dict)
    replicated: int = 0
    """Number of the burnt register's sales that its neighbour stores."""
    undeclared: int = 0
    """Number of the burnt register's sales that had not reached the API."""
    pending_at_kill: int = 0
    """Number of sales that had not reached the API when the agent was killed."""
    warned: set[str] = field(default_factory=set)
    """Registers that asked for a network or a courier."""
    reopened: set[str] = field(default_factory=set)
    """Registers that later learned that all their sales were declared."""
    _upstream: str = ""

    def sold(self, name: str) -> list[tuple[int, int]]:
        """Return (receipt number, amount) for each sale that the register displayed."""
        paid = (line.fields for line in self.registers[name].output if line.event == "paid")
        return [(sale["receipt"], sale["amount_minor"]) for sale in paid]

    # -- The acts --------------------------------------------------------------------------------------------------

    async def before_doors(self) -> None:
        """Set up the venue, the settlement service, a mock fiscal API and the agent that declares sales to it."""
        self.stage.act("0. Before doors: a festival in France, where every sale is declared to the tax office")
        self.stage.narrate("The tax office's API is simulated, so nothing is really declared.")
        self.stage.narrate("The demo advances its processes' clocks, so the day takes a minute.")
        await set_up(self.event)
        api = await self.children.start(API, "--port", "0", "--json", module="gateway.fiscal_trial")
        self.others[API] = api
        listening = (await api.expect(event("listening"), "it is listening")).fields
        address = f"http://{LOOPBACK}:{listening['port']}"
        await set_up_company(self.event, address, listening["group"]["key"], listening["group"]["secret"])
        service = await self._start("Settlement", "settlement", "run", "--listen", f"{LOOPBACK}:0", "--json")
        self._upstream = service.fields["address"]
        await self._start("Agent", "fiscal", "run", "--json")
        self.stage.narrate("The API keeps a separate signature-chained journal for each register.")

    async def sell_online(self) -> None:
        self.stage.act("1. Three registers sell")
        await self._start_gateway("Gateway", FIELD)
        async with trio.open_nursery() as nursery:
            for name in REGISTERS:
                nursery.start_soon(self._start_register, name)
        for name in REGISTERS:
            await self._sell(name, _SOLD_ONLINE)
        await self._wait_until_declared()
        self.stage.narrate("Every sale reaches the journal within seconds.")

    async def lose_the_internet(self) -> None:
        self.stage.act("2. The internet connection fails")
        await self.others.pop("Gateway").stop()
        for name in REGISTERS:
            await self._sell(name, 2)
        self.stage.narrate("The bars keep selling and replicate each other's signed sales.")

    async def burn(self) -> None:
        """Destroy one register and its disk, after its neighbour has replicated its log."""
        await self._advance_clocks(5)
        self.stage.act(f"3. Five hours later, the register of {BURNT_BAR} burns")
        await self._sell(BURNT_BAR, 2)
        await self._wait_until_replicated()
        await self.registers[BURNT_BAR].kill()
        shutil.rmtree(self.event.device_directory(BURNT_BAR))
        self.stage.screen(BURNT_BAR, "burnt, with everything on it", "red")
        offline = self.sold(BURNT_BAR)[_SOLD_ONLINE:]
        self.undeclared, amount = len(offline), format_money(sum(minor for _, minor in offline))
        self.stage.narrate(
            f"{self.undeclared} of its sales were not declared yet, {amount}. {NEIGHBOUR} has a replica of each."
        )
        self.stage.narrate("An unreplicated sale would be lost, both to the venue and to the tax office.")

    async def courier_comes(self) -> None:
        """Wait for the registers' deadline warnings, then send a courier to a gateway that is online."""
        survivors = [name for name in REGISTERS if name != BURNT_BAR]
        marks = {name: len(self.registers[name].output) for name in survivors}
        await self._advance_clocks(23)
        self.stage.act("4. A courier arrives after 23 hours, just within the API's 24-hour deadline")
        for name in survivors:
            await self.registers[name].expect(
                _fiscal_notice("a courier here by"), "a courier must come", since=marks[name]
            )
            self.warned.add(name)
            await self._sell(name, 1)
        await self._start("Courier", "courier", "run", "--zone", FIELD, *LOOPBACK_OPTIONS)
        for name in survivors:
            await self.others["Courier"].expect(event("in_step", peer=name), f"it is in sync with {name}")
        self.stage.narrate(f"The courier takes every log, including {BURNT_BAR}'s, to the village, which is online.")
        await self._control_api(f"always slow {CALL_MS}")
        await self._start_gateway("Village", VILLAGE)
        mark = await self.others["Courier"].send_line(f"walk {VILLAGE}")
        await self.others["Courier"].expect(event("in_step", peer="Village"), "it is in sync there", since=mark)

    async def kill_the_agent(self) -> None:
        """Kill the agent with a request in flight while it replays the offline sales, then restart it."""
        self.stage.act("5. The agent is killed while it declares the offline sales")
        agent, api = self.others["Agent"], self.others[API]
        # This register has two later sales, so the replay is unfinished whatever the other registers do.
        middle = self.sold(BURNT_BAR)[2][0]
        await agent.expect(
            event("declared", register=BURNT_BAR, receipt=middle), f"receipt {middle} of {BURNT_BAR} is declared"
        )
        await api.expect(event("waits"), "a request is in flight", since=len(api.output))
        await agent.kill()
        self.pending_at_kill = sum(map(len, map(self.sold, REGISTERS))) - sum(
            system["sales"] for system in await self.journal()
        )
        self.stage.screen("Agent", "killed while a request was in flight", "red")
        await self._start("Agent", "fiscal", "run", "--json")
        await self._wait_until_declared()
        self.stage.narrate(f"{self.pending_at_kill} sales were pending. The agent restarts and resumes.")
        self.stage.narrate("It retries unconfirmed requests with the same idempotency key, so none is duplicated.")

    async def internet_is_back(self) -> None:
        """Reconnect the gateway and wait for the registers to clear their warnings."""
        self.stage.act("6. The internet is back")
        await self._control_api("well")
        survivors = [name for name in REGISTERS if name != BURNT_BAR]
        marks = {name: len(self.registers[name].output) for name in survivors}
        await self._start_gateway("Gateway", FIELD)
        for name in survivors:
            await self.registers[name].expect(
                _fiscal_notice("orders as usual"), "all sales are declared", since=marks[name]
            )
            self.reopened.add(name)
            await self._sell(name, 1)
        await self._wait_until_declared()

    # -- Helpers ---------------------------------------------------------------------------------------------------

    async def journal(self) -> list[dict[str, Any]]:
        """Fetch each register's journal from the mock API, which also verifies the signature chains."""
        mark = await self.others[API].send_line("journal")
        line = await self.others[API].expect(event("journal"), "it has a journal", since=mark)
        systems: list[dict[str, Any]] = line.fields["systems"]
        return systems

    async def systems(self) -> dict[str, str]:
        """Return register names by the id of their system in the fiscal API."""
        rows = json.loads(
            await run("fiscal", "status", "--dir", str(self.event.device_directory("Settlement")), "--json")
        )
        return {row["system"]: row["register"] for row in rows}

    async def _start(self, name: str, *command: str) -> OutputLine:
        """Start a device's process on the shifted clock and return its `ready` event."""
        hours = str(self.event.clock_file)
        dir_option = ("--dir", str(self.event.device_directory("Settlement" if name == "Agent" else name)))
        child = await self.children.start(name, hours, *command, *dir_option, module="mesh.demo.shifted_clock")
        (self.registers if name in REGISTERS else self.others)[name] = child
        return await child.expect(event("ready"), "it is ready")

    async def _start_register(self, name: str) -> None:
        await self._start(name, "reader", "run", "--zone", FIELD, "--device", "none", *LOOPBACK_OPTIONS)
        await self.registers[name].send_line("float 100")

    async def _start_gateway(self, name: str, zone: str) -> None:
        await self._start(name, "gateway", "run", "--zone", zone, "--upstream", self._upstream, *LOOPBACK_OPTIONS)

    async def _sell(self, name: str, sales: int) -> None:
        register = self.registers[name]
        for _ in range(sales):
            mark = await register.send_line(self.event.random_order())
            await register.send_line("cash")
            await register.expect(event("paid"), "a guest has paid", since=mark)

    async def _advance_clocks(self, hours: int) -> None:
        """Set all clocks to `hours` after the start. The API goes first because it rejects future timestamps."""
        before = int(self.event.clock_file.read_text(encoding="ascii"))
        await self._control_api(f"clock +{hours - before}h")
        set_clock_offset(self.event.clock_file, hours)

    async def _control_api(self, command: str) -> None:
        mark = await self.others[API].send_line(command)
        await self.others[API].expect(
            lambda line: line.event in {"does", "clock"}, "it accepted the command", since=mark
        )

    async def _wait_until_replicated(self) -> None:
        """Wait until the neighbour's store has every sale of the bar that is about to burn."""
        sold = self.sold(BURNT_BAR)
        with trio.move_on_after(_REPLICATION_S_MAX):
            while self.replicated != len(sold):
                report = await run("report", str(self.event.device_directory(NEIGHBOUR)), "--of", BURNT_BAR, "--json")
                self.replicated = sum(json.loads(day)["receipts"] for day in report.splitlines())
            return
        raise DemoFailed(f"{NEIGHBOUR} has {self.replicated} of the {len(sold)} sales of {BURNT_BAR}")

    async def _wait_until_declared(self) -> None:
        """Wait until the API has every sale, has nothing pending, and the agent has recorded that."""
        api, sold = self.others[API], sum(map(len, map(self.sold, REGISTERS)))
        while True:
            mark = len(api.output)
            systems = await self.journal()
            is_open = any(system["open_intentions"] or system["still_to_replay"] for system in systems)
            if sum(system["sales"] for system in systems) >= sold and not is_open:
                break
            await api.expect(event("answered"), "it was sent a record", since=mark)
        for name in REGISTERS:
            last = event("declared", register=name, receipt=self.sold(name)[-1][0])
            if not any(map(last, self.children.history)):  # The killed agent may already have reported it.
                await self.others["Agent"].expect(last, f"all sales of {name} are declared")


def _fiscal_notice(fragment: str) -> LineMatcher:
    """Match a register's fiscal notice that contains `fragment`."""
    return lambda line: line.event == "fiscal" and fragment in line.fields["text"]
