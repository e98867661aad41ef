"""The office's access checks, and forms that act once."""

import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.client import HTTPConnection

import httpx2
import pytest
import trio

from gateway.office.handlers import Action, Done, Download
from gateway.office.pages import ROUTES
from gateway.office.server import BODY_BYTES_MAX
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue
from mesh.progress import show_step, track
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.system.lock import StoreInUse, lock_directory, share_directory
from tests.support.deadline import DEADLINE_S
from tests.support.office import running_office
from tests.support.wording import Effect


@pytest.fixture(scope="module")
def browser(tmp_path_factory):
    venue = tmp_path_factory.mktemp("office") / "event"
    trio.run(create_venue, venue, "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    with running_office(venue) as signed_in:
        yield signed_in


@pytest.fixture
def runs(monkeypatch):
    """The submissions that reach the handler of /test."""
    seen = []
    monkeypatch.setitem(ROUTES.actions, "/test", Action("Testing", lambda form: seen.append(form) or Done("Ran.")))
    return seen


def fresh_form(browser):
    return {"_token": browser.get("/lists").fields("/publish")["_token"]}


def test_pages_need_the_token(browser, runs):
    with httpx2.Client(base_url=browser.origin, headers={"origin": browser.origin}, trust_env=False) as stranger:
        assert stranger.post("/sign-in", data={"token": "wrong"}).status_code == 403
        for path in (*ROUTES.pages, "/job"):
            response = stranger.get(path)
            assert (response.status_code, "Riverside" in response.text) == (403, False)
        assert stranger.post("/test", data=fresh_form(browser)).status_code == 403
    assert runs == []


@pytest.mark.parametrize(
    ("headers", "status"),
    [
        ({"host": "office.example"}, 421),
        ({"host": "office.example@127.0.0.1"}, 421),
        ({"origin": "http://127.0.0.1:1"}, 403),
        ({"origin": "null"}, 403),
        ({"sec-fetch-site": "same-site"}, 403),
    ],
)
def test_requests_from_other_sites_are_refused(browser, runs, headers, status):
    assert browser.http.get("/lists", headers=headers).status_code == status
    assert browser.http.post("/test", data=fresh_form(browser), headers=headers).status_code == status
    assert runs == []


@pytest.mark.parametrize("token", ["", "nonce.00", "ü.ü"])
def test_every_form_needs_its_csrf_token(browser, token):
    assert {browser.post(path, {"_token": token}).status for path in (*ROUTES.actions, "/confirm")} == {403}


def test_content_security_policy_allows_only_own_files(browser):
    policy = browser.get("/").headers["content-security-policy"]
    assert "default-src 'none'" in policy and "form-action 'self'" in policy and "unsafe" not in policy


def test_form_submitted_concurrently_acts_once(browser, runs):
    form = fresh_form(browser)
    with ThreadPoolExecutor(4) as pool:
        results = list(pool.map(lambda _: browser.post("/test", form), range(4)))
    assert len(runs) == 1 and all("Ran." in result.text for result in results)
    browser.post("/test", fresh_form(browser))
    assert len(runs) == 2


def test_form_stays_used_after_its_result_is_forgotten(browser, runs, monkeypatch):
    monkeypatch.setattr("gateway.office.jobs.JOBS_KEPT_MAX", 0)
    form = fresh_form(browser)
    browser.post("/test", form)
    browser.post("/test", fresh_form(browser))
    assert (browser.post("/test", form).status, len(runs)) == (410, 2)


def test_long_job_shows_progress_then_streams_its_file(browser, monkeypatch, tmp_path):
    (tmp_path / "large").write_bytes(content := bytes(range(256)) * 9000)
    release = threading.Event()

    @show_step("Preparing")
    def slow(form):
        for done in track(range(4), "Reading"):
            list(track(range(9), "Nested"))
            assert not done or release.wait(DEADLINE_S)
        return Download('a "b".zip', "application/zip", tmp_path / "large")

    monkeypatch.setitem(ROUTES.actions, "/test", Action("Archiving", slow))
    response = browser.http.post("/test", data=fresh_form(browser), headers={"origin": browser.origin})
    release.set()
    assert "Archiving" in response.text and "Reading: 25%" in response.text
    ready = browser.get(f"{response.url}&waited")
    download = browser.get(next(link for link in ready.links if link.startswith("/job")))
    assert download.body == content and download.headers["content-disposition"].endswith("a%20%22b%22.zip")


def test_oversized_upload_is_refused(browser, runs):
    assert browser.post("/test", fresh_form(browser), {"list": ("big", bytes(BODY_BYTES_MAX))}).status == 413
    assert runs == []


@pytest.mark.parametrize("size", [{"content-length": BODY_BYTES_MAX}, {"transfer-encoding": "chunked"}])
@pytest.mark.parametrize(("path", "is_foreign"), [("/test", False), ("/sign-in", False), ("/test", True)])
def test_strangers_upload_is_refused_before_its_body_is_sent(browser, path, is_foreign, size):
    cookie = "; ".join(map("=".join, browser.http.cookies.items()))
    sender = {"origin": "http://example.org", "cookie": cookie} if is_foreign else {"origin": browser.origin}
    with closing(HTTPConnection(browser.origin.removeprefix("http://"), timeout=DEADLINE_S)) as connection:
        connection.request("POST", path, headers=sender | size)
        with connection.getresponse() as response:
            assert response.status == 403 and Effect.NOTHING_CHANGED in response.read().decode()


def test_second_office_is_refused(browser):
    with pytest.raises(StoreInUse, match="already running"), share_directory(browser.office.venue / MANAGER_DIRECTORY):
        pass


def test_sync_steps_aside_for_a_command_and_says_so(browser, monkeypatch):
    monkeypatch.setattr("gateway.office.sync.CONNECT_S", 0)
    browser.wait_for("/sync", "No device is connected")
    with lock_directory(browser.office.venue / MANAGER_DIRECTORY):
        assert "Not synced since" in browser.wait_for("/", "Sync is paused").text
        monkeypatch.setattr("gateway.office.sync.CONNECT_S", DEADLINE_S)
    browser.wait_for("/sync", "Connecting")
