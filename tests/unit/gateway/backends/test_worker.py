"""The delivery worker's reaction to each response from a scripted webhook receiver on loopback."""

import math
from base64 import b64decode
from email.utils import formatdate

import pytest
import trio

from gateway.backends import progress
from gateway.backends.cursors import rewind_cursors
from gateway.backends.delivery import DEAD_LETTER_S_MAX, RETRY_S_MAX
from gateway.backends.ledger_updater import SLICE_ENTRIES, open_ledger_updater
from gateway.backends.local_ledger import LOCAL_LEDGER_FILE
from gateway.backends.notices import BackendUnavailable, TapRefused, TapsDelivered
from gateway.backends.secret import SECRET_FILE, format_secret, signature_header
from gateway.backends.webhook import WebhookBackend
from gateway.settlement_api import BatchStatus, OfferedBatch
from gateway.upstreams.http_client import HttpClient
from gateway.upstreams.http_errors import TIMED_OUT, RequestFailed
from gateway.upstreams.retry_after import RETRY_AFTER_S_MAX
from mesh.core.kinds import Role
from tests.support.backends.worker import NOW_S, SALES, UNANSWERED, Shop, open_rig
from tests.support.factory import LogWriter, Venue, Wristband

ACCEPTED = (
    b'{"version":1,"venue":"Riverside","currency":"EUR","decimals":2,"events":['
    b'{"id":"a1f0.1","tap":"a1f0","revision":1,"type":"sale","account":"sales","against":"card","amount":650,"b'
    b'ar":"Bar A","time":"2027-07-03T21:14:09.512Z","wristband":"64c5e89b1270afc3","log":"9f2c51d07ab34e18","se'
    b'q":41,"entry":"hQFQ..."},'
    b'{"id":"b27c.1","tap":"b27c","revision":1,"type":"sale","account":"sales","against":"card","amount":900,"b'
    b'ar":"Bar A","time":"2027-07-03T21:14:31.020Z","wristband":"0be19a55d3c1f7e2","log":"9f2c51d07ab34e18","se'
    b'q":42,"entry":"hQFQ..."},'
    b'{"id":"c3d9.1","tap":"c3d9","revision":1,"type":"void","account":"sales","against":"card","amount":-900,"'
    b'bar":"Bar A","time":"2027-07-03T21:15:02.377Z","wristband":"0be19a55d3c1f7e2","log":"9f2c51d07ab34e18","s'
    b'eq":43,"about":"b27c","entry":"hQFQ..."},'
    b'{"id":"7e44.2","tap":"7e44","revision":2,"type":"sale","account":"sales","against":"card","amount":0,"bar'
    b'":"Bar A","time":"2027-07-03T20:58:40.101Z","wristband":"51d3c0aa9e7b2468","log":"9f2c51d07ab34e18","seq"'
    b':17,"reason":"aborted","entry":"hQFQ..."}]}'
)
"""A body that `standardwebhooks` 1.4.2 accepted with that signature."""


async def test_batches_grow_on_success_and_each_tap_is_delivered_once(tmp_path):
    async with open_rig(tmp_path, Shop()) as rig:
        await rig.until_delivered()
        assert rig.shop.sizes == [100, 150]
        assert len({*rig.shop.taps(0), *rig.shop.taps(1)}) == SALES


@pytest.mark.parametrize("status", [500, 503, 429])
async def test_failure_is_followed_by_the_same_request_after_growing_pauses(tmp_path, status):
    async with open_rig(tmp_path, Shop([status] * 1000)) as rig:
        pauses = [await rig.worker.run_round() for _ in range(12)]
        rig.shop.responses.clear()
        assert len(set(rig.shop.ids[:3])) == 1
        assert all(0.5 * 2**number <= pause <= 2**number for number, pause in enumerate(pauses[:8]))
        assert RETRY_S_MAX / 2 <= pauses[-1] <= RETRY_S_MAX
        assert [type(notice) for notice in rig.notices] == [BackendUnavailable]
        await rig.until_delivered()
        assert rig.delivered() == SALES


async def test_retry_after_a_lost_response_has_identical_bytes(tmp_path):
    async with open_rig(tmp_path, Shop([UNANSWERED, 204, UNANSWERED, UNANSWERED])) as rig:
        await rig.until_delivered()
        assert rig.shop.ids[0] == rig.shop.ids[1] != rig.shop.ids[2]
        assert len(set(rig.shop.ids[2:])) == 1
        assert rig.delivered() == SALES
        # Losing a new connection is reported; losing a reused one is not.
        assert [type(notice) for notice in rig.notices] == [BackendUnavailable, TapsDelivered] * 2


