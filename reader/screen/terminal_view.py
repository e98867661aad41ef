"""Full-screen terminal rendering of panels, for devices without a browser.

The last two rows are a separate scroll region in which the terminal echoes input; drawing never touches them. Writes
run in a thread, so that a stalled terminal (Ctrl-S, a dead connection) cannot delay a tap.
"""

import os
import sys
from collections.abc import Mapping, Sequence
from contextlib import aclosing, suppress
from typing import Final

import trio
from rich.console import Console, Group
from rich.segment import Segment, Segments
from rich.text import Text

from mesh.errors import LocalError
from mesh.replication.backlog import Backlog
from mesh.shell.system.standard_output import drain_standard_output
from reader.display.panel_parts import Light, NightStatus, ScreenState, Sound, command_examples
from reader.screen.live import LiveScreen

TYPING_ROWS: Final = 2
ROWS_MIN: Final = 8
LARGE_ROWS_MIN: Final = 18
"""Minimum height for large signs and digits."""
BELLS: Final[Mapping[Sound, int]] = {Sound.PAID: 1, Sound.HOLD_AGAIN: 2, Sound.DECLINED: 3}
BELL_PAUSE_S: Final = 0.25
STYLES: Final[Mapping[Light, str]] = {
    Light.GREEN: "black on green",
    Light.RED: "bold white on red",
    Light.AMBER: "black on yellow",
    Light.PLAIN: "default",
}
"""Limited to the eight colours that every console has."""
_GLYPHS: Final[Mapping[str, str]] = {
    "0": "###/# #/# #/# #/###",
    "1": " # /## / # / # /###",
    "2": "###/  #/###/#  /###",
    "3": "###/  #/###/  #/###",
    "4": "# #/# #/###/  #/  #",
    "5": "###/#  /###/  #/###",
    "6": "###/#  /###/# #/###",
    "7": "###/  #/  #/  #/  #",
    "8": "###/# #/###/# #/###",
    "9": "###/# #/###/  #/###",
    ".": " / / / /#",
    "-": "   /   /###/   /   ",
}
"""Five rows each."""
_SIGNS: Final[Mapping[Light, tuple[str, ...]]] = {
    Light.GREEN: ("        ##", "      ##  ", "##  ##    ", "  ##      "),
    Light.RED: ("##      ##", "  ##  ##  ", "    ##    ", "  ##  ##  ", "##      ##"),
    Light.AMBER: ("##", "##", "##", "  ", "##"),
    Light.PLAIN: (),
}
_RESTORE_TERMINAL: Final = "\x1b[r\x1b[?1049l"


class NoTerminal(LocalError):
    """Standard input or output is not a terminal."""


def large_digits(digits: str) -> list[str]:
    """An amount in five rows of blocks.

    >>> print("\\n".join(large_digits("7")))
    ██████
        ██
        ██
        ██
        ██
    """
    rows = zip(*(_GLYPHS[digit].split("/") for digit in digits), strict=True)
    return [" ".join(row).replace(" ", "  ").replace("#", "██") for row in rows]


def draw(console: Console, state: ScreenState, width: int, height: int) -> str:
    """Render the state as `height` rows of text and escape sequences."""
    panel, style = state.panel, STYLES[state.panel.light]
    has_room = height >= LARGE_ROWS_MIN
    body = [Text(" ".join(panel.title), style="bold"), Text()]
    if has_room:
        body = [*_block(_SIGNS[panel.light], width), Text(), *body]
    if panel.amount:
        body += _amount(panel.amount, width if has_room else 0)
    if panel.breakdown:
        body.append(Text(", ".join(f"{label} {amount}" for label, amount in panel.breakdown)))
    body += [Text(panel.attendee, style="bold"), Text(), Text(panel.staff)]
    body += [Text("   ".join(filter(None, row))) for row in panel.table]
    body += [Text(f"{label}: {command}") for label, command in panel.offers]
    usual, rare = command_examples(panel.choices)
    last = f"      last: {state.last}" if state.last else ""
    footers = [Text(f" {'   '.join(usual)}{last}", no_wrap=True, overflow="ellipsis")]
    if rare and has_room:
        footers.insert(0, Text(f" {'   '.join(rare)}", no_wrap=True, overflow="ellipsis"))
    if state.night.label and (has_room or not panel.amount):
        footers.insert(0, _night_line(state.night))
    if state.backlog is not None:
        footers.insert(0, _progress_bar(state.backlog, width))
    height -= len(footers)
    rich_style, options = console.get_style(style), console.options.update(width=width, justify="center")
    rows = console.render_lines(Group(*body), options, style=rich_style)[:height]
    blank = console.render_lines(Text(), options, style=rich_style)
    above = (height - len(rows)) // 2
    rows = [*blank * above, *rows, *blank * (height - above - len(rows))]
    for footer in footers:
        rows += console.render_lines(footer, options.update(justify="left"), style=rich_style)[:1]
    return "".join(f"\x1b[{number};1H{_text_of(console, row)}" for number, row in enumerate(rows, start=1))


