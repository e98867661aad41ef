"""Phones take lists to the bars that lack them, and bring the confirmations back to the office."""

import pytest
import trio

from gateway.office.confirmations import ListConfirmations
from gateway.office.text.office_warnings import list_status_lines
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import parse_revocation
from mesh.office.list_import import import_prices, import_staff
from mesh.office.venue import edit_document
from mesh.payments.entries.heartbeat import Heartbeat, UplinkState
from mesh.payments.entries.night_mark import SignOffType
from mesh.payments.entries.staff import Cashier, StaffList
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.payments.views.night.sign_off import draft_sign_off, sign_off_entries
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from tests.support.couriers.site import Office, Phone
from tests.support.devices.telemetry import VENUE, Site
from tests.support.office import running_office

pytestmark = pytest.mark.full
MANAGER = f"event/{MANAGER_DIRECTORY}"


@pytest.fixture
async def office(tmp_path):
    return await Office(tmp_path / "event").create("far")


async def publish(office, import_list=import_prices, data=b"product,price\nBeer,6.00\n"):
    await trio.to_thread.run_sync(import_list, office.directory, data, print, lambda *_: None)


async def errands(phone, *route):
    await phone.visit(*route)
    plan = await phone.exchange(route[-1])
    assert plan["errands"] == plan["unconfirmed"] == [], "a list is not urgent"
    return [(errand["type"], stop["zone"]) for errand in plan["lists"]["errands"] for stop in errand["stops"]]


def lists_page(office):
    with running_office(office.directory) as browser:
        return browser.get("/lists").text


async def test_courier_delivers_the_lists_and_the_office_learns_of_it(office):
    await publish(office)
    await publish(office, import_staff, b"name\nAda\n")
    await edit_document(office.directory, ConfigEdit(per_tap_cap_minor=6000))
    async with office.running("far", confirms=True) as far:
        phone = Phone()
        async with office.running(MANAGER, "main") as desk:
            assert await errands(phone, far, desk) == [("prices", "far"), ("staff", "far"), ("settings", "far")]
            assert await errands(phone, far, desk) == []
        assert "1 of 1 up to date" in await trio.to_thread.run_sync(lists_page, office)

        await publish(office, data=b"product,price\nBeer,7.00\n")
        async with office.running(MANAGER, "main") as desk:
            assert await errands(phone, desk) == [("prices", "far")]
            lacking = ListConfirmations(office.path(MANAGER)).lacking(desk.device.views, desk.device.devices.all())
    assert "far Not confirmed Current Current" in await trio.to_thread.run_sync(lists_page, office)
    assert [*list_status_lines(lacking)] == [
        "Lists and settings: 0 of 1 bars up to date.",
        "  Prices not confirmed by:",
        "    far",
    ]


async def test_phone_is_not_sent_to_a_bar_that_joined_with_the_list_or_is_retired(office):
    await publish(office)
    await office.enrol("new")
    async with office.running(MANAGER, "main") as desk, office.running("far") as far, office.running("new") as new:
        phone = Phone()
        assert await errands(phone, far, new, desk) == [("prices", "far")]
        retirement = draft_sign_off(desk.device.views, far.device.certificate, SignOffType.RETIRED, None)
        for kind, body in sign_off_entries(retirement):
            await desk.device.append(Lane.CONTROL, kind, body)
        assert await errands(phone, desk) == []


async def test_phone_learns_the_names_of_the_gateways_in_service(office):
    for name in ("Stolen", "Main Gate"):
        await office.enrol(name, Role.GATEWAY)
    await office.revoke("Stolen")
    await office.update("far")
    async with office.running("far") as far:
        assert (await Phone().exchange(far))["gateways"] == [{"name": "Main Gate", "zone": None}]


async def test_access_point_is_known_elsewhere_to_a_phone_that_has_never_been_there(office):
    await office.enrol("Main Bar")
    async with office.running("Main Bar", "main", confirms=True) as near, office.running("far") as far:
        await near.device.append(
            Lane.TELEMETRY, Kind.HEARTBEAT, Heartbeat(600, "main", uplink=UplinkState(None, 0)).encode()
        )
        await far.sell()
        for serves_phones, named in ((False, None), (True, "Main Bar")):
            near.device.serves_phones = serves_phones
            await Phone().visit(near, far)
            plan = await Phone().exchange(far)
            assert [(stop["zone"], stop["bar"], stop["reason"]) for stop in plan["stops"]] == [("main", named, "sales")]
            assert plan["outcome"] == "collected"


async def test_gateway_without_an_uplink_takes_deliveries_only_while_no_other_place_has_one(office):
    await office.enrol("Gate", Role.GATEWAY)
    async with office.running("Gate") as gate, office.running("far") as far:
        for down_s, forwards in ((None, False), (30, True)):
            await far.device.append(
                Lane.TELEMETRY, Kind.HEARTBEAT, Heartbeat(600, "far", uplink=UplinkState(down_s, 0)).encode()
            )
            await Phone().visit(far, gate)
            assert (await gate.here())["forwards"] is forwards


def test_list_that_a_revocation_brings_back_needs_new_confirmations():
    site, updates = Site(), []
    for manager in (VENUE.device(name, Role.MANAGER) for name in ("office", "stolen")):
        staff = StaffList(bytes(16), (Cashier(1, manager.certificate.name, bytes(16)),))
        site.write(manager, 0, Kind.STAFF, staff.encode(), Lane.CONTROL)
        updates += site.load().views.list_updates.current()
    site.views.revoke(parse_revocation(VENUE.revocation(manager), VENUE.root))
    (restored,) = site.views.list_updates.current()
    assert restored.entries == updates[0].entries
    assert restored.id not in {update.id for update in updates}
