"""Ground truth: what each guest, trader, the shop and the bank really handed over.

This model imports nothing from the product, so it cannot share a mistake in the product's money rules. It knows what
happened at the counters and which devices have met, but never reads a log, an account or a wristband record. Amounts
are in cents, and positive in the guest's favour.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum, IntEnum, auto
from typing import Final, NamedTuple

SELLERS: Final = {"Main": "Marie", "Garden": "Marie", "Truck": "Ben", "Foyer": ""}
"""The trader of each bar; the organiser runs the last. A register that is in no bar has a trader of its own name."""
FIRST_MANAGER: Final = "Manager A"
"""The one that may be revoked."""


class Violation(NamedTuple):
    assertion: IntEnum
    message: str

    def __str__(self) -> str:
        return f"{self.assertion}: {self.message}"


def euros(cents: int) -> str:
    return f"EUR {cents / 100:.2f}"


class Flow(Enum):
    """What a deal is about. Nothing changes hands for the last five."""

    GOODS = auto()
    MONEY = auto()
    """A top-up, its void, or a payout at a till."""
    SHOP = auto()
    BANK = auto()
    BY_HAND = auto()
    TICKET = auto()
    """A till loads credit that the shop was paid for."""
    MOVE = auto()
    """A till writes a balance to a replacement, or restores it on a wristband."""
    FORGERY = auto()
    RETRACTION = auto()
    """The office learns that it has promised too much, through a mistake or a cancelled ticket."""
    SHORTAGE = auto()
    """Cash disappears from a drawer."""


class ChipState(NamedTuple):
    """The last complete write to a chip, and the number of writes that led to it."""

    writes: int = 0
    data: bytes = b""


@dataclass(slots=True, eq=False)
class Wristband:
    """A serial number, which all copies of a wristband share."""

    name: str
    is_signed: bool = True
    """False if its records have only a MAC, which every reader can compute."""
    is_copied: bool = False
    is_reported: bool = False
    replaced_by: Wristband | None = None
    replaced_at: int | None = None
    is_replaced_by_override: bool = False
    """True if the till that replaced it could not ask the ledger."""
    is_disputed: bool = False
    """True once a till or manager has been asked to reimburse purchases made with it."""
    is_written_off: bool = False
    """True once a manager has chosen to refuse that."""
    waived: int = 0
    """The guest's own overdraft that a manager has written off, instead of charging it to the replacement."""

    @property
    def is_replaced(self) -> bool:
        return self.replaced_by is not None

    @property
    def newest(self) -> Wristband:
        return self if self.replaced_by is None else self.replaced_by.newest


