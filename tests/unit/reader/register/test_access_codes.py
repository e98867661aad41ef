"""Who gets to see an access code, and what a replacement needs as proof."""

from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.errors import LocalError
from mesh.payments.entries.wristband_block import WristbandBlock
from mesh.payments.formats.access_code import access_code, derive_access_key
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.payments.views.config.override_pin import replacement_pin
from mesh.payments.views.wristbands.number import wristband_number
from reader.orders.intent import Basket
from reader.orders.operations import BALANCE_SYNC, OPERATIONS
from reader.register.access_codes import guest_link_panel, show_access_code
from reader.register.drawer import WrongPin
from reader.register.permissions import PinNeeded
from reader.register.reissue import parse_account_command
from reader.tap.events import Balance, Red
from reader.wristbands.authorisation import DeclineReason, TapRefusal
from reader.wristbands.offline_limits import Doubt
from reader.wristbands.statement import MiniStatement
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.manager_pin import PIN, STORED_PIN
from tests.support.rules import make_config

MAC_KEY, PAGE = b"m" * 16, "https://example.org/"


@asynccontextmanager
async def open_till(directory, card_key_id=bytes(16), override_pin=STORED_PIN, *, is_blocked=False, **more):
    """Yield a till, a wristband with 20.00, and its access code."""
    venue = Venue()
    till, office = venue.device("Entrance", Role.TILL), LogWriter(venue.device("Office", Role.MANAGER), Lane.CONTROL)
    settings = {"card_key_id": card_key_id, "override_pin": override_pin, **more}
    fields = make_config(event=venue.root.venue_id[:4], **settings)
    office.append(Kind.VENUE_CHANGE, make_initial_change(office.log_id, fields))
    other, band = LogWriter(venue.device("Gate", Role.TILL)), Wristband(venue, 1)
    band.issue(other, 2000)
    if is_blocked:
        office.append(Kind.WRISTBAND_BLOCK, WristbandBlock(band.card, 1).encode())
    store_logs(till.write_directory(directory / "till"), office, other)
    async with open_device(directory / "till") as device:
        device.views.card_mac_key = lambda config: MAC_KEY
        yield device, band, access_code(derive_access_key(MAC_KEY), band.card)


def balance_of(band):
    return Balance(band.card, 1, band.balance, MiniStatement(signed_record=band.sealed))


async def test_only_a_valid_wristband_that_was_just_tapped_shows_its_code(tmp_path):
    async with open_till(tmp_path) as (device, band, code):
        reply = show_access_code(device, balance_of(band))
        assert code in reply.panel.staff and code in reply.secret and code not in f"{reply.text}{reply.fields}"
        paid_out = Red(band.card, None, TapRefusal(DeclineReason.PAID_OUT, ""))
        assert show_access_code(device, paid_out) == reply
        copy = Red(band.card, None, TapRefusal(DeclineReason.COPY, ""))
        for shown, reason in ((None, "tap the wristband"), (Balance(band.card, 0, 0), "top it up"), (copy, "declined")):
            with pytest.raises(LocalError, match=reason):
                show_access_code(device, shown)
        device.views.card_mac_key = lambda config: None
        with pytest.raises(LocalError, match="has not received the key"):
            show_access_code(device, balance_of(band))


async def test_event_without_codes_replaces_with_the_chip_or_the_pin(tmp_path):
    async with open_till(tmp_path, None) as (device, band, code):
        with pytest.raises(LocalError, match="this event has no access codes"):
            show_access_code(device, balance_of(band))
        reissue = f"reissue {wristband_number(band.card)}"
        for line, reason in ((reissue, "ask the guest"), (f"{reissue} code {code}", "no access codes")):
            with pytest.raises(LocalError, match=reason):
                await parse_account_command(line, device, None)
        assert (await parse_account_command(reissue, device, balance_of(band))).amount_minor == 2000
        assert (await parse_account_command(f"{reissue} override {PIN}", device, None)).amount_minor == 2000


async def test_only_the_chip_that_was_just_presented_is_proof(tmp_path):
    def declined(reason):
        return Red(band.card, None, TapRefusal(reason, ""))

    async with open_till(tmp_path) as (device, band, _code):
        reissue = f"reissue {wristband_number(band.card)}"
        for last in (balance_of(band), declined(DeclineReason.UNREADABLE)):
            assert not (await parse_account_command(reissue, device, last)).is_overridden
            assert not (await parse_account_command(f"{reissue} override {PIN}", device, last)).lacks_proof
            with pytest.raises(PinNeeded, match="ask the guest for proof"):
                await parse_account_command(reissue, device, last, has_left=True)
        for last in (
            Balance(bytes(8), 1, 5),
            *map(declined, (DeclineReason.NOT_ENOUGH_BALANCE, DeclineReason.REPLACED)),
        ):
            with pytest.raises(PinNeeded, match="ask the guest for proof"):
                await parse_account_command(reissue, device, last, lambda card: [band.sealed])


async def test_blocked_wristband_accepts_either_pin_and_nothing_else(tmp_path):
    async with open_till(tmp_path, is_blocked=True) as (device, band, code):
        reissue, from_desk = f"reissue {wristband_number(band.card)}", replacement_pin(bytes(16), band.card, 1)
        for words, reason in (("", "reported lost"), (f"code {code}", "reported lost"), ("override 1", "wrong")):
            with pytest.raises(LocalError, match=reason):
                await parse_account_command(f"{reissue} {words}", device, balance_of(band))
        for pin in (from_desk, PIN):
            order = await parse_account_command(f"{reissue} override {pin}", device, None)
            assert order.is_owner_confirmed and order.is_overridden == order.lacks_proof == (pin == PIN)
        with pytest.raises(PinNeeded, match="this till is offline"):
            await parse_account_command(f"{reissue} override {from_desk}", device, None, is_offline=True)


