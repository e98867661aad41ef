"""Ground truth: what each person paid in, was served and took home, and what they are therefore owed.

This model imports nothing from the product, so it cannot share a mistake in the product's money rules. It knows what
happened at the counters and which devices have met, but never reads a log, an account or a wristband record.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from enum import Enum, IntEnum, auto
from typing import NamedTuple


class Assertion(IntEnum):
    LOSS_BOUNDED = 1
    GUEST_WHOLE = 2
    PAID_ONCE = 3
    CASE_OPENED = 4
    NOBODY_BLOCKED = 5

    def __str__(self) -> str:
        return self.name.lower().replace("_", "-")


class Violation(NamedTuple):
    assertion: IntEnum
    message: str

    def __str__(self) -> str:
        return f"{self.assertion}: {self.message}"


class Flow(Enum):
    """What changed hands."""

    PAID_IN = auto()
    SERVED = auto()
    RETURNED = auto()
    """Goods went back to the bar."""
    TOOK_HOME = auto()
    MOVED = auto()
    """Nothing: a till wrote money onto a wristband, or may have done so before it handed the cash back."""
    FORGED = auto()
    """Nothing: a stolen device signed a tap that never happened."""


class ChipState(NamedTuple):
    """The last complete write to a chip, and the number of writes that led to it."""

    writes: int = 0
    data: bytes = b""


@dataclass(slots=True, eq=False)
class Wristband:
    """A serial number, which all copies of a wristband share."""

    name: str
    is_copied: bool = False
    is_lost: bool = False
    is_disputed: bool = False
    """True once a till or manager has been asked to reimburse purchases made with it."""
    reissues: int = 0


@dataclass(slots=True, eq=False)
class Tap:
    """A tap for which something changed hands, or that wrote money onto a wristband."""

    wristband: Wristband
    device: str
    flow: Flow
    amount: int
    by_owner: bool
    is_blind: bool
    """True if the device had not heard of something that happened earlier to this guest's money."""
    states: tuple[ChipState, ...]
    """The states that the device read and wrote."""
    moment: int | None = None
    """When the device recorded the tap. None for a torn top-up whose wristband has not come back."""
    is_void: bool = False
    """True if the device's record never reached the office, or is after the cutoff of its revocation."""
    is_doubted: bool = False
    """True for a sale at a device that was later revoked. Others must not decline a wristband on its word alone."""


@dataclass(slots=True, eq=False)
class Guest:
    """A guest's money, including what others did with copies of the guest's wristbands or with lost ones."""

    name: str
    wristbands: list[Wristband] = field(default_factory=list)
    taps: list[Tap] = field(default_factory=list)

    def total(self, *flows: Flow, where: Callable[[Tap], object] = lambda tap: True) -> int:
        return sum(tap.amount for tap in self.taps if tap.flow in flows and where(tap))

    def net_taken(self, where: Callable[[Tap], object] = lambda tap: True) -> int:
        """Return the goods and cash that left the venue, less what came in."""
        taken = self.total(Flow.SERVED, Flow.TOOK_HOME, where=where)
        return taken - self.total(Flow.PAID_IN, Flow.RETURNED, where=where)

    @property
    def owed(self) -> int:
        """What the guest paid in, less what they bought and took home."""
        return -self.net_taken(lambda tap: tap.by_owner)

    @property
    def lost_top_ups(self) -> list[Tap]:
        return [tap for tap in self.taps if tap.flow is Flow.PAID_IN and tap.by_owner and tap.is_void]

    @property
    def loss(self) -> int:
        """The venue's loss, except for what it lost with a device: unrecorded debits and forged taps."""
        with_devices = self.total(Flow.SERVED, Flow.TOOK_HOME, Flow.MOVED, where=lambda tap: tap.is_void)
        return self.net_taken() - with_devices - self.total(Flow.FORGED)

    @property
    def is_exposed(self) -> bool:
        return any(band.is_copied or band.is_lost or band.reissues > 1 for band in self.wristbands)

    def stolen(self, band: Wristband) -> int:
        return self.total(Flow.SERVED, Flow.TOOK_HOME, where=lambda tap: tap.wristband is band and not tap.by_owner)

    def reimbursable(self, cap: int) -> int:
        return sum(min(cap, self.stolen(band)) for band in self.wristbands if band.is_disputed)