@dataclass(slots=True, eq=False)
class Deal:
    """A tap, or a payment outside the registers."""

    flow: Flow
    place: str
    amount: int
    """The amount on the screen."""
    cents: int
    """The value that changed hands."""
    begun: int
    knew: frozenset[int]
    """The moments that its device had heard of."""
    moment: int | None = None
    """When its device recorded the outcome. None while the tap is unfinished."""
    wristband: Wristband | None = None
    by_owner: bool = True
    cash: int = 0
    """What it put into the drawer, according to the screen."""
    card: int = 0
    """What a bank card paid for goods and cups."""
    is_by_card: bool = False
    """True if its money went through the card terminal, whatever the screen said."""
    is_declined: bool = False
    """True if the terminal declined the card, although staff confirmed the payment."""
    shortage: int = 0
    """What the drawer or the terminal lacks because of it. Whoever runs the register bears that."""
    deposit: int = 0
    """The part of `cents` that is for cups, which belong to the organiser and not to the trader."""
    is_cancelled: bool = False
    is_voided_off_chip: bool = False
    """True for a sale that was cancelled afterwards, and credited only to the account."""
    voids: list[Deal] = field(default_factory=list)
    refunds: list[Deal] = field(default_factory=list)
    """What managers have given back of this sale."""
    states: tuple[ChipState, ...] = ()
    """The states that the device read and wrote, if the write reached the chip."""
    previous: Deal | None = None
    """The write before it on the same chip."""
    seen: list[int] = field(default_factory=list)
    """The moments at which honest readers read its result, or a later one."""
    kept_at: int | None = None
    """When staff answered that they kept the money for this torn top-up, which its till then logs."""
    is_disputed: bool = False
    is_after_report: bool = False
    """True if the office knew of it at a closing, when the wristband had been reported lost before it."""
    is_guessed: bool = False
    """True if a manager had to give one verdict for it and for other taps, and no verdict was true of all."""
    night: int = 0
    drawer_night: int = 0
    """When its money changed hands. A till may record the outcome of a torn top-up in a later night."""
    bar: str = ""
    """Where its register stood, or the register's name if that was in no bar."""

    @property
    def trader(self) -> str:
        return SELLERS.get(self.bar, self.bar)

    @property
    def taken_by_card(self) -> int:
        if self.is_declined:
            return 0
        return self.cents if self.is_by_card else self.card

    @property
    def taken_in_cash(self) -> int:
        paid = self.cents if self.flow is Flow.MONEY else self.cash + self.card
        return paid - self.taken_by_card - self.shortage

    @property
    def is_after_replacement(self) -> bool:
        replaced_at = None if self.wristband is None else self.wristband.replaced_at
        return replaced_at is not None and self.begun > replaced_at

    def follows(self, other: Deal) -> bool:
        """Return True if its chip, or the one that this was copied from, had the other write before."""
        return self.previous is not None and (self.previous is other or self.previous.follows(other))

    @property
    def size(self) -> int:
        """The most that it can add to, or take from, any account."""
        cash_for_goods = abs(self.cash + self.card) if self.flow is Flow.GOODS else 0
        return max(abs(self.amount), abs(self.cents)) + abs(self.deposit) + cash_for_goods

    @property
    def risk(self) -> int:
        """The most that it can cost if another deal is made without knowing of it."""
        if self.is_cancelled:
            return max(0, self.amount) if self.states else 0
        return abs(self.amount) if self.amount < 0 or self.flow in {Flow.MOVE, Flow.TICKET} else 0


@dataclass(frozen=True, slots=True)
class Bounds:
    low: int = 0
    high: int = 0

    def __add__(self, other: Bounds) -> Bounds:
        return Bounds(self.low + other.low, self.high + other.high)

    def __contains__(self, cents: int) -> bool:
        return self.low <= cents <= self.high


def total(deals: Iterable[Deal]) -> int:
    return sum(deal.cents for deal in deals)


def margin(deals: Iterable[Deal]) -> Bounds:
    """Return by how much the books may be off, if they can count any part of each of these deals."""
    bounds = Bounds()
    for deal in deals:
        true = deal.amount if deal.flow in {Flow.MOVE, Flow.TICKET} and not deal.is_cancelled else deal.cents
        bounds += Bounds(min(0, deal.amount) - true, max(0, deal.amount) - true)
    return bounds


