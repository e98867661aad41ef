"""Who gets to see an access code, and what a replacement needs if the venue requires one."""

import random
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.errors import LocalError
from mesh.payments.formats.access_code import access_code, derive_access_key
from mesh.payments.running.device import open_device
from mesh.payments.views.config.automerge_document import make_initial_change
from mesh.payments.views.config.override_pin import new_override_pin
from mesh.payments.views.wristbands.number import wristband_number
from reader.orders.operations import BALANCE_SYNC, OPERATIONS
from reader.register.access_codes import guest_link_panel, show_access_code
from reader.register.reissue import parse_account_command
from reader.tap.events import Balance, Red
from reader.wristbands.authorisation import DeclineReason, TapRefusal
from reader.wristbands.statement import MiniStatement
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import make_config

MAC_KEY, PAGE = b"m" * 16, "https://example.org/"
PIN, STORED_PIN = new_override_pin(random.Random(1).randbytes)


@asynccontextmanager
async def open_till(directory, card_key_id=bytes(16), override_pin=STORED_PIN, **more):
    """Yield a till, a wristband with 20.00, and its access code."""
    venue = Venue()
    till, office = venue.device("Entrance", Role.TILL), LogWriter(venue.device("Office", Role.MANAGER), Lane.CONTROL)
    settings = {"card_key_id": card_key_id, "override_pin": override_pin, **more}
    fields = make_config(event=venue.root.venue_id[:4], **settings)
    office.append(Kind.VENUE_CHANGE, make_initial_change(office.log_id, fields))
    other, band = LogWriter(venue.device("Gate", Role.TILL)), Wristband(venue, 1)
    band.issue(other, 2000)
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


async def test_older_event_has_no_codes_and_replaces_by_number(tmp_path):
    async with open_till(tmp_path, None, None) as (device, band, _code):
        with pytest.raises(LocalError, match="this event has no access codes"):
            show_access_code(device, balance_of(band))
        order = await parse_account_command(f"reissue {wristband_number(band.card)}", device, None)
        assert order.amount_minor == 2000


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
        with pytest.raises(LocalError, match="has no manager's PIN"):
            await parse_account_command(f"payout override {PIN}", device, None)


async def test_replacement_needs_the_code_or_a_recorded_override(tmp_path):
    async with open_till(tmp_path) as (device, band, code):
        number, overrides = wristband_number(band.card), device.views.reissue_overrides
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
        assert not overrides.all()
        await parse_account_command(f"reissue {number} override {PIN}", device, None, signer=lambda: 7)
        ((*_, override),) = overrides.all()
        assert (override.wristband, override.amount_minor, override.cashier) == (band.card, 2000, 7)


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
