"""When a device reports its deliveries, and how much space that takes."""

import random
from copy import replace

import pytest

from gateway.backends.report_schedule import PAUSE_S_MAX, SLOW_S, ReportSchedule
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.backend import (
    HEADS_MAX,
    REPORT_S_MAX,
    TAG_BYTES,
    BackendProgress,
    Condition,
    decode_backend_progress,
)
from tests.support.devices.telemetry import GATE
from tests.support.factory import LogWriter

SHOP = BackendProgress(b"shop", "shop.example.org", epoch=1)
STEP_S = 10


class Gateway:
    def __init__(self):
        self.now_s = 0
        self.stored = {}
        self.delivered = {}
        self.confirmed = {}
        self.log = LogWriter(GATE, Lane.TELEMETRY)
        self.restart()

    def restart(self):
        self.schedule = ReportSchedule(SHOP, self.now_s)

    def run(self, seconds, bars=(), *, delivers=True, **state):
        """At each step, deliver what is stored, and store a sale of each bar."""
        for _ in range(int(seconds) // STEP_S):
            self.now_s += STEP_S
            if delivers:
                self.delivered = dict(self.stored)
            for bar in bars:
                self.stored[tag(bar)] = self.stored.get(tag(bar), 0) + 2
            self.schedule.observe(replace(SHOP, heads=self.delivered, **state), dict(self.stored), self.now_s)
            if (report := self.schedule.take_report(self.now_s)) is not None:
                self.log.append(Kind.BACKEND_PROGRESS, report.encode())
                self.last = decode_backend_progress(report.encode())
                self.confirmed |= self.last.heads


def tag(bar):
    return bar.to_bytes(TAG_BYTES)


def test_steady_sales_are_confirmed_in_time_and_the_last_ones_at_once():
    gateway = Gateway()
    for _ in range(3):
        delivered = gateway.delivered
        gateway.run(REPORT_S_MAX, range(200))
        assert all(gateway.confirmed[log] >= seq for log, seq in delivered.items())
        assert not gateway.last.conditions
    gateway.run(PAUSE_S_MAX + STEP_S)
    assert gateway.confirmed == gateway.stored
    written = len(gateway.log.entries)
    gateway.run(2 * REPORT_S_MAX)
    assert len(gateway.log.entries) == written


def test_backlog_of_a_bar_that_was_cut_off_does_not_wait_for_the_next_round():
    gateway = Gateway()
    gateway.run(60, range(200))
    gateway.run(2 * REPORT_S_MAX + 300, range(1, 200))
    gateway.run(40, range(200))
    gateway.run(SLOW_S, range(1, 200))
    assert gateway.confirmed[tag(0)] == gateway.stored[tag(0)]


def test_slow_backend_and_its_recovery_are_reported_during_steady_sales():
    gateway = Gateway()
    gateway.run(300, range(200))
    gateway.run(SLOW_S + PAUSE_S_MAX, range(200), delivers=False)
    assert gateway.last.conditions == Condition.SLOW and gateway.confirmed == gateway.delivered
    gateway.run(PAUSE_S_MAX, range(200))
    assert not gateway.last.conditions


def test_heads_that_do_not_fit_in_one_entry_follow():
    gateway = Gateway()
    gateway.run(STEP_S, range(2 * HEADS_MAX))
    gateway.run(2 * PAUSE_S_MAX)
    assert gateway.confirmed == gateway.stored


@pytest.mark.full
def test_reports_of_three_gateways_with_two_backends_take_under_1_mb_at_the_reference_festival():
    """200 bars make 400,000 sales at 3 a second. Each day they open within half an hour, and all devices restart."""
    gateway = Gateway()
    rng = random.Random(1)
    for day in range(3):
        gateway.restart()
        for step in range(400_000 // 3 // (3 * STEP_S)):
            open_bars = range(200 * day, 200 * day + min(200, step + 20))
            gateway.run(STEP_S, rng.choices(open_bars, k=3 * STEP_S))
        gateway.run(60)
        assert gateway.confirmed == gateway.stored
    assert 3 * 2 * sum(map(len, gateway.log.entries)) < 1_000_000
