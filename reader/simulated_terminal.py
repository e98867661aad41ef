"""A card terminal for trying the register without one: it speaks Caisse-AP on 127.0.0.1, and no card is charged.

::

    python -m reader.simulated_terminal --port 8888

Each request is answered as the last line says that was typed: one of `BEHAVIOURS`. `taken` lists what was really taken.
"""

from __future__ import annotations

import re
from contextlib import aclosing
from functools import partial
from typing import Final

import click
import trio

from mesh.commands.output import exit_on_error
from mesh.commands.running import run_interruptible
from mesh.core.currencies import NUMBERS
from mesh.core.currency import currency_of
from mesh.errors import LocalError
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import input_lines
from reader.bank_cards.caisse_ap import BadCaisseMessage, MessageReader, PaymentStatus, Tag, encode_message

LOOPBACK: Final = "127.0.0.1"
BEHAVIOURS: Final = {
    "pays": "takes the money and says so",
    "declines": "takes nothing and says so",
    "late SECONDS": "takes the money after a while and says so",
    "silent": "takes nothing and never answers",
    "drops": "takes the money and hangs up without an answer",
    "garbage": "takes nothing and answers what nobody can read",
}
_BEHAVIOUR_PATTERN: Final = re.compile(r"pays|declines|late ([0-9]{1,4}(?:\.[0-9]{1,3})?)|silent|drops|garbage")
_REQUIRED_TAGS: Final = {Tag.AMOUNT, Tag.ACTION, Tag.CURRENCY, Tag.TILL}
"""A request has no end either: it is whole once all of these are there."""


class SimulatedTerminal:
    """What it does, and what it has taken so far."""

    def __init__(self, output: Output) -> None:
        self._output = output
        self._behaviour, self._late_s = "pays", 0.0
        self._taken: list[tuple[str, int]] = []
        """Currency and amount; negative where money was given back."""

    def handle_command(self, line: str) -> None:
        """Do what was typed, or say what can be typed."""
        if match := _BEHAVIOUR_PATTERN.fullmatch(line):
            self._behaviour, self._late_s = line, float(match[1] or 0)
            self._output.emit("does", f"from now on: {line}", behaviour=line)
        elif line == "taken":
            amounts = ", ".join(currency_of(code).format(amount) for code, amount in self._taken) or "nothing"
            self._output.emit("taken", f"taken: {amounts}", amounts_minor=[amount for _, amount in self._taken])
        else:
            choices = "".join(f"\n  {typed:<14}{meaning}" for typed, meaning in BEHAVIOURS.items())
            self._output.emit("help", f"type taken, or one of these:{choices}")

    async def handle_connection(self, stream: trio.abc.Stream) -> None:
        """Serve one connection, which is for one request."""
        request = MessageReader()
        async with stream:
            try:
                while not request.fields.keys() >= _REQUIRED_TAGS:
                    if not (data := await stream.receive_some()):
                        return
                    request.feed(bytes(data))
                await self._serve(stream, request.fields)
            except BadCaisseMessage as error:
                self._output.emit("misunderstood", f"a request cannot be read: {error}", why=str(error))
            except trio.BrokenResourceError:
                self._output.emit("gone", "the till has gone away")

    async def _serve(self, stream: trio.abc.Stream, asked: dict[str, str]) -> None:
        if not asked[Tag.AMOUNT].isdecimal():
            raise BadCaisseMessage("the amount is not a number")
        code = next((code for code, number in NUMBERS.items() if number == asked[Tag.CURRENCY]), "XXX")
        amount = int(asked[Tag.AMOUNT]) * (-1 if asked[Tag.ACTION] == "1" else 1)
        behaviour = self._behaviour
        self._output.emit("asked", f"asked for {currency_of(code).format(amount)}", currency=code, amount_minor=amount)
        await trio.sleep(self._late_s)
        if behaviour not in {"declines", "silent", "garbage"}:
            self._taken.append((code, amount))
        said = b""
        match behaviour:
            case "silent" | "drops":
                pass
            case "garbage":
                said = b"\x02garbage\x03"
            case "declines":
                said = encode_message(
                    {"CZ": "0300", Tag.STATUS: PaymentStatus.NOT_DONE, Tag.CAUSE: "04", Tag.AMOUNT: "0" * 12}
                )
            case _:
                done = {Tag.STATUS: PaymentStatus.DONE, Tag.CARD: "############1234", Tag.AUTHORISATION: "123456"}
                said = encode_message(asked | {Tag.AMOUNT: f"{abs(amount):012d}"} | done)
        message = said.decode("ascii")
        self._output.emit("answered", f"answered {message!r}" if said else "answered nothing", message=message)
        await stream.send_all(said)
        while behaviour == "silent" and await stream.receive_some():
            pass

    async def run(self, port: int) -> None:
        """Listen, and obey what is typed; does not return."""
        try:
            listeners = await trio.open_tcp_listeners(port, host=LOOPBACK)
        except OSError as error:
            raise LocalError(f"nothing can listen on port {port} ({error}): choose another one with --port") from error
        port = listeners[0].socket.getsockname()[1]
        self._output.emit("listening", f"a simulated card terminal listens on {LOOPBACK}:{port}", port=port)
        async with trio.open_nursery() as nursery, aclosing(input_lines()) as lines:
            nursery.start_soon(trio.serve_listeners, self.handle_connection, listeners)
            async for line in lines:
                self.handle_command(line)


@click.command()
@click.option("--port", type=click.IntRange(0, 65_535), default=8888, show_default=True, help="0: any free one.")
@click.option("--does", default="pays", show_default=True, help=f"One of: {', '.join(BEHAVIOURS)}.")
@click.option("--json", "as_json", is_flag=True, help="One JSON object a line, for programs.")
def simulated_terminal(port: int, does: str, as_json: bool) -> None:
    """Play a card terminal on 127.0.0.1; no card is charged. Type a line to change what it does."""
    with exit_on_error():
        if _BEHAVIOUR_PATTERN.fullmatch(does) is None:
            raise LocalError(f"a terminal cannot do {does!r}: choose one of {', '.join(BEHAVIOURS)}")
        terminal = SimulatedTerminal(Output(as_json))
        terminal.handle_command(does)
        run_interruptible(partial(terminal.run, port))


if __name__ == "__main__":
    simulated_terminal()
