"""What the page shows of a wristband, and how current it says that is."""

from copy import replace

import psycopg
import pytest

from gateway.office.text.cases import history_lines
from gateway.office.text.cases_json import history_document
from gateway.settlement.postgres.connection import VenueDatabase
from mesh.core.kinds import Kind, Operation, Role
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.rules import RULES_ADJUSTMENTS
from mesh.payments.entries.wristband_record import RECORD_BYTES, decode_record
from tests.support.factory import Wristband, seal
from tests.support.guest_page import BEER, Guest, GuestEvent
from tests.support.rules import RULES_GUEST_ACCOUNTS
from tests.support.settlement.stores import PostgresLedgers
from tests.support.wording import ClaimStatus


def test_balance_and_purchases_with_bar_time_and_products(event, guest):
    event.band.void(event.bar, event.band.sell(event.bar, 300))
    event.upload()
    page = guest.sign_in()
    assert "37.00 EUR" in page.text
    history = page.text.partition("Transactions")[2]
    assert history.index("Payment cancelled") < history.index("Purchase") < history.index("Wristband top-up")
    assert "2 × Beer 0.4, Fish & chips 28 May, 23:26 · Forest bar −13.00" in history
    assert "Entrance +50.00" in history
    assert b"Fish &amp; chips" in page.response.body


@pytest.mark.parametrize(
    ("header", "expected"),
    [("de-DE,de;q=0.9,en;q=0.8", "Aufladung"), ("nl,fr;q=0.5,en;q=x", "Rechargement"), ("*", "Wristband top-up")],
)
def test_language_follows_the_browser(event, header, expected):
    assert expected in Guest(event, accept_language=header).sign_in().text


def test_figures_are_final_only_while_every_bar_is_closed(event, guest):
    assert "Last update from the bars: 28 May, 23:26 CEST. Not all bars have sent" in guest.sign_in().text
    event.close_night()
    assert "All bars had closed" in guest.sign_in().text
    event.band.sell(event.open(event.bar.device), 100)
    event.upload()
    assert "Not all bars have sent" in guest.sign_in().text


def test_uploads_appear_together_at_the_next_refresh(event, guest):
    event.order(event.band, (BEER, 1))
    event.band.sell(event.open(event.venue.device("New bar", Role.READER)), 50)
    event.upload(refresh=False)
    assert "37.00 EUR" in guest.sign_in().text
    event.site.ledger.refresh()
    assert "32.00 EUR" in guest.sign_in().text


def test_purchase_at_a_late_bar_is_deducted_once_the_wristband_shows_it(event, guest):
    late = event.open(event.venue.device("Beach bar", Role.READER))
    event.band.sell(late, 700)
    event.order(event.band, (BEER, 1))
    event.upload(without=[late])
    text = guest.sign_in().text
    assert event.band.balance == 2550
    assert "25.50 EUR" in text and "Transactions that have not arrived yet −7.00" in text
    event.upload()
    text = guest.sign_in().text
    assert "25.50 EUR" in text and "Beach bar −7.00" in text and "not arrived" not in text


def office_history(event):
    return "\n".join(history_lines(history_document(event.ledger.reports.cases(), event.band.card)))


def test_split_payment_lists_its_products_once(event, guest):
    event.order(event.band, (BEER, 4), paid_first=[(event.band, 1000)])
    event.order(event.band, (BEER, 3), paid_first=[(event.issue(2, 1000), 1000)])
    event.upload()
    text = guest.sign_in().text
    assert "Forest bar −18.00" in text and "Forest bar −3.50" in text
    for history in (text, office_history(event)):
        assert history.count("4 × Beer") == history.count("Part of an order: 3 × Beer") == 1


def test_corrected_top_up_is_not_shown_as_cash(event, guest):
    event.band.top_up(event.till, 50000)
    void = event.band.propose(event.till.device, Operation.PAYOUT, 45000)
    record = replace(decode_record(void.written[:RECORD_BYTES]), offline_spent=event.band.record.offline_spent)
    event.till.append(Kind.TAP, replace(void, written=seal(event.till.device, record)).encode())
    event.upload()
    text = guest.sign_in().text
    assert "87.00 EUR" in text and "Correction of a top-up" in text and "cash" not in text


def test_adjustment_shows_its_reason_and_only_the_office_sees_the_note(event, guest):
    paid = ManagerAdjustment(
        reason=Reason.PAID_BY_HAND, subject=bytes(16), card=event.band.card, wristband_minor=-700, note="Complained"
    )
    event.manager.append(Kind.MANAGER_ADJUSTMENT, paid.encode())
    event.upload()
    text, office = guest.sign_in().text, office_history(event)
    assert "30.00 EUR" in text and "Paid out by the organiser" in text and "Complained" not in text
    assert "Balance: EUR 30.00" in office and "Paid out by the organiser" in office and "Complained" in office


def test_unproven_top_up_is_not_in_the_balance_but_can_be_claimed(event, guest):
    unknown = event.open(event.venue.device("Unknown till", Role.TILL))
    event.band.top_up(unknown, 5000)
    event.band.sell(event.bar, 3700)
    event.upload(without=[unknown])
    assert "Top-up not confirmed yet" in guest.sign_in().text and guest.page.forms
    assert " 0.00 EUR" in guest.page.text


