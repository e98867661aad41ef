"""A wristband's page and `cases history` say what a payout run does with it, why, and what happens next."""

import html
import json
import re

import pytest

from gateway.office.text.cases import history_lines
from gateway.office.text.cases_json import history_document
from gateway.office.text.guest_statement import term_notes
from mesh.core.kinds import Role
from mesh.office.payouts.claim_store import CLAIMS_FILE
from mesh.translations import shipped_catalogue
from tests.support.devices.replicas import store_logs
from tests.support.guest_page import Guest
from tests.support.night.closing import tapmesh
from tests.support.office import running_office
from tests.support.uneven_event import UnevenEvent

pytestmark = pytest.mark.full

NOTHING_NOW = "A payout run would pay nothing now."
EXPECTED = {
    "excess return": (
        "The next payout run pays EUR 50.00. EUR 12.00 is held back",
        "exceeded its cap on returns. It is paid only if the organiser approves it.",
        "Posted balance 62.00 Deposits returned above a register's cap -12.00 The next run pays 50.00",
    ),
    "crew": ("The next payout run pays EUR 50.00.", "Posted balance 71.00 Unspent crew allowance, which is not paid"),
    "missing taps": (
        f"{NOTHING_NOW} EUR 38.50 is held back",
        "taps have not arrived.",
        "This ends when that register syncs",
        "Posted balance 45.50 Taps that have not synced -7.00 On hold -38.50 The next run pays 0.00",
    ),
    "cloned": (
        f"{NOTHING_NOW} EUR 41.50 is held back",
        "open case.",
        "A manager must resolve the case",
        "yet to decide whether to reimburse",
    ),
    "lost": (f"{NOTHING_NOW} EUR 50.00 is held back", "reported lost", "must confirm the owner", "not paid yet"),
    "paid": (
        "The next payout run pays EUR 3.00. EUR 50.00 has been released to the bank.",
        "Correction by the organiser +3.00 Bank payouts and donations so far -50.00",
    ),
    "returned": (f"{NOTHING_NOW} EUR 50.00 is held back", "dropped the transfer. The guest must check their bank"),
    "expired": (f"{NOTHING_NOW} EUR 50.00 has expired", "Unclaimed balance expired -50.00"),
    "corrected": ("The next payout run pays EUR 42.00.", "Correction by the organiser -8.00"),
    "unclaimed": ("With a valid claim, a payout run would pay EUR 50.00.", "Claim: none at the office"),
    "lost and unclaimed": (f"{NOTHING_NOW} EUR 50.00 is held back", "no claim yet", "must confirm the owner"),
    "replaced": (f"{NOTHING_NOW} The balance is paid through the replacement.", "Overdraft, counted as zero +4.50"),
    "replacement": (
        "The next payout run pays EUR 45.50. EUR 4.50 is held back",
        "already spent with a previous wristband.",
        "A manager must resolve the case",
    ),
    "duplicate credit": (f"{NOTHING_NOW} EUR 80.00 is held back", "was loaded twice.", "Take it back"),
    "reserved": (f"{NOTHING_NOW} EUR 50.00 is held back", "reserved for an unfinished order"),
}
"""The start of each statement, and what else it must say to the help desk."""


@pytest.fixture(scope="module")
def event(tmp_path_factory):
    with UnevenEvent(tmp_path_factory.mktemp("uneven")) as event:
        yield event


@pytest.fixture(scope="module")
def laptop(event):
    with running_office(event.office, shared=True) as browser:
        yield browser


@pytest.fixture(scope="module")
def desk(laptop):
    with laptop.paired("Hana", "help_desk") as browser:
        yield browser


def statement_on(browser, band, language="en"):
    page = browser.get(f"/wristbands?number={band.card.hex()}&lang={language}")
    section = re.search(r'<section id="statement".*?</header>(.*?)</section>', page.html, re.DOTALL)[1]
    return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", section)).split())


def history_of(band, directory):
    return json.loads(tapmesh("cases", "history", band.card.hex(), directory, "--json"))


@pytest.mark.parametrize("name", EXPECTED)
def test_page_gives_the_amount_the_reason_and_what_happens_next(event, desk, name):
    verdict, *details = EXPECTED[name]
    text = statement_on(desk, event.bands[name])
    assert text.startswith(verdict)
    assert [detail for detail in details if detail not in text] == []


@pytest.mark.parametrize("name", ["reserved", "duplicate credit", "replacement"])
def test_page_warns_of_a_second_credit_only_if_the_closing_gives_one(event, desk, name):
    page = desk.get(f"/wristbands?number={event.bands[name].card.hex()}").text
    assert "As things stand" in page and "Give no credit" not in page


