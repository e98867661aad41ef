"""Layout checks for clipped text and undersized touch targets."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Final

from tests.chromium import Page

FINGER_PX: Final = 44
"""Minimum width and height of a button (WCAG 2.2, 2.5.5)."""
_MEASURE: Final = Path(__file__).with_suffix(".js").read_text()


def wrong(page: Page, scrolls: str = ".order, .sheet") -> list[str]:
    """Return a message for each layout problem. Content inside the `scrolls` selector may overflow."""
    found: list[str] = page.run(f"{_MEASURE.strip()}({json.dumps(scrolls)}, {FINGER_PX})")
    return found
