"""Lock the office: the organiser's session ends, and the printed address starts another."""

from contextlib import closing

import pytest

from gateway.office.pages import ROUTES
from tests.support.guest_page import create_office
from tests.support.office import OfficeBrowser, running_office
from tests.support.wording import Effect


@pytest.fixture(scope="module")
def laptop(tmp_path_factory):
    create_office(venue := tmp_path_factory.mktemp("lock") / "event")
    with running_office(venue, shared=True) as browser:
        yield browser


@pytest.fixture
def organiser(laptop):
    laptop.post("/sign-in", {"token": laptop.token})
    return laptop


def lock(browser):
    return browser.submit(browser.get("/sync"), "/lock")


def test_lock_closes_every_page_and_says_that_it_only_prevents_accidents(organiser):
    locked = lock(organiser)
    assert "The office is locked" in locked.text and "only prevents accidents" in locked.text
    assert not organiser.http.cookies
    for path in (*ROUTES.pages, "/job"):
        page = organiser.get(path)
        assert (page.status, "Riverside" in page.html) == (403, False), path


def test_copy_of_the_cookie_and_an_open_form_stop_working(organiser):
    lists, changes = organiser.get("/lists"), organiser.get("/changes")
    with closing(OfficeBrowser(f"{organiser.origin}/#{organiser.token}")) as other_tab:
        assert other_tab.get("/lists").status == 200
        lock(organiser)
        refused = other_tab.submit(lists, "/publish")
    assert refused.status == 403 and "locked" in refused.text and Effect.NOTHING_CHANGED in refused.text
    organiser.post("/sign-in", {"token": organiser.token})
    assert organiser.get("/changes").html.count("<tr") == changes.html.count("<tr")


def test_only_the_printed_address_signs_in_again(organiser):
    lock(organiser)
    assert organiser.post("/sign-in", {"token": "wrong"}).status == 403
    assert organiser.post("/sign-in", {"token": f"{organiser.origin}/#{organiser.token}"}).status == 200
    assert organiser.get("/settings").status == 200


def test_lock_needs_its_own_form(organiser):
    assert organiser.post("/lock", {"_token": ""}).status == 403
    assert organiser.get("/lock").status == 404
    assert organiser.get("/settings").status == 200


def test_paired_browser_cannot_lock_and_is_not_locked_out(organiser):
    with organiser.paired("Mia", "manager") as manager:
        page = manager.get("/lists")
        assert "/lock" not in dict(page.forms)
        assert manager.post("/lock", {"_token": page.fields("/lists/prices")["_token"]}).status == 403
        assert organiser.get("/settings").status == 200
        lock(organiser)
        assert manager.get("/lists").status == 200
