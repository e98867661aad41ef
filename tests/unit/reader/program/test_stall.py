"""Atomic stall creation, and updates to a stall's settings and prices."""

import fcntl
import os
import tomllib
from pathlib import Path

import pytest

from mesh.office.spreadsheets.prices import read_prices
from mesh.office.state import load_office
from mesh.payments.doctor import network
from mesh.payments.doctor.checks import ExaminedDevice, Severity
from mesh.payments.formats.currency import Currency
from mesh.payments.service.settings import BadSettings
from reader.program import stall

EUR = Currency("EUR", 2)
PRICES = read_prices(b"product,price\nBeer,6.50\n", EUR)


def exists(directory: Path, name: str) -> bool:
    return (directory / name).exists()


async def test_interrupted_creation_is_cleaned_up_and_can_be_retried(tmp_path, monkeypatch):
    directory = tmp_path / "stall"

    def interrupt(*_: object, **__: object) -> None:
        raise KeyboardInterrupt

    with monkeypatch.context() as power:
        power.setattr(stall, "rename_into_place", interrupt)
        power.setattr(stall.shutil, "rmtree", lambda *_, **__: None)  # which a power cut does not do either
        with pytest.raises(KeyboardInterrupt):
            await stall.make_stall(directory, "Marie", EUR, PRICES)
    assert exists(tmp_path, ".stall.partial/stall/device.pem") and not stall.is_stall(directory)
    await stall.make_stall(directory, "Marie", EUR, PRICES)
    assert not exists(tmp_path, ".stall.partial") and stall.is_stall(directory)
    office = await load_office(directory / "office")
    sold = office.views.catalogue.current()
    assert (
        office.config.currency == EUR and sold is not None and [product.name for product in sold.products] == ["Beer"]
    )


async def test_two_programs_do_not_make_one_stall(tmp_path):
    other = tmp_path / ".stall.partial"
    other.mkdir()
    descriptor = os.open(other, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        with pytest.raises(stall.StallInUse, match="another program is creating"):
            await stall.make_stall(tmp_path / "stall", "Marie", EUR, PRICES)
        assert other.exists()
    finally:
        os.close(descriptor)


@pytest.mark.parametrize("name", ["Office", "OFFICE", "Manager"])
async def test_stall_may_have_the_default_name_of_its_manager(tmp_path, name):
    await stall.make_stall(tmp_path / "stall", name, EUR, [])
    assert stall.is_stall(tmp_path / "stall")


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", 'printer = "a\\\\b"\n'),
        ("# mine", '# mine\nprinter = "a\\\\b"\n'),
        ('printer = "old" # it broke\nscreen = "1"\n', 'printer = "a\\\\b"\nscreen = "1"\n'),
        ('screen = "1"\n  printer="old"', 'screen = "1"\nprinter = "a\\\\b"\n'),
        ('printer = "a\\\\b" # mine\n', 'printer = "a\\\\b" # mine\n'),
    ],
)
def test_updating_a_setting_preserves_other_lines(before, after):
    found = stall.set_toml_values(before, {"printer": "a\\b"})
    assert found == after and tomllib.loads(found)["printer"] == "a\\b"


def test_unusual_toml_is_not_rewritten():
    with pytest.raises(BadSettings, match='write printer = "new" into it'):
        stall.set_toml_values('"printer" = "old"\n', {"printer": "new"})


async def test_doctor_skips_the_network_checks_for_a_stall(tmp_path, monkeypatch):
    await stall.make_stall(tmp_path / "stall", "Marie", EUR, [])

    def fail(*_: object) -> None:
        raise AssertionError("the network was looked at")

    for name in ("own_addresses", "survey_network"):
        monkeypatch.setattr(network, name, fail)
    (check,) = network.check_network(ExaminedDevice(tmp_path / "stall", None, 0.0))
    assert check.severity is Severity.GOOD and "switched off" in check.found