@dataclass(slots=True, eq=False)
class Guest:
    """A guest's money, including what a friend did with the ticket, and a thief with copied or lost wristbands."""

    name: str
    wristbands: list[Wristband] = field(default_factory=list)
    deals: list[Deal] = field(default_factory=list)
    gifts: list[int] = field(default_factory=list)
    """What a manager has given."""
    allowances: list[Deal] = field(default_factory=list)
    """The deals that gave credit for goods only."""
    borne_for_tills: int = 0
    """What a manager has charged to the venue, because the guest no longer had money that a till never took."""
    claims: bool = True
    claims_replaced: bool = False
    add_ons: list[tuple[int, str]] = field(default_factory=list)
    """The price and status of each position of credit in the shop."""
    imported: int = 0
    """The credit in the last export that the office has imported."""
    refunded_as_safe: int = 0
    recovered: int = 0
    """The loads at lost tills that a manager has accepted. No record names their ticket."""

    def of(self, *flows: Flow) -> list[Deal]:
        return [deal for deal in self.deals if deal.flow in flows and not deal.is_cancelled]

    @property
    def promised(self) -> int:
        return sum(self.gifts)

    @property
    def credit(self) -> int:
        return sum(price for price, status in self.add_ons if status == "paid")

    @property
    def owed(self) -> int:
        """What the guest paid in or was promised, less what they bought and received."""
        return self.promised + total(deal for deal in self.deals if deal.by_owner)

    def thefts(self, band: Wristband) -> list[Deal]:
        return [deal for deal in self.deals if deal.wristband is band and not deal.by_owner]

    def reimbursable(self, cap: int) -> int:
        return sum(max(0, min(cap, -total(self.thefts(band)))) for band in self.wristbands if band.is_disputed)

    def unreimbursed(self, cap: int) -> int:
        """Return the thefts that no manager was told of, or that exceed the cap."""
        disputed = (-total(deal for deal in self.thefts(band) if deal.is_disputed) for band in self.wristbands)
        return -total(deal for deal in self.deals if not deal.by_owner) - sum(min(cap, one) for one in disputed)

    def spent_of_forgeries(self) -> int:
        """Return the most that was spent of credits which a stolen till wrote to the guest's own wristband."""
        forged = [deal for deal in self.of(Flow.FORGERY) if deal.by_owner]
        later = (deal for deal in self.deals if deal.cents < 0 and any(deal.begun > fake.begun for fake in forged))
        return min(sum(deal.amount for deal in forged), -total(later))

    def overdrawn_by_friends(self, deals: Iterable[Deal]) -> int:
        """Return by how much these deals may have overdrawn one wristband, while another still has a balance."""
        has_several = sum(not band.is_replaced for band in self.wristbands) > 1
        return self.unforeseeable(deals) if has_several else 0

    def unforeseeable(self, deals: Iterable[Deal], among: Iterable[Deal] | None = None) -> int:
        """Return the most that these deals can cost because their devices had not heard of earlier ones.

        Offices can always ask the ledger, so one of their payments never excuses another. A device cannot tell a copy's
        higher balance from top-ups that it has not heard of.
        """
        others, by_office, cents = list(self.deals if among is None else among), {Flow.BANK, Flow.BY_HAND}, 0
        for deal in (deal for deal in deals if not deal.is_cancelled):
            unknown = [one for one in others if one.begun < deal.begun and one.moment not in deal.knew]
            at_stake = sum(one.risk for one in unknown if not {one.flow, deal.flow} <= by_office)
            if any(map(deal.follows, unknown)):  # Its missing writes hide that this chip lacks the known debits.
                known = (one for one in others if one.wristband is deal.wristband and one.moment in deal.knew)
                at_stake += sum(one.risk for one in known if one.states and not deal.follows(one))
            is_copied = deal.wristband is not None and deal.wristband.is_copied
            cents += deal.risk if at_stake and is_copied else min(deal.risk, at_stake)
        return cents

    def has_two_histories(self, band: Wristband, trusted: set[str]) -> bool:
        """Return True if these devices have posted different states of a wristband after the same number of writes.

        A sale that was voided off the chip is aborted, so it counts only if a valid tap follows it
        (spec/money.md, "History").
        """
        deals = (deal for deal in self.deals if deal.wristband is band and deal.place in trusted)
        posted = [deal for deal in deals if deal.moment and not deal.is_cancelled]
        valid = [deal for deal in posted if not deal.is_voided_off_chip]
        history = (deal for deal in posted if deal in valid or any(later.follows(deal) for later in valid))
        states = {state for deal in history for state in deal.states}
        return len({state.writes for state in states}) < len(states)


class Knowledge:
    """Which device has heard of what. A fact is the moment at which a device recorded something."""

    def __init__(self) -> None:
        self.now = 0
        self.authors: dict[int, str] = {}
        self._known: defaultdict[str, set[int]] = defaultdict(set)

    def add(self, device: str) -> int:
        self.now += 1
        self.authors[self.now] = device
        self._known[device].add(self.now)
        return self.now

    def tell(self, sender: str, receiver: str) -> None:
        self._known[receiver] |= self._known[sender]

    def knows(self, device: str, moment: int | None) -> bool:
        return moment in self._known[device]

    def of(self, device: str) -> frozenset[int]:
        return frozenset(self._known[device])