async def test_new_sales_do_not_change_an_unacknowledged_request(tmp_path):
    async with open_rig(tmp_path, Shop([500]), sales=6) as rig:
        await rig.worker.run_round()
        venue = Venue("Telling")
        band, other = Wristband(venue, 99), LogWriter(venue.device("other till", Role.TILL))
        band.issue(other, 100)
        await rig.updater.post_runs([OfferedBatch(*run) for run in other.runs()])
        await rig.until_delivered()
        assert rig.shop.ids[0] == rig.shop.ids[1]
        assert rig.shop.sizes == [6, 6, 1]


async def test_request_bytes_change_after_three_failures(tmp_path):
    async with open_rig(tmp_path, Shop([500] * 4), sales=6) as rig:
        for _ in range(5):
            await rig.worker.run_round()
        assert rig.shop.ids[0] == rig.shop.ids[2] != rig.shop.ids[3]
        assert rig.shop.taps(0) == rig.shop.taps(3) == rig.shop.taps(-1)
        assert rig.shop.sizes == [6, 6, 6, 6, 1, 6]  # The single tap is the control request.


@pytest.mark.parametrize(
    ("after", "pause_s"),
    [("7", 7.0), ("99999", RETRY_AFTER_S_MAX), (formatdate(NOW_S + 60, usegmt=True), 60.0), ("soon", 0.0)],
)
async def test_retry_after_is_honoured(tmp_path, after, pause_s):
    response = (503, {"retry-after": after, "date": formatdate(NOW_S, usegmt=True)})
    async with open_rig(tmp_path, Shop([response])) as rig:
        assert await rig.worker.run_round() == pytest.approx(pause_s, abs=1.0)


@pytest.mark.parametrize("status", [307, 401, 403, 413, 422, 429, 500, 503])
async def test_no_request_is_sent_before_the_retry_after_date(tmp_path, mock_clock, monkeypatch, status):
    """Rounds run without their pauses here, as after a `resend` or on the endpoint's other worker."""
    times, deliver = [], WebhookBackend.deliver

    async def timed(*arguments):
        times.append(trio.current_time())
        mock_clock.autojump_threshold = math.inf
        return await deliver(*arguments)

    monkeypatch.setattr(WebhookBackend, "deliver", timed)
    response = (status, {"retry-after": formatdate(NOW_S + 60, usegmt=True)})
    async with open_rig(tmp_path, Shop([response]), sales=6) as rig:
        assert await rig.worker.run_round() == 60
        assert str(status) in rig.worker.last_error
        mock_clock.autojump_threshold = 0
        await rig.until_delivered()
    assert times[1] - times[0] == 60


async def test_board_without_a_clock_signs_by_the_backends_time(tmp_path):
    clocks = iter([0.0])
    refused = (401, {"date": formatdate(NOW_S, usegmt=True)})
    async with open_rig(tmp_path, Shop([refused]), now_s=lambda: next(clocks, 5.0)) as rig:
        assert await rig.worker.run_round() == 0.0
        await rig.until_delivered()
        times = [int(headers["webhook-timestamp"]) for headers, _ in rig.shop.requests]
        assert times[0] == 0
        assert times[1] == pytest.approx(NOW_S, abs=5)
        assert not [notice for notice in rig.notices if isinstance(notice, BackendUnavailable)]


async def test_batch_that_is_too_large_is_halved_and_stays_so(tmp_path):
    async with open_rig(tmp_path, Shop([413, 413])) as rig:
        await rig.until_delivered()
        assert rig.shop.sizes == [100, 50, *[25] * 10]
        assert rig.delivered() == SALES


async def test_rejected_tap_is_reported_and_retried_while_others_continue(tmp_path):
    async with open_rig(tmp_path, Shop()) as rig:
        page = await rig.updater.use(lambda ledger: ledger.next_page("", SALES))
        rig.shop.poison = page.events[60].tap
        await rig.until_delivered()
        assert rig.delivered() == SALES - 1
        assert [notice.event.tap for notice in rig.notices if isinstance(notice, TapRefused)] == [rig.shop.poison]
        assert await rig.worker.dead_letter_ids() == [rig.shop.poison]
        # The backend is fixed, and the next pass over the dead letters is due.
        rig.shop.poison = "nobody"
        rig.worker._dead_letters.due_s -= DEAD_LETTER_S_MAX
        await rig.worker.run_round()
        assert await rig.worker.dead_letter_ids() == []
        assert rig.delivered() == SALES


@pytest.mark.full
async def test_no_tap_is_lost_when_the_backend_rejects_everything(tmp_path):
    async with open_rig(tmp_path, Shop([404] * 1000)) as rig:
        pauses = [await rig.worker.run_round() for _ in range(40)]
        assert await rig.worker.dead_letter_ids() == []
        rig.shop.responses.clear()
        assert pauses[-1] > RETRY_S_MAX / 3
        await rig.until_delivered()
        await rig.worker.run_round()
        assert await rig.worker.dead_letter_ids() == []
        assert rig.delivered() == SALES


