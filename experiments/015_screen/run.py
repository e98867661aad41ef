"""Measure decision-to-paint latency with a real reader and browser and an emulated wristband. See README.md."""

import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from bisect import bisect_left, bisect_right
from collections.abc import Sequence
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from tests.support.browser.chromium import Chromium, Page
from tests.support.hardware.wristbands import until_gone
from tests.support.processes.programs import Program, free_udp_port, run
from tools.results import write_result

RESULT: Final = Path(__file__).with_name("result.json")
ROUNDS: Final = 2
DECISIONS: Final = 100
"""Samples per round, for both the reader's page and the baseline page."""
BOUND_MS: Final = 20.0
STALL_MS: Final = 1.0
NEXT_GUEST_S: Final = (0.1, 0.3)
TAPS_PER_WRISTBAND: Final = 8
"""More taps within minutes would need an online check, and this setup has no settlement service."""
REPORT_DELAY_S: Final = 0.005
"""Upper bound on the delay between a paint and its report. Widens the window that is searched for CPU stalls."""
VENUE: Final = "gateway.office.commands.venue:venue"
BASELINE_PAGE: Final = """data:text/html,<body><div id="here"></div><script>
let seen;
new PerformanceObserver((list) => seen(list.getEntries().at(-1).renderTime)).observe({type: "element"});
async function change(number) {
  const began = performance.now(), word = document.createElement("div");
  word.textContent = number;
  word.setAttribute("elementtiming", number);
  document.body.style.background = ["white", "lime"][number %25 2];
  here.replaceChildren(word);
  return await new Promise((done) => { seen = done; }) - began;
}
</script>"""
"""A minimal page, which gives the lower bound for this machine and browser."""


class StallMonitor(threading.Thread):
    """Detects stalls of one core, such as hypervisor steal time, by timing 1 ms sleeps.

    As root it runs at real-time priority, so the measured processes cannot delay it.
    """

    def __init__(self, core: int) -> None:
        super().__init__(daemon=True)
        self._core = core
        self.late: list[tuple[float, float]] = []
        """Pairs of wake-up time and lateness in milliseconds."""
        self.done = threading.Event()

    def run(self) -> None:
        os.sched_setaffinity(0, {self._core})
        if os.geteuid() == 0:
            os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(50))
        while not self.done.is_set():
            started = time.monotonic()
            time.sleep(0.001)
            woke = time.monotonic()
            self.late.append((woke, (woke - started) * 1000 - 1))

    def stalled(self, since: float, until: float) -> bool:
        """Return True if the core stalled during this interval."""
        woke = [when for when, _ in self.late]
        return any(ms > STALL_MS for _, ms in self.late[bisect_left(woke, since) : bisect_right(woke, until) + 1])


def percentiles(samples: Sequence[float]) -> dict[str, float]:
    ordered = sorted(samples)
    return {
        name: round(ordered[min(len(ordered) - 1, int(len(ordered) * part))], 2)
        for name, part in (("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p99_9", 0.999), ("max", 1.0))
    }


def summary(samples: Sequence[float]) -> dict[str, object]:
    within = sum(milliseconds <= BOUND_MS for milliseconds in samples) / len(samples)
    return {"decisions": len(samples), "painted_ms": percentiles(samples), "within_20_ms": round(within, 4)}


def exclude_stalls(samples: Sequence[tuple[float, float]], monitors: Sequence[StallMonitor]) -> list[float]:
    """Return the latencies of the samples during which no core stalled."""
    return [
        milliseconds
        for reported_at, milliseconds in samples
        if not any(
            monitor.stalled(reported_at - milliseconds / 1000 - REPORT_DELAY_S, reported_at) for monitor in monitors
        )
    ]


def enrol_reader(directory: Path) -> Path:
    event, device = directory / "event", directory / "bar"
    for arguments in (
        ("init", str(event), "--name", "Test", "--zone", "north", "--per-tap-cap", "50"),
        ("enrol", "Bar A", "--role", "reader", "--role", "till", "--venue", str(event), "--device", str(device)),
    ):
        done = run(VENUE, *arguments)
        assert done.returncode == 0, done.stderr
    return device


def measure_decisions(reader: Program, port: int, image: Path, rng: random.Random) -> list[tuple[float, float]]:
    """Make payments and return (report time, paint latency in ms) for each.

    The wristband is presented first, so each order is paid immediately. Random pauses decorrelate the taps from the
    browser's 60 Hz frame clock.
    """
    samples = []
    for number in range(DECISIONS):
        is_new = number % TAPS_PER_WRISTBAND == 0
        if is_new:
            image.unlink(missing_ok=True)
        with Program("reader.cli_wristband:wristband", "run", "--port", str(port), "--image", image, "--json"):
            reader.until("balance")
            time.sleep(rng.uniform(*NEXT_GUEST_S))
            reader.type("topup 5.00" if is_new else "sale 0.01")
            milliseconds = float(reader.until("painted")["ms"])
            samples.append((time.monotonic(), milliseconds))
        until_gone(reader)
    return samples


def measure_baseline(page: Page, rng: random.Random) -> list[tuple[float, float]]:
    """Update the baseline page and return (report time, paint latency in ms) for each change."""
    samples = []
    for number in range(1, DECISIONS + 1):
        milliseconds = float(page.run(f"change({number})"))
        samples.append((time.monotonic(), milliseconds))
        time.sleep(rng.uniform(*NEXT_GUEST_S))
    return samples


def main() -> None:
    chromium = shutil.which("chromium")
    assert chromium is not None, "install Debian's chromium"
    version = subprocess.run([chromium, "--version"], capture_output=True, text=True, check=True).stdout.split()[1]
    port = free_udp_port()
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as scratch:
        directory = Path(scratch)
        options = (
            "--device",
            f"udp:127.0.0.1:{port}",
            "--screen",
            "0",
            "--no-mdns",
            "--listen",
            "127.0.0.1:0",
            "--json",
        )
        with (
            Program("reader.cli:reader", "run", "--dir", str(enrol_reader(directory)), *options) as reader,
            Chromium(chromium, directory / "profile") as browser,
        ):
            page = browser.open(reader.until("screen")["address"])
            control = browser.open(BASELINE_PAGE)
            control.until("change")
            page.until("document.querySelector('.clock').textContent")
            monitors = [StallMonitor(core) for core in os.sched_getaffinity(0)]
            for monitor in monitors:
                monitor.start()
            rng = random.Random(15)
            samples, baseline = [], []
            for _ in range(ROUNDS):
                page.call("Page.bringToFront")
                samples += measure_decisions(reader, port, directory / "band", rng)
                control.call("Page.bringToFront")
                baseline += measure_baseline(control, rng)
            for monitor in monitors:
                monitor.done.set()
                monitor.join()
    conditions = {
        "chromium": version,
        "real_time_priority": os.sched_getscheduler(0) in (os.SCHED_RR, os.SCHED_FIFO),
        "cores_away_ms": percentiles([late for monitor in monitors for _, late in monitor.late]),
    }
    result = {
        "first_ms": samples[0][1],
        "all": summary([milliseconds for _, milliseconds in samples]),
        "while_no_core_was_away": summary(exclude_stalls(samples, monitors)),
        "smallest_page": summary([milliseconds for _, milliseconds in baseline]),
        "smallest_page_while_no_core_was_away": summary(exclude_stalls(baseline, monitors)),
    }
    write_result(RESULT, conditions | result)


if __name__ == "__main__":
    main()
