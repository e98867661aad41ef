"""A claim's life on the page, from the form to the payout and its erasure."""

import pytest

from gateway.guest_page import office_api
from mesh.core.kinds import Role
from mesh.limits import CLAIM_VERSIONS_MAX, CLAIMS_PER_WRISTBAND_MAX
from mesh.office.payouts import guest_page as client_module
from mesh.office.payouts.claim import without_corrected
from mesh.office.payouts.guest_page import GuestPageClient, GuestPageError, claim_key
from mesh.office.payouts.holds import REASON_TEXTS, HeldBack
from mesh.office.payouts.page_holds import encode_holds
from mesh.office.payouts.payee import Payee, account_ending
from mesh.office.payouts.planning import Plan
from mesh.office.payouts.selection import StoredClaim
from mesh.payments.entries.bank_payout import ReversalReason
from mesh.shell.identity.authority import create_authority
from tests.support.factory import Wristband
from tests.support.guest_page import IBAN, OTHER_IBAN, Guest, serving
from tests.support.wording import ClaimStatus

HOLDS_FROM_THE_LEDGER = {
    "blocked",
    "double_reissue",
    "missing_taps",
    "replaced_wristband",
    "undecided_charge",
    "returned",
}


def stored_bytes(event):
    return b"".join(path.read_bytes() for path in (event.directory / "page").iterdir())


def test_claim_is_confirmed_then_sealed(event, guest):
    guest.sign_in()
    review = guest.submit("claim", name=' "Jörg" <b>Müßig ', account="de89-3704 0044 0532 0130 00")
    assert '"Jörg" <b>Müßig' in review.text and "DE89 3704 0044 0532 0130 00" in review.text
    assert event.claims() == []
    assert ClaimStatus.RECEIVED in guest.submit("confirm", step="confirm").text
    (claim,) = event.claims()
    assert (claim.wristband, claim.payee) == (event.band.card, Payee('"Jörg" <b>Müßig', IBAN))
    assert not [text for text in (IBAN, IBAN[-8:], "Müßig") if text.encode() in stored_bytes(event)]


def test_mistyped_iban_is_marked_and_nothing_typed_is_lost(event, guest):
    guest.sign_in()
    page = guest.submit("claim", name="Ada", account=IBAN[:-1] + "1")
    assert page.status == 422 and "not valid" in page.text
    guest.submit("claim", account=IBAN)
    assert guest.submit("confirm", step="edit").forms["claim"]["name"] == "Ada"
    assert event.claims() == []


def test_account_outside_sepa_needs_a_bic_and_an_address(event, guest):
    guest.sign_in()
    assert "outside SEPA. Enter" in guest.submit("claim", name="Ada", account="TR330006100519786457841326").text
    assert "Enter the account holder's address" in guest.submit("claim", bic="TGBATRIS").text
    guest.submit("claim", address="1 Main Street, Izmir, Türkiye")
    guest.submit("confirm", step="confirm")
    assert event.claims()[0].payee.country == "TR"


def test_form_sent_twice_makes_one_claim_even_without_cookies(event, guest):
    guest.sign_in()
    form = guest.submit("claim", name="Ada", account=IBAN).forms["confirm"] | {"step": "confirm"}
    for sender in (guest, guest, Guest(event)):
        assert ClaimStatus.RECEIVED in sender.post(form).text
    assert len(event.claims()) == 1


def test_only_the_same_browser_corrects_a_claim(event, guest):
    guest.claim(OTHER_IBAN)
    assert "several claims" not in guest.claim(IBAN).text
    assert [claim.payee.account for claim in without_corrected(event.claims())] == [IBAN]
    thief = Guest(event)
    assert "Submitted from another browser" in thief.sign_in().text
    thief.claim(OTHER_IBAN)
    assert [claim.payee.account for claim in without_corrected(event.claims())] == [IBAN, OTHER_IBAN]
    assert "several claims" in guest.sign_in().text


def test_flood_of_claims_neither_locks_the_guest_out_nor_hides_the_competition(event, guest):
    for _ in range(CLAIMS_PER_WRISTBAND_MAX):
        Guest(event).claim(OTHER_IBAN)
    guest.claim(IBAN)
    assert event.claims()[-1].payee.account == IBAN
    thief = Guest(event)
    for _ in range(CLAIM_VERSIONS_MAX + 1):
        thief.claim(OTHER_IBAN)
    assert len(event.claims()) == CLAIMS_PER_WRISTBAND_MAX + CLAIM_VERSIONS_MAX - 1
    assert without_corrected(event.claims())[-1].contested