class Truth:
    def __init__(self, knowledge: Knowledge, names: Iterable[str]) -> None:
        self.knowledge, self.guests = knowledge, [Guest(name) for name in names]
        self.passers_by = Guest("Passers-by")
        """Has the payments in cash and by voucher, which concern only the traders."""
        self.promised_to_traders, self.paid_to_traders = Counter[str](), Counter[str]()
        self.shortages_taken_over = Counter[str]()
        """By trader, what its lost tills lacked, and the organiser has agreed to bear by recording their counts."""
        self.from_safe = Counter[str]()
        """By device, the cash that its drawer got from the safe, less what went back."""
        self.moves = defaultdict[str, list[tuple[int, str]]](list)
        """By register name, the moment at which the manager sent it to each bar."""
        self.stands_at: dict[str, str] = {}
        """The bar of each device, or its register's name if it is in none."""
        self.reports: dict[int, int] = {}
        """The moment at which each wristband was reported lost, by the time that the help desk's page shows."""
        self.manager_revoked_at: int | None = None
        self.cutoffs: dict[str, int] = {}
        """The last moment of each revoked device that the manager trusts."""
        self.last_readings: dict[str, int] = {}
        """Likewise for what each has read. A cutoff that names an entry also excludes the readings since that entry."""

    @property
    def is_manager_revoked(self) -> bool:
        return self.manager_revoked_at is not None

    def add(self, guest: Guest, flow: Flow, place: str, cents: int, amount: int | None = None) -> Deal:
        """Record a deal that is complete."""
        knew, moment = self.knowledge.of(place), self.knowledge.add(place)
        guest.deals.append(Deal(flow, place, cents if amount is None else amount, cents, moment, knew, moment))
        return guest.deals[-1]

    def retract(self, guest: Guest, office: str, cents: int, knew: frozenset[int]) -> None:
        """Record that money was promised wrongly, at a time when the office `knew` only these moments."""
        self.add(guest, Flow.RETRACTION, office, 0, -cents).knew = knew

    def deals(self) -> list[Deal]:
        return [deal for guest in (*self.guests, self.passers_by) for deal in guest.deals]

    def deals_at(self, place: str) -> list[Deal]:
        return [deal for deal in self.deals() if deal.place == place]

    def deals_of(self, trader: str) -> list[Deal]:
        return [deal for deal in self.deals() if deal.trader == trader]

    def paid_in(self) -> int:
        """Return what guests paid for top-ups and ticket credit, whatever they got back."""
        return total(deal for deal in self.deals() if deal.flow in {Flow.MONEY, Flow.SHOP} and deal.cents > 0)

    def in_drawer(self, place: str) -> int:
        return self.from_safe[place] + sum(deal.taken_in_cash for deal in self.deals_at(place))

    def carry(self, device: str, register: str) -> None:
        """Staff carry a register to its new bar when the news reaches them."""
        heard = (bar for moment, bar in reversed(self.moves[register]) if self.knowledge.knows(device, moment))
        self.stands_at[device] = next(heard, register)

    def is_trusted(self, deal: Deal, office: str) -> bool:
        """Return True if the office has the deal's entry, from before any cutoff."""
        cutoff = self.cutoffs.get(deal.place, self.knowledge.now)
        return self.knowledge.knows(office, deal.moment) and (deal.moment or 0) <= cutoff

    def has_trusted_reading(self, deal: Deal, office: str) -> bool:
        """Return True if the office has heard that a reader read the deal's result, before any cutoff."""
        known = (moment for moment in deal.seen if self.knowledge.knows(office, moment))
        return any(one <= self.last_readings.get(self.knowledge.authors[one], one) for one in known)

    def unprovable(self, deals: Iterable[Deal], office: str, in_service: set[str]) -> list[Deal]:
        """Return the taps that the books may miscount. Every other deal must be counted to the cent."""

        def is_lost(deal: Deal) -> bool:
            return deal.place not in in_service and not self.knowledge.knows(office, deal.moment)

        def is_seen(deal: Deal) -> bool:
            # A stolen reader can invent any record that lacks the signature of a trusted device.
            is_proof = deal.wristband is not None and deal.wristband.is_signed and deal.place not in self.cutoffs
            is_known = any(self.knowledge.knows(office, moment) for moment in deal.seen)
            return (is_proof and is_known) or self.has_trusted_reading(deal, office)

        def is_logged_as_kept(deal: Deal) -> bool:
            is_known = deal.kept_at is not None and self.knowledge.knows(office, deal.kept_at)
            return is_known and deal.place not in self.cutoffs

        return [
            deal
            for deal in deals
            if deal.flow not in {Flow.SHOP, Flow.BANK, Flow.BY_HAND, Flow.RETRACTION, Flow.SHORTAGE}
            if deal.flow is Flow.FORGERY
            or deal.is_guessed
            or (is_lost(deal) and (deal.is_cancelled or not (is_seen(deal) or is_logged_as_kept(deal))))
        ]
