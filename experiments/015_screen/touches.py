"""Measure the page's touch response time with 300 products in headless Chromium. See README.md."""

from __future__ import annotations

import json
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.chromium import Chromium
from tests.menu import OFTEN, products
from tests.still_page import still_page

TOUCHES: Final = 200
_TOUCH: Final = """(() => {
    const key = document.querySelector(".key"), took = [];
    for (let touch = 0; touch < TOUCHES; touch++) {
        const began = performance.now();
        key.dispatchEvent(new PointerEvent("pointerdown", { bubbles: true }));
        document.body.getBoundingClientRect();
        took.push(performance.now() - began);
    }
    return took.sort((a, b) => a - b);
})()"""


def main() -> None:
    chromium = shutil.which("chromium")
    assert chromium is not None, "install Debian's chromium"
    with (
        tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory,
        Chromium(chromium, Path(directory) / "profile") as browser,
        still_page(browser, products(300), size=(800, 480), often=OFTEN) as still,
    ):
        durations: list[float] = still.page.run(_TOUCH.replace("TOUCHES", str(TOUCHES)))
    ranks = {"p50": len(durations) // 2, "p99": len(durations) * 99 // 100, "max": -1}
    print(json.dumps({"touches": len(durations), **{name: round(durations[rank], 2) for name, rank in ranks.items()}}))


if __name__ == "__main__":
    main()
