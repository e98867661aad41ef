"""The demo's output: the story alone, the story with each process's log (as lines or live panels), or nothing."""

from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from textwrap import wrap
from typing import Any, Final

import click
import trio
from rich.columns import Columns
from rich.console import Console, Group
from rich.live import Live
from rich.panel import Panel
from rich.text import Text

PAUSE_S: Final = 1.2
"""Reading time between acts when live panels are shown."""
_NARRATION_LINES: Final = 14
_PANEL_LINES: Final = 5
_PANEL_COLUMNS: Final = 36
_PANEL_TEXTS: Final = 4


Act = Callable[[], Awaitable[None]]


@dataclass(frozen=True, slots=True)
class DemoResult:
    """The `--json` output (`figures`), the result of each named check, and the story's closing lines."""

    figures: dict[str, Any]
    checks: dict[str, bool]
    summary: list[str]


class Stage:
    """Receives act titles, narration, device output (`screen`) and QR codes (`code`). This one shows nothing."""

    pause_s = 0.0

    def act(self, title: str) -> None: ...

    def narrate(self, text: str) -> None: ...

    def screen(self, device: str, text: str, colour: str) -> None: ...

    def code(self, qr_code: str) -> None: ...

    def delay(self, text: str) -> None:
        self.narrate(text)

    def showing(self) -> AbstractContextManager[object]:
        return nullcontext()

    async def play(self, *acts: Act) -> None:
        for act in acts:
            await act()
            await trio.sleep(self.pause_s)


@dataclass(slots=True)
class LineStage(Stage):
    """The story as plain lines, interleaved with each process's log if `verbose`."""

    verbose: bool = False

    def act(self, title: str) -> None:
        click.secho(f"\n{title}", bold=True)

    def narrate(self, text: str) -> None:
        click.echo(f"   {text}")

    def delay(self, text: str) -> None:
        click.echo(f"   {text}", err=True)  # The story on standard output does not depend on the computer.

    def screen(self, device: str, text: str, colour: str) -> None:
        if self.verbose:
            click.echo(f"   [{device}] {text}")

    def code(self, qr_code: str) -> None:
        click.echo(qr_code)


@dataclass(slots=True)
class PanelStage(Stage):
    """A live terminal view with one panel per device and the narration below."""

    devices: Sequence[str]
    pause_s: float = PAUSE_S
    _screens: dict[str, deque[tuple[str, str]]] = field(default_factory=dict)
    _story: deque[Text] = field(default_factory=lambda: deque(maxlen=_NARRATION_LINES))
    _live: Live | None = None
    _code: str = ""

    def code(self, qr_code: str) -> None:
        """Replace the panels with a QR code, or restore them if it is empty. Most terminals cannot fit both."""
        self._code = qr_code
        self._refresh()

    def act(self, title: str) -> None:
        self._story.append(Text(title, style="bold"))
        self._refresh()

    def narrate(self, text: str) -> None:
        self._story.append(Text(f"  {text}"))
        self._refresh()

    def screen(self, device: str, text: str, colour: str) -> None:
        self._screens.setdefault(device, deque(maxlen=_PANEL_TEXTS)).append((text, colour))
        self._refresh()

    def showing(self) -> Live:
        self._live = Live(self._render(), console=Console(), refresh_per_second=10)
        return self._live

    def _refresh(self) -> None:
        if self._live is not None:
            self._live.update(self._render())

    def _render(self) -> Group:
        if self._code:
            return Group(Text.from_ansi(self._code), *list(self._story)[-2:])
        panels = [self._panel(device) for device in self.devices]
        return Group(Columns(panels, width=_PANEL_COLUMNS), Panel(Group(*self._story), title="Story"))

    def _panel(self, device: str) -> Panel:
        recent = self._screens.get(device, deque())
        lines = [
            Text(line, style=colour)
            for text, colour in recent
            for line in wrap(text, _PANEL_COLUMNS - 4, subsequent_indent="  ")
        ][-_PANEL_LINES:]
        border = recent[-1][1] if recent else "dim"
        return Panel(Group(*lines), title=device, border_style=border, height=_PANEL_LINES + 2)
