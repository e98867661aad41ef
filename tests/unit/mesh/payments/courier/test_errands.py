"""Real devices send a phone to the zones that lack a block, and tell it which of its money is unsettled."""

from copy import replace
from types import SimpleNamespace

import pytest

from mesh.core.issuance import issue_device
from mesh.core.kinds import Role
from mesh.office.manager import append_entries, open_manager
from mesh.office.tickets.importing import ImportPlan
from mesh.office.tickets.orders import ShopOrders
from mesh.payments.formats.currency import Currency
from mesh.payments.formats.ticket_code import ticket_id
from mesh.shell.identity.authority import open_authority
from tests.support.couriers.site import Office, Phone
from tests.support.couriers.zones import BUDGET, Site, has_entry, store
from tests.support.factory import LogWriter, Venue, Wristband


@pytest.fixture
async def office(tmp_path):
    return await Office(tmp_path / "event").create("near", "far", "third")


def till_log(office):
    """Return a money log of a till that is not running, and that no zone is known to have."""
    authority, keys = open_authority(office.directory / "authority"), Venue().device("till", Role.READER, Role.TILL)
    fields = {key: getattr(keys.certificate, key) for key in ("name", "link_key", "log_key", "roles", "serial")}
    return LogWriter(replace(keys, certificate=issue_device(authority.key, authority.root, **fields)))


def spend_twice(log):
    wristband = Wristband(Venue(), 1)
    wristband.issue(log, 5000)
    for amount_minor, copy in enumerate((wristband.clone(), wristband), 100):
        copy.sell(log, amount_minor)
    return wristband


async def stops(phone, place):
    await phone.visit(place)
    return [
        (stop["zone"], stop["bar"]) for errand in (await phone.exchange(place))["errands"] for stop in errand["stops"]
    ]


@pytest.mark.full
async def test_phone_is_sent_to_a_zone_until_its_confirmation_comes_back(office):
    async with office.running("near", "main", confirms=True) as near, office.running("far", confirms=True) as far:
        phone, other, log = Phone(), Phone(), till_log(office)
        await phone.visit(far)
        assert await stops(phone, near) == []
        wristband = spend_twice(log)
        store(near, log)
        assert await stops(phone, near) == [("far", None)]

        await other.visit(near, far)
        assert far.device.cards.conflicts(wristband.card)
        assert await stops(phone, near) == [("far", None)], "nothing has come back yet"
        await other.visit(near)
        assert await stops(phone, near) == []


@pytest.mark.full
async def test_single_bar_of_an_informed_zone_is_a_stop_only_for_a_phone_that_has_been_there(office):
    async with office.running("near", "main") as near, office.running("far", "main") as far:
        regular, stranger, log = Phone(), Phone(), till_log(office)
        await regular.visit(far, near)
        spend_twice(log)
        store(near, log)
        assert await stops(regular, near) == [("main", "far")]
        assert await stops(stranger, near) == []
        assert {"bar": "far", "zone": None} in (await stranger.exchange(near))["unconfirmed"]


@pytest.mark.full
async def test_settled_reissue_deep_in_a_log_travels_first_while_a_zone_lacks_it(office):
    async with office.running("near", "main") as near, office.running("far") as far:
        site, log, lost = Site(office, (near, far, far)), till_log(office), Wristband(Venue(), 1)
        lost.issue(log, 5000)
        store(near, log)
        site.grow(log, 400)
        Wristband(Venue(), 2).reissue(log, lost, 5000)
        store(near, log, log.head_seq)
        reissue_seq = log.head_seq
        site.grow(log, 1500)
        phone = Phone(budget=BUDGET)
        await phone.visit(far, near, far)
        assert has_entry(far, log, reissue_seq) and not has_entry(far, log, reissue_seq + 200)
        assert far.device.cards.standing(lost.card, bytes(32), bytes(8), bytes(16)).replaced_by is not None


@pytest.mark.full
async def test_only_the_money_after_the_acknowledgement_is_open(office):
    async with office.running("near") as near:
        site, phone = Site(office, (near, near, near)), Phone()
        log = site.log("bar", 3, settled=False)
        await phone.visit(near)
        site.settled[log.log_id] = 2
        (name,) = phone.names_of(log.log_id)
        assert (await phone.exchange(near))["partly_safe"] == {name: 1000}

        site.settled[log.log_id] = 3
        site.grow(log, 1, settled=False)
        await phone.visit(near)
        (offer,) = phone.downloaded
        assert (offer["open"], offer["minor"], offer["safe_minor"]) == (True, 2000, 1500)

        site.grow(log, 1)
        site.settled[log.log_id] = 4
        await phone.visit(near)
        assert [offer["open"] for offer in phone.downloaded] == [False], "the unsettled entry has no money"
        assert (await phone.exchange(near))["safe"] == phone.names_of(log.log_id)


@pytest.mark.full
async def test_block_and_revocation_overtake_the_credit_of_80_000_tickets(office):
    await office.enrol("stolen")
    revoked = await office.revoke("stolen")
    amounts = {ticket_id(bytes(16), str(number)): 5000 for number in range(80_000)}
    plan = ImportPlan(Currency("EUR", 2), 1, ShopOrders(), (), [], raised=amounts)
    async with open_manager(office.directory) as manager:
        await append_entries(manager, list(plan.entries()))
        (lists,) = (log_id for log_id in manager.views.own_logs if manager.node.frontier.logs[log_id].height == 160)
    await office.update("near")
    async with office.running("near", "main") as near, office.running("far") as far:
        wristband = spend_twice(log := till_log(office))
        store(near, log)
        phone = Phone(budget=BUDGET)
        await phone.visit(far, near, far)
        assert revoked in far.device.trust.revocations and far.device.cards.conflicts(wristband.card)
        assert not has_entry(far, SimpleNamespace(log_id=lists), 1)
        await Phone().visit(far, near, far)
        assert all(has_entry(far, SimpleNamespace(log_id=lists), seq) for seq in range(161))
