"""The sender's priorities and upload sizes on a slow link."""

from dataclasses import dataclass, field
from itertools import groupby, pairwise
from random import Random
from unittest.mock import AsyncMock

from gateway.forward import LocalHead
from gateway.forwarding.sender import ResendFinished, Sender, SenderNotice
from gateway.settlement_api import BatchResult, BatchStatus, HeadsResponse, OfferedBatch, StatementPage, UploadResponse
from mesh.core.entry import Position
from mesh.core.kinds import Lane
from mesh.errors import PeerError
from tests.support.factory import Venue

EPOCH = bytes(16)
LANES = {b"S": Lane.TELEMETRY, b"M": Lane.MONEY, b"C": Lane.CONTROL}
"""The lane of a log, by the first letter of its id."""


@dataclass
class Logs:
    """Logs by name, with how many entries each has; 400 bytes an entry."""

    entries: dict[str, int]

    def heads(self) -> list[LocalHead]:
        return [
            LocalHead(name.encode().ljust(16), 0, Position(count - 1, name.encode().ljust(32)))
            for name, count in self.entries.items()
        ]

    def lane(self, log_id: bytes) -> Lane:
        return LANES[log_id[:1]]

    async def read(self, target: LocalHead, first_seq: int, last_seq: int) -> OfferedBatch:
        count = min(500, last_seq + 1 - first_seq)
        return OfferedBatch(target.log_id, count, bytes(400 * count))


@dataclass
class Uplink:
    """A service that accepts everything at `bytes_per_s`, and records its requests in `requests`."""

    logs: Logs
    bytes_per_s: float
    arrivals: dict[str, int] = field(default_factory=dict)
    posting_s: float = 0.0
    requests: list[str] = field(default_factory=list)
    now: float = 0.0

    async def heads(self) -> HeadsResponse:
        return HeadsResponse(EPOCH, ())

    async def post_runs(self, runs: list[OfferedBatch]) -> UploadResponse:
        self.now += sum(len(run.blob) for run in runs) / self.bytes_per_s + self.posting_s
        self.requests.append(" ".join(dict.fromkeys(run.log_id.decode().strip() for run in runs)))
        self.logs.entries |= self.arrivals
        outcomes = tuple(BatchResult(BatchStatus.ACCEPTED, stored=run.count) for run in runs)
        return UploadResponse(EPOCH, outcomes, (), self.posting_s)

    async def receipts(self, since: int) -> StatementPage:
        self.requests.append("receipts")
        return StatementPage(EPOCH, since, more=False, receipts=())

    async def checks(self, since: int) -> StatementPage:
        self.requests.append("checks")
        return StatementPage(EPOCH, since, more=False, receipts=())


def sender(uplink: Uplink, notify=lambda notice: None) -> Sender:
    return Sender(uplink.logs, uplink, Venue().root, Random(1), notify, lambda: uplink.now)


async def test_online_check_waits_for_one_upload_and_not_for_the_backlog():
    uplink = Uplink(Logs({"Money": 3000}), bytes_per_s=125_000, arrivals={"Control": 2})
    await sender(uplink).run_round()
    assert uplink.requests[:4] == ["Money", "checks", "Control", "checks"]
    assert uplink.requests[-3:] == ["Money", "checks", "receipts"]


async def test_slow_service_still_gets_large_uploads():
    uplink = Uplink(Logs({"Money": 30_000}), bytes_per_s=50_000_000, posting_s=20.0)
    await sender(uplink).run_round()
    assert uplink.requests.count("Money") == 1 + 6  # The first batch only measures the line.


async def test_control_logs_go_first_then_money_then_telemetry():
    uplink = Uplink(Logs({"Samples": 700, "Money": 700, "Control": 1}), bytes_per_s=125_000)
    await sender(uplink).run_round()
    batches = [request for request in uplink.requests if request != "checks"]
    assert [name for name, _ in groupby(batches)] == ["Control", "Money", "Money Samples", "Samples", "receipts"]


async def test_one_second_of_traffic_fits_in_one_upload():
    uplink = Uplink(Logs({"Samples": 3, "Money": 5, "Control": 1}), bytes_per_s=125_000)
    await sender(uplink).run_round()
    assert uplink.requests == ["Control Money Samples", "checks", "receipts"]


async def test_telemetry_is_forwarded_without_being_reported():
    uplink, notices = Uplink(Logs({"Money": 5}), bytes_per_s=125_000), []
    gateway = sender(uplink, notices.append)
    await gateway.run_round()
    notices.clear()
    uplink.logs.entries["Samples"] = 1
    assert gateway.remaining() == 0
    await gateway.run_round()
    assert ("Samples" in uplink.requests, notices) == (True, [])


async def test_entries_arriving_during_a_resend_do_not_count_as_changed():
    uplink = Uplink(Logs({"Money": 5}), bytes_per_s=125_000, arrivals={"More": 3})
    notices: list[SenderNotice] = []
    gateway = sender(uplink, notices.append)
    gateway.resend()
    await gateway.run_round()
    assert [notice.resent for notice in notices if isinstance(notice, ResendFinished)] == [5]


async def test_uploads_take_seconds_at_32_kbit_s():
    uplink = Uplink(Logs({"Money": 2000}), bytes_per_s=4000)
    times = [0.0]
    gateway = sender(uplink, lambda _: times.append(uplink.now))
    await gateway.run_round()
    assert gateway.remaining() == 0
    assert max(after - before for before, after in pairwise(times)) < 10


async def test_steady_flow_of_control_entries_does_not_starve_a_backlog_of_sales():
    uplink = Uplink(Logs({"Money": 2000, "Control": 1}), bytes_per_s=4000)

    def grow(notice):
        uplink.logs.entries["Control"] += 1
        assert len(uplink.requests) < 4 * 110  # Four requests for each 8 KiB of sales.

    await sender(uplink, grow).run_round()
    assert uplink.requests[-3:] == ["Control Money", "checks", "receipts"]


async def test_idle_gateway_retries_promptly_in_its_second_outage(monkeypatch):
    uplink = Uplink(Logs({}), bytes_per_s=125_000)
    gateway = sender(uplink)
    for _ in range(2):
        with monkeypatch.context() as outage:
            outage.setattr(uplink, "checks", AsyncMock(side_effect=PeerError("unreachable")))
            pauses = [await gateway.run_round() for _ in range(60)]
        assert max(pauses[:30]) <= 2 < pauses[-1]
        await gateway.run_round()
