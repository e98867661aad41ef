"""A running program verifies, stores and replicates a bootstrap bundle."""

from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio

from mesh.core.enrolment import encode_bootstrap_bundle
from mesh.core.kinds import Role
from mesh.office.revoke import revoke
from mesh.office.venue import accept_response, build_bootstrap, edit_document, enrol
from mesh.payments.running.device import open_device
from mesh.payments.service import spool
from mesh.payments.service.bootstrap_import import BOOTSTRAP_SUFFIX, import_bundle_file, submit_bootstrap
from mesh.payments.views.config.automerge_document import ConfigEdit
from mesh.shell.identity.enrolment import make_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import import_bootstrap
from tests.support.devices.joining import READER, RecordedOutput, make_event


async def enrolled(event, name):
    directory = event.parent / name
    _, response = await enrol(event, make_device(directory, name), READER)
    accept_response(directory, response)
    return directory


@asynccontextmanager
async def running_program(directory):
    async with open_device(directory) as device, trio.open_nursery() as nursery:
        nursery.start_soon(
            spool.serve_spool, device, {BOOTSTRAP_SUFFIX: partial(import_bundle_file, device, RecordedOutput())}
        )
        yield device
        nursery.cancel_scope.cancel()


@pytest.fixture(autouse=True)
def fast_polling(monkeypatch):
    monkeypatch.setattr(spool, "_POLL_S", 0.01)


async def test_running_reader_imports_and_stores_a_cap_and_a_revocation(tmp_path):
    event = await make_event(tmp_path / "event")
    bar, _ = await enrolled(event, "Bar A"), await enrolled(event, "Bar B")
    await edit_document(event, ConfigEdit(per_tap_cap_minor=3000))
    outcome = await revoke(event, "Bar B", None)
    data = encode_bootstrap_bundle(await build_bootstrap(event))
    async with running_program(bar) as device:
        assert await trio.to_thread.run_sync(submit_bootstrap, bar, data) > 0
        assert await trio.to_thread.run_sync(submit_bootstrap, bar, data) == 0
        assert outcome.device.serial in device.node.revocations
    async with open_device(bar) as device:
        assert device.venue.document().per_tap_cap_minor == 3000
        assert outcome.device.serial in device.node.revocations
    assert list((bar / "brought").iterdir()) == []
    (bar / "replica.db").unlink()
    async with open_device(bar) as device:
        assert device.venue.document().per_tap_cap_minor == 3000, "the latest bundle is saved"


@pytest.mark.parametrize("is_running", [False, True])
async def test_an_older_bundle_does_not_replace_the_saved_one(tmp_path, is_running):
    event = await make_event(tmp_path / "event")
    bar = await enrolled(event, "Bar A")
    older = await build_bootstrap(event)
    await edit_document(event, ConfigEdit(per_tap_cap_minor=3000))
    import_bootstrap(load_identity(bar), await build_bootstrap(event))
    (bar / "replica.db").unlink()
    import_bootstrap(load_identity(bar), () if is_running else older)
    if is_running:
        async with running_program(bar):
            assert await trio.to_thread.run_sync(submit_bootstrap, bar, encode_bootstrap_bundle(older)) > 0
    (bar / "replica.db").unlink()
    async with open_device(bar) as device:
        assert device.venue.document().per_tap_cap_minor == 3000


async def test_foreign_or_corrupt_bundle_changes_nothing(tmp_path):
    event, other = await make_event(tmp_path / "event"), await make_event(tmp_path / "other")
    bar = await enrolled(event, "Bar A")
    await edit_document(event, ConfigEdit(per_tap_cap_minor=3000))
    intact = encode_bootstrap_bundle(await build_bootstrap(event))
    damaged = intact[:-20] + bytes([intact[-20] ^ 1]) + intact[-19:]
    async with running_program(bar) as device:
        before = device.entries_held
        for data in (encode_bootstrap_bundle(await build_bootstrap(other)), damaged, b"no starter"):
            with pytest.raises(spool.RequestRejected, match="rejected the file"):
                await trio.to_thread.run_sync(submit_bootstrap, bar, data)
        assert device.entries_held == before
        assert Role.READER in device.certificate.roles


async def test_submission_times_out_and_removes_its_file(tmp_path, monkeypatch):
    monkeypatch.setattr(spool, "_RESPONSE_TIMEOUT_S", 0)
    with pytest.raises(spool.RequestRejected, match="Stop it, repeat this command"):
        submit_bootstrap(tmp_path, b"")
    assert list((tmp_path / "brought").iterdir()) == []
