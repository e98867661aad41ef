"""A backend's row and warnings, from the devices' reports and the ledger's logs."""

import pytest

from mesh.core.chain import validate_batch
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.backend import (
    REPORT_S_MAX,
    TAG_BYTES,
    BackendProgress,
    BackendRequest,
    Condition,
    Content,
    RejectedEvent,
)
from mesh.payments.entries.health import Fault, Health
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
        return BackendsSection(self, presence, Wording(EUR, at(seconds)))

    def verdict(self, *running, seconds=HOUR_S, is_complete=False):
        section = self.load().backends(*running, seconds=seconds)
        (row,) = section.rows(())
        return row.state, row.unconfirmed, *(problem.code for problem in section.problems(is_complete=is_complete))


@pytest.fixture
def event():
    return Event()


def test_recent_sale_is_no_alarm_until_it_is_overdue_or_the_night_is_complete(event):
    event.deliver(GATE, A, B)
    event.sell(A, kind=Kind.TILL)
    assert event.verdict(GATE) == ("up_to_date", 0)
    event.sell(A)
    assert event.verdict(GATE, seconds=REPORT_S_MAX) == ("delivering", 1)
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
    (problem,) = event.load().backends(GATE, seconds=200).problems(is_complete=False)
    assert "lacks up to 2 taps and sales from bar B since" in problem.text and problem.severity is Severity.WARNING
    event.deliver(SPARE_GATE, B)
    assert event.verdict(GATE, SPARE_GATE) == ("delivered_in_parts", 0)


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
    event.deliver(GATE, B)
    assert event.verdict(GATE) == ("up_to_date", 0)


def test_progress_is_unknown_for_an_older_gateway_and_to_a_metered_observer(event):
    event.write(GATE, 0, Kind.HEALTH, Health(1, "", (Fault("backend_down", 0, "shop.example"),)).encode())
    assert event.verdict(GATE) == ("unknown", 0)
    event.deliver(GATE, A, B)
    metered = Problem("observer_metered", Severity.WARNING, "office", "", "")
    assert [row.state for row in event.load().backends(GATE).rows([metered])] == ["unknown"]
