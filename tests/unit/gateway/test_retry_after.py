"""`Retry-After` in the forms of RFC 9110."""

import time

import pytest

from gateway.upstreams.retry_after import RETRY_AFTER_S_MAX, retry_after_s
from mesh.web.http import Response

NOW_S = 784111777 - 60
DATES = ["Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT", "Sun Nov  6 08:49:37 1994"]
"""The examples of section 5.6.7, which are a minute after `NOW_S`."""


def pause(after, status=503, **headers):
    return retry_after_s(Response(status, "", b"", headers={"retry-after": after, **headers}), NOW_S)


@pytest.fixture
def far_from_utc(monkeypatch):
    with monkeypatch.context() as patch:
        patch.setenv("TZ", "JST-9")
        time.tzset()
        yield
    time.tzset()


@pytest.mark.parametrize("after", ["60", "000000000060", "60.0", "1, 60", *DATES, *(f"{date}, 1" for date in DATES)])
def test_every_form_is_understood(after, far_from_utc):
    assert pause(after) == 60


@pytest.mark.parametrize("date", DATES)
def test_date_is_relative_to_the_servers_clock(date, far_from_utc):
    assert pause("Sun, 06 Nov 1994 08:49:60 GMT", date=date) == 23


def test_pause_is_bounded():
    assert pause("9" * 5000) == pause("Fri, 31 Dec 9999 23:59:59 GMT") == RETRY_AFTER_S_MAX
    assert pause("0") == pause("Thu, 01 Jan 1970 00:00:00 GMT") == 0


@pytest.mark.parametrize("after", ["", "soon", "-5", "inf", "\u00b2", "Sun, 06 Nov 99999999999 08:49:37 GMT"])
def test_invalid_value_is_ignored(after):
    assert pause(after) is None


def test_success_asks_for_no_pause():
    assert pause("60", status=202) is None
