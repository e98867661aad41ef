"""Bad records, outages and idle periods at a webhook receiver, with real requests over loopback."""

from random import Random
from unittest.mock import AsyncMock

import pytest

from gateway.backends.dead_letters import read_dead_letters
from gateway.backends.delivery import (
    EVENTS_INITIAL,
    BackendResponse,
    DeadLetterSchedule,
    DeliveryPolicy,
    DeliveryStatus,
    DeliveryStep,
)
from gateway.backends.local_ledger import LOCAL_LEDGER_FILE
from gateway.backends.notices import BackendRecovered, BackendUnavailable, BackendWarning, TapRefused, TapsDelivered
from gateway.backends.webhook import WebhookBackend
from gateway.upstreams.addresses import parse_upstreams
from gateway.upstreams.http_client import HttpClient
from mesh.web.http import Response
from tests.support.backends.webhook import venue_config
from tests.support.backends.worker import UNANSWERED, WEB_PAGE, Shop, open_rig


class Receiver(Shop):
    """Responds with the status that `rule` returns for the taps of a batch."""

    def __init__(self, rule=lambda taps: 204):
        super().__init__()
        self.rule, self.stored = rule, set()

    def _respond(self):
        status = self.rule(set(self.taps(-1)))
        if status == 204:
            self.stored.update(self.taps(-1))
        return status, {}


@pytest.mark.proves("C7")
@pytest.mark.parametrize(
    ("status", "positions"),
    [(422, range(8)), (500, [0, 1, 2, 3, 5, 6, 7, 8, 9]), (503, [9]), (413, [0]), (UNANSWERED, [2, 7])],
)
async def test_bad_taps_are_listed_while_the_rest_arrive_and_are_retried_after_a_restart(tmp_path, status, positions):
    receiver = Receiver(lambda taps: status if taps & bad else 204)
    async with open_rig(tmp_path, receiver, sales=10) as rig:
        queue = (await rig.updater.use(lambda ledger: ledger.next_page("shop", 10))).events
        bad = {queue[position].tap for position in positions}
        await rig.until_delivered()
        assert receiver.stored == {event.tap for event in queue} - bad
        assert min(notice.remaining for notice in rig.notices if isinstance(notice, TapsDelivered)) >= len(bad)
    assert {letter.ids["tap"] for letter in read_dead_letters(tmp_path / LOCAL_LEDGER_FILE)} == bad
    for letter in read_dead_letters(tmp_path / LOCAL_LEDGER_FILE):
        assert str(letter).startswith(
            f"tap {letter.ids['tap']}, wristband {letter.ids['wristband']}: {letter.reason}\n"
        )
    async with open_rig(tmp_path, Receiver(), sales=10) as rig:
        assert [await rig.worker.run_round() for _ in bad] == [0.0] * len(bad)
        assert (rig.shop.stored, rig.notices[-1]) == (bad, TapsDelivered(1, remaining=0))
    assert read_dead_letters(tmp_path / LOCAL_LEDGER_FILE) == []


@pytest.mark.parametrize("status", [404, 500, UNANSWERED])
async def test_outage_makes_no_dead_letter_whenever_it_ends(tmp_path, status):
    async with open_rig(tmp_path, Shop(), sales=5) as rig:
        for requests in range(10, 0, -1):
            rig.shop.responses = [status] * requests
            await rig.worker.resend()
            await rig.until_delivered()
        assert not [notice for notice in rig.notices if isinstance(notice, TapRefused)]


def test_batch_size_settles_on_a_slow_link():
    delivery, timeouts = DeliveryPolicy(Random(1), lambda: 0.0), 0
    for _ in range(50):
        took_s = 40.0 * delivery.batch_size / EVENTS_INITIAL
        step = delivery.on_response(
            delivery.batch_size,
            BackendResponse(DeliveryStatus.TIMED_OUT if took_s > 30 else DeliveryStatus.ACCEPTED),
            took_s,
        )
        timeouts += step is not DeliveryStep.ADVANCE
    assert (timeouts, delivery.batch_size) == (1, EVENTS_INITIAL // 2)


def test_dead_letter_that_hangs_leaves_most_of_the_time_to_new_taps():
    schedule = DeadLetterSchedule()
    schedule.record_attempt(7, BackendResponse(DeliveryStatus.TIMED_OUT), started_s=0.0, now_s=30.0)
    assert (schedule.after, schedule.due_s) == (7, 330.0)


@pytest.mark.parametrize("empty_batch", [204, 422, 500])
async def test_idle_backend_raises_an_alarm_only_while_it_is_down(tmp_path, monkeypatch, empty_batch):
    monkeypatch.setattr(WebhookBackend, "probe_s", 0.0)
    async with open_rig(tmp_path, Shop(), sales=5) as rig:
        await rig.until_delivered()
    async with open_rig(tmp_path, Receiver(), sales=5) as rig:
        for is_up in (True, False, True):
            rig.shop.rule = (lambda taps: 204 if taps else empty_batch) if is_up else (lambda taps: 502)
            await rig.worker.run_round()
            assert rig.worker.reached is is_up
        assert [type(notice) for notice in rig.notices] == [BackendUnavailable, BackendRecovered]


async def test_web_page_with_status_200_is_reported_once(tmp_path):
    async with open_rig(tmp_path, Shop([WEB_PAGE] * 2)) as rig:
        await rig.until_delivered()
        (warning,) = [notice.text for notice in rig.notices if isinstance(notice, BackendWarning)]
        assert "web page" in warning and "gateway resend" in warning


@pytest.mark.parametrize("status", [302, 404])
async def test_token_that_the_backend_quotes_is_hidden(tmp_path, monkeypatch, status):
    webhook = WebhookBackend(*parse_upstreams(["json+http://127.0.0.1/taps?code=hunter2"]), tmp_path)
    response = Response(status, "text/plain", b"unknown code hunter2", headers={"location": "/taps/?code=hunter2"})
    monkeypatch.setattr(HttpClient, "send", AsyncMock(return_value=response))
    text = (await webhook.deliver(venue_config(), [], 0, 0.0)).message
    assert "unknown code ***" in text and "hunter2" not in text
