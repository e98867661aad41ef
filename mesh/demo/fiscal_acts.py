"""The script of `tapmesh demo --fiscal`. Each act waits for its expected events, or raises `DemoFailed`."""

import json
import shutil
from dataclasses import dataclass, field
from random import Random
from typing import Any, Final

import trio

from mesh.demo.event import LOOPBACK, OFFICE, create_event, format_money
from mesh.demo.fiscal_event import (
    DEVICES,
    REGISTERS,
    VILLAGE,
    VOUCHER_MINOR,
    configure_venue,
    random_order,
    set_up_company,
)
from mesh.demo.fiscal_printer import DemoPrinter
from mesh.demo.launcher import SEPARATE_ZONES, Launcher
from mesh.demo.processes import ChildProcess, run, run_json, waiting_for
from mesh.demo.shifted_clock import set_clock_offset
from mesh.demo.stage import Stage
from mesh.office.lists import make_vouchers

BURNT_BAR: Final = "Bar C"
SURVIVORS: Final = tuple(name for name in REGISTERS if name != BURNT_BAR)
NEIGHBOUR: Final = "Bar B"
PRINTING_BAR: Final = "Bar A"
API: Final = "Fiscal API"
CALL_MS: Final = 200
"""Reported latency of the real API. It slows the replay enough to kill the agent partway through."""
_SOLD_ONLINE: Final = 1
"""Sales per register before the outage."""


