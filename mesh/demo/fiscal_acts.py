"""The story of `tapmesh demo --fiscal`, act by act. Each act waits for what must happen, and fails if it does not."""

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
"""What a call to the real API takes, as others have seen; then a replay has a middle."""
_SOLD_ONLINE: Final = 1
"""By each register before the internet goes."""
_REPLICATION_S_MAX: Final = 30.0


@dataclass(slots=True)
class FiscalDemo:
    """The running event, and what was seen of it for the checks at the end."""

    event: FiscalEvent
    stage: Stage
    children: ProcessGroup
    registers: dict[str, ChildProcess] = field(default_factory=dict)
    others: dict[str, ChildProcess] = field(default_factory=dict)
    replicated: int = 0
    """Sales of the burnt board that its neighbour has."""
    undeclared: int = 0
    """Those of them that the API did not have yet."""
    pending_at_kill: int = 0
    """Sales that the API did not have yet when the agent was killed."""
    warned: set[str] = field(default_factory=set)
    """Registers that asked for a network or a courier."""
    reopened: set[str] = field(default_factory=set)
    """Those that heard afterwards that all is declared."""
    _upstream: str = ""

    def sold(self, name: str) -> list[tuple[int, int]]:
        """Receipt and amount of each sale, as the register's screen said it."""
        paid = (said.fields for said in self.registers[name].output if said.event == "paid")
        return [(one["receipt"], one["amount_minor"]) for one in paid]

    # -- The acts --------------------------------------------------------------------------------------------------

    async def before_doors(self) -> None:
        """The venue, the settlement service, the API for trials, and the agent between them."""
        self.stage.act("0. Before doors: a festival in France, where every sale is declared to the tax office")
        self.stage.narrate("the tax office's API is played by a program of ours: nobody is told anything")
        self.stage.narrate("the day takes a minute: the demo moves on the clocks of the programs that it starts")
        await set_up(self.event)
        api = await self.children.start(API, "--port", "0", "--json", module="gateway.fiscal_trial")
        self.others[API] = api
        began = (await api.expect(event("listening"), "it listens")).fields
        address = f"http://{LOOPBACK}:{began['port']}"
        await set_up_company(self.event, address, began["group"]["key"], began["group"]["secret"])
        service = await self._start("Settlement", "settlement", "run", "--listen", f"{LOOPBACK}:0", "--json")
        self._upstream = service.fields["address"]
        await self._start("Agent", "fiscal", "run", "--json")
        self.stage.narrate(
            "each register has a system of its own there, with a journal in which every record names the last"
        )

    async def sell_online(self) -> None:
        """Three registers sell, and each sale is declared at once."""
        self.stage.act("1. Three registers sell")
        await self._start_gateway("Gateway", FIELD)
        async with trio.open_nursery() as nursery:
            for name in REGISTERS:
                nursery.start_soon(self._start_register, name)
        for name in REGISTERS:
            await self._sell(name, _SOLD_ONLINE)
        await self._wait_until_declared()
        self.stage.narrate("every sale is in the journal, seconds after it was paid")

    async def lose_the_internet(self) -> None:
        """The gateway of the field has no line any more. Nobody at a bar notices."""
        self.stage.act("2. The internet goes")
        await self.others.pop("Gateway").stop()
        for name in REGISTERS:
            await self._sell(name, 2)
        self.stage.narrate("the bars sell on, and keep each other's signed sales")

    async def burn(self) -> None:
        """A board is gone with everything on it; its neighbour has a copy of its log."""
        await self._advance_clocks(5)
        self.stage.act(f"3. Five hours later the board of {BURNT_BAR} burns")
        await self._sell(BURNT_BAR, 2)
        await self._wait_until_replicated()
        await self.registers[BURNT_BAR].kill()
        shutil.rmtree(self.event.device_directory(BURNT_BAR))
        self.stage.screen(BURNT_BAR, "burnt, with everything on it", "red")
        offline = self.sold(BURNT_BAR)[_SOLD_ONLINE:]
        self.undeclared, amount = len(offline), format_money(sum(minor for _, minor in offline))
        self.stage.narrate(
            f"{self.undeclared} of its sales were not declared yet, {amount}. {NEIGHBOUR} has a copy of every one"
        )
        self.stage.narrate("what no other device had heard of would be lost: for the venue, and for the tax office")

    async def courier_comes(self) -> None:
        """After 23 hours staff is asked for a courier, and one walks to where there is a line."""
        left = [name for name in REGISTERS if name != BURNT_BAR]
        marks = {name: len(self.registers[name].output) for name in left}
        await self._advance_clocks(23)
        self.stage.act("4. After 23 hours a courier comes. After 24 the API takes these sales no more")
        for name in left:
            await self.registers[name].expect(
                _fiscal_notice("a courier here by"), "a courier must come", since=marks[name]
            )
            self.warned.add(name)
            await self._sell(name, 1)
        await self._start("Courier", "courier", "run", "--zone", FIELD, *LOOPBACK_OPTIONS)
        for name in left:
            await self.others["Courier"].expect(event("in_step", peer=name), f"it is in step with {name}")
        self.stage.narrate(
            f"the courier has every log, also that of {BURNT_BAR}, and walks to the village: there is a line"
        )
        await self._control_api(f"always slow {CALL_MS}")
        await self._start_gateway("Village", VILLAGE)
        mark = await self.others["Courier"].send_line(f"walk {VILLAGE}")
        await self.others["Courier"].expect(event("in_step", peer="Village"), "it is in step there", since=mark)

    async def kill_the_agent(self) -> None:
        """While the sales of the outage are replayed, and a request is on its way."""
        self.stage.act("5. The agent declares what was sold offline, and is killed in the middle of it")
        agent, api = self.others["Agent"], self.others[API]
        # Two more of its sales stand behind this one, whatever the others wait for.
        middle = self.sold(BURNT_BAR)[2][0]
        await agent.expect(
            event("declared", register=BURNT_BAR, receipt=middle), f"receipt {middle} of {BURNT_BAR} is declared"
        )
        await api.expect(event("waits"), "a request is on its way", since=len(api.output))
        await agent.kill()
        self.pending_at_kill = sum(map(len, map(self.sold, REGISTERS))) - sum(
            one["sales"] for one in await self.journal()
        )
        self.stage.screen("Agent", "killed while a request was on its way", "red")
        await self._start("Agent", "fiscal", "run", "--json")
        await self._wait_until_declared()
        self.stage.narrate(
            f"{self.pending_at_kill} sales were still to come. It was started again, and went on where it was"
        )
        self.stage.narrate("what it was not sure of it sent again, under the same key: the server takes that once")

    async def internet_is_back(self) -> None:
        """The registers hear that all is declared, and sell as on any evening."""
        self.stage.act("6. The internet is back")
        await self._control_api("well")
        left = [name for name in REGISTERS if name != BURNT_BAR]
        marks = {name: len(self.registers[name].output) for name in left}
        await self._start_gateway("Gateway", FIELD)
        for name in left:
            await self.registers[name].expect(_fiscal_notice("orders as usual"), "all is declared", since=marks[name])
            self.reopened.add(name)
            await self._sell(name, 1)
        await self._wait_until_declared()

    # -- What the acts are made of ---------------------------------------------------------------------------------

    async def journal(self) -> list[dict[str, Any]]:
        """What the API holds, system by system; it checks its chains for that."""
        mark = await self.others[API].send_line("journal")
        said = await self.others[API].expect(event("journal"), "what it holds", since=mark)
        systems: list[dict[str, Any]] = said.fields["systems"]
        return systems

    async def systems(self) -> dict[str, str]:
        """Whose sales are in which system."""
        said = json.loads(
            await run("fiscal", "status", "--dir", str(self.event.device_directory("Settlement")), "--json")
        )
        return {one["system"]: one["register"] for one in said}

    async def _start(self, name: str, *command: str) -> OutputLine:
        """A device's program, by clocks that are moved on."""
        hours = str(self.event.clock_file)
        where = ("--dir", str(self.event.device_directory("Settlement" if name == "Agent" else name)))
        child = await self.children.start(name, hours, *command, *where, module="mesh.demo.shifted_clock")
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
        """The API first: it takes nothing that lies in its future."""
        before = int(self.event.clock_file.read_text(encoding="ascii"))
        await self._control_api(f"clock +{hours - before}h")
        set_clock_offset(self.event.clock_file, hours)

    async def _control_api(self, line: str) -> None:
        mark = await self.others[API].send_line(line)
        await self.others[API].expect(lambda said: said.event in {"does", "clock"}, "it was told", since=mark)

    async def _wait_until_replicated(self) -> None:
        """Until the neighbour has every sale of the board that burns next, by what its own store says."""
        sold = self.sold(BURNT_BAR)
        with trio.move_on_after(_REPLICATION_S_MAX):
            while self.replicated != len(sold):
                said = await run("report", str(self.event.device_directory(NEIGHBOUR)), "--of", BURNT_BAR, "--json")
                self.replicated = sum(json.loads(day)["receipts"] for day in said.splitlines())
            return
        raise DemoFailed(f"{NEIGHBOUR} has {self.replicated} of the {len(sold)} sales of {BURNT_BAR}")

    async def _wait_until_declared(self) -> None:
        """Until the API has every sale and waits for nothing, and the agent knows."""
        api, sold = self.others[API], sum(map(len, map(self.sold, REGISTERS)))
        while True:
            mark = len(api.output)
            systems = await self.journal()
            is_open = any(one["open_intentions"] or one["still_to_replay"] for one in systems)
            if sum(one["sales"] for one in systems) >= sold and not is_open:
                break
            await api.expect(event("answered"), "it was sent a record", since=mark)
        for name in REGISTERS:
            last = event("declared", register=name, receipt=self.sold(name)[-1][0])
            if not any(map(last, self.children.history)):  # The agent that was killed may have said so.
                await self.others["Agent"].expect(last, f"all sales of {name} are declared")


def _fiscal_notice(words: str) -> LineMatcher:
    """What a register tells staff of the tax office."""
    return lambda said: said.event == "fiscal" and words in said.fields["text"]
