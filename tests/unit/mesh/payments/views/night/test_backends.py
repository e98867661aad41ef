"""A backend's row and warnings, from the devices' reports and the ledger's logs."""

import pytest

from mesh.core.chain import validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.backend import (
    TAG_BYTES,
    BackendProgress,
    BackendRequest,
    Condition,
    Content,
    RejectedEvent,
)
from mesh.payments.views.monitoring import backends
from mesh.payments.views.night.backend_problems import backend_problems
from mesh.payments.views.night.backends import BackendsSection
from mesh.payments.views.night.presence import presence_section
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording
from tests.support.devices.telemetry import EUR, GATE, HOUR_S, SPARE_GATE, VENUE, A, B, Site, at, status

OFFICE = VENUE.device("office", Role.MANAGER)
REJECTED = {"rejected_count": 1, "rejected": (RejectedEvent(bytes(6), "sale", at(0), "bar A", 500),)}


class Event(Site):
    """Two bars have each made two cash sales."""

    def __init__(self):
        super().__init__(OFFICE)
        for bar in (A, A, B, B):
            self.sell(bar)

    def sell(self, bar, seconds=0, kind=Kind.SALE):
        return self.write(bar, seconds, kind, b"\x80", Lane.MONEY)

    def deliver(self, gateway, *bars, seconds=0, content=Content.SALES, **fields):
        logs = [log for log in self.logs.values() if log.device in bars]
        heads = {log.log_id[:TAG_BYTES]: log.head_seq for log in logs}
        progress = BackendProgress(b"shop", "shop.example", content, heads=heads, **fields)
        return self.write(gateway, seconds, Kind.BACKEND_PROGRESS, progress.encode())

    def held_seq(self, log_id):
        return max(log.head_seq for log in self.logs.values() if log.log_id == log_id)

    def batches(self, log_id, first_seq, last_seq):
        for log in self.logs.values():
            if log.log_id == log_id and (entries := log.entries[first_seq : last_seq + 1]):
                yield validate_batch(log_id, entries)

    def backends(self, *running, seconds=HOUR_S):
        presence = presence_section(self, at(seconds), status(OFFICE, *running))
        return BackendsSection(self, presence, at(seconds))

    def problems(self, *running, seconds=HOUR_S, is_complete=False):
        rows = self.load().backends(*running, seconds=seconds).rows(())
        return list(backend_problems(rows, Wording(EUR, at(seconds)), is_complete=is_complete))

    def verdict(self, *running, seconds=HOUR_S, is_complete=False):
        section = self.load().backends(*running, seconds=seconds)
        (row,) = section.rows(())
        problems = self.problems(*running, seconds=seconds, is_complete=is_complete)
        return row.state, row.unconfirmed, *(problem.code for problem in problems)


@pytest.fixture
def event():
    return Event()


def test_recent_sale_is_no_alarm_until_it_is_overdue_or_the_night_is_complete(event):
    event.deliver(GATE, A, B)
    event.sell(A, kind=Kind.TILL)
    assert event.verdict(GATE) == ("up_to_date", 0)
    event.sell(A)
    assert event.verdict(GATE, seconds=300) == ("delivering", 1)
    assert event.verdict(GATE, seconds=360) == ("behind", 1, "backend_behind")
    assert event.verdict(GATE, seconds=5, is_complete=True) == ("delivering", 1, "backend_behind")
    assert event.verdict(GATE) == ("behind", 1, "backend_behind")
    assert event.verdict() == ("behind", 1, "backend_unattended")


@pytest.mark.parametrize("condition", [Condition.SLOW, Condition.DOWN])
def test_trouble_counts_at_once_unless_another_gateway_keeps_up(event, condition):
    event.deliver(GATE, A, conditions=condition | Condition.QUEUED)
    assert event.verdict(GATE, seconds=5) == ("behind", 2, "backend_behind")
    event.deliver(SPARE_GATE, A, B)
    assert event.verdict(GATE, SPARE_GATE) == ("up_to_date", 0)


def test_metered_gateway_confirms_only_its_own_site(event):
    event.deliver(GATE, A)
    (problem,) = event.problems(GATE, seconds=200)
    assert "lacks up to 2 taps and sales from bar B since" in problem.text and problem.severity is Severity.WARNING
    event.deliver(SPARE_GATE, B)
    assert event.verdict(GATE, SPARE_GATE) == ("delivered_in_parts", 0)
    assert event.verdict(GATE, SPARE_GATE, is_complete=True) == ("delivered_in_parts", 0, "backend_behind")


