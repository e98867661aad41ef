"""The steps of a history, and their notation: `[Bob.][ROLE.]ACTION[@DEVICE][=EUROS][#CHOICE][!MISHAP]`."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from tests.simulators.people.station import Tear

GUESTS: Final = ("Ann", "Bob")
"""Ann's chips have signed records, and Bob's are NTAG21x."""
DEVICES: Final = "ABCD"
"""The readers in the order of their enrolment, tills first. For a bank payout, A and B are two office computers."""
_TEARS: Final = {"b": Tear.BEFORE, "d": Tear.DURING, "a": Tear.AFTER}
_WORD: Final = re.compile(
    r"(Bob\.)?(?:(thief|friend|accomplice)\.)?(\w+)(?:@([A-D]))?(?:=([\d.]+))?(?:#(\d+))?(?:!([bdacrx]+))?"
)


class Mishap(str):
    """What interrupts a tap, in letters.

    The wristband leaves **b**efore, **d**uring or **a**fter the write. Staff then **c**ancel, or the reader
    **r**estarts. Without a tear, those happen during an online check, and **x** cuts the reader off after its response.
    """

    __slots__ = ()

    @property
    def tear(self) -> Tear | None:
        return next((tear for letter, tear in _TEARS.items() if letter in self), None)


NO_MISHAP: Final = Mishap()


@dataclass(frozen=True, slots=True)
class Step:
    """One action. Its indexes wrap around and an impossible step does nothing, so any subset of steps is a history."""

    action: str
    guest: int = 0
    role: str = ""
    device: int = 0
    amount: int = 10_00
    choice: int = 0
    mishap: Mishap = NO_MISHAP

    def __str__(self) -> str:
        who = "Bob." * self.guest + f"{self.role}." * bool(self.role)
        where = f"@{DEVICES[self.device]}" * bool(self.device) + f"={self.amount / 100:g}" * (self.amount != 10_00)
        return who + self.action + where + f"#{self.choice}" * bool(self.choice) + f"!{self.mishap}" * bool(self.mishap)


def parse_step(word: str, default: Step = Step("")) -> Step:  # It is immutable.
    """What the word leaves open comes from `default`."""
    if (match := _WORD.fullmatch(word)) is None:
        raise ValueError(f"{word!r} is not a step")
    bob, role, action, device, amount, choice, mishap = match.groups()
    return Step(
        action,
        (default.guest + bool(bob)) % len(GUESTS),
        role or "",
        DEVICES.index(device) if device else default.device,
        round(100 * float(amount)) if amount else default.amount,
        int(choice) if choice else default.choice,
        Mishap(mishap or default.mishap),
    )


def pick[Item](items: Sequence[Item], index: int) -> Item:
    return items[index % len(items)]