def _night_line(night: NightStatus) -> Text:
    step = "" if night.step is None else ": ".join(night.step)
    return Text(f" {'   '.join(filter(None, (night.label, step or night.hint)))}", no_wrap=True, overflow="ellipsis")


def _progress_bar(backlog: Backlog, width: int) -> Text:
    label = f" catching up {backlog.percent:2}% "
    length = max(0, width - len(label) - 1)
    return Text(label + ("█" * (length * backlog.percent // 100)).ljust(length, "░"), no_wrap=True, overflow="ellipsis")


def _amount(amount: str, width: int) -> list[Text]:
    unit, _, digits = amount.partition(" ")
    rows = large_digits(digits)
    if len(rows[0]) + len(unit) + 2 > width:
        return [Text(amount, style="bold"), Text()]
    margins = [" " * len(unit)] * (len(rows) - 1) + [unit]
    return [*_block([f"{margin}  {row}" for margin, row in zip(margins, rows, strict=True)], width), Text()]


def _block(rows: Sequence[str], width: int) -> list[Text]:
    """Centre rows as one block, which preserves their shape."""
    margin = " " * ((width - max(map(len, rows), default=0)) // 2)
    return [Text(margin + row.replace("#", "█"), justify="left") for row in rows]


def _text_of(console: Console, row: list[Segment]) -> str:
    with console.capture() as captured:
        console.print(Segments(row), end="")
    return captured.get()


class TerminalView:
    """A viewer that draws `live` on standard output while :meth:`run` is running."""

    def __init__(self, live: LiveScreen) -> None:
        """Raise :class:`NoTerminal` if the process has no terminal."""
        if not (sys.stdout.isatty() and sys.stdin.isatty()):
            raise NoTerminal("--view requires a terminal; nothing was started")
        self._live = live
        self._console = Console(force_terminal=True)
        self._size = os.terminal_size((0, 0))

    async def run(self) -> None:
        sounded_number = self._live.number
        await trio.to_thread.run_sync(drain_standard_output, abandon_on_cancel=True)
        try:
            async with aclosing(self._live.follow(shows_progress=True)) as states:
                async for state in states:
                    await _write(self._frame(state))
                    if state.number != sounded_number and state.sound is not None:
                        await _ring_bell(BELLS[state.sound])
                    sounded_number = state.number
        finally:
            with trio.move_on_after(1, shield=True):
                await _write(_RESTORE_TERMINAL)

    def _frame(self, state: ScreenState) -> str:
        try:
            size = os.get_terminal_size(sys.stdout.fileno())
        except OSError:  # The terminal was closed; the reader keeps selling.
            return ""
        height = max(ROWS_MIN, size.lines - TYPING_ROWS)
        setup = ""
        if size != self._size:
            self._size = size
            # Switch to the alternate screen, restrict scrolling to the input rows and move the cursor there.
            setup = f"\x1b[?1049h\x1b[r\x1b[2J\x1b[{height + 1};{height + TYPING_ROWS}r\x1b[{height + TYPING_ROWS};1H"
        return f"{setup}\x1b7{draw(self._console, state, size.columns, height)}\x1b8"


async def _ring_bell(times: int) -> None:
    for number in range(times):
        if number:
            await trio.sleep(BELL_PAUSE_S)
        await _write("\a")


async def _write(text: str) -> None:
    data = text.encode("utf-8", "replace")

    def write() -> None:
        with suppress(OSError):  # The terminal was closed; the reader keeps selling.
            os.write(sys.stdout.fileno(), data)

    await trio.to_thread.run_sync(write, abandon_on_cancel=True)
