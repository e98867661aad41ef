"""An approval authorises one tap at the device that asked, and reserves its amount until it is used or released."""

from copy import replace
from functools import partial

import pytest

from gateway.settlement.accounting import ingest
from gateway.settlement_api import OfferedBatch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.limits import CHECK_TIMEOUT_S
from mesh.office.approvals import find_open_approvals
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.approval import parse_approval
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest, CheckVerdict
from mesh.payments.views.wristbands.number import wristband_number
from reader.tap.events import TapNotice
from reader.tap.machine import ORDER_TIMEOUT_S
from reader.wristbands.authorisation import DeclineReason
from tests.support.factory import LogWriter
from tests.support.register.checkout import CAP_MINOR, greens, notices, reds
from tests.support.register.partitions import Gateway, Site
from tests.support.settlement.stores import PostgresLedgers

BALANCE_MINOR = 50_000
CEILING_MINOR = 3 * CAP_MINOR
ON_BOTH_STORES = pytest.mark.parametrize(
    "site", ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)], indirect=True
)


@pytest.fixture
def site(tmp_path, request):
    is_postgresql = getattr(request, "param", None) == "postgresql"
    ledgers = PostgresLedgers(request.getfixturevalue("database_address")) if is_postgresql else None
    site = Site(tmp_path, ledgers, velocity_taps_max=1000)
    site.reader("A"), site.reader("B")
    yield site
    site.close()


@pytest.fixture
def chip(site):
    return site.top_up(site.readers[0], BALANCE_MINOR)


def ask_for_payout(till, chip):
    till.ring(Operation.PAYOUT, 0)
    assert notices(till.hold(chip)) == [TapNotice.CHECK_NEEDED]


def approve_payout_and_cut_off(site, till, chip):
    ask_for_payout(till, chip)
    site.sync()
    till.is_online = False


def publish(site, role, kind, body):
    site.gateway.append(LogWriter(site.world.venue.device(role.value, role), Lane.CONTROL), kind, body)
    site.sync()


def open_approvals(site):
    return site.gateway.views.approvals.all_open()


# -- One tap at one device ---------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.7")
def test_approval_pays_only_at_the_device_that_asked(site, chip):
    a, b = site.readers
    ask_for_payout(a, chip)
    site.sync()
    b.is_online = False
    assert not b.pay_out(chip.clone())
    assert [green.intent.amount_minor for green in greens(a.hold(chip))] == [BALANCE_MINOR]


def test_approval_does_not_pass_to_the_next_order(site, chip):
    a, _ = site.readers
    approve_payout_and_cut_off(site, a, chip)
    assert not a.pay_out(chip)


def test_approval_of_a_torn_tap_does_not_pass_to_the_order_that_aborts_it(site, chip):
    a, _ = site.readers
    approve_payout_and_cut_off(site, a, chip)
    a.hold(chip, torn_after=10)
    a.ring(Operation.SALE, 1)
    a.ring(Operation.PAYOUT, 0)
    assert not greens(a.hold(chip))


def test_simultaneous_requests_get_one_approval(site, chip):
    copies = {till: chip.clone() for till in site.readers}
    for till, copy in copies.items():
        ask_for_payout(till, copy)
    site.sync()
    assert len(open_approvals(site)) == 1
    screens = [screen for till, copy in copies.items() for screen in till.hold(copy)]
    (_,), (red,) = greens(screens), reds(screens)
    assert "EUR 500.00 of the balance is reserved" in red.refusal.staff


@ON_BOTH_STORES
@pytest.mark.parametrize("event", ["nothing", "restart", "rebuild", "restore"])
def test_used_approval_reserves_its_amount_until_its_tap_arrives(site, chip, event):
    a, b = site.readers
    copy = chip.clone()
    approve_payout_and_cut_off(site, a, chip)
    assert greens(a.hold(chip))
    if event == "restore":
        # The request is lost too, so only the published response shows the approval.
        site.gateway.counts.pop(a.control), b.replica.counts.pop(a.control)
        site.restart_ledger(is_lost=True)
    elif event != "nothing":
        site.restart_ledger()
    if event == "rebuild":
        site.ledger.book_anew()
    assert not b.pay(copy, 1) and not b.pay_out(copy)
    b.is_online = False
    assert not b.pay(copy, 1), "a reader that has heard of the approval needs no network to respect it"


def test_approval_reserves_only_the_amount_of_its_order(site, chip):
    a, b = site.readers
    a.is_online = False
    assert all(a.pay(chip, CAP_MINOR) for _ in range(3))
    a.is_online = True
    a.sale(800)
    assert notices(a.hold(chip)) == [TapNotice.CHECK_NEEDED]
    site.sync()
    a.is_online = False
    assert [approval.amount_minor for approval in open_approvals(site)] == [800]
    assert b.pay(chip, CAP_MINOR)


