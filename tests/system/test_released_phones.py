"""Phones between this version and released ones, after the bundle key has changed."""

from contextlib import contextmanager

import pytest

from tests.support.couriers.site import Office, Phone, Place, ReleasedPhone
from tests.support.processes.commands import READER
from tests.support.processes.programs import Program
from tests.support.releases import unpack

pytestmark = pytest.mark.full
RELEASE = "68aeeda"
"""The only release that serves phones."""


@pytest.fixture
async def office(tmp_path):
    office = await Office(tmp_path / "event").create("far", "stolen", "near", "upgraded")
    await office.revoke("stolen")
    await office.rotate(3)
    await office.update("near")
    return office


@contextmanager
def released(office, name):
    options = ("--device", "none", "--no-mdns", "--listen", "127.0.0.1:0", "--phones", "127.0.0.1:0", "--json")
    with Program(READER, "run", "--dir", office.path(name), *options, tree=unpack(RELEASE, office.path("tree"))) as bar:
        yield Place(bar.until("phones")["port"])


@pytest.mark.parametrize("page", [Phone, ReleasedPhone])
async def test_released_bar_four_keys_behind_catches_up_in_one_visit(office, page):
    async with office.running("far") as far:
        sale = await far.sell()
    phone = page()
    with released(office, "far") as far:
        async with office.running("near") as near:
            await near.sell()
            await phone.visit(near, far)
            assert not phone.refused
            await phone.visit(near)
            assert near.has(sale)


async def test_parcels_of_a_released_device_open_once_the_phone_has_passed_an_upgraded_one(office):
    await office.update("upgraded")
    async with office.running("near") as near:
        there = await near.sell()
    phone = Phone()
    with released(office, "near") as near:
        async with office.running("upgraded") as upgraded, office.running("far") as far:
            back, _ = await far.sell()
            await phone.visit(near, upgraded, near, far)
            assert far.has(there) and not phone.refused
            await phone.visit(near)
            assert phone.names_of(back) and not phone.refused