@pytest.mark.parametrize(
    ("status", "message"),
    [(302, "https://elsewhere.example"), (401, "tapmesh gateway secret"), (410, "no longer exists")],
)
async def test_misconfiguration_is_reported_once_and_retried(tmp_path, status, message):
    headers = {"location": "https://elsewhere.example", "date": formatdate(NOW_S, usegmt=True)}
    async with open_rig(tmp_path, Shop([(status, headers)] * 3)) as rig:
        for _ in range(3):
            await rig.worker.run_round()
        (notice,) = rig.notices
        assert isinstance(notice, BackendUnavailable) and message in notice.message
        await rig.until_delivered()
        assert rig.delivered() == SALES


async def test_timeout_halves_the_batch(tmp_path, monkeypatch):
    async with open_rig(tmp_path, Shop()) as rig:
        monkeypatch.setattr(HttpClient, "send", too_slow)
        await rig.worker.run_round()
        monkeypatch.undo()
        await rig.until_delivered()
        assert rig.shop.sizes[0] == 50


async def too_slow(*_: object) -> None:
    raise RequestFailed(TIMED_OUT, may_have_arrived=True, timed_out=True)


async def test_secret_rotation_sends_two_signatures(tmp_path):
    async with open_rig(tmp_path, Shop()) as rig:
        old, new = rig.shop.secret, bytes(range(32))
        (tmp_path / SECRET_FILE).write_text(f"{format_secret(old)}\n{format_secret(new)}\n", encoding="utf-8")
        await rig.worker.run_round()
        rig.shop.secret = new
        await rig.worker.run_round()
        assert [len(headers["webhook-signature"].split()) for headers, _ in rig.shop.requests] == [2, 2]
        (tmp_path / SECRET_FILE).write_text("hunter2\n", encoding="utf-8")
        await rig.worker.resend()
        await rig.worker.run_round()
        assert isinstance(rig.notices[-1], BackendUnavailable) and "has an invalid secret" in rig.notices[-1].message


async def test_batch_in_flight_does_not_advance_a_rewound_cursor(tmp_path):
    async with open_rig(tmp_path, Shop()) as rig:
        await rig.worker.run_round()
        page = await rig.updater.use(lambda ledger: ledger.next_page("shop", SALES))
        await rig.worker.resend()
        await rig.updater.use(lambda ledger: ledger.mark_delivered("shop", page))
        assert await rig.worker.remaining() == SALES


async def test_resend_since_covers_taps_delivered_after_a_backup(tmp_path, monkeypatch):
    async with open_rig(tmp_path, Shop()) as rig:
        for now_s in (1000.0, 5000.0):
            monkeypatch.setattr(progress, "read_clocks", lambda now_s=now_s: progress.Clocks(now_s, "boot", now_s))
            await rig.worker.run_round()
        # The last shows that a later time does not take back an earlier resend.
        for since_s, taps in ((5000.0, 0), (4000.0, SALES - 100), (900.0, SALES), (5000.0, SALES)):
            assert rewind_cursors([tmp_path / LOCAL_LEDGER_FILE], (), since_s) == ["shop"]
            assert await rig.worker.remaining() == taps


async def test_delivery_resumes_from_the_cursor_after_a_restart(tmp_path):
    async with open_rig(tmp_path, Shop()) as rig:
        await rig.worker.run_round()
    async with open_rig(tmp_path, Shop()) as rig:
        await rig.until_delivered()
        assert rig.delivered() == SALES - 100


async def test_log_with_a_bad_signature_is_posted_completely(tmp_path):
    venue = Venue("Forged")
    bar = LogWriter(venue.device("bar", Role.READER))
    while len(bar.entries) < SLICE_ENTRIES - 1:
        bar.append(999, b"")
    bar.append_forged(999, b"")
    for _ in range(SLICE_ENTRIES):
        bar.append(999, b"")
    async with open_ledger_updater(tmp_path / LOCAL_LEDGER_FILE, venue.root, trio.lowlevel.checkpoint) as updater:
        (outcome,) = (await updater.post_runs([OfferedBatch(*run) for run in bar.runs()])).outcomes
        assert (outcome.code, outcome.stored) == (BatchStatus.ACCEPTED, len(bar.entries))


def test_signature_matches_a_standard_webhooks_library():
    secret = b64decode("AAECAwQFBgcICQoLDA0ODxAREhMUFRYX")
    signed = signature_header([secret], "cf0a2594615bb7e5001c5363195f76d3", 1814649310, ACCEPTED)
    assert signed == "v1,J5awQdUNMbgtbqomyso8fmTN5ylBSocEpAdDbNx72Y8="
