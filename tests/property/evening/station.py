"""One register as its staff know it: who is signed in, the cash in its drawer, and the commands that manage both."""

from collections import Counter
from dataclasses import dataclass, field

from tests.property.evening.tally import Record, Tags, Tally, local_hour, typed
from tests.property.evening.venue import pin_of

POWER_CUT_SHARE = 0.15
DISK_OPERATIONS_MAX = 10


@dataclass
class Shift:
    """The physical cash of one Z report."""

    z: int
    cash: int = 0
    """The cash in the drawer."""
    float: int | None = None
    before_float: int = 0
    """The cash that moved between the previous count and the float."""
    opening_difference: int = 0
    """The cash that staff added before they counted the float, without telling the register."""
    stolen: int = 0
    counted: int | None = None
    tally: Tally = field(default_factory=Tally)

    @property
    def expected(self):
        return self.cash + self.stolen

    @property
    def difference(self):
        if self.stolen and (self.float is None or self.stolen == -self.before_float):
            return None  # A missing or late float would look the same.
        return None if self.counted is None else -self.stolen


@dataclass
class TopUp:
    """A top-up as its cashier remembers it, corrections included."""

    wristband: object
    amount: int
    cash: int
    """The cash that the drawer keeps for it; 0 if a card paid."""
    shift: int
    writes: int
    """The wristband's write counter afterwards."""


class Station:
    def __init__(self, host, clock, choices, seen, voucher_serials):
        self.host, self.cashier, self.shifts, self.tally = host, "", [Shift(z=1)], Tally()
        self.reports = []
        """The X and Z reports that the register showed, as (JSON fields, shift, the register's tally at that time)."""
        self.guests = {}
        """The wristbands of each sale's guests, by receipt number."""
        self.last_top_up = None
        self.voucher_serials = voucher_serials
        self._clock, self._choices, self._seen = clock, choices, seen

    @property
    def shift(self):
        return self.shifts[-1]

    @property
    def is_open(self):
        return self.shift.float is not None

    def tags(self):
        hour = local_hour(self._clock.now_ms())
        return Tags(self.host.bar, self.host.serial, self.shift.z, self.cashier or "nobody", hour)

    def record(self, moved, account="", *, receipt=None, rounding=0, adjustment=""):
        record = Record(self.tags(), moved, account, receipt, rounding, adjustment)
        self.shift.cash += moved["cash"]
        self.shift.tally.records.append(record)
        self.tally.records.append(record)

    async def sign_in(self, name):
        self.cashier = name
        await self._enter(f"sign in {pin_of(name)}")

    async def open_drawer(self):
        """Count the float: the cash that is there, or a round amount after somebody has banked the rest."""
        if self.is_open:
            return
        shift = self.shift
        keeps_cash = shift.cash > 5000 and self._choices.happens("keeps_cash", 0.6)
        amount = shift.cash if keeps_cash else 1000 * self._choices.number("float", 20, 50)
        shift.before_float, shift.opening_difference = shift.tally.accounts["drawer"], amount - shift.cash
        shift.float = shift.cash = amount
        await self._enter(f"float {typed(amount)}")

    async def move_cash(self, amount=0):
        await self.open_drawer()
        amount = amount or self._choices.pick("unit", [-50, 50]) * self._choices.number("units", 1, 40)
        command = "put in" if amount > 0 else "take out"
        self.record(Counter(cash=amount), "cash_movements")
        self._seen[command] += 1

        def is_recorded(report):
            taken_out = sum(taken["amount_minor"] for taken in report["drawer"]["taken_out"])
            return taken_out - report["drawer"]["put_in_minor"] == self.shift.tally.accounts["cash_movements"]

        await self._enter(f"{command} {typed(abs(amount))}", is_recorded)

    async def x_report(self):
        (report,) = await self.host.type("report")
        self._keep(report)

    async def count(self):
        """End the shift, which need not have a float, and sometimes after a theft."""
        shift = self.shift
        if shift.cash < 0 or not shift.tally.moved_cash:
            await self.open_drawer()
        if shift.cash < 0:  # Payouts emptied the drawer, and staff advanced the rest.
            await self.move_cash(-shift.cash)
        shift.stolen = min(shift.cash, self._choices.pick("stolen", [0, 0, 500]))
        shift.counted = shift.cash = shift.cash - shift.stolen
        if report := await self._enter(f"count {typed(shift.counted)}", lambda report: not report["opened_ms"]):
            self._keep(report)
        self.shifts.append(Shift(shift.z + 1, shift.counted))
        self._seen["short drawer" if shift.stolen else "exact drawer"] += 1

    def _keep(self, report):
        self.reports.append((report.fields, self.shift, Tally(self.tally.records)))

    async def _enter(self, line, is_recorded=lambda report: False):
        """Type a command, and return its reply. After a power cut, repeat it unless the X report shows its effect."""
        if self._choices.happens("command_power_cut", POWER_CUT_SHARE):
            self.host.machine.cut_power_soon(self._choices.number("disk_operation", 1, DISK_OPERATIONS_MAX))
        reply, *_ = await self.host.type(line)
        if reply.name != "restart":
            assert reply.name != "refused", reply
            return reply
        self._seen["power cut during a register command"] += 1
        (report,) = await self.host.type("report")
        if is_recorded(report.fields):
            return None
        (reply,) = await self.host.type(line)
        assert reply.name != "refused" or "already open" in reply.text, reply
        return reply