def test_claim_is_paid_returned_and_made_again(event, guest):
    guest.claim(OTHER_IBAN)
    payout = event.pay(event.claims()[0], 3700)
    assert "Being paid" in guest.sign_in().text and "0.00 EUR" in guest.page.text and not guest.page.forms
    event.release(payout)
    assert "The transfer of EUR 37.00 was released" in guest.sign_in().text
    event.reverse(payout)
    assert "Transfer returned" in guest.sign_in().text and "37.00 EUR" in guest.page.text
    assert ClaimStatus.RECEIVED in guest.claim(IBAN).text and "returned" not in guest.page.text
    first, second = event.claims()
    assert second.corrects is None
    assert second.time_ms > event.ledger.reports.card(first.wristband).books.account.payouts[0].time_ms, (
        "despite the clocks"
    )
    event.release(event.pay(second, 3700))
    assert ClaimStatus.SENT in guest.sign_in().text and "not used" not in guest.page.text


def test_cancelled_payout_and_late_credit_need_no_new_claim(event, guest):
    guest.claim()
    (claim,) = event.claims()
    event.reverse(event.pay(claim, 3700), ReversalReason.CANCELLED)
    assert ClaimStatus.RECEIVED in guest.sign_in().text and "Being paid" not in guest.page.text
    event.release(event.pay(claim, 3700))
    event.band.top_up(event.till, 500)
    event.upload()
    assert all(words in guest.sign_in().text for words in ("5.00 EUR", ClaimStatus.RECEIVED, ClaimStatus.SENT))
    for _ in range(CLAIM_VERSIONS_MAX + 1):
        guest.claim(OTHER_IBAN)
    assert claim in event.claims(), "a restored office needs the claim that was paid"


def test_correction_that_came_too_late_is_reported(event, guest):
    guest.claim(OTHER_IBAN)
    guest.claim(IBAN)
    event.pay(event.claims()[0], 3700)
    assert "Your latest claim was not used" in guest.sign_in().text


@pytest.mark.parametrize("steps_before", [0, 1, 2])
def test_correction_is_kept_whenever_the_run_is_signed(event, guest, steps_before):
    guest.claim(OTHER_IBAN)
    steps = [("claim", {"name": "Ada", "account": IBAN}), ("confirm", {"step": "edit"}), ("claim", {})]
    for index, (form, fields) in enumerate(steps):
        if index == steps_before:
            event.pay(event.claims()[0], 3700)
        guest.submit(form, **fields)
    page = guest.submit("confirm", step="confirm")
    assert "It came too late: EUR 37.00" in page.text and "now. Organiser: help@example.org" in page.text
    assert "Being paid" not in page.text, "the export will leave it out"
    assert [claim.payee.account for claim in without_corrected(event.claims())] == [IBAN]


@pytest.mark.parametrize("is_replaced", [False, True])
def test_first_claim_for_a_balance_that_has_gone_is_refused_aloud(event, guest, is_replaced):
    guest.sign_in()
    guest.submit("claim", name="Ada", account=IBAN)
    if is_replaced:
        Wristband(event.venue, 2).reissue(event.till, event.band, 3700)
    else:
        event.band.sell(event.bar, 3700)
    event.upload()
    page = guest.submit("confirm", step="confirm")
    assert "Your claim was not sent" in page.text and "organiser. Organiser: help@example.org" in page.text
    assert event.claims() == []


def test_account_is_named_to_its_sender_and_once_paid_to_all_but_a_finder(event, guest):
    assert "ends in 3000" in guest.claim().text and "ends in" not in Guest(event).sign_in().text
    event.release(event.pay(event.claims()[0], 3700))
    assert "ends in 3000" in Guest(event).sign_in().text
    event.band.top_up(event.till, 500)
    Wristband(event.venue, 2).reissue(event.till, event.band, 500)
    event.upload()
    assert "ends in 3000" in guest.sign_in().text and "ends in" not in Guest(event).sign_in().text


