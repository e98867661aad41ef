"""The site of `make docs`, read in Chromium from a disk and through the office."""

import re
from urllib.parse import unquote, urlsplit

import pytest
import trio

from gateway.office import manual
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue
from tests.support.browser.chromium import Chromium
from tests.support.office import running_office
from tests.support.releases import PREVIOUS_RELEASE, unpack
from tools.manual.site import build_site
from tools.wheels import BuildFailed

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def site():
    return build_site()


@pytest.fixture
def browser(require_program, tmp_path):
    with Chromium(require_program("chromium"), tmp_path / "profile") as chromium:
        yield chromium


def search(page, words):
    """Use the search box, and return the addresses of the results."""
    page.until("document.readyState === 'complete' && document.querySelector('input[name=q]')")
    page.run(f"((box) => {{ box.value = {words!r}; box.form.submit(); }})(document.querySelector('input[name=q]'))")
    page.until("document.querySelector('.search-summary')?.textContent.includes('finished')")
    return page.run("[...document.querySelectorAll('ul.search a')].map((link) => link.pathname + link.hash)")


def test_every_link_and_file_is_in_the_site(site):
    pages = {page: page.read_text("utf-8") for page in site.rglob("*.html")}
    ids = {page: {"", *re.findall(r' id="([^"]+)"', html)} for page, html in pages.items()}
    broken = set()
    for page, html in pages.items():
        assert not re.search(r'<(script|link|img) [^>]*(src|href)="(https?:)?//', html), f"{page} needs the internet"
        for link in map(urlsplit, set(re.findall(r' (?:href|src)="([^":]+)"', html))):
            target = (page.parent / unquote(link.path)).resolve() if link.path else page
            if not target.is_file() or link.fragment not in ids.get(target, {""}):
                broken.add((page.name, link.geturl()))
    assert len(pages) > 100 and broken == set()


def test_every_page_of_the_previous_release_still_has_an_address(site, tmp_path):
    released = unpack(PREVIOUS_RELEASE, tmp_path / "release")
    pages = [page.relative_to(released) for page in (released / "docs").rglob("*.md")]
    assert pages and [page for page in pages if not (site / page).with_suffix(".html").is_file()] == []


def test_search_works_from_a_disk_and_leaves_out_the_internals(site, browser):
    found = search(browser.open((site / "index.html").as_uri()), "lost wristband")
    assert found[0].endswith("/guide/help-desk.html#replace-a-lost-wristband")
    assert [path for path in found if "/adr/" in path or "/spec/" in path] == []


@pytest.mark.parametrize(
    ("words", "section"),
    [
        ("refund", "run-the-night.html#refund-a-sale"),
        ("commission", "accounts.html#work-out-what-a-trader-is-due"),  # Only its text has the word.
        ("zzz dead reader", "lost-devices.html#replace-a-dead-register"),  # No page has the first word.
        ("age check", "plan.html#does-tapmesh-suit-your-event"),
        ("battery", "plan.html#size-a-battery"),
        ("stolen register", "lost-devices.html#revoke-a-stolen-device"),
    ],
)
def test_search_leads_to_the_section_of_the_guide(site, browser, words, section):
    assert search(browser.open((site / "index.html").as_uri()), words)[0].endswith(f"/guide/{section}")


def test_office_shows_its_help_with_pictures_and_search(site, browser, tmp_path, monkeypatch):
    monkeypatch.setattr(manual, "DIRECTORIES", [site])
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    with running_office(tmp_path / "event") as office:
        page = browser.open(office.origin + office.get("/closing").help)
        page.until("document.querySelector('h1')?.textContent.startsWith('Close the night')")
        page.until("document.querySelector('article img').naturalWidth")
        assert page.run("document.body.dataset.theme") == "auto"  # The office allows no inline script.
        assert search(page, "dead reader")[0] == "/help/docs/guide/lost-devices.html#replace-a-dead-register"
        bookmarked = browser.open(f"{office.origin}/help/docs/operating/vouchers.html")
        bookmarked.until("document.querySelector(':target > h3')?.textContent.startsWith('Print vouchers')")


@pytest.mark.parametrize("link", ["absent.md", "page.md#absent", "absent.html"])
def test_broken_link_fails_the_build(tmp_path, link, capfd):
    (tmp_path / "docs").mkdir()
    (tmp_path / "docs/README.md").write_text("# Manual\n\n## For contributors\n\n- [Page](page.md)\n")
    (tmp_path / "docs/page.md").write_text(f"# Page\n\nSee [this]({link}).\n")
    with pytest.raises(BuildFailed):
        build_site(tmp_path)
    assert "absent" in capfd.readouterr().err
