"""The help desk's pages and the sheet for bar staff, in German and French."""

import base64
import re
from contextlib import closing

import pytest

from gateway.office.language import STAFF_SHEETS, language_context, translate
from mesh.messages import _
from mesh.translations import shipped_catalogue
from tests.support.browser.chromium import Chromium
from tests.support.office import OfficeBrowser, running_office
from tests.support.paths import TREE
from tests.support.team_event import TICKET, UNUSED_TICKET, TeamEvent

TRANSLATED = pytest.mark.parametrize("language", ["de", "fr"])
NAMES = re.compile(
    r"\bEUR|English Deutsch Français|tapmesh|Hana|Riverside|Forest|Entrance|Beer|Fish & chips|\b[0-9a-f]{4,}\b"
)


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    with TeamEvent(tmp_path_factory.mktemp("team")) as event:
        yield event


@pytest.fixture(scope="module")
def laptop(event):
    with running_office(event.office, shared=True) as browser:
        yield browser


@pytest.fixture
def desk(laptop):
    with laptop.paired("Hana", "help_desk") as browser:
        yield browser
    laptop.unpair("Hana")


def words(text):
    return set(re.findall(r"[^\W\d_]{2,}", text.lower()))


def language_of(page):
    return re.search(r'<html lang="(\w+)"', page.html)[1]


def assert_translated(pages, language):
    """Every word must be a name, or come from a translation. Placeholders and quoted commands are English."""
    known = words(re.sub(r"\{\w+\}|\B'[^']+'\B", " ", " ".join(shipped_catalogue(language).values())))
    assert {language_of(page) for page in pages} == {language}
    text = " ".join(page.text for page in pages)
    assert words(NAMES.sub("", text)) - known == set()
    assert not re.search(r"\d\.\d\d", text)
    note = translate(language, _("Machine translation. No native speaker has reviewed it."))
    assert all(note in page.text for page in pages)


@TRANSLATED
@pytest.mark.full
def test_no_english_is_left_in_the_help_desks_task(event, laptop, desk, language):
    desk.http.headers["accept-language"] = f"nl, {language}-CH;q=0.8, en;q=0.5"
    numbers = (event.number, event.cloned_number, event.lost_number, event.replacement_number, "00000000", "1")
    addresses = [f"/wristbands?number={text}" for text in (*numbers, TICKET, UNUSED_TICKET, event.unused_code)]
    addresses += [f"/wristbands?{query}" for query in ("amount=30,00", "amount=1", "amount=x", "at=99")]
    addresses += ["/", "/?pair", "/sync", "/settings", "/job?id=0", "/cases", "/cases/show?case=00000000"]
    addresses += [link for link in desk.get("/cases").links if link.startswith("/cases/show")]
    pages = [desk.get(address) for address in addresses]
    assert "EUR 30,00" in desk.get(f"/wristbands?number={TICKET}").text

    attempts = (event.number, event.number, event.lost_number)
    pages += [desk.submit(desk.get(addresses[1]), "/wristbands/block", number=number) for number in attempts]
    pages += [desk.post("/wristbands/block", {}), desk.get(addresses[0])]
    laptop.submit(laptop.wait_for(addresses[0], "Unblock"), "/wristbands/unblock")
    assert_translated(pages, language)
    assert f"Help desk Wristband {event.number} is blocked" in laptop.get("/changes").text


@TRANSLATED
def test_pairing_and_the_sheet_are_translated(laptop, language):
    with closing(OfficeBrowser(laptop.invite("Hana", "help_desk"), laptop.office)) as phone:
        pages = [phone.get(f"/?lang={language}")]
        laptop.office.team.cancel()
        pages += [phone.post("/sign-in", {"token": "0"}), phone.get(f"/help/{STAFF_SHEETS[language]}")]
    assert_translated(pages, language)


def test_chosen_language_keeps_the_search_and_outlasts_an_english_page(event, desk):
    desk.http.headers["accept-language"] = "de"
    (link,) = (link for link in desk.get(f"/wristbands?number={event.number}").links if link.endswith("lang=fr"))
    assert f"Bracelet {event.number}" in desk.get(link).text
    for address in ("/sales", "/overview", "/sync?lang=en"):
        page = desk.get(address)
        assert language_of(page) == "en"
        assert "Overview Wristbands" in page.text
    assert language_of(desk.get("/cases")) == "fr"
    assert language_of(desk.get("/cases?lang=../nl")) == "de"


def test_roles_with_untranslated_forms_get_english(laptop):
    with laptop.paired("Mia", "manager") as manager:
        for browser in (laptop, manager):
            page = browser.get("/wristbands?lang=de")
            assert language_of(page) == "en"
            assert "Deutsch" not in page.text


def test_values_in_a_translation_stay_text():
    assert language_context("de")["_"]("Case {id}", id="<b>{x}") == "Fall &lt;b&gt;{x}"


@pytest.mark.full
def test_each_sheet_prints_on_one_page(tmp_path, require_program):
    with Chromium(require_program("chromium"), tmp_path) as browser:
        for name in STAFF_SHEETS.values():
            page = browser.open((TREE / "docs" / name).as_uri())
            page.until("document.readyState === 'complete' && document.title")
            for width, height in ((8.27, 11.69), (8.5, 11)):  # A4 and Letter, in inches.
                pdf = base64.b64decode(page.call("Page.printToPDF", paperWidth=width, paperHeight=height)["data"])
                assert len(re.findall(rb"/Type /Page\b", pdf)) == 1, name
