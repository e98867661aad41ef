"""What the preview of a run says about claims that a thief may have made. It never changes what is paid."""

import pytest

from gateway.office.text.claim_checks import check_fields, check_lines
from mesh.core.kinds import Kind
from mesh.office.payouts.claim import Claim
from mesh.office.payouts.claim_checks import ClaimChecks, MissingDevice, SharedAccount, Transfer
from mesh.office.payouts.claims import open_claims
from mesh.office.payouts.payee import Payee
from mesh.payments.entries.device_return import DeviceReturn
from mesh.payments.formats.currency import Currency
from mesh.payments.views.wristbands.number import wristband_number
from tests.support.factory import Wristband
from tests.support.guest_page import BEER, IBAN, OTHER_IBAN
from tests.support.office import running_office

HOUR_MS = 3_600_000


def claim(desk, band, iban, time_ms):
    payee = iban and Payee("Ann <b>", iban)
    with open_claims(desk.venue) as claims:
        claims.add([Claim(band.card.ljust(16, b"\0"), band.card, time_ms, payee)])


def guests(desk, count):
    """Return wristbands with EUR 10.00 each."""
    return [desk.event.issue(number, 10_00) for number in range(2, 2 + count)]


def revoke_bar(event, *cutoff):
    event.manager.append(Kind.REVOCATION, event.venue.revocation(event.bar.device, *cutoff))


@pytest.fixture(autouse=True)
def _has_ledger(monkeypatch):
    monkeypatch.setattr("mesh.office.payouts.planning.has_ledger", lambda views: True)


def test_account_with_many_claims_is_named_and_paid_but_a_family_and_donations_are_not_named(desk):
    bands = guests(desk, 12)
    desk.receive_logs()
    for band, iban in zip(bands, [OTHER_IBAN] * 5 + [IBAN] * 3 + [None] * 4, strict=True):
        claim(desk, band, iban, 1)
    text, plan = desk.run("run"), desk.json("run")
    assert "1 bank account has claims for 4 or more wristbands. Of those, in this run: 5, for EUR 50.00." in text
    assert "...2606 5 5 EUR 50.00" in text and "tapmesh payouts reject" in text
    (account,) = plan["shared_accounts"]
    assert set(account.pop("wristbands")) == {wristband_number(band.card) for band in bands[:5]}
    assert account == {"account": "...2606", "claims": 5, "count": 5, "amount_minor": 50_00}
    assert not any(secret in text + str(plan) for secret in (OTHER_IBAN[:12], "Ann"))
    assert (plan["total_minor"], plan["held_back"], plan["claims_after_loss"]["count"]) == (120_00, [], 0)


def test_only_claim_of_a_wristband_is_rejected_by_its_number(desk):
    band, contested = guests(desk, 2)
    desk.receive_logs()
    claim(desk, band, IBAN, 1)
    claim(desk, contested, IBAN, 1)
    with open_claims(desk.venue) as claims:
        claims.add([Claim(bytes(range(16)), contested.card, 2, Payee("Bob", OTHER_IBAN))])
    assert "Give one id" in desk.run("reject", wristband_number(contested.card), code=2)
    desk.run("reject", wristband_number(band.card))
    statuses = [row["status"] for row in desk.json("claims")["claims"]]
    assert statuses.count("rejected") == 1


def test_account_stays_named_when_most_of_its_claims_were_paid_earlier_but_not_once_they_are_rejected(desk):
    bands = guests(desk, 4)
    desk.receive_logs()
    for band in bands:
        claim(desk, band, OTHER_IBAN, 1)
    assert desk.json("run", "--sign", "--max-transfers=3")["shared_accounts"][0]["count"] == 3
    (account,) = desk.json("run")["shared_accounts"]
    assert (account["claims"], account["count"], account["amount_minor"]) == (4, 1, 10_00)
    desk.run("reject", next(row["claim"] for row in desk.json("claims")["claims"] if row["status"] == "signed"))
    assert "Check before you sign" not in desk.run("run")


