"""`tapmesh payouts codes`, and what else the office sends to the guest page."""

import sqlite3
from contextlib import closing

import pytest
import trio

from mesh.office.state import load_office
from mesh.payments.formats.wristband_id import KEYED_SERIAL, card_id
from tests.support.factory import Wristband
from tests.support.guest_page import IBAN, OTHER_IBAN, Guest, serving
from tests.support.supplier import supplier_list
from tests.support.wording import ClaimStatus

CODES = {bytes.fromhex("04A1B2C3D4E580"): "K7M2-XW4Q-9B", bytes.fromhex("04112233445581"): "3TPA-8ZC5-HD"}
FIRST, SECOND = CODES.values()


def config(desk):
    return trio.run(load_office, desk.venue).config


@pytest.fixture
def numbers(desk):
    """The first chip is unkeyed and has 11.00. The second is keyed and has 22.00."""
    key, cards = config(desk).card_id_key, []
    for number, (uid, serial) in enumerate(zip(CODES, (b"", KEYED_SERIAL), strict=True), 1):
        band = Wristband(desk.event.venue, 10 + number)
        band.card = card_id(key, uid, serial)
        band.issue(desk.event.till, number * 11_00)
        cards.append(band.card.hex()[:8])
    desk.event.upload()
    desk.event.open_page()
    return cards


def import_codes(desk, codes, *options):
    (path := desk.venue.with_name("supplier.csv")).write_bytes(supplier_list(codes))
    return desk.run("codes", "import", path, *options)


def test_codes_reach_a_page_that_is_set_up_later_and_can_be_removed(desk, numbers):
    assert "2 new codes" in import_codes(desk, CODES, "--dry-run") and not config(desk).printed_codes
    assert "The codes open nothing yet" in import_codes(desk, CODES) and config(desk).printed_codes
    with serving(desk.event.server) as page:
        assert "Sent it 2 printed codes" in desk.run("fetch", "--page", page)
        assert "Sent it" not in desk.run("fetch", "--page", page)
    guest = Guest(desk.event)
    assert "11.00" in guest.post({"code": FIRST}).text and "22.00" in guest.post({"code": SECOND.lower()}).text
    files = (path for top in (desk.venue, desk.event.directory / "page") for path in top.rglob("*") if path.is_file())
    assert not any(secret in path.read_bytes() for path in files for secret in (b"XW4Q", *CODES))
    with serving(desk.event.server) as page:
        desk.run("codes", "remove", "--page", page)
    assert guest.post({"code": FIRST}).status == 403 and not config(desk).printed_codes


def test_sample_reveals_a_wrong_list_and_a_corrected_one_replaces_it(desk, numbers):
    with serving(desk.event.server) as page:
        import_codes(desk, dict(zip(CODES, (SECOND, FIRST), strict=True)), "--page", page)
        assert "the list is wrong" in desk.run("codes", "check", FIRST, numbers[0], code=2)
        assert "in no imported list" in desk.run("codes", "check", "AAAA-BBBB-CC", numbers[0], code=2)
        assert "contradicts them: 2" in import_codes(desk, CODES, "--page", page)
    for code, number in zip(CODES.values(), numbers, strict=True):
        assert "is right for this sample" in desk.run("codes", "check", code, number.upper())
    assert "11.00" in Guest(desk.event).post({"code": FIRST}).text


def test_older_copy_of_the_office_leaves_the_pages_codes_and_an_empty_page_gets_them_again(desk, numbers):
    (first, second), store = ({uid: code} for uid, code in CODES.items()), desk.venue / "claims.db"
    with serving(desk.event.server) as page:
        import_codes(desk, first)
        backup = store.read_bytes()
        assert "in all: 2" in import_codes(desk, second, "--page", page)
        store.write_bytes(backup)
        assert "were left alone" in desk.run("fetch", "--page", page)
    assert Guest(desk.event).post({"code": SECOND}).status == 200
    with closing(sqlite3.connect(desk.event.directory / "page/claims.db")) as db:
        db.executescript("DELETE FROM list; DELETE FROM list_row")
    with serving(desk.event.server) as page:
        assert "Sent it 1 printed code" in desk.run("fetch", "--page", page)


def test_page_shows_a_competing_claim_that_only_the_office_knows(ended):
    guest = Guest(ended.event.open_page())
    assert "will be transferred" in guest.claim(IBAN).text
    ended.import_rows(f"A Finder,{OTHER_IBAN}")
    with serving(ended.event.server) as page:
        ended.run("fetch", "--page", page)
    assert "EUR 37.00 is held back There are claims for different accounts" in guest.sign_in().text
    assert "will be transferred" not in guest.page.text
    with serving(ended.event.server) as page:
        ended.run("choose", ended.claims()["3000"]["claim"], "--page", page)
    assert "will be transferred" in guest.sign_in().text and "held back" not in guest.page.text


def test_rejection_while_the_page_is_down_reaches_it_with_the_next_fetch(ended):
    guest = Guest(ended.event.open_page())
    guest.claim(IBAN)
    with serving(ended.event.server) as page:
        ended.run("fetch", "--page", page)
    ended.run("reject", ended.claims()["3000"]["claim"], "--no-page")
    with serving(ended.event.server) as page:
        ended.run("fetch", "--page", page)
    assert ClaimStatus.RECEIVED not in guest.sign_in().text
