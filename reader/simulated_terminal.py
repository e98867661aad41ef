"""A simulated Caisse-AP card terminal on 127.0.0.1, for testing a register without hardware.

Run `python -m reader.simulated_terminal --port 8888`. Type one of `BEHAVIOURS` to choose how later requests are
handled, or `taken` to list the simulated charges.
"""

import re
from contextlib import aclosing
from functools import partial
from typing import Final

import click
import trio

from mesh.commands.output import exit_on_error
from mesh.commands.running import run_interruptible
from mesh.errors import LocalError
from mesh.payments.formats.currencies import NUMBERS
from mesh.payments.formats.currency import currency_of
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import input_lines
from reader.bank_cards.caisse_ap import BadCaisseMessage, MessageReader, PaymentStatus, Tag, encode_message

LOOPBACK: Final = "127.0.0.1"
BEHAVIOURS: Final = {
    "pays": "charges the card and approves",
    "declines": "declines",
    "late SECONDS": "charges the card and approves after a delay",
    "no-numbers": "charges the card and approves without a card or authorisation number",
    "at-once 10|11": "responds at once with that status, before any card; charges nothing",
    "at-once 10|11 pays|declines": "the same, followed a second later by the final response",
    "silent": "charges nothing and never responds",
    "drops": "charges the card and disconnects without responding",
    "garbage": "charges nothing and sends a malformed response",
}
_BEHAVIOUR_PATTERN: Final = re.compile(
    r"pays|declines|late (?P<delay>[0-9]{1,4}(?:\.[0-9]{1,3})?)|no-numbers|silent|drops|garbage"
    r"|at-once (?P<status>1[01])(?: (?P<final>pays|declines))?"
)
_FINAL_RESPONSE_S: Final = 1.0
_REQUIRED_TAGS: Final = {Tag.AMOUNT, Tag.ACTION, Tag.CURRENCY, Tag.TILL}
"""Requests have no framing, so a request is complete once these fields have arrived."""


class SimulatedTerminal:
    def __init__(self, output: Output) -> None:
        self._output = output
        self._behaviour, self._late_s = "pays", 0.0
        self._interim_status: str | None = None
        self._taken: list[tuple[str, int]] = []
        """Currency code and amount of each charge. Refunds are negative."""

    def handle_command(self, line: str) -> None:
        if match := _BEHAVIOUR_PATTERN.fullmatch(line):
            self._interim_status = match["status"]
            self._behaviour = (match["final"] or "silent") if self._interim_status else line
            self._late_s = _FINAL_RESPONSE_S if match["final"] else float(match["delay"] or 0)
            self._output.emit("does", f"from now on: {line}", behaviour=line)
        elif line == "taken":
            amounts = ", ".join(currency_of(code).format(amount) for code, amount in self._taken) or "nothing"
            self._output.emit("taken", f"taken: {amounts}", amounts_minor=[amount for _, amount in self._taken])
        else:
            choices = "".join(f"\n  {typed:<29}{meaning}" for typed, meaning in BEHAVIOURS.items())
            self._output.emit("help", f"type taken, or one of these:{choices}")

    async def handle_connection(self, stream: trio.abc.Stream) -> None:
        """Serve the single request of one connection."""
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
                self._output.emit("gone", "the till disconnected")

    async def _serve(self, stream: trio.abc.Stream, request: dict[str, str]) -> None:
        if not request[Tag.AMOUNT].isdecimal():
            raise BadCaisseMessage("the amount is not a number")
        code = next((code for code, number in NUMBERS.items() if number == request[Tag.CURRENCY]), "XXX")
        amount = int(request[Tag.AMOUNT]) * (-1 if request[Tag.ACTION] == "1" else 1)
        behaviour, late_s, interim_status = self._behaviour, self._late_s, self._interim_status
        if request.get(Tag.RESPONSE_TIME) == "1":
            behaviour, late_s, interim_status = "silent", 0.0, PaymentStatus.UNDER_WAY
        self._output.emit("asked", f"asked for {currency_of(code).format(amount)}", currency=code, amount_minor=amount)
        if interim_status is not None:
            await self._respond(stream, encode_message(request | {Tag.STATUS: interim_status}))
        await trio.sleep(late_s)
        if behaviour not in {"declines", "silent", "garbage"}:
            self._taken.append((code, amount))
        await self._respond(stream, _final_response(behaviour, request))
        # The register, not the terminal, closes the connection after a response.
        while behaviour != "drops" and await stream.receive_some():
            pass

    async def _respond(self, stream: trio.abc.Stream, response: bytes) -> None:
        message = response.decode("ascii")
        self._output.emit("answered", f"answered {message!r}" if response else "answered nothing", message=message)
        await stream.send_all(response)

    async def run(self, port: int) -> None:
        """Serve connections and commands from standard input until cancelled."""
        try:
            listeners = await trio.open_tcp_listeners(port, host=LOOPBACK)
        except OSError as error:
            raise LocalError(f"cannot listen on port {port} ({error}): choose another one with --port") from error
        port = listeners[0].socket.getsockname()[1]
        self._output.emit("listening", f"a simulated card terminal listens on {LOOPBACK}:{port}", port=port)
        async with trio.open_nursery() as nursery, aclosing(input_lines()) as lines:
            nursery.start_soon(trio.serve_listeners, self.handle_connection, listeners)
            async for line in lines:
                self.handle_command(line)


def _final_response(behaviour: str, request: dict[str, str]) -> bytes:
    approval = request | {Tag.AMOUNT: request[Tag.AMOUNT].zfill(12), Tag.STATUS: PaymentStatus.DONE}
    match behaviour:
        case "silent" | "drops":
            return b""
        case "garbage":
            return b"\x02garbage\x03"
        case "declines":
            return encode_message(
                {"CZ": "0300", Tag.STATUS: PaymentStatus.NOT_DONE, Tag.CAUSE: "04", Tag.AMOUNT: "0" * 12}
            )
        case "no-numbers":
            return encode_message(approval)
        case _:
            return encode_message(approval | {Tag.CARD: "############1234", Tag.AUTHORISATION: "123456"})


@click.command()
@click.option("--port", type=click.IntRange(0, 65_535), default=8888, show_default=True, help="0 picks a free port.")
@click.option("--does", default="pays", show_default=True, help=f"Initial behaviour: {', '.join(BEHAVIOURS)}.")
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON lines.")
def simulated_terminal(port: int, does: str, as_json: bool) -> None:
    """Simulate a card terminal on 127.0.0.1. Type a behaviour on standard input to switch to it."""
    with exit_on_error():
        if _BEHAVIOUR_PATTERN.fullmatch(does) is None:
            raise LocalError(f"unknown behaviour {does!r}: choose one of {', '.join(BEHAVIOURS)}")
        terminal = SimulatedTerminal(Output(as_json))
        terminal.handle_command(does)
        run_interruptible(partial(terminal.run, port))


if __name__ == "__main__":
    simulated_terminal()
