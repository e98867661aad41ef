"""Step-by-step instructions for the self-test's operator, confirmed with Enter.

A script can replace the operator by reading the steps as JSON and replying with a line to each.
"""

import os
import select
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from mesh.core.encoding import LineDecoder
from mesh.errors import LocalError
from mesh.limits import COMMAND_BYTES_MAX
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import STANDARD_INPUT

SKIP: Final = "skip"
"""The reply that abandons a step or a wait."""
_READ_BYTES: Final = 4096
METHOD_PHRASES: Final = {
    PaymentMethod.CASH: "in cash",
    PaymentMethod.CARD: "by card",
    PaymentMethod.WRISTBAND: "with a wristband",
}


class OperatorActionKind(StrEnum):
    """Action names as they appear in JSON output."""

    RING_UP = "ring_up"
    PAY = "pay"
    SELL = "sell"
    TOP_UP = "top_up"
    SHOW_RECEIPT = "show_receipt"
    CABLE_OUT = "cable_out"
    CABLE_IN = "cable_in"
    POWER_CUT = "power_cut"


_INSTRUCTIONS: Final = {
    OperatorActionKind.RING_UP: "Ring up 1 {product}. Do not pay yet.",
    OperatorActionKind.PAY: "Pay {method}.",
    OperatorActionKind.SELL: "Sell 1 {product}, paid {method}.",
    # A real event declines wristbands that were used at another one.
    OperatorActionKind.TOP_UP: "At a till, top up a test wristband: type 'topup 20', then tap the wristband.",
    OperatorActionKind.SHOW_RECEIPT: "Show the receipt on the register: type 'receipt'.",
    OperatorActionKind.CABLE_OUT: "Unplug the register's network cable. If it has Wi-Fi, switch that off.",
    OperatorActionKind.CABLE_IN: "Plug in the network cable, or switch Wi-Fi on.",
    OperatorActionKind.POWER_CUT: (
        "Unplug the register's power, then plug it back in. Wait for READY. If it asks about the last sale, answer "
        "that first."
    ),
}


@dataclass(frozen=True, slots=True)
class OperatorAction:
    """An action to perform at the register."""

    kind: OperatorActionKind
    product: str = ""
    method: PaymentMethod = PaymentMethod.CASH

    @property
    def text(self) -> str:
        return _INSTRUCTIONS[self.kind].format(product=self.product, method=METHOD_PHRASES[self.method])

    @property
    def fields(self) -> dict[str, str]:
        """The action's JSON representation."""
        return {"do": self.kind, "product": self.product, "way": self.method.name.lower()}


class OperatorInput:
    """A line reader for standard input, with timeouts."""

    def __init__(self) -> None:
        self._decoder, self._lines = LineDecoder(COMMAND_BYTES_MAX), deque[str]()

    def read_line(self, timeout_s: float | None = None) -> str | None:
        """Return the next line in lower case, or None on timeout."""
        while not self._lines:
            if not select.select([STANDARD_INPUT], [], [], timeout_s)[0]:
                return None
            data = os.read(STANDARD_INPUT, _READ_BYTES)
            if not data:
                raise LocalError("standard input has ended: run this command in a terminal")
            self._lines += self._decoder.feed(data)
        return self._lines.popleft().lower()

    def discard_pending(self) -> None:
        """Discard type-ahead, so that it is not mistaken for the reply to the next prompt."""
        while self.read_line(0) is not None:
            pass


class OperatorPrompts:
    """The dialogue with the operator."""

    def __init__(self, output: Output, keyboard: OperatorInput, register: str) -> None:
        self._output, self._keyboard, self._register = output, keyboard, register

    def confirm(self, actions: Sequence[OperatorAction]) -> bool:
        """Show `actions` and wait for confirmation. Return False if the operator skips them."""
        self._prompt("step", actions, f"Press Enter when all steps are done, or type {SKIP} to skip this test.")
        return self._keyboard.read_line() != SKIP

    def inform(self, event: str, text: str) -> None:
        self._output.emit(event, text)

    def instruct(self, actions: Sequence[OperatorAction]) -> None:
        """Show `actions` without waiting. The caller watches the ledger for their effect."""
        self._prompt("wait", actions, f"The test continues when the sales arrive. If they do not, type {SKIP}.")

    def wait_for_skip(self, timeout_s: float) -> bool:
        """Return True if the operator types `SKIP` within the timeout."""
        return self._keyboard.read_line(timeout_s) == SKIP

    def _prompt(self, event: str, actions: Sequence[OperatorAction], footer: str) -> None:
        self._keyboard.discard_pending()
        steps = "\n".join(f"  {number}. {action.text}" for number, action in enumerate(actions, 1))
        text = f"At {self._register}:\n{steps}\n{footer}"
        self._output.emit(event, text, register=self._register, actions=[action.fields for action in actions])