def test_replaced_wristband_does_not_make_a_family_look_larger(desk):
    bands = guests(desk, 3)
    replacement = Wristband(desk.event.venue, 9)
    replacement.reissue(desk.event.till, bands[0], 10_00)
    desk.receive_logs()
    for band in (*bands, replacement):
        claim(desk, band, IBAN, 1)
    plan = desk.json("run")
    assert (plan["total_minor"], plan["shared_accounts"]) == (30_00, [])


def test_claims_count_from_the_cutoff_of_a_missing_register_also_if_they_were_imported(desk):
    event = desk.event
    before, between, thiefs = guests(desk, 3)
    cutoff, stolen_ms = (event.bar, event.bar.head_seq), event.bar.time_ms
    event.bar.time_ms += 3 * HOUR_MS
    event.order(thiefs, (BEER, 1))
    revoke_bar(event, cutoff)
    desk.receive_logs()
    claim(desk, before, IBAN, stolen_ms - HOUR_MS)
    claim(desk, between, IBAN, stolen_ms + HOUR_MS)
    desk.import_rows(f"Thief,{OTHER_IBAN}")
    plan = desk.json("run")
    (device,) = plan["missing_devices"]
    assert device["name"] == "Forest bar" and stolen_ms - 60_000 < device["since_ms"] <= stolen_ms
    late = [desk.number, wristband_number(between.card)]
    assert plan["claims_after_loss"] == {"count": 2, "amount_minor": 47_00, "wristbands": late}
    assert plan["total_minor"] == 57_00
    assert f"that arrived since: 2, for EUR 47.00. Largest: {desk.number} (EUR 37.00)" in desk.run("run")


def test_clock_that_ran_ahead_hides_no_claim_after_the_revocation(desk):
    event = desk.event
    (band,) = guests(desk, 1)
    event.bar.time_ms += 1000 * HOUR_MS
    event.order(event.band, (BEER, 1))
    revoke_bar(event, (event.bar, event.bar.head_seq))
    desk.receive_logs()
    claim(desk, band, IBAN, event.manager.time_ms + HOUR_MS)
    assert desk.json("run")["claims_after_loss"]["count"] == 1


@pytest.mark.parametrize("is_found", [False, True])
def test_register_without_a_trusted_entry_puts_every_claim_in_question_until_it_is_found(desk, is_found):
    event = desk.event
    (band,) = guests(desk, 1)
    revoke_bar(event)
    if is_found:
        event.manager.append(Kind.DEVICE_RETURN, DeviceReturn(event.bar.device.certificate.serial, 1, True).encode())
    desk.receive_logs()
    claim(desk, band, IBAN, 1)
    assert ("it is unknown since when" in desk.run("run")) is not is_found


def test_text_stays_short_for_a_large_event_and_json_has_everything():
    transfers = [Transfer(Claim(bytes(16), n.to_bytes(8), 1, Payee("Ann", IBAN)), 100) for n in range(40_000)]
    accounts = [SharedAccount(4, transfers[start : start + 4]) for start in range(0, 40_000, 4)]
    checks = ClaimChecks(accounts, [MissingDevice(f"Bar {n}", 1) for n in range(100)], transfers)
    text = "\n".join(check_lines(checks, Currency("EUR", 2)))
    assert len(text) < 1500 and "10,000 bank accounts have" in text and "40,000, for EUR 40000.00" in text
    assert len(check_fields(checks)["shared_accounts"]) == 10_000


@pytest.mark.full
def test_page_has_the_same_checks_and_finds_the_claims_of_an_account(desk):
    bands = guests(desk, 5)
    revoke_bar(desk.event, (desk.event.bar, desk.event.bar.head_seq))
    desk.receive_logs()
    for band, iban in zip(bands, [OTHER_IBAN] * 4 + [IBAN], strict=True):
        claim(desk, band, iban, desk.event.manager.time_ms)
    with running_office(desk.venue) as browser:
        preview = browser.submit(browser.get("/payouts"), "/payouts/run")
        assert "Forest bar may be missing since" in preview.text and "since: 5, for EUR 50.00" in preview.text
        assert "...2606 4 4 EUR 40.00" in preview.text and "/payouts#claims" in preview.links
        claims = browser.submit(browser.get("/payouts"), "/payouts/claims")
        found = browser.submit(claims, "/payouts/claims", account="...2606")
        assert found.text.count("Ann <b> ...2606") == 4 and "...3000" not in found.text