@pytest.mark.parametrize(("is_blocked", "is_offline"), [(False, True), (True, True), (True, False)])
async def test_wrong_pin_is_asked_for_again_under_the_same_title(tmp_path, is_blocked, is_offline):
    async with open_till(tmp_path, is_blocked=is_blocked) as (device, band, _code):
        with pytest.raises(PinNeeded) as prompt:
            await parse_account_command(f"reissue {wristband_number(band.card)}", device, None, is_offline=is_offline)
        with pytest.raises(WrongPin) as refusal:
            await parse_account_command(f"{prompt.value.verb} 1234", device, None, is_offline=is_offline)
        assert refusal.value.title == prompt.value.title


@pytest.mark.parametrize("is_offline", [False, True])
async def test_till_that_lacks_the_block_says_that_the_help_desks_pin_does_not_work(tmp_path, is_offline):
    async with open_till(tmp_path) as (device, band, _code):
        line = f"reissue {wristband_number(band.card)} override {replacement_pin(bytes(16), band.card, 1)}"
        with pytest.raises(WrongPin, match="The help desk's PIN does not work here: ask a manager"):
            await parse_account_command(line, device, None, is_offline=is_offline)


async def test_offline_till_asks_for_the_managers_pin_before_it_records_a_dispute(tmp_path):
    async with open_till(tmp_path) as (device, band, code):
        reissue = f"reissue {wristband_number(band.card)} not 1"
        with pytest.raises(PinNeeded, match="this till is offline") as refusal:
            await parse_account_command(f"{reissue} code {code}", device, balance_of(band), is_offline=True)
        assert refusal.value.verb == f"{reissue} override"


async def test_pin_after_an_unanswered_check_does_not_count_as_the_proof(tmp_path):
    async with open_till(tmp_path) as (device, band, _code):
        basket = Basket(Operation.REISSUE, 2000, bytes(16), band.record.encode())
        red = Red(bytes(8), basket, TapRefusal(DeclineReason.CHECK_UNANSWERED, "", cause=Doubt.UNAPPROVED))
        reissue = f"reissue {wristband_number(band.card)}"
        assert not (await parse_account_command(f"{reissue} override {PIN}", device, red, has_left=True)).lacks_proof
        with pytest.raises(PinNeeded):
            await parse_account_command(reissue, device, red)


async def test_only_the_managers_pin_overrides_an_order(tmp_path):
    async with open_till(tmp_path) as (device, band, code):
        reissue = f"reissue {wristband_number(band.card)}"
        assert not (await parse_account_command(f"{reissue} code {code}", device, None)).is_overridden
        for command in ("payout", "pay out", reissue):
            assert (await parse_account_command(f"{command} override {PIN}", device, None)).is_overridden
        with pytest.raises(LocalError, match="wrong manager's PIN"):
            await parse_account_command("payout override", device, None)


async def test_event_without_a_pin_has_no_override(tmp_path):
    async with open_till(tmp_path, override_pin=None) as (device, _band, _code):
        with pytest.raises(LocalError, match="has no manager's PIN yet"):
            await parse_account_command(f"payout override {PIN}", device, None)


async def test_replacement_needs_more_than_the_number(tmp_path):
    async with open_till(tmp_path) as (device, band, code):
        number = wristband_number(band.card)
        for words, reason in (
            ("", "ask the guest"),
            ("code", "ask the guest"),
            ("not 1", "ask the guest"),
            ("code 00000-00000", "is wrong"),
            (f"code {PIN}", "is wrong"),
            (code[:-1], "check the wristband number and"),
            ("override 1234", "wrong manager's PIN"),
        ):
            with pytest.raises(LocalError, match=reason) as refusal:
                await parse_account_command(f"reissue {number} {words}", device, None)
            assert code[:5] not in str(refusal.value).upper()
        scanned = f"https://example.org/#{band.card.hex()}-{code}"
        for words in (f"{number} code {code.replace('-', ' ')}", f"{number} {code}", scanned):
            assert (await parse_account_command(f"reissue {words}", device, None)).amount_minor == 2000
        assert (await parse_account_command(f"reissue {number} override {PIN}", device, None)).lacks_proof


@pytest.mark.parametrize(
    ("settings", "is_shown"),
    [({"guest_page": PAGE}, True), ({"guest_page": PAGE, "printed_codes": True}, False), ({}, False)],
)
async def test_link_follows_a_first_top_up_or_a_replacement_unless_codes_are_printed(tmp_path, settings, is_shown):
    async with open_till(tmp_path, **settings) as (device, band, _):

        def has_link(operation, amount_minor, info=None):
            info = info or OPERATIONS[operation]
            tap = SimpleNamespace(operation=operation, amount_minor=amount_minor, card=band.card, info=info)
            return guest_link_panel(device, SimpleNamespace(intent=tap, balance_minor=2000)) is not None

        assert {has_link(one, 2000) for one in (Operation.ISSUE, Operation.TOP_UP, Operation.REISSUE)} == {is_shown}
        assert not (has_link(Operation.TOP_UP, 500) or has_link(Operation.SALE, 2000))
        assert not has_link(Operation.REISSUE, 2000, BALANCE_SYNC)