def test_organiser_gets_the_remedy_with_its_button(event, laptop):
    assert "if its returns are genuine, change the limits. Change the limits" in statement_on(
        laptop, event.bands["excess return"]
    )


def test_organiser_is_not_asked_to_choose_a_claim_that_does_not_exist(event, laptop):
    claimed, unclaimed = (statement_on(laptop, event.bands[name]) for name in ("lost", "lost and unclaimed"))
    assert "reject it" in claimed and "reject it" not in unclaimed


@pytest.mark.parametrize("language", ["de", "fr"])
def test_no_english_is_left_for_the_help_desk(event, desk, language):
    translations = re.sub(r"\{\w+\}", " ", " ".join(shipped_catalogue(language).values()))
    text = " ".join(statement_on(desk, band, language) for band in event.bands.values())
    text = re.sub(r"\b[0-9a-f]{4}-[0-9a-f-]{4,}", "", text)  # The numbers of wristbands and tickets.
    known, shown = (set(re.findall(r"[^\W\d_]{2,}", words.lower())) for words in (translations, text))
    assert shown - known <= {"eur", "beach", "entrance", "forest"}  # The last three are names of registers.
    assert "EUR 45,50" in text and not re.search(r"\d\.\d\d", text)


def test_terms_add_up_to_what_the_run_pays_and_holds_back(event):
    plan = event.desk.json("run")
    paid = {payment["wristband_id"]: payment["amount_minor"] for payment in plan["payments"]}
    assert sorted(paid.values()) == [300, 4200, 4550, 5000, 5000]
    for name, band in event.bands.items():
        history = history_of(band, event.office / "manager")
        payout = history["payout"]
        assert sum(history["posted_terms"].values()) == history["posted_minor"] == payout["terms"].get("posted", 0)
        assert sum(payout["terms"].values()) == payout["amount_minor"] == paid.get(band.card.hex(), 0) != band.balance
        if "unclaimed" not in name:
            held = [hold for hold in plan["held_back"] if hold["wristband_id"] == band.card.hex()]
            holds = [*filter(None, [payout["hold"]]), *payout["further_holds"]]
            assert holds == [{"amount_minor": hold["amount_minor"], "reasons": hold["reasons"]} for hold in held]


def test_history_and_find_print_the_statement(event):
    number, directory = event.bands["excess return"].card.hex(), event.office / "manager"
    for words in (("history", number), ("find", number)):
        text = " ".join(tapmesh("cases", *words, "--dir", directory).split())
        assert "Balance: EUR 62.00. The next payout run pays EUR 50.00. EUR 12.00 is held back" in text
        assert "run 'tapmesh venue limits'" in text and "register's cap EUR -12.00 The next run pays EUR 50.00" in text


def test_device_knows_holds_but_no_claims(event, tmp_path):
    store_logs(event.venue.device("Spare", Role.COURIER).write_directory(tmp_path / "spare"), *event.logs)
    payout = history_of(event.bands["cloned"], tmp_path / "spare")["payout"]
    assert (payout["knows_claims"], payout["hold"]["reasons"]) == (False, ["blocked"])
    text = tapmesh("cases", "history", event.bands["corrected"].card.hex(), tmp_path / "spare")
    assert "With a valid claim, a payout run would pay" in text and "Claims are not known here" in text
    assert not list(tmp_path.rglob(CLAIMS_FILE))


def test_ledger_has_the_same_terms_and_promises_no_amount(event):
    for band in event.bands.values():
        at_ledger = history_document(event.ledger.reports.cases(), band.card)
        assert at_ledger["terms"] == history_of(band, event.office / "manager")["terms"]
    lines = history_lines(history_document(event.ledger.reports.cases(), event.bands["excess return"].card))
    assert "would pay at most EUR 62.00. The ledger knows no claims and few holds" in " ".join(lines)


def test_case_names_its_deductions():
    terms = {"posted": 7100, "missing_taps": -500, "crew_allowance": -2100}
    assert list(term_notes(terms, str)) == ["Unspent crew allowance, which is not paid out: 2100."]


def test_guest_page_adds_up_without_naming_a_check(event):
    event.open_page()
    crew, replaced = (Guest(event).sign_in(event.bands[name]).text for name in ("crew", "replaced"))
    assert "50.00 EUR" in crew and "Unspent crew allowance, which is not paid out −21.00" in crew
    assert "0.00 EUR" in replaced and "Other adjustments +4.50" in replaced
    text = " ".join(Guest(event).sign_in(band).text for band in event.bands.values())
    assert not re.search("(?i)overdraft|cap\\b|finder|stolen|revoked|rejected|invalid|twice", text)
