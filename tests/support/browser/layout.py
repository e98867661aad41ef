"""Layout checks for clipped text and undersized touch targets."""

import json
from pathlib import Path
from typing import Final

from tests.support.browser.tab import Tab

FINGER_PX: Final = 44
"""Minimum width and height of a button (WCAG 2.2, 2.5.5)."""
SCROLLING: Final = ".order, .sheet"
_MEASURE: Final = Path(__file__).with_suffix(".js").read_text()


def layout_check(scrolls: str = SCROLLING) -> str:
    """Return a JavaScript expression for the layout's problems. Content inside the `scrolls` selector may overflow."""
    return f"{_MEASURE.strip()}({json.dumps(scrolls)}, {FINGER_PX})"


def wrong(page: Tab, scrolls: str = SCROLLING) -> list[str]:
    """Return a message for each layout problem."""
    return page.run(layout_check(scrolls))
