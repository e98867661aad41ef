"""Signing in, the limit on attempts, and what the public server must not reveal."""

import re
from copy import replace

import pytest
from click.testing import CliRunner

from gateway.guest_page import site
from gateway.guest_page.attempts import FAILURES_IN_A_BURST, SECONDS_PER_FAILURE
from gateway.guest_page.claim_store import ClaimStore
from gateway.guest_page.settings import read_page_settings
from mesh.cli import main
from mesh.errors import LocalError
from mesh.office.payouts.guest_page import office_token
from mesh.payments.formats.access_code import access_link, printed_code_digest
from tests.support.factory import Wristband
from tests.support.guest_page import IBAN, Guest, create_office
from tests.support.wording import Effect

WRONG = {"code": "00000-00000"}


def test_typed_and_scanned_credentials(event, guest):
    number, code = event.credentials().values()
    typed = {"number": f" {number.upper().replace('-', ' ').replace('0', 'O')}", "code": code.lower().replace("1", "l")}
    link = access_link("https://example.org/", event.settings.access_key, event.band.card)
    assert [guest.post(form).status for form in (typed, {"number": link})] == [200, 200]


def test_wrong_code_and_unknown_wristband_get_one_answer(event, guest):
    unknown = Wristband(event.venue, 9)
    forms = [
        event.credentials() | WRONG,
        event.credentials(unknown),
        {"number": unknown.card.hex() + WRONG["code"]},
        {"ticket": event.band.card.hex() + "0" * 32},
        {"number": "' OR 1=1 --\0", "code": "é" * 10},
        {f"field{number}": "" for number in range(100)},
    ]

    def answer_without_what_was_typed(form):
        response = guest.post(form).response
        assert guest.page.forms["sign-in"] == {name: form.get(name, "") for name in ("number", "code")}
        return replace(response, body=re.sub(b' value="[^"]*"', b"", response.body))

    first, *others = map(answer_without_what_was_typed, forms)
    assert first.status == 403 and others == [first] * len(others)


def test_failures_are_limited_per_client_and_never_per_wristband(event, guest):
    signed_in = Guest(event)
    signed_in.sign_in()
    statuses = [guest.post(event.credentials() | WRONG).status for _ in range(FAILURES_IN_A_BURST + 1)]
    assert statuses == [403] * FAILURES_IN_A_BURST + [429]
    assert guest.sign_in().status == 429, "otherwise guessing could go on"
    assert Guest(event, x_forwarded_for="192.0.2.9").sign_in().status == 429
    assert Guest(event, "127.0.0.1", x_forwarded_for="192.0.2.1").sign_in().status == 429
    assert Guest(event, "192.0.2.2").sign_in().status == 200
    assert signed_in.submit("donate").status == 200, "a guest at the same address can finish"
    event.seconds += SECONDS_PER_FAILURE
    assert [guest.sign_in().status for _ in range(3)] == [200] * 3, "successes cost nothing"


def test_every_page_is_private_and_confined(event):
    guest = Guest(event, x_forwarded_proto="https")
    for page in (guest.request("GET"), guest.request("GET", "/missing"), guest.post({}), guest.claim()):
        headers = page.response.headers
        assert (headers["cache-control"], headers["referrer-policy"]) == ("no-store", "no-referrer")
        assert "default-src 'none'" in headers["content-security-policy"]
    assert headers["set-cookie"].endswith("; HttpOnly; SameSite=Strict; Secure")


def test_unexpected_error_is_reported_without_the_request(event, guest, monkeypatch):
    def fail(*details):
        raise ValueError(details)

    monkeypatch.setattr(site, "make_payee", fail)
    guest.sign_in()
    assert guest.submit("claim", name="Ada", account=IBAN).status == 503
    (report,) = event.reports
    assert "ValueError" in report and IBAN not in report


def test_office_routes_need_the_token_and_valid_input(event, guest):
    for stranger in (guest, Guest(event, authorization=f"Bearer {event.settings.office_token_hash.hex()}")):
        assert stranger.request("GET", "/office/claims").status == 401
        assert stranger.request("POST", "/office/erase", b'{"ids": []}').status == 401
    office = Guest(event, authorization=f"Bearer {office_token(event.authority)}")
    assert office.request("GET", "/office/claims", after="9" * 30).status == 400
    assert office.request("POST", "/office/erase", b'{"ids": [1]}').status == 400
    assert office.request("GET", "/office/erase").status == 405
    bad_row = b'{"name": "codes", "version": "", "rows": ["0:1"], "is_last": true}'
    assert (guest.request("POST", "/office/list").status, office.request("POST", "/office/list", bad_row).status) == (
        401,
        400,
    )


def test_settings_file_is_private_and_has_no_secret_of_the_office(event):
    path = event.directory / "settings.json"
    result = CliRunner().invoke(main, ["guest-page", "settings", "--venue", str(event.office), "--out", str(path)])
    assert result.exit_code == 0, result.output
    assert path.stat().st_mode & 0o077 == 0
    assert read_page_settings(path).access_key == event.settings.access_key
    assert office_token(event.authority) not in path.read_text("utf-8")


