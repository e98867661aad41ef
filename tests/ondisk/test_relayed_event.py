"""A hosted register, the phone uplink and a dead letter open whole, and continue. See `make_relayed_event.py`.

Ann topped up 30.00, and spent 6.00 and 13.00. The backend rejected the second sale.
"""

import pytest

from mesh.office.hosted import HostedState, read_hosted_state
from mesh.office.venue import read_config
from tests.ondisk.festival import TeamFestival
from tests.ondisk.make_crew_event import serve_backend
from tests.ondisk.make_relayed_event import (
    BACKEND_PORT,
    LEDGER,
    REGISTER,
    has_relayed_heartbeat,
    reported_rejections,
    start_ledger,
)
from tests.ondisk.recorded_reports import assert_same_device_reports
from tests.support.processes.deployment import peer_option
from tests.support.processes.event import unpack_event
from tests.support.processes.programs import eventually

pytestmark = pytest.mark.full


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setenv("TZ", "UTC")
    with TeamFestival(unpack_event("ee4fa9aa-relayed", tmp_path).directory) as unpacked:
        yield unpacked


def test_settings_heartbeats_and_reports_are_those_of_the_release(event):
    assert read_config(event.directory / "office").phone_uplink == "https://balance.example.org/phones/"
    assert read_hosted_state(event.directory / REGISTER) is HostedState.COPIED
    assert has_relayed_heartbeat(event.directory / REGISTER)
    assert reported_rejections(event.directory / LEDGER) == {("sale", "Office register", 1300)}
    assert_same_device_reports(event)


def test_only_the_dead_letter_is_sent_again_and_the_register_continues(event):
    (letter,) = event.report("gateway dead-letters", LEDGER)
    assert (letter["bar"], letter["amount_minor"]) == ("Office register", 1300)
    ledger = start_ledger(event, event.enter_context(serve_backend(port=BACKEND_PORT)))
    event.run("gateway", "retry", "--dir", event.directory / LEDGER)
    assert ledger.first("told")["taps"] == 1
    eventually(lambda: not event.report("gateway dead-letters", LEDGER))

    ledger.first("phone_uplink")
    event.switch_rules(REGISTER)
    event.start_reader(REGISTER, peer_option(ledger))
    assert event.tap("sale 4", "ann") == 700
    eventually(lambda: event.report("settlement show", LEDGER)[0]["sales_minor"] == 2300)