def test_approval_does_not_cover_own_debits_that_the_ledger_lacks(site, chip):
    a, b = site.readers
    b.is_online, copy = False, chip.clone()
    assert all(b.pay(copy, CAP_MINOR) for _ in range(3))
    assert a.pay(chip, 10) and a.pay(chip, 10)
    site.sync()
    b.is_online = True
    ask_for_payout(b, chip)
    site.gateway.pull(b.replica, [Lane.CONTROL])
    site.gateway.forward()
    b.replica.pull(site.gateway, [Lane.CONTROL])
    assert [red.refusal.reason for red in reds(b.hold(chip))] == [DeclineReason.NOT_IN_THE_BOOKS]


# -- Release -----------------------------------------------------------------------------------------------------------

WAYS_TO_END_AN_ORDER = {
    "cancelled": lambda till, chip: till.cancel(),
    "timed out": lambda till, chip: till.wait(ORDER_TIMEOUT_S + 1),
    "replaced": lambda till, chip: till.sale(100),
    "mistyped": lambda till, chip: till.mistype(),
    "restarted": lambda till, chip: till.restart(),
}


@pytest.mark.parametrize("is_answered", [True, False])
@pytest.mark.parametrize("way", WAYS_TO_END_AN_ORDER)
def test_guest_who_walks_away_is_paid_at_the_next_till(site, chip, way, is_answered):
    a, b = site.readers
    ask_for_payout(a, chip)
    if is_answered:
        site.sync()
    WAYS_TO_END_AN_ORDER[way](a, chip)
    site.sync()
    assert not open_approvals(site)
    assert b.pay_out(chip) == BALANCE_MINOR


def test_order_declined_after_a_timeout_releases_its_late_approval(site, chip):
    a, b = site.readers
    ask_for_payout(a, chip)
    a.wait(int(CHECK_TIMEOUT_S))
    assert reds(a.hold(chip))
    site.sync()
    assert b.pay_out(chip) == BALANCE_MINOR


def test_torn_tap_keeps_its_approval_across_a_restart_until_it_is_cancelled(site, chip):
    a, b = site.readers
    ask_for_payout(a, chip)
    site.sync()
    a.hold(chip, torn_after=10)
    a.restart()
    site.sync()
    assert not b.pay_out(chip)
    a.cancel()
    site.sync()
    assert b.pay_out(chip) == BALANCE_MINOR


def test_restart_does_not_release_a_used_approval(site, chip):
    a, _ = site.readers
    assert a.pay_out(chip)
    a.restart()
    site.gateway.pull(a.replica, [Lane.CONTROL])
    assert open_approvals(site)
    site.sync()
    assert not open_approvals(site)


def test_only_a_manager_releases_the_approval_of_another_device(site, chip):
    a, b = site.readers
    approve_payout_and_cut_off(site, a, chip)
    (found,) = find_open_approvals(site.gateway.views, wristband_number(chip.card))
    assert found.device_name == "A"
    publish(site, Role.TILL, Kind.APPROVAL_RELEASE, found.approval.encode_release())
    assert not b.pay_out(chip)
    assert not site.gateway.views.approvals.released_unused({found.approval.device})
    publish(site, Role.MANAGER, Kind.APPROVAL_RELEASE, found.approval.encode_release())
    assert site.gateway.views.approvals.released_unused({found.approval.device}) == [found.approval]
    assert b.pay_out(chip) == BALANCE_MINOR


def test_waiting_order_asks_again_after_a_managers_release(site, chip):
    a, _ = site.readers
    ask_for_payout(a, chip)
    site.sync()
    publish(site, Role.MANAGER, Kind.APPROVAL_RELEASE, open_approvals(site)[0].encode_release())
    assert notices(a.hold(chip)) == [TapNotice.CHECK_NEEDED]
    site.sync()
    assert greens(a.hold(chip))


def test_revoked_devices_approval_stays_reserved_until_a_manager_releases_it(site, chip):
    a, b = site.readers
    approve_payout_and_cut_off(site, a, chip)
    revocation = site.world.venue.revocation(a.signer, (a.log, a.log.head_seq))
    publish(site, Role.MANAGER, Kind.REVOCATION, revocation)
    b.view.revoke(parse_revocation(revocation, site.root))
    assert not b.pay_out(chip)
    publish(site, Role.MANAGER, Kind.APPROVAL_RELEASE, open_approvals(site)[0].encode_release())
    assert b.pay(chip, 100) and b.pay_out(chip)