@dataclass(slots=True)
class FiscalDemo:
    """The demo's running processes, and the observations needed for the final checks."""

    launcher: Launcher
    stage: Stage
    rng: Random
    replicated: int = 0
    """Number of the burnt register's sales that its neighbour stores."""
    undeclared: int = 0
    """Number of the burnt register's sales that had not reached the API."""
    pending_at_kill: int = 0
    """Number of receipts and copies that had not reached the API when the agent was lost."""
    warned: set[str] = field(default_factory=set)
    """Registers that asked for a network or a courier."""
    reopened: set[str] = field(default_factory=set)
    """Registers that later learned that all their sales were declared."""
    refunds: list[tuple[str, int, int]] = field(default_factory=list)
    """(register, receipt number, number of the original receipt) of each partial refund."""
    copies: list[tuple[str, int, int]] = field(default_factory=list)
    """(register, receipt number, copy number) of each reprint that came out of the printer."""
    exempt: list[tuple[str, int]] = field(default_factory=list)
    """(register, receipt number) of the sales that were scripted to have a deposit or a tip."""
    _upstream: str = ""
    _hours: int = 0
    _printer: DemoPrinter = field(default_factory=DemoPrinter)

    @property
    def _children(self) -> dict[str, ChildProcess]:
        return self.launcher.children

    def paid(self, name: str) -> list[dict[str, Any]]:
        """Return the `paid` event of each sale and refund that the register displayed."""
        return [line.fields for line in self._children[name].output if line.event == "paid"]

    def sold(self, name: str) -> list[tuple[int, int]]:
        """Return (receipt number, amount) for each of them."""
        return [(sale["receipt"], sale["amount_minor"]) for sale in self.paid(name)]

    # -- The acts --------------------------------------------------------------------------------------------------

    async def before_doors(self) -> None:
        """Set up the venue, the settlement service, a mock fiscal API and the agent that declares sales to it."""
        self.stage.act("0. A festival in France, where every sale must enter a fiscal journal")
        self.stage.narrate("An agent sends each sale to a fiscal API. Here that is a strict mock: nothing is declared.")
        self.stage.narrate("The demo advances its processes' clocks, so the day takes a minute.")
        await create_event(self.launcher.site, DEVICES, configure_venue)
        self.launcher.clock_file = self.launcher.site / "hours"
        set_clock_offset(self.launcher.clock_file, 0)
        await self._printer.start(self.launcher.group.nursery)
        self._children[API] = await self.launcher.group.start(API, "--port=0", "--json", module="gateway.fiscal_trial")
        await self._set_up_agent()
        self._upstream = (await self.launcher.start_device("Settlement"))["address"]
        await self._start_agent()
        self.stage.narrate("The API keeps a separate signature-chained journal for each register.")

    async def sell_online(self) -> None:
        self.stage.act("1. Three registers sell")
        await self._start_gateway("Gateway")
        async with trio.open_nursery() as nursery:
            for name in REGISTERS:
                nursery.start_soon(self._start_register, name)
        await self._sell_exempt(PRINTING_BAR, "order 2 Beer, 1 Crepe")
        await self._print(1, copy=0)
        self.stage.narrate(f"{PRINTING_BAR} sells a crepe and two beers with cup deposits, and prints the receipt.")
        vouchers = await make_vouchers(self.launcher.directory(OFFICE), 1, str(VOUCHER_MINOR / 100))
        await self._check_out(NEIGHBOUR, "order 2 Crepe", f"voucher {vouchers.numbers[0]}", "cash")
        self.stage.narrate(f"{NEIGHBOUR} takes a voucher of {format_money(VOUCHER_MINOR)} and the rest in cash.")
        await self._sell_exempt(BURNT_BAR, "order 1 Lemonade, tip 1.00")
        self.stage.narrate(f"{BURNT_BAR} gets a tip.")
        await self._wait_until_declared()
        self.stage.narrate("Every sale reaches the journal within seconds.")

    async def lose_the_internet(self) -> None:
        self.stage.act("2. The internet connection fails, and stays down for 23 hours")
        await self._children["Gateway"].stop()
        await self._refund(PRINTING_BAR, 1, "crepe")
        await self._print(1, copy=1)
        self.stage.narrate(f"{PRINTING_BAR} refunds the crepe alone, and reprints the first receipt as a duplicate.")
        await self._sell_exempt(NEIGHBOUR, "order 2 Cup back")
        self.stage.narrate(f"{NEIGHBOUR} refunds the deposit on the two returned cups.")
        await self._check_out(BURNT_BAR, "order 2 Cider, 1 Lemonade", "cash")
        for name in REGISTERS:
            await self._sell(name)
        self.stage.narrate("The bars keep selling and back up each other's signed sales.")

    async def burn(self) -> None:
        """Destroy one register and its disk, after its neighbour has replicated its log."""
        await self._advance_clocks(5)
        self.stage.act(f"3. Five hours later, a fire destroys the register of {BURNT_BAR}")
        await self._sell(BURNT_BAR)
        # One agent will declare the original, and its replacement this refund.
        await self._refund(BURNT_BAR, 2, "lemonade")
        await self._wait_until_replicated()
        await self._children[BURNT_BAR].kill()
        shutil.rmtree(self.launcher.directory(BURNT_BAR))
        self.stage.screen(BURNT_BAR, "destroyed, with all its data", "red")
        offline = self.sold(BURNT_BAR)[_SOLD_ONLINE:]
        self.undeclared, amount = len(offline), format_money(sum(minor for _, minor in offline))
        self.stage.narrate(
            f"{self.undeclared} of its receipts, for {amount}, are not declared yet. {NEIGHBOUR} has a backup of each."
        )
        self.stage.narrate("A sale that had not synced would be lost, both to the venue and to the tax office.")

    async def courier_comes(self) -> None:
        """Wait for the registers' deadline warnings, then send a courier to a gateway that is online."""
        marks = {name: len(self._children[name].output) for name in SURVIVORS}
        await self._advance_clocks(23)
        self.stage.act("4. A courier arrives after 23 hours, just within the API's 24-hour deadline")
        for name in SURVIVORS:
            await self._children[name].expect("fiscal", to="warn of the deadline", level="warning", since=marks[name])
            self.warned.add(name)
            await self._sell(name)
        self.stage.narrate("The registers have warned their staff of the deadline, and are still selling.")
        await self.launcher.start_device("Courier", SEPARATE_ZONES)
        await self.launcher.wait_until_synced("Courier", SURVIVORS)
        self.stage.narrate(f"The courier takes every log, including {BURNT_BAR}'s, to the village, which is online.")
        await self._control_api(f"always slow {CALL_MS}")
        await self._start_gateway("Village")
        mark = await self._children["Courier"].send_line(f"walk {VILLAGE}")
        await self.launcher.wait_until_synced("Courier", ["Village"], mark)

    async def lose_the_agent(self) -> None:
        """Destroy the agent and its state with a replayed request in flight, then let a new agent take over."""
        self.stage.act("5. The agent and its files are lost while it declares the offline sales")
        agent, api = self._children["Agent"], self._children[API]
        # This register has two later receipts, so the replay is unfinished whatever the other registers do.
        middle = self.sold(BURNT_BAR)[2][0]
        await agent.expect("declared", to="declare the offline sales", register=BURNT_BAR, receipt=middle)
        await api.expect("waits", to="receive the next request", since=len(api.output))
        await agent.kill()
        shutil.rmtree(self.launcher.directory("Settlement") / "fiscal")
        self.pending_at_kill = self._count_pending(await self.journal())
        self.stage.screen("Agent", "lost while a request was in flight", "red")
        self.stage.narrate(f"{self.pending_at_kill} receipts and copies are pending, and a request is unanswered.")
        self.stage.narrate("A new agent runs 'fiscal setup' and 'fiscal run --take-over'.")
        await self._set_up_agent()
        await self._start_agent("--take-over")
        await self._wait_until_declared()
        self.stage.narrate("It has read the API's journal, and sent only what was missing there.")

    async def internet_is_back(self) -> None:
        """Reconnect the gateway and wait for the registers to clear their warnings."""
        self.stage.act("6. The internet is back")
        await self._control_api("well")
        marks = {name: len(self._children[name].output) for name in SURVIVORS}
        await self._start_gateway("Gateway")
        for name in SURVIVORS:
            await self._children[name].expect("fiscal", to="clear its warning", level="info", since=marks[name])
            self.reopened.add(name)
            await self._sell(name)
        await self._wait_until_declared()
        self.stage.narrate("The registers learn that their sales are declared, clear their warnings and keep selling.")

    # -- Helpers ---------------------------------------------------------------------------------------------------

    async def journal(self) -> list[dict[str, Any]]:
        """Fetch each register's journal from the mock API, which also verifies the signature chains."""
        journal = await self._children[API].ask("journal", "journal", to="show its journal")
        systems: list[dict[str, Any]] = journal.fields["systems"]
        return systems

    async def systems(self) -> dict[str, str]:
        """Return register names by the id of their system in the fiscal API."""
        rows = await run_json("fiscal", "status", "--dir", self.launcher.directory("Settlement"))
        return {row["system"]: row["register"] for row in rows}

    async def _start_agent(self, *options: str) -> None:
        await self.launcher.start("Agent", "fiscal", "run", "--dir", self.launcher.directory("Settlement"), *options)

    async def _set_up_agent(self) -> None:
        api = (await self._children[API].expect("listening", to="start")).fields
        address = f"http://{LOOPBACK}:{api['port']}"
        await set_up_company(self.launcher.site, address, api["group"]["key"], api["group"]["secret"])

    async def _start_register(self, name: str) -> None:
        printer = ("--printer", self._printer.address) if name == PRINTING_BAR else ()
        await self.launcher.start_device(name, SEPARATE_ZONES, "--device", "none", *printer)
        await self._children[name].send_line("float 100")

    async def _start_gateway(self, name: str) -> None:
        await self.launcher.start_device(name, "--upstream", self._upstream)

    async def _check_out(self, name: str, *commands: str) -> int:
        """Type an order and its payments, and return the receipt number."""
        paid = await self._children[name].ask("\n".join(commands), "paid", to="take a payment")
        return int(paid.fields["receipt"])

    async def _sell(self, name: str) -> None:
        await self._check_out(name, random_order(self.rng), "cash")

    async def _sell_exempt(self, name: str, order: str) -> None:
        self.exempt.append((name, await self._check_out(name, order, "cash")))

    async def _refund(self, name: str, original: int, product: str) -> None:
        self.refunds.append((name, await self._check_out(name, f"back {original} {product}", "cash"), original))

    async def _print(self, receipt: int, copy: int) -> None:
        await self._children[PRINTING_BAR].send_line(f"print {receipt}")
        await self._printer.take_receipt()
        if copy:
            self.copies.append((PRINTING_BAR, receipt, copy))

    async def _advance_clocks(self, hours: int) -> None:
        """Set all clocks to `hours` after the start. The API goes first because it rejects future timestamps."""
        assert self.launcher.clock_file is not None
        await self._control_api(f"clock +{hours - self._hours}h")
        set_clock_offset(self.launcher.clock_file, hours)
        self._hours = hours

    async def _control_api(self, command: str) -> None:
        await self._children[API].ask(command, "does", "clock", to=f"carry out {command!r}")

    async def _wait_until_replicated(self) -> None:
        """Wait until the neighbour's store has every sale of the bar that is about to burn."""
        sold = self.sold(BURNT_BAR)
        async with waiting_for(f"{NEIGHBOUR} to back up the sales of {BURNT_BAR}"):
            while self.replicated != len(sold):
                report = await run("report", self.launcher.directory(NEIGHBOUR), "--of", BURNT_BAR, "--json")
                self.replicated = sum(json.loads(day)["receipts"] for day in report.splitlines())

    def _count_pending(self, journal: list[dict[str, Any]]) -> int:
        declared: int = sum(system["sales"] + system["corrections"] + system["copies"] for system in journal)
        return sum(len(self.sold(name)) for name in REGISTERS) + len(self.copies) - declared

    async def _wait_until_declared(self) -> None:
        """Wait until the API has as many receipts and copies as the registers made, and no unfinished record."""
        api = self._children[API]
        async with waiting_for("the agent to declare every sale", self._agent_errors):
            while True:
                mark = len(api.output)
                journal = await self.journal()
                if self._count_pending(journal) <= 0 and not any(map(is_unfinished, journal)):
                    return
                await api.expect("answered", to="hear from the agent", since=mark)

    def _agent_errors(self) -> list[str]:
        return [line.fields["text"] for line in self._children["Agent"].output if line.event == "trouble"][-1:]


def is_unfinished(system: dict[str, Any]) -> bool:
    """True if a system's journal has an open intention or an incomplete replay."""
    return bool(system["open_intentions"] or system["still_to_replay"])