def test_empty_wristband_offers_no_claim(event, guest):
    event.band.sell(event.bar, 3700)
    event.upload()
    assert "Nothing to claim" in guest.sign_in().text and not guest.page.forms
    guest.post(event.credentials() | {"step": "confirm", "donate": "yes"})
    assert event.claims() == []


def test_replaced_wristband_cannot_claim_even_a_late_credit(event, guest):
    event.use_rules(RULES_ADJUSTMENTS)
    new = Wristband(event.venue, 2)
    new.reissue(event.till, event.band, 3700)
    event.band.top_up(event.open(event.venue.device("Far till", Role.TILL)), 500)
    event.upload()
    assert "was replaced" in guest.sign_in().text and "5.00 EUR" in guest.page.text and not guest.page.forms
    assert "Moved from your previous wristband" in guest.sign_in(new).text and "claim" in guest.page.forms


@pytest.mark.parametrize(
    ("rules", "row"),
    [
        (RULES_ADJUSTMENTS, "Already paid out for your previous wristband −37.00"),
        (RULES_GUEST_ACCOUNTS, "Spent or paid out with the replaced wristband 28 May, 22:26 −37.00"),
    ],
    ids=["rules 5", "rules 6"],
)
def test_replacement_does_not_offer_a_balance_that_was_already_paid_out(event, guest, rules, row):
    event.use_rules(rules)
    guest.claim()
    event.release(event.pay(*event.claims(), 3700))
    (new := Wristband(event.venue, 2)).reissue(event.till, event.band, 3700)
    new.top_up(event.till, 500)
    event.upload()
    assert row in guest.sign_in(new).text
    assert " 5.00 EUR" in guest.page.text


def test_cloned_wristband_is_blocked_but_may_claim(event, guest):
    event.band.clone().sell(event.bar, 3000)
    event.band.sell(event.bar, 200)
    event.upload()
    assert "This wristband is blocked" in guest.claim().text
    assert len(event.claims()) == 1


def test_wristband_replaced_twice_is_blocked(event, guest):
    first, second = Wristband(event.venue, 2), Wristband(event.venue, 3)
    first.reissue(event.till, event.band, 3700)
    second.reissue(event.open(event.venue.device("Far till", Role.TILL)), event.band, 3700)
    event.upload()
    assert "This wristband is blocked" in guest.sign_in(first).text


def test_code_tells_apart_two_wristbands_with_one_number(event, guest):
    twin = Wristband(event.venue, 2)
    twin.card = event.band.card[:4] + bytes(4)
    twin.issue(event.till, 800)
    event.upload()
    assert event.credentials(twin)["number"] == event.credentials()["number"]
    assert "8.00 EUR" in guest.sign_in(twin).text and "37.00 EUR" in guest.sign_in().text


def test_wrong_device_clock_does_not_break_the_page(event, guest):
    event.bar.time_ms = 2**52
    event.band.sell(event.bar, 100)
    event.upload()
    assert "36.00 EUR" in guest.sign_in().text


def test_restored_ledger_is_not_read_with_the_old_index(event, guest):
    event.ledger.begin_epoch()
    assert guest.sign_in().status == 503 and guest.sign_in().status == 503
    assert len(event.reports) == 1
    event.site.ledger.refresh()
    assert "37.00 EUR" in guest.sign_in().text


@pytest.mark.full
def test_postgresql_with_a_read_only_role_and_a_lost_connection(tmp_path, office, database_address):
    with (
        GuestEvent(tmp_path, office, PostgresLedgers(database_address)) as event,
        psycopg.connect(database_address, autocommit=True) as admin,
    ):
        schema = VenueDatabase(database_address, event.venue.root.venue_id).schema
        role = f"guest_page_{schema}"
        admin.execute(f"CREATE ROLE {role} LOGIN PASSWORD 'secret'; GRANT USAGE ON SCHEMA {schema} TO {role}")
        admin.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA {schema} TO {role}")
        event.ledger_address += f"{'&' if '?' in database_address else '?'}user={role}&password=secret"
        guest = Guest(event.open_page())
        assert "2 × Beer 0.4" in guest.sign_in().text
        ended = admin.execute(
            "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = %s", [role]
        )
        assert ended.fetchall() == [(True,), (True,)]
        event.order(event.band, (BEER, 1))
        event.upload()
        assert "32.50 EUR" in guest.claim().text and ClaimStatus.RECEIVED in guest.page.text
        event.release(event.pay(event.claims()[0], 3250))
        assert ClaimStatus.SENT in guest.sign_in().text


def test_purchases_from_before_a_replacement_are_shown_as_held_back(event, guest):
    old = event.issue(2, 2000)
    event.till.time_ms = event.bar.time_ms + 60_000
    event.band.reissue(event.till, old, 2000)
    old.sell(event.bar, 1500)
    event.bar.time_ms += 120_000
    old.sell(event.bar, 300)
    event.upload()
    for text in (guest.sign_in().text, office_history(event)):
        assert "57.00" in text and "15.00 is held back" in text
