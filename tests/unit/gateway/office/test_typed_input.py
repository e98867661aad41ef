"""What was typed is taken as it is, or refused with its limit."""

import pytest

from mesh.errors import LocalError
from mesh.office.settings import new_event_fields
from tests.support.menu import MenuTable
from tests.support.office import running_office
from tests.support.processes.deployment import create_office

PERSON = "/lists/person"


@pytest.fixture
def browser(tmp_path):
    create_office(tmp_path / "event")
    with running_office(tmp_path / "event") as signed_in:
        yield signed_in


def test_typed_pin_is_never_padded_or_reinterpreted(browser):
    for pin in ("12", "0", "123456789", "1234.0", "'1234", "keep"):
        assert "A PIN must have 4 to 8 digits" in browser.submit(browser.get(PERSON), PERSON, name="Ann", pin=pin).text
    assert "Ann 0012" in browser.confirm(browser.submit(browser.get(PERSON), PERSON, name="Ann", pin="0012")).text


def test_removing_the_last_person_switches_pins_off_until_another_is_added(browser):
    browser.confirm(browser.submit(browser.get(PERSON), PERSON, name="Ann"))
    preview = browser.submit(browser.get(f"{PERSON}?name=Ann"), PERSON, remove="on")
    assert "Registers will no longer ask for a PIN" in preview.text
    assert "No staff list yet" in browser.confirm(preview).text
    browser.confirm(browser.submit(browser.get(PERSON), PERSON, name="Ben"))
    assert "Ben Supervisor" in browser.get("/lists").text


def test_price_with_a_space_is_pointed_out(browser):
    assert "'5 120' in 'Tea' is read as EUR 5120.00" in MenuTable(browser).add("Tea", "5 120").preview().text


@pytest.mark.parametrize(
    ("name", "cause"),
    [("   ", "1 to 64 characters, not 0"), ("x" * 200, "1 to 64 characters, not 200"), ("a\tb", "tabs")],
)
def test_bad_event_name_is_refused_with_its_cause(name, cause):
    with pytest.raises(LocalError, match=cause):
        new_event_fields(name, "EUR", ["north"], "50", None)


def test_pasted_event_name_gets_ordinary_spaces():
    assert new_event_fields(" River\u00a0Days ", "EUR", ["north"], "50", None).name == "River Days"