@pytest.mark.parametrize(("account", "ending"), [(IBAN, "3000"), ("12-345/678-9", "6789"), ("1234", "34")])
def test_ending_is_never_the_whole_account(account, ending):
    assert account_ending(Payee("Ada", account)) == ending


def test_donation(event, guest):
    guest.sign_in()
    assert "Donate your balance?" in guest.submit("donate").text
    assert "Donation received" in guest.submit("confirm", step="confirm").text
    (claim,) = event.claims()
    assert claim.payee is None
    event.pay(claim, 3700)
    assert "Thank you for donating EUR 37.00" in guest.sign_in().text


def test_office_fetches_in_pages_and_erases_for_real(event, guest, monkeypatch):
    for module in (office_api, client_module):
        monkeypatch.setattr(module, "CLAIMS_PER_REQUEST_MAX", 2)
    guest.claim(OTHER_IBAN)
    guest.claim(IBAN)
    Guest(event).claim()
    claims = event.claims()
    with serving(event.server) as address:
        client = GuestPageClient(event.authority, address)
        fetched = dict(client.fetch_claims())
        assert [claim_key(event.authority).open(sealed) for sealed in fetched.values()] == claims
        assert client.erase_claims([bytes(16), b"x" * 16, claims[1].id]) == 2, "with its earlier version"
        assert list(dict(client.fetch_claims())) == [claims[2].id]
        with pytest.raises(GuestPageError, match="does not accept this office"):
            GuestPageClient(create_authority(event.directory / "other", "Other"), address).erase_claims([claims[2].id])
    assert [sealed[40:72] in stored_bytes(event) for sealed in fetched.values()] == [False, False, True]


def test_form_asks_for_the_latin_spelling_and_seals_the_email_address(event, guest):
    guest.sign_in()
    assert "Latin letters, as the bank spells it" in guest.submit("claim", name="王伟", account=IBAN).text
    assert "email address is not valid" in guest.submit("claim", name="Wei Wang", email="wei").text
    assert "wei@example.org" in guest.submit("claim", email="wei@example.org").text
    guest.submit("confirm", step="confirm")
    assert event.claims()[0].email == "wei@example.org" and b"example.org" not in stored_bytes(event)


@pytest.mark.parametrize("reason", sorted(set(REASON_TEXTS) - HOLDS_FROM_THE_LEDGER))
def test_no_transfer_is_promised_for_what_the_office_holds_back(event, guest, reason):
    assert "will be transferred" in guest.claim().text
    plan = Plan(None, [], [HeldBack(event.band.card, 12_00, (reason,))], 0, [])
    holds = encode_holds(plan, [StoredClaim(event.claims()[0], from_page=True)])
    event.site.store.add_to_list("holds", "1", holds.items(), is_last=True)
    assert "EUR 12.00 is held back" in guest.sign_in().text
    beyond_the_balance = {
        "overcharged",
        "unfinished_top_up",
        "expired",
        "netted_purchases",
        "ticket_overcharged",
        "charged_cash",
        "rejected_credit",
    }
    assert ("will be transferred" in guest.page.text) == (reason in beyond_the_balance)
    assert ("held back" not in guest.claim().text) == (reason in {"name_not_latin", "invalid_account"})


def test_missing_taps_are_shown_as_a_hold_until_they_arrive(event, guest):
    event.band.sell(late := event.open(event.venue.device("Far bar", Role.READER)), 2_00)
    event.band.sell(event.bar, 1_00)
    event.upload(without=[late])
    assert "has not been confirmed yet" in guest.claim().text and "will be transferred" not in guest.page.text
    event.upload()
    assert "will be transferred" in guest.sign_in().text and "held back" not in guest.page.text


def test_interrupted_list_keeps_the_old_rows_and_is_sent_again(event):
    rows, store = {bytes([number]) * 16: bytes(16) for number in range(250)}, event.site.store
    store.add_to_list("codes", "old", [(b"old", b"row")], is_last=True)
    store.add_to_list("codes", "new", [(b"new", b"row")], is_last=False)
    assert (store.list_version("codes"), store.look_up("codes", b"old")) == (None, b"row")
    with serving(event.server) as address:
        GuestPageClient(event.authority, address).send_list("codes", rows)
    assert {key: value for key in (*rows, b"old", b"new") if (value := store.look_up("codes", key))} == rows