def test_settled_sales_count_before_the_observer_has_them(event):
    log = event.sell(A)
    event.deliver(GATE, A, B)
    event.settled[log.log_id] = log.head_seq + 5
    assert event.verdict() == ("behind", 5, "backend_unattended")


def test_successor_clears_dead_letters_only_with_the_same_prefixes(event):
    event.deliver(GATE, A, B, **REJECTED)
    event.deliver(SPARE_GATE, A, B, content=0)
    assert event.verdict(SPARE_GATE) == ("behind", 0, "backend_behind")
    event.deliver(SPARE_GATE, A, B, epoch=1)
    event.sell(A, HOUR_S)
    assert event.verdict(SPARE_GATE) == ("delivering", 1)


def test_resend_withdraws_what_was_confirmed_before(event):
    event.deliver(GATE, A, B)
    event.deliver(SPARE_GATE, A, B)
    resend = {"seconds": 10, "epoch": 1, "resent_ms": at(9)}
    event.deliver(GATE, conditions=Condition.RESENDING | Condition.QUEUED, **resend)
    assert event.verdict(GATE, SPARE_GATE) == ("behind", 4, "backend_behind")
    event.deliver(GATE, A, **resend)
    assert event.verdict(GATE) == ("behind", 2, "backend_behind")
    event.deliver(GATE, B, **resend)
    assert event.verdict(GATE) == ("up_to_date", 0)


@pytest.mark.parametrize(("condition", "state"), [(Condition.QUEUED, "behind"), (Condition.IN_DOUBT, "unknown")])
def test_heads_alone_do_not_make_a_backend_up_to_date(event, condition, state):
    event.deliver(GATE, A, B, conditions=condition)
    assert event.verdict() == (state, 0, "backend_unattended")


@pytest.mark.parametrize(("content", "state"), [(Content.ACCOUNTS, "behind"), (Content.SALES, "up_to_date")])
def test_bank_payout_is_awaited_only_by_a_backend_that_wants_it(event, content, state):
    event.deliver(GATE, A, B, content=content)
    event.write(OFFICE, 0, Kind.BANK_PAYOUT, b"\x80", Lane.CONTROL)
    assert event.verdict(GATE)[0] == state


def test_other_branch_of_a_fork_is_not_confirmed(event):
    rival = event.sell(A).fork()
    event.sell(A)
    event.deliver(GATE, A, B)
    rival.append(Kind.SALE, b"\x81\x00")
    event.logs["rival"] = rival
    event.load().views.contest(rival.log_id, event.geneses[rival.log_id], rival.head_seq)
    assert [row.state for row in event.backends(GATE).rows(())] == ["behind"]


def test_gateway_that_restarts_without_the_backend_no_longer_delivers(event):
    event.deliver(GATE, A, B)
    event.restart(GATE)
    event.beat(GATE, 10)
    assert event.verdict(GATE) == ("up_to_date", 0, "backend_unattended")


def test_revoked_gateway_leaves_a_row_but_confirms_nothing(event):
    event.deliver(GATE, A, B)
    event.load().views.revoke(parse_revocation(VENUE.revocation(GATE), VENUE.root))
    (row,) = event.backends(GATE).rows(())
    assert (row.state, row.unconfirmed, row.delivered_by) == ("behind", 4, ())


def test_only_a_manager_removes_a_row_and_a_later_report_restores_it(event):
    removal = BackendRequest(b"shop", "remove", 1, (event.deliver(GATE, A).head_id[:TAG_BYTES],)).encode()
    event.write(A, 0, Kind.BACKEND_REQUEST, removal, Lane.CONTROL)
    assert event.load().backends().rows(())
    event.write(OFFICE, 0, Kind.BACKEND_REQUEST, removal, Lane.CONTROL)
    assert not event.load().backends().rows(())
    assert event.views.backends.is_removed(b"shop", GATE.certificate.serial)
    event.deliver(GATE, B)
    assert event.verdict(GATE) == ("up_to_date", 0)


def test_progress_is_unknown_to_a_metered_observer(event):
    event.deliver(GATE, A, B)
    metered = Problem("observer_metered", Severity.WARNING, "office", "", "")
    assert [row.state for row in event.load().backends(GATE).rows([metered])] == ["unknown"]


