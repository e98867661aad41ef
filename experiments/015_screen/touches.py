"""Measure the time from a pointer going down to the frame that answers it, with a real reader. See README.md."""

import argparse
import shutil
import statistics
import sys
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from itertools import product
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.support.browser.engines import ENGINES, open_tab
from tests.support.browser.touch_screen import Fingers
from tests.support.processes.commands import CATALOGUE
from tests.support.processes.deployment import Reader, create_office, enrol, publish_list
from tests.support.register.price_lists import products
from tools.results import write_result

RESULT: Final = Path(__file__).with_name("touches.json")
PRODUCTS: Final = 300
SIZE: Final = (1024, 768)
STEPS: Final = {
    "Beer 0.4": {"product": "document.querySelector('.keys .lit')"},
    "Pay": {"pay": "!document.querySelector('.keys .lit')", "pay_until_notes": "document.querySelector('.tenders')"},
    "Cash": {"cash": "document.querySelector('.actions').textContent.includes('Other')"},
    "50": {"note_until_paid": "document.querySelector('.faces').dataset.light === 'green'"},
}
"""The buttons of one sale, each with the named conditions under which the page has answered."""
# A task that is queued from an animation frame callback runs once that frame has been laid out and painted.
_ARM: Final = """void (window.NAME = new Promise((done) => addEventListener("pointerdown", ({ timeStamp }) => {
  const observer = new MutationObserver(() => {
    if (!(CONDITION)) return;
    observer.disconnect();
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = () => done(performance.now() - timeStamp);
    requestAnimationFrame(() => port2.postMessage(null));
  });
  observer.observe(document.body, { subtree: true, childList: true, attributes: true });
}, { capture: true, once: true })))"""


def measure(engine: str, sales: int, directory: Path, stack: ExitStack, *, nfc: bool) -> dict[str, list[float]]:
    """Make cash sales, and return each step's response times in milliseconds."""
    office = create_office(directory / "event")
    rows = "".join(f"{item.name};5.50;20;{item.category}\n" for item in products(PRODUCTS) if item.category)
    publish_list(office, CATALOGUE, f"product;price;vat;category\n{rows}")
    reader = Reader(enrol(office, "Bar A", "reader"), stack)
    address = reader.start("--screen", "0", nfc=nfc).first("screen")["address"]
    reader.request("float 100")
    staff = Fingers(stack.enter_context(open_tab(engine, shutil.which, directory / "profile", address, SIZE)))
    durations = defaultdict(list)
    for _ in range(sales):
        for button, conditions in STEPS.items():
            for name, condition in conditions.items():
                staff.page.run(_ARM.replace("NAME", name).replace("CONDITION", condition))
            staff.choose(button)
            for name in conditions:
                durations[name].append(staff.page.run(name))
    return durations


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--engine", choices=ENGINES, action="append", help="default: all")
    parser.add_argument("--sales", type=int, default=20)
    parser.add_argument("--result", type=Path, default=RESULT)
    arguments = parser.parse_args()
    result = defaultdict(dict)
    for engine, register in product(arguments.engine or ENGINES, ("bar", "stall")):
        with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as directory, ExitStack() as stack:
            durations = measure(engine, arguments.sales, Path(directory), stack, nfc=register == "bar")
        result[engine][register] = {
            step: {"p50_ms": round(statistics.median(times)), "max_ms": round(max(times))}
            for step, times in durations.items()
        }
    write_result(arguments.result, {"sales": arguments.sales, **result})


if __name__ == "__main__":
    main()