@pytest.mark.parametrize(
    ("option", "message"),
    [("--time-zone=Berlin", "unknown time zone"), ("--legal-url=javascript:alert(1)", "must begin with https")],
)
def test_bad_settings_are_refused(office, tmp_path, option, message):
    result = CliRunner().invoke(
        main, ["guest-page", "settings", f"--venue={office[0]}", f"--out={tmp_path / 's'}", option]
    )
    assert result.exit_code and message in result.output and not (tmp_path / "s").exists()


@pytest.mark.parametrize("text", ["", "[]", '{"version": 1}', "\0"])
def test_damaged_settings_file(tmp_path, text):
    (path := tmp_path / "settings.json").touch(0o600)
    path.write_text(text, "utf-8")
    with pytest.raises(LocalError, match="is not a settings file"):
        read_page_settings(path)


def test_claims_of_another_event_are_left_alone(tmp_path):
    ClaimStore(tmp_path, b"one").close()
    with pytest.raises(LocalError, match="another event"):
        ClaimStore(tmp_path, b"other")


def test_address_is_normalised_and_can_be_removed(tmp_path):
    def edit(address):
        return (
            CliRunner().invoke(main, ["venue", "edit", f"--venue={tmp_path / 'event'}", "--guest-page", address]).output
        )

    create_office(tmp_path / "event")
    assert "Guest page: https://example.org/balance/" in edit("Example.org/balance")
    assert Effect.NOT_PUBLISHED not in edit("https://example.org/balance/"), "the same address is no change"
    assert "needs an HTTPS address" in edit("http://example.org")
    assert "Guest page" not in edit("")


def test_scanned_codes_lock_nobody_out_before_their_top_ups_arrive(event, guest):
    for number in range(10, 10 + 2 * FAILURES_IN_A_BURST):
        band = Wristband(event.venue, number)
        scanned = guest.post({"number": access_link(None, event.settings.access_key, band.card)})
        assert scanned.status == 404 and "Your code is right" in scanned.text
    assert guest.sign_in().status == 200


def test_lockout_does_not_reveal_which_numbers_exist(event, guest):
    unknown = Wristband(event.venue, 10)
    assert {guest.sign_in(unknown).status for _ in range(FAILURES_IN_A_BURST)} == {403}
    real_number = event.credentials() | {"code": event.credentials(unknown)["code"]}
    assert (guest.sign_in(unknown).status, guest.post(real_number).status) == (429, 429)


def test_qr_code_and_reloading_work_during_a_lockout(event, guest):
    while guest.post({"code": "guess"}).status != 429:
        pass
    assert guest.post({"number": access_link(None, event.settings.access_key, event.band.card)}).status == 200


def test_printed_code_is_subject_to_the_limit_and_never_counts(event, guest):
    assert "printed" not in guest.request("GET").forms
    cards = {"K7M2-XW4Q-9B": event.band.card, "3TPA8ZC5HD": bytes(8)}
    rows = [(printed_code_digest(event.settings.access_key, code), b"keyed id" + card) for code, card in cards.items()]
    event.site.store.add_to_list("codes", "1", rows, is_last=True)
    guest.request("GET")
    assert "37.00" in guest.submit("printed", code=" k7m2 xw4q 9b").text
    assert {guest.post({"code": "3TPA8ZC5HD"}).status for _ in range(FAILURES_IN_A_BURST + 1)} == {404}
    assert guest.post({"number": "https://example.org/#K7M2XW4Q9B"}).status == 200
    assert guest.post(event.credentials() | {"code": "K7M2XW4Q9B"}).status == 200
    assert guest.post({"number": "0000-0000", "code": "K7M2XW4Q9B"}).status == 403, "that would bypass the limit"
    statuses = [guest.post({"code": "AAAAAAAAAAAAAAAAAA"}).status for _ in range(FAILURES_IN_A_BURST + 1)]
    assert statuses == [403] * (FAILURES_IN_A_BURST - 1) + [429] * 2, "the wrong number has counted too"
    assert guest.post({"code": "K7M2XW4Q9B"}).status == 429


def test_refused_code_stays_in_the_form_where_it_was_typed(event, guest):
    event.site.store.add_to_list("codes", "1", [(b"digest", b"wristband")], is_last=True)
    typed = {"number": '"><b>', "code": "K7M2"}
    for _ in range(FAILURES_IN_A_BURST // 2 + 1):
        assert guest.post(typed).forms == {"printed": {"code": ""}, "sign-in": typed}
        assert guest.post({"code": "K7M2"}).forms == {"printed": {"code": "K7M2"}, "sign-in": dict.fromkeys(typed, "")}
    assert guest.page.status == 429


def test_link_with_an_encoded_fragment_is_redirected(guest):
    response = guest.request("GET", "/%233f9a-7K2M%0D%0A//x").response
    assert (response.status, response.headers["location"]) == (302, "./#3f9a-7K2Mx")