def test_gateway_may_be_off_after_a_complete_night_unless_the_backend_lacks_something(event):
    event.deliver(GATE, A, B)
    assert event.verdict(is_complete=True) == ("up_to_date", 0)
    event.sell(A)
    assert event.verdict(is_complete=True) == ("behind", 1, "backend_unattended")


def test_interrupted_resend_counts_until_another_gateway_has_resent(event):
    event.deliver(SPARE_GATE, A, B)
    event.deliver(GATE, A, seconds=10, resent_ms=at(9), conditions=Condition.RESENDING | Condition.QUEUED)
    assert event.verdict(SPARE_GATE) == ("behind", 2, "backend_behind")
    assert "gateway resend" in event.problems(SPARE_GATE)[0].remedy
    event.deliver(SPARE_GATE, A, B, seconds=20, epoch=1, resent_ms=at(19))
    assert event.verdict(SPARE_GATE) == ("up_to_date", 0)


@pytest.mark.parametrize(
    ("mistake", "advice"), [({"conditions": Condition.DOWN, "failure": "HTTP 401"}, "401"), ({"content": 0}, "prefix")]
)
def test_failed_takeover_shows_before_the_next_sale(event, mistake, advice):
    event.deliver(GATE, A, B)
    event.deliver(SPARE_GATE, **mistake)
    assert event.verdict(SPARE_GATE) == ("failing", 0, "backend_behind")
    assert advice in event.problems(SPARE_GATE)[0].remedy


def test_doubt_is_a_warning(event):
    event.deliver(GATE, A, B, conditions=Condition.IN_DOUBT)
    assert event.verdict(GATE) == ("unknown", 0, "backend_behind")


def test_unknown_prefix_discards_no_report(event):
    event.deliver(GATE, A, B)
    event.deliver(SPARE_GATE, content=4)
    assert event.verdict(GATE) == ("up_to_date", 0)


def test_mixed_prefixes_hide_no_failure(event):
    event.deliver(GATE, A, B, failure="HTTP 422", **REJECTED)
    event.deliver(SPARE_GATE, A, B, content=Content.ACCOUNTS)
    (row,) = event.load().backends(GATE, SPARE_GATE).rows(())
    assert (row.failure, row.rejected_count) == ("HTTP 422, missing prefix", 1)


def test_invented_logs_are_limited_in_any_order(event, monkeypatch):
    monkeypatch.setattr(backends, "LOGS_PER_BACKEND_MAX", 3)
    tags = [number.to_bytes(TAG_BYTES) for number in range(10)]
    for tag in reversed(tags):
        event.write(GATE, 0, Kind.BACKEND_PROGRESS, BackendProgress(b"shop", "shop", heads={tag: 1}).encode())
    (report,) = event.load().views.backends.reports()
    assert list(report.progress.heads) == tags[:3]


def test_gateway_that_restarts_without_heartbeats_still_delivers(event):
    event.beat(GATE, 0)
    event.restart(GATE)
    event.deliver(GATE, A, B, seconds=10)
    assert event.verdict(GATE) == ("up_to_date", 0)


@pytest.mark.parametrize(("bars", "state"), [((B,), "delivered_in_parts"), ((A, B), "up_to_date")])
def test_resend_of_one_site_withdraws_the_other_sites_until_they_are_resent(event, bars, state):
    event.deliver(SPARE_GATE, *bars)
    event.deliver(GATE, A, seconds=10, resent_ms=at(9))
    assert event.verdict(GATE, SPARE_GATE) == ("behind", 2, "backend_behind")
    assert event.verdict(SPARE_GATE)[0] == "behind"
    assert "gateway resend" in event.problems(GATE, SPARE_GATE)[0].remedy
    event.deliver(SPARE_GATE, *bars, seconds=20, epoch=1, resent_ms=at(19))
    assert event.verdict(GATE, SPARE_GATE) == (state, 0)


def test_spare_need_not_repeat_a_complete_resend(event):
    event.deliver(GATE, A, B, seconds=10, resent_ms=at(9))
    event.sell(A, 20)
    event.deliver(SPARE_GATE, A, B, seconds=30)
    assert event.verdict(SPARE_GATE) == ("up_to_date", 0)
