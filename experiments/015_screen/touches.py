"""Measure the time from a pointer going down to the frame that answers it, with a real reader. See README.md."""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.engines import ENGINES, open_tab
from tests.fingers import Fingers
from tests.menu import products
from tests.system.commands import CATALOGUE
from tests.system.deployment import Reader, create_office, enrol, publish_list

PRODUCTS: Final = 300
SIZE: Final = (1024, 768)
STEPS: Final = (
    ("product", "Beer 0.4", "document.querySelector('.keys .lit')"),
    ("pay", "Pay", "document.querySelector('.tenders')"),
    ("cash", "Cash", "document.querySelector('.actions').textContent.includes('Other')"),
    ("note_until_paid", "50", "document.querySelector('.faces').dataset.light === 'green'"),
)
"""Each step's name, its button, and the condition under which the page has answered."""
# A task that is queued from an animation frame callback runs once that frame has been laid out and painted.
_ARM: Final = """void (window.answered = new Promise((done) => addEventListener("pointerdown", ({ timeStamp }) => {
  const observer = new MutationObserver(() => {
    if (!(CONDITION)) return;
    observer.disconnect();
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => done(performance.now() - timeStamp);
    requestAnimationFrame(() => port2.postMessage(null));
  });
  observer.observe(document.body, { subtree: true, childList: true, attributes: true });
}, { capture: true, once: true })))"""


def measure(engine: str, sales: int, directory: Path, stack: ExitStack) -> dict[str, list[float]]:
    """Make cash sales, and return each step's response times in milliseconds."""
    office = create_office(directory / "event")
    rows = "".join(f"{product.name};5.50;20;{product.category}\n" for product in products(PRODUCTS) if product.category)
    publish_list(office, CATALOGUE, f"product;price;vat;category\n{rows}")
    reader = Reader(enrol(office, "Bar A", "reader"), stack)
    address = reader.start("--screen", "0").first("screen")["address"]
    reader.request("float 100")
    staff = Fingers(stack.enter_context(open_tab(engine, shutil.which, directory / "profile", address, SIZE)))
    durations = defaultdict(list)
    for _ in range(sales):
        for name, button, condition in STEPS:
            staff.page.run(_ARM.replace("CONDITION", condition))
            staff.choose(button)
            durations[name].append(staff.page.run("answered"))
    return durations


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--engine", choices=ENGINES, action="append", help="default: all")
    parser.add_argument("--sales", type=int, default=40)
    arguments = parser.parse_args()
    for engine in arguments.engine or ENGINES:
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory, ExitStack() as stack:
            durations = measure(engine, arguments.sales, Path(directory), stack)
        ranks = {"p50": arguments.sales // 2, "p95": arguments.sales * 95 // 100, "max": -1}
        steps = {
            step: {name: round(sorted(times)[rank], 1) for name, rank in ranks.items()}
            for step, times in durations.items()
        }
        print(json.dumps({"engine": engine, "sales": arguments.sales, "ms": steps}), flush=True)


if __name__ == "__main__":
    main()
