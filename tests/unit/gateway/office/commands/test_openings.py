"""A command of the closing reads its manager's checkpoint once, and holds the lock only while it syncs or signs."""

from contextvars import Context
from copy import replace
from functools import partial

import pytest
import trio

from gateway.office.commands import payouts, publish
from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.rules import RULES_LATEST, encode_rules
from mesh.payments.running.device import open_device
from mesh.shell.storage.checkpoint_file import CheckpointFile
from mesh.shell.system.runtime import SYSTEM_RUNTIME
from tests.support.factory import Wristband
from tests.support.guest_page import IBAN
from tests.support.night.closing import tapmesh
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.settlement.mishap import Mishap

pytestmark = pytest.mark.full
OFFLINE = ("--no-mdns", "--interface=127.0.0.1")
open_saving = partial(open_device, surroundings=replace(SYSTEM_RUNTIME, checkpoint_entries=1))


@pytest.fixture
def verifications(monkeypatch):
    """Note each time that a whole checkpoint is read. Every step saves one, as those of a large event do."""
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    for module in ("mesh.office.manager", "mesh.payments.service.program"):
        monkeypatch.setattr(f"{module}.open_device", open_saving)
    noted, verify = [], CheckpointFile._index_blocks
    monkeypatch.setattr(CheckpointFile, "_index_blocks", lambda file, *rest: noted.append(file) or verify(file, *rest))
    return noted


def save_checkpoint(venue):
    async def append():
        async with open_saving(venue / "manager") as manager:
            await manager.append(Lane.CONTROL, Kind.RULES, encode_rules(RULES_LATEST))
            await manager.checkpoints.wait_until_saved()

    trio.run(append)


@pytest.fixture
def event(tmp_path, verifications):
    event = Mishap(tmp_path)
    Wristband(event.venue, 2).issue(event.till.log, 11_00)
    event.logs.append(acknowledgements(event.venue, (event.till.log, event.till.log.head_seq, 0)))
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")
    verifications.clear()
    return event


@pytest.mark.parametrize(
    ("command", "result"), [("adjust expire", "Signed 2 adjustments"), ("night finish", "card totals")]
)
def test_a_decision_verifies_the_checkpoint_once(event, verifications, command, result):
    assert result in tapmesh(*command.split(), "--venue", event.home, *OFFLINE)
    assert len(verifications) == 1


def test_signing_and_exporting_verify_the_checkpoint_once(ended, verifications, monkeypatch):
    # This ledger has no server, so the syncs get no address.
    monkeypatch.setattr(
        payouts, "fetch_entries", lambda venue, ledger, **network: publish.fetch_entries(venue, **network)
    )
    ended.import_rows(f"Ann,{IBAN},1")
    save_checkpoint(ended.venue)
    verifications.clear()
    assert "Signed" in ended.run("run", "--sign", "--no-page", *OFFLINE)
    assert len(verifications) == 1
    ended.export("--no-page", "--earlier-runs=none", *OFFLINE)
    assert len(verifications) == 2
    assert list(ended.venue.with_name("bank").glob("*.xml"))


def test_what_another_process_saves_during_the_prompt_is_verified(event, verifications, monkeypatch):
    def answer_after_a_change(question):
        Context().run(save_checkpoint, event.home)
        verifications.clear()
        return False

    monkeypatch.setattr("gateway.office.commands.adjust.is_declined", answer_after_a_change)
    assert "Signed 2 adjustments" in tapmesh("adjust", "expire", "--venue", event.home, *OFFLINE)
    assert len(verifications) == 1
    assert len(event.listed()) == 2


def test_a_running_office_syncs_during_the_prompt_and_steps_aside_for_the_signing(event, monkeypatch):
    monkeypatch.setattr("gateway.office.sync.CONNECT_S", 0)
    with running_office(event.home) as browser:

        def answer_after_a_sync(question):
            browser.office.sync.sync_now()
            return False

        monkeypatch.setattr("gateway.office.commands.adjust.is_declined", answer_after_a_sync)
        browser.wait_for("/sync", "No device is connected")
        assert "Signed 2 adjustments" in tapmesh("adjust", "expire", "--venue", event.home, *OFFLINE)
        browser.wait_for("/sync", "No device is connected")
    assert len(event.listed()) == 2
