import pytest

from tests.support.guest_page import Guest, GuestEvent, create_office


@pytest.fixture(scope="session")
def office(tmp_path_factory):
    return create_office(tmp_path_factory.mktemp("guest-page") / "event")


@pytest.fixture
def event(tmp_path, office):
    with GuestEvent(tmp_path, office) as event:
        yield event.open_page()


@pytest.fixture
def guest(event):
    return Guest(event)
