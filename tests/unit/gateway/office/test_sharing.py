"""The switch on the Team page."""

import socket
from contextlib import ExitStack
from urllib.parse import urlsplit

import httpx2
import pytest

from tests.support.guest_page import create_office
from tests.support.office import running_office


@pytest.fixture
def venue(tmp_path, monkeypatch):
    with socket.create_server(("127.0.0.1", 0)) as unused:  # Tests run in parallel.
        monkeypatch.setattr("gateway.office.sharing.SHARED_PORT", unused.getsockname()[1])
    create_office(tmp_path / "event")
    return tmp_path / "event"


def switch(laptop, action, **fields):
    return laptop.submit(laptop.get("/team"), f"/team/{action}", **fields)


def test_switch_survives_a_restart_in_both_positions(venue):
    with ExitStack() as phones:
        with running_office(venue) as laptop:
            assert "can now open the office at https://127.0.0.1:" in switch(laptop, "share").text
            phone = phones.enter_context(laptop.paired("Gate", "viewer"))
        with running_office(venue) as laptop:
            assert "Gate (Viewer)" in phone.get("/sales").text
            assert "The office is not shared" in switch(laptop, "unshare").text
            with pytest.raises(httpx2.TransportError):
                phone.get("/sales")
        with running_office(venue) as laptop:
            page = laptop.get("/team").text
            assert "The office is not shared" in page
            assert "Gate Viewer" in page


def test_office_starts_although_its_shared_port_is_taken(venue):
    with running_office(venue) as laptop:
        switch(laptop, "share")
        port = urlsplit(laptop.office.sharing.url).port
    with socket.create_server(("127.0.0.1", port)), running_office(venue) as laptop:
        assert "Sharing could not be resumed" in laptop.get("/team").text
        assert "could not be resumed" not in switch(laptop, "share").text
        assert urlsplit(laptop.office.sharing.url).port not in {None, port}


def test_only_an_offered_address_is_shared(venue):
    with running_office(venue) as laptop:
        assert "does not have that address" in switch(laptop, "share", address="127.0.0.2").text
        assert not laptop.office.sharing.url
