"""The office links to the manual where its site is installed, and serves nothing else from there."""

import re
import shutil

import pytest
import trio

from gateway.office import manual
from gateway.office.pages import ROUTES
from mesh.office.settings import new_event_fields
from mesh.office.venue import create_venue
from tests.support.office import running_office
from tests.support.paths import TREE


@pytest.fixture
def site(tmp_path, monkeypatch):
    site = tmp_path / "manual"
    (site / "docs/guide").mkdir(parents=True)
    for name in ("index", *(f"docs/guide/{chapter.stem}" for chapter in TREE.glob("docs/guide/*.md"))):
        (site / f"{name}.html").write_text(f"<p>About {name}")
    monkeypatch.setattr(manual, "DIRECTORIES", [tmp_path / "absent", site])
    return site


@pytest.fixture
def venue(tmp_path):
    trio.run(create_venue, tmp_path / "event", "manager", new_event_fields("Riverside", "EUR", ["north"], "50", None))
    return tmp_path / "event"


def test_pages_link_to_their_help(site, venue):
    with running_office(venue) as office:
        for path, (chapter, section) in {
            "/": ("run-the-night", "see-how-much-you-have-sold"),
            "/sales/cashiers": ("accounts", "read-the-sales-reports"),
            "/lists?search=a/b": ("prices-and-staff", "set-prices"),
        }.items():
            link = office.get(path).help
            assert (office.get(link).text, link.partition("#")[2]) == (f"About docs/guide/{chapter}", section)
        office.http.cookies.clear()
        assert office.get(office.get("/lists").help).text == "About docs/guide/set-up"


def test_topics_name_existing_routes():
    assert manual.TOPICS.keys() <= ROUTES.pages.keys()


def test_there_is_no_link_without_a_site(site, venue):
    (site / "index.html").unlink()
    with running_office(venue) as office:
        assert office.get("/lists").help is None
        assert office.get("/help/docs/guide/prices-and-staff.html").status == 404


def test_every_kind_of_picture_is_served_as_an_image(site):
    names = {f"picture{picture.suffix}" for picture in (TREE / "docs/pictures").iterdir()}
    for name in names:
        (site / name).touch()
    served = manual.Manual([site])
    assert "picture.svg" in names
    assert [name for name in names if not served.response(manual.PREFIX + name).content_type.startswith("image/")] == []


def test_only_the_files_of_the_site_are_served(site):
    (site.parent / "secret.html").write_text("secret")
    served = manual.Manual([site])
    assert served.response("/help/index.html").file == site / "index.html"
    (site / "index.html").unlink()
    for path in ("../secret.html", str(site.parent / "secret.html"), "docs", "", "index.html"):
        assert served.response(manual.PREFIX + path) is None


def test_markdown_that_pip_installs_is_the_help_where_there_is_no_site(tmp_path, monkeypatch, venue):
    shutil.copytree(TREE / "docs", tmp_path / "share/docs")
    (tmp_path / "share/install").touch()
    monkeypatch.setattr(manual, "DIRECTORIES", [tmp_path / "absent", tmp_path / "share"])
    served = manual.Manual(manual.DIRECTORIES)
    pages = {}
    for route in manual.TOPICS:
        path, section = served.link(route).split("#")
        pages[path] = pages.get(path) or served.response(path).body.decode()
        assert f' id="{section}">' in pages[path]
    with running_office(venue) as office:
        page = office.http.get(office.get("/rehearsal").help)
        assert "<title>Set up the event" in page.text and "<table>" in page.text
        for target in ("hardware.md", "../pictures/office.png", "/help/docs/README.md"):
            assert f'="{target}' in page.text and office.http.get(page.url.join(target)).status_code == 200
        assert office.get("/help/install").status == 404
        assert "<a>" in office.http.get("/help/docs/README.md").text
        for path in ("/help/docs/README.md", "/help/docs/administration/upgrade.md"):
            page = office.http.get(path)
            targets = {page.url.join(link) for link in re.findall(r'href="([^":]+)"', page.text)}
            assert targets and all(served.response(target.path) for target in targets)