class Knowledge:
    """Which device has heard of what. A fact is the moment at which something happened to a guest's money."""

    def __init__(self) -> None:
        self.now = 0
        self._about: defaultdict[Guest, set[int]] = defaultdict(set)
        self._known: defaultdict[str, set[int]] = defaultdict(set)

    def add(self, device: str, *guests: Guest) -> int:
        self.now += 1
        self._known[device].add(self.now)
        for guest in guests:
            self._about[guest].add(self.now)
        return self.now

    def tell(self, sender: str, receiver: str) -> None:
        self._known[receiver] |= self._known[sender]

    def knows(self, device: str, moment: int | None) -> bool:
        return moment in self._known[device]

    def is_blind(self, device: str, guest: Guest) -> bool:
        return not self._about[guest] <= self._known[device]


def euros(cents: int) -> str:
    return f"EUR {cents / 100:.2f}"


def check_loss(guest: Guest, exposure: int, cap: int) -> Iterator[Violation]:
    """Check assertions 1 and 3. `exposure` is the printed bound for the guest's wristbands, without reimbursements."""
    reimbursable = guest.reimbursable(cap)
    loss = f"the venue lost {euros(guest.loss)} on {guest.name}'s money"
    if guest.is_exposed and guest.loss > exposure + reimbursable:
        limit = f"the exposure is {euros(exposure)}, plus {euros(reimbursable)} of reimbursements"
        yield Violation(Assertion.LOSS_BOUNDED, f"{loss}; {limit}")

    def is_unshared(tap: Tap) -> bool:
        return not tap.is_void and (tap.is_blind or (tap.is_doubted and tap.wristband.is_copied))

    blind = guest.total(Flow.SERVED, Flow.TOOK_HOME, Flow.MOVED, where=is_unshared)
    if guest.loss > blind + reimbursable:
        limit = f"devices that lacked entries paid {euros(blind)}, and {euros(reimbursable)} could be reimbursed"
        yield Violation(Assertion.PAID_ONCE, f"{loss}; {limit}")


def check_guest(guest: Guest, cap: int) -> Iterator[Violation]:
    """Check assertion 2 for a guest who has tried every remedy."""
    above_cap = sum(max(0, guest.stolen(band) - cap) for band in guest.wristbands)
    if guest.owed > above_cap:
        message = f"{guest.name} is still owed {euros(guest.owed)}; thefts exceed the cap by {euros(above_cap)}"
        yield Violation(Assertion.GUEST_WHOLE, message)


def check_bar(device: str, guests: list[Guest], posted: int) -> Iterator[Violation]:
    """Check assertion 2 for a bar, given its sales in the ledger less voids and refunds."""

    def is_here(tap: Tap) -> bool:
        return tap.device == device and tap.moment is not None

    served = sum(
        guest.total(Flow.SERVED, where=is_here) - guest.total(Flow.RETURNED, where=is_here) for guest in guests
    )
    if posted != served:
        yield Violation(Assertion.GUEST_WHOLE, f"{device} served {euros(served)}, and is paid {euros(posted)}")


def has_two_histories(guest: Guest, band: Wristband, trusted: set[str]) -> bool:
    """Return True if these devices have recorded different states of a wristband after the same number of writes."""
    taps = (tap for tap in guest.taps if tap.wristband is band and tap.device in trusted and tap.moment is not None)
    states = {state for tap in taps for state in tap.states}
    return len({state.writes for state in states}) < len(states)
