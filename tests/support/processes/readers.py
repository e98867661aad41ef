"""Real readers with emulated wristbands, each in its own network namespace."""

import queue
import time
from collections.abc import Iterable, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from mesh.core.kinds import Kind
from mesh.payments.entries.tap_body import decode_tap
from tests.support.deadline import DEADLINE_S
from tests.support.devices.stored_logs import inspect_directory
from tests.support.hardware.wristbands import until_gone
from tests.support.network.lan import Host
from tests.support.processes.commands import READER, WRISTBAND
from tests.support.processes.deployment import create_office, enrol
from tests.support.processes.nodes import status
from tests.support.processes.programs import Line, Program, run_ok

ZONE: Final = "field"
NFC_PORT: Final = 17_700
"""A port on each namespace's own loopback interface."""

POLL_S: Final = 1.0
LATE_KINDS: Final = {Kind.CLOSE, Kind.END, Kind.LATENCY, Kind.HEARTBEAT, Kind.RELEASE, Kind.CONFIRMATION}


@dataclass
class Bar:
    """A reader and its device directory. The set of approved taps survives restarts."""

    host: Host
    directory: Path
    images: Path
    stack: ExitStack
    reader: Program | None = None
    wristband: Program | None = None
    paid: set[str] = field(default_factory=set)
    """Ids of the taps approved here."""
    presented: Path | None = None
    has_paid: bool = False

    @property
    def name(self) -> str:
        return self.host.name

    @property
    def running(self) -> Program:
        assert self.reader is not None, f"nothing is running at {self.name}"
        return self.reader

    @property
    def own_wristband(self) -> Path:
        return self.images / self.directory.name

    def open(self, *options: str) -> None:
        """Start the reader: nothing is configured but the enrolment."""
        device = f"udp:127.0.0.1:{NFC_PORT}"
        options = ("--dir", self.directory, "--device", device, "--json", "--until-eof", *options)
        self.reader = self.stack.enter_context(self.host.program(READER, "run", *options))

    def present(self, image: Path) -> None:
        """Present a wristband until it is removed."""
        self.remove_wristband()
        options = ("--port", str(NFC_PORT), "--image", image, "--json", "--no-waiting")
        self.wristband = self.stack.enter_context(self.host.program(WRISTBAND, "run", *options))
        self.wristband.until("ready")
        self.presented, self.has_paid = image, False

    def remove_wristband(self) -> None:
        if self.wristband is not None:
            self.wristband.kill()
            self.wristband = self.presented = None

    def order(self, text: str) -> None:
        """Enter an order. A wristband that has paid is presented again, since it pays once per presentation."""
        if self.presented is not None and self.has_paid:
            image = self.presented
            self.remove_wristband()
            until_gone(self.running)
            self.present(image)
        self.running.type(text)

    def outcome(self) -> Line:
        """Wait for the order's outcome, and record it if approved."""
        line = self.running.until("green", "red")
        self.has_paid = line["event"] == "green"
        if self.has_paid:
            self.paid.add(line["tap_id"])
        return line

    def pay(self, text: str) -> Line:
        self.order(text)
        line = self.outcome()
        assert line["event"] == "green", line
        return line

    def kill(self) -> None:
        self.running.kill()
        self.reader = None


def make_venue(directory: Path, name: str) -> Path:
    """Create the office of a venue with one zone."""
    return create_office(directory, name=name, zone=ZONE)


def enrol_bar(venue: Path, host: Host, directory: Path, stack: ExitStack) -> Bar:
    """Enrol a device that can sell and top up."""
    device, images = directory / host.name.replace(" ", "-"), directory / "wristbands"
    images.mkdir(exist_ok=True)
    enrol(venue, host.name, "reader", "till", directory=device)
    return Bar(host, device, images, stack)


def clone(image: Path, copy: Path) -> Path:
    run_ok(WRISTBAND, "clone", image, copy)
    return copy


def open_all(bars: Iterable[Bar]) -> None:
    """Start the readers concurrently."""
    opening = list(bars)
    for bar in opening:
        bar.open()
    for bar in opening:
        bar.running.until("ready")


def present_all(bars: Iterable[Bar]) -> None:
    """Present each bar's own wristband."""
    for bar in bars:
        bar.present(bar.own_wristband)


@dataclass(frozen=True)
class LinkSnapshot:
    """A bar's linked peers, and the number of events that it had printed at that time."""

    bar: Bar
    names: set[str]
    events_seen: int

    def until_parted(self, peers: set[str]) -> None:
        """Wait until the bar has reported losing each link that it had to one of `peers`."""
        since = self.bar.running.seen[self.events_seen :]
        missing = self.names & peers - {line["peer"] for line in since if line["event"] == "parted"}
        while missing:
            missing.discard(self.bar.running.until("parted")["peer"])


def snapshot_links(bar: Bar) -> LinkSnapshot:
    linked = set(status(bar.running)["links"])
    return LinkSnapshot(bar, linked, len(bar.running.seen))


def pay_at_all(bars: Iterable[Bar], text: str, times: int = 1) -> None:
    """Pay the same order at all bars concurrently, `times` times."""
    selling = list(bars)
    for _ in range(times):
        for bar in selling:
            bar.order(text)
        for bar in selling:
            line = bar.outcome()
            assert line["event"] == "green", (bar.name, line)


def until_converged(bars: Sequence[Bar]) -> str:
    """Wait until idle bars store the same entries, and return their digest.

    Stores only grow, so until then the bar with the fewest entries must receive more.
    """
    deadline = time.monotonic() + DEADLINE_S
    while True:
        statuses = [status(bar.running) for bar in bars]
        if len({line["digest"] for line in statuses}) == 1:
            return statuses[0]["digest"]
        pairs = list(zip(statuses, bars, strict=True))
        assert time.monotonic() < deadline, {bar.name: (line["entries"], line["links"]) for line, bar in pairs}
        least = min(pairs, key=lambda pair: int(pair[0]["entries"]))[1]
        with suppress(queue.Empty):
            least.running.until_within(POLL_S, "held")


def stop(bars: Iterable[Bar]) -> None:
    """Quit the readers, and assert clean exits."""
    closing = list(bars)
    for bar in closing:
        bar.remove_wristband()
        bar.order("quit")
    assert [bar.running.wait() for bar in closing] == [0] * len(closing)


def stored_logs(bar: Bar) -> dict[str, list[str]]:
    """Return each stored log's entries in hexadecimal, by log id.

    CLOSE, END and telemetry entries are omitted: a reader writes them until it shuts down, when its peers may be gone.
    """
    stores = inspect_directory(bar.directory)
    logs = {
        log.log_id.hex(): [
            seen.data.hex() for seen in stores.entries(log) if seen.entry is None or seen.entry.kind not in LATE_KINDS
        ]
        for log in stores.logs()
    }
    return {log_id: entries for log_id, entries in logs.items() if len(entries) > 1}


def stored_tap_ids(bar: Bar) -> set[str]:
    stores = inspect_directory(bar.directory)
    entries = [seen.entry for log in stores.logs() for seen in stores.entries(log)]
    return {decode_tap(e.body).tap_id.hex() for e in entries if e is not None and e.kind == Kind.TAP}
