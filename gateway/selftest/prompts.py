"""How people are asked to do something, and how they answer: one step at a time, by Enter.

A program can stand in for them: it gets the same steps as JSON, and answers each with a line.
"""

from __future__ import annotations

import os
import select
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from mesh.entries.sale import PaymentMethod
from mesh.errors import LocalError
from mesh.limits import COMMAND_BYTES_MAX
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import STANDARD_INPUT

SKIP: Final = "skip"
"""Typed by whoever cannot do a step, or waits for what does not come."""
_READ_BYTES: Final = 4096
METHOD_PHRASES: Final = {
    PaymentMethod.CASH: "in cash",
    PaymentMethod.CARD: "by card",
    PaymentMethod.WRISTBAND: "with a wristband",
}


class OperatorActionKind(StrEnum):
    """What people do; programs get these names."""

    RING_UP = "ring_up"
    PAY = "pay"
    SELL = "sell"
    TOP_UP = "top_up"
    SHOW_RECEIPT = "show_receipt"
    CABLE_OUT = "cable_out"
    CABLE_IN = "cable_in"
    POWER_CUT = "power_cut"


@dataclass(frozen=True, slots=True)
class OperatorAction:
    """One thing to do at the register."""

    kind: OperatorActionKind
    product: str = ""
    method: PaymentMethod = PaymentMethod.CASH

    @property
    def text(self) -> str:
        match self.kind:
            case OperatorActionKind.RING_UP:
                return f"Ring up 1 {self.product}. Do not pay yet."
            case OperatorActionKind.PAY:
                return f"Pay {METHOD_PHRASES[self.method]}."
            case OperatorActionKind.SELL:
                return f"Sell 1 {self.product}, paid {METHOD_PHRASES[self.method]}."
            case OperatorActionKind.TOP_UP:
                # A real event declines wristbands that were used at another one.
                return "Put 20 on a wristband that no guest will get, at a till: type 'topup 20' and hold it there."
            case OperatorActionKind.SHOW_RECEIPT:
                return "Let the register show the receipt: type 'receipt'."
            case OperatorActionKind.CABLE_OUT:
                return "Pull the register's network cable. If it has Wi-Fi, switch that off."
            case OperatorActionKind.CABLE_IN:
                return "Put the network cable in, or switch Wi-Fi on."
            case OperatorActionKind.POWER_CUT:
                return (
                    "Pull the power plug of the register's board, and put it back in. Wait for READY. If it asks about "
                    "the last sale, answer that first."
                )

    @property
    def fields(self) -> dict[str, str]:
        """The same for programs."""
        return {"do": self.kind, "product": self.product, "way": self.method.name.lower()}


class OperatorInputClosed(LocalError):
    """Standard input has ended: there is nobody to ask."""


class OperatorInput:
    """Lines from standard input, waited for no longer than asked."""

    def __init__(self) -> None:
        self._typed = b""

    def read_line(self, seconds: float | None = None) -> str | None:
        """The next line; None where none came within so many seconds."""
        while b"\n" not in self._typed:
            if not select.select([STANDARD_INPUT], [], [], seconds)[0]:
                return None
            data = os.read(STANDARD_INPUT, _READ_BYTES)
            if not data:
                raise OperatorInputClosed(
                    "nobody is there to answer, because standard input has ended: start this in a terminal"
                )
            self._typed = self._typed[-COMMAND_BYTES_MAX:] + data
        line, _, self._typed = self._typed.partition(b"\n")
        return line.decode("utf-8", "replace").strip().lower()

    def discard_pending(self) -> None:
        """Drop what was typed before a question: it is no answer to it."""
        while self.read_line(0) is not None:
            pass


class OperatorPrompts:
    """Whoever stands at the register, and whoever sits here."""

    def __init__(self, output: Output, keyboard: OperatorInput, register: str) -> None:
        self._output, self._keyboard, self._register = output, keyboard, register

    def confirm(self, actions: Sequence[OperatorAction]) -> bool:
        """Ask for these, in this order; False where somebody says that it cannot be done."""
        self._prompt("step", actions, f"Press Enter here when all of it is done, or type {SKIP} if it cannot be done.")
        return self._keyboard.read_line() != SKIP

    def inform(self, event: str, text: str) -> None:
        """Say something that needs no answer."""
        self._output.emit(event, text)

    def instruct(self, actions: Sequence[OperatorAction]) -> None:
        """Ask for these, and wait for no answer: what comes of them is seen in the ledger."""
        self._prompt(
            "wait", actions, f"This goes on by itself when the sales are here. If they do not come, type {SKIP}."
        )

    def wait_for_skip(self, seconds: float) -> bool:
        """Whether somebody does not want to wait any longer; asked for so long."""
        return self._keyboard.read_line(seconds) == SKIP

    def _prompt(self, event: str, actions: Sequence[OperatorAction], then: str) -> None:
        self._keyboard.discard_pending()
        steps = "\n".join(f"  {number}. {action.text}" for number, action in enumerate(actions, 1))
        text = f"At {self._register}:\n{steps}\n{then}"
        self._output.emit(event, text, register=self._register, actions=[action.fields for action in actions])
