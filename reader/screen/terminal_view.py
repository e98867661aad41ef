"""The same screen for boards that have only a terminal: the whole of it in one colour, and a line to type at.

The last two rows are a scroll region of their own, in which the terminal itself echoes what staff types; drawing never
touches them. Writing happens in a thread: a terminal that was stopped (Ctrl-S, a dead connection) holds no tap up.
"""

from __future__ import annotations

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
from mesh.shell.system.standard_output import drain_standard_output
from reader.display.panel_parts import Light, ScreenState, Sound, command_examples
from reader.screen.live import LiveScreen

TYPING_ROWS: Final = 2
ROWS_MIN: Final = 8
LARGE_ROWS_MIN: Final = 18
"""With fewer there are no large signs and digits."""
BELLS: Final[Mapping[Sound, int]] = {Sound.PAID: 1, Sound.HOLD_AGAIN: 2, Sound.DECLINED: 3}
BELL_PAUSE_S: Final = 0.25
STYLES: Final[Mapping[Light, str]] = {
    Light.GREEN: "black on green",
    Light.RED: "bold white on red",
    Light.AMBER: "black on yellow",
    Light.PLAIN: "default",
}
"""Of the eight colours that every console has."""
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
_LEAVE: Final = "\x1b[r\x1b[?1049l"


class NoTerminal(LocalError):
    """Standard output is no terminal that could be filled."""


def large_digits(digits: str) -> list[str]:
    """An amount in five rows of blocks.

    >>> print("\\n".join(large("7")))
    ██████
        ██
        ██
        ██
        ██
    """
    rows = zip(*(_GLYPHS[digit].split("/") for digit in digits), strict=True)
    return [" ".join(row).replace(" ", "  ").replace("#", "██") for row in rows]


def draw(console: Console, shown: ScreenState, width: int, height: int) -> str:
    """The screen as so many rows of escape sequences; small terminals go without the large signs."""
    panel, style = shown.panel, STYLES[shown.panel.light]
    has_room = height >= LARGE_ROWS_MIN
    said = [Text(" ".join(panel.title), style="bold"), Text()]
    if has_room:
        said = [*_block(_SIGNS[panel.light], width), Text(), *said]
    if panel.amount:
        said += _amount(panel.amount, width if has_room else 0)
    said += [Text(panel.attendee, style="bold"), Text(), Text(panel.staff)]
    said += [Text("   ".join(filter(None, row))) for row in panel.table]
    said += [Text(f"{words}: {command}") for words, command in panel.offers]
    usual, rare = command_examples(panel.choices)
    last = f"      last: {shown.last}" if shown.last else ""
    feet = [Text(f" {'   '.join(usual)}{last}", no_wrap=True, overflow="ellipsis")]
    if rare and has_room:
        feet.insert(0, Text(f" {'   '.join(rare)}", no_wrap=True, overflow="ellipsis"))
    height -= len(feet)
    look, options = console.get_style(style), console.options.update(width=width, justify="center")
    rows = console.render_lines(Group(*said), options, style=look)[:height]
    blank = console.render_lines(Text(), options, style=look)
    above = (height - len(rows)) // 2
    rows = [*blank * above, *rows, *blank * (height - above - len(rows))]
    for foot in feet:
        rows += console.render_lines(foot, options.update(justify="left"), style=look)[:1]
    return "".join(f"\x1b[{number};1H{_text_of(console, row)}" for number, row in enumerate(rows, start=1))


def _amount(amount: str, width: int) -> list[Text]:
    unit, _, digits = amount.partition(" ")
    rows = large_digits(digits)
    if len(rows[0]) + len(unit) + 2 > width:
        return [Text(amount, style="bold"), Text()]
    margins = [" " * len(unit)] * (len(rows) - 1) + [unit]
    return [*_block([f"{margin}  {row}" for margin, row in zip(margins, rows, strict=True)], width), Text()]


def _block(rows: Sequence[str], width: int) -> list[Text]:
    """Rows that are centred together; each on its own would lose its shape."""
    margin = " " * ((width - max(map(len, rows), default=0)) // 2)
    return [Text(margin + row.replace("#", "█"), justify="left") for row in rows]


def _text_of(console: Console, row: list[Segment]) -> str:
    with console.capture() as captured:
        console.print(Segments(row), end="")
    return captured.get()


class TerminalView:
    """Fills standard output's terminal with what `live` shows, from :meth:`run` until it is cancelled."""

    def __init__(self, live: LiveScreen) -> None:
        """Raises :class:`NoTerminal` where there is none."""
        if not (sys.stdout.isatty() and sys.stdin.isatty()):
            raise NoTerminal("--view fills the terminal that it is started in, and there is none; nothing was started")
        self._live = live
        self._console = Console(force_terminal=True)
        self._size = os.terminal_size((0, 0))

    async def run(self) -> None:
        heard = self._live.number
        await trio.to_thread.run_sync(drain_standard_output, abandon_on_cancel=True)
        try:
            async with aclosing(self._live.follow()) as states:
                async for shown in states:
                    await _write(self._frame(shown))
                    if shown.number != heard and shown.sound is not None:
                        await _ring(BELLS[shown.sound])
                    heard = shown.number
        finally:
            with trio.move_on_after(1, shield=True):
                await _write(_LEAVE)

    def _frame(self, shown: ScreenState) -> str:
        try:
            size = os.get_terminal_size(sys.stdout.fileno())
        except OSError:  # The terminal was closed; the reader keeps selling.
            return ""
        height = max(ROWS_MIN, size.lines - TYPING_ROWS)
        begin = ""
        if size != self._size:
            self._size = size
            # Clear all, keep the scrolling to the last rows, and wait there for what is typed.
            begin = f"\x1b[?1049h\x1b[r\x1b[2J\x1b[{height + 1};{height + TYPING_ROWS}r\x1b[{height + TYPING_ROWS};1H"
        return f"{begin}\x1b7{draw(self._console, shown, size.columns, height)}\x1b8"


async def _ring(times: int) -> None:
    for number in range(times):
        if number:
            await trio.sleep(BELL_PAUSE_S)
        await _write("\a")


async def _write(text: str) -> None:
    data = text.encode("utf-8", "replace")

    def write() -> None:
        with suppress(OSError):  # The terminal was closed; a bar goes on selling.
            os.write(sys.stdout.fileno(), data)

    await trio.to_thread.run_sync(write, abandon_on_cancel=True)
