"""Erasing claims, by command and on the payouts page. No unpaid claim disappears unmentioned."""

import pytest

from tests.support.guest_page import IBAN, OTHER_IBAN
from tests.support.office import running_office


def test_command_previews_and_names_an_unpaid_claim_that_it_erases(ended):
    ended.import_rows(f"Ann,{IBAN}")
    warning = f"WARNING: claimed but not paid: 1 wristband, EUR 37.00 ({ended.number})"
    assert warning in ended.run("erase", "--all", "--dry-run") and ended.claims()
    assert warning in ended.run("erase", "--all") and not ended.claims()


def test_held_back_claims_count_as_unpaid_and_rejected_ones_do_not(ended):
    ended.import_rows(f"Ann,{IBAN}", f"Thief,{OTHER_IBAN}")
    assert "not paid: 1 wristband, EUR 37.00" in ended.run("erase", "--all", "--dry-run")
    for claim in ended.claims().values():
        ended.run("reject", claim["claim"])
    assert "WARNING" not in ended.run("erase", "--all")


def test_preview_advises_to_wait_for_returns_and_a_returned_transfer_is_unpaid(ended):
    ended.import_rows(f"Ann,{IBAN}")
    run = ended.json("run", "--sign")["run"]
    ended.export()
    preview = ended.run("erase", "--all", "--dry-run")
    assert "Wait until no transfer can come back" in preview and "not paid" not in preview
    ended.run("returned", ended.json("list", run)["payouts"][0]["payment_id"])
    assert "not paid: 1 wristband, EUR 37.00" in ended.run("erase", "--all", "--dry-run")


@pytest.mark.full
def test_page_keeps_an_unpaid_claim_unless_it_is_told_otherwise(ended):
    ended.import_rows(f"Ann,{IBAN}")
    with running_office(ended.venue) as browser:
        page = browser.get("/payouts")
        kept = browser.submit(page, "/payouts/erase")
        assert "Kept, because they are not paid: the claims for 1 wristband, EUR 37.00" in kept.text
        assert "Nothing can be erased yet." in kept.text and "Erased" not in kept.text
        assert "out of range" in browser.submit(page, "/payouts/erase", paid_before="0001-01-01").text
        preview = browser.submit(page, "/payouts/erase", unpaid="on")
        assert "claimed but not paid: 1 wristband" in preview.text and ended.claims()
        assert "Erased 1 claim at the office, including unpaid ones." in browser.confirm(preview).text
    assert not ended.claims()