def test_device_cannot_reserve_money_in_the_name_of_another(site, chip):
    a, _ = site.readers
    ask_for_payout(a, chip)
    (approval,) = a.replica.views.approvals.own_outstanding()
    a.is_online = False
    publish(site, Role.TILL, Kind.CHECK_REQUEST, CheckRequest(chip.card, approval.subject, Limit.CEILING).encode())
    assert not open_approvals(site)


@ON_BOTH_STORES
@pytest.mark.parametrize("is_released", [False, True])
def test_restored_ledger_keeps_a_grant_whose_record_is_outdated_by_now(site, chip, is_released):
    a, b = site.readers
    approve_payout_and_cut_off(site, a, chip.clone())
    beach = site.reader("beach")
    beach.is_online = False
    assert beach.pay(chip, 100) and b.perform(chip, Operation.TOP_UP, 1000)
    site.sync()
    if is_released:
        a.cancel()
    site.restart_ledger(is_lost=True)
    # The request returns before its response.
    for logs in ([site.config, a.log, b.log], [a.control], [site.gateway.log]):
        site.ledger.accept([OfferedBatch(*run) for log in logs for run in log.runs()])
        site.restart_ledger()
    (check,) = site.ledger.answered(0, 9).questions
    assert (check.granted is None) == is_released


# -- Mixed versions ----------------------------------------------------------------------------------------------------


@ON_BOTH_STORES
def test_upgraded_ledger_applies_the_releases_that_it_stored_before(site, chip, monkeypatch):
    a, b = site.readers
    ask_for_payout(a, chip)
    site.sync()
    a.cancel()
    with monkeypatch.context() as older:
        classify = ingest.classify_batch
        older.setattr(ingest, "classify_batch", lambda *arguments: replace(classify(*arguments), releases=[]))
        site.sync()
    site.restart_ledger()
    assert b.pay_out(chip) == BALANCE_MINOR


def test_plain_check_of_an_older_reader_gets_what_is_not_reserved_and_authorises_no_newer_one(site, chip):
    a, b = site.readers
    record = record_hash(chip.slots[0])

    def allowed_minor():
        response = site.gateway.views.checks.answer(chip.card, record)
        assert response.verdict is CheckVerdict.ALLOWED and parse_approval(chip.card, record) is None
        return response.allowed_minor

    publish(site, Role.TILL, Kind.CHECK_REQUEST, CheckRequest(chip.card, record, Limit.CEILING).encode())
    assert allowed_minor() == BALANCE_MINOR
    b.is_online = False
    assert not b.pay_out(chip)
    ask_for_payout(a, chip)
    site.sync()
    assert allowed_minor() == 0


# -- Reissues ----------------------------------------------------------------------------------------------------------


def test_reissue_above_the_ceiling_is_approved_and_reserved(site, chip):
    a, b = site.readers
    assert b.reissue(chip, site.world.chip(0)) == BALANCE_MINOR
    b.is_online = False
    site.sync()
    assert not a.pay(chip, 1) and not a.reissue(chip, site.world.chip(0))


def test_blocked_wristband_is_reissued_above_the_ceiling(site, chip):
    a, b = site.readers
    assert a.pay(chip.clone(), 100) and b.pay(chip, 100)
    site.sync()
    assert a.reissue(chip, site.world.chip(0)) == BALANCE_MINOR - 200


# -- Acknowledgements without the other copy's taps --------------------------------------------------------------------


def test_zone_with_its_own_uplink_declines_a_wristband_that_the_ledger_has_blocked(site, chip):
    a, b = site.readers
    b.gateway, copy = Gateway(site, "second gateway"), chip.clone()
    assert a.pay(chip, CAP_MINOR)
    site.sync(a)
    b.replica.counts.pop(site.gateway.log)
    spent = 0
    for _ in range(6):
        spent += b.pay(copy, CAP_MINOR)
        site.sync(b)
    assert spent == CAP_MINOR


def test_metered_till_does_not_reissue_what_was_spent_at_another_site(site):
    till, bar = site.readers
    till.is_metered = True
    till.restart()
    lost, new = site.top_up(till, 5000), site.world.chip(0)
    assert bar.pay(lost, 4000)
    site.sync(bar)
    till.replica.pull = partial(till.replica.pull, lanes=[Lane.CONTROL])  # A metered uplink downloads no sales.

    assert till.reissue(lost, new) == 1000
    site.sync(till)
    assert site.gateway.views.cards.account(lost.card).balance_minor == 0
