"""Revocation: cutoffs, recovery from interrupted commands, and the reported effect on money."""

from contextlib import closing

import apsw
import pytest
import trio
import trio.lowlevel

from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.entry import Position, entry_id
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.revocation import sign_revocation
from mesh.office.cutoff.plan import BadCutoffPosition, CutoffPosition, CutoffPreset
from mesh.office.revoke import CannotRemoveOwnManager, revoke, rotate_bundle_key
from mesh.office.venue import NotIssued, build_bootstrap
from mesh.payments.running.device import open_device
from mesh.payments.running.sealed_keys import decrypt_keys
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, REVOKED_DIRECTORY, open_authority
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.bootstrap import export_bootstrap, import_bootstrap
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.files import write_new_file
from tests.support.deadline import DEADLINE_S
from tests.support.devices.office import write_office
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.replication.network import runs_of
from tests.support.rules import config_log
from tests.support.wording import Effect


class Office:
    """An office whose manager holds a till's log and a bar's: issue 50.00, sales of 6.50 and 7.00."""

    def __init__(self, directory):
        self.venue = Venue()
        self.directory = directory / "event"
        self.bar, self.till = self.venue.device("bar", Role.READER), self.venue.device("till", Role.TILL)
        self.manager = write_office(self.venue, self.directory, self.bar, self.till)
        self.bar_log, till_log = LogWriter(self.bar), LogWriter(self.till)
        band = Wristband(self.venue, 1)
        band.issue(till_log, 5000)
        band.sell(self.bar_log, 650)
        band.sell(self.bar_log, 700)
        store_logs(self.directory / MANAGER_DIRECTORY, config_log(self.venue), self.bar_log, till_log)

    async def revoke(self, cutoff=None, name="bar"):
        return await revoke(self.directory, name, cutoff)

    def position(self, seq):
        return CutoffPosition(self.bar_log.log_id.hex()[:8], seq)

    def written(self):
        return sorted(path.name for path in (self.directory / AUTHORITY_DIRECTORY / REVOKED_DIRECTORY).glob("*"))


@pytest.fixture
def office(tmp_path):
    return Office(tmp_path)


def refused(message):
    """Expect the error inside the exception group of the manager's nursery."""
    return pytest.RaisesGroup(pytest.RaisesExc(BadCutoffPosition, match=message), flatten_subgroups=True)


@pytest.mark.proves("M7")
async def test_default_cutoff_covers_all_stored_entries_and_changes_no_balance(office):
    result = await office.revoke()
    log = office.bar_log
    assert result.statement.cut == {log.log_id: Position(2, log.ids[2])}
    assert (result.invalidated, result.reinstated, result.statement.number) == ((), (), 1)


@pytest.mark.proves("M7")
async def test_raising_the_cutoff_reports_reinstated_taps(office):
    first = await office.revoke(CutoffPreset.NONE)
    assert [tap.amount_minor for tap in first.invalidated] == [650, 700]
    second = await office.revoke([office.position(1)])
    assert ([tap.amount_minor for tap in second.reinstated], second.statement.number) == ([650], 2)
    third = await office.revoke(CutoffPreset.HELD)
    assert ([tap.amount_minor for tap in third.reinstated], third.invalidated) == ([700], ())
    lowered = await office.revoke([office.position(1)])
    assert ([tap.amount_minor for tap in lowered.invalidated], lowered.statement.number) == ([700], 4)


async def test_repeated_revocation_without_a_cutoff_changes_nothing(office):
    first = await office.revoke([office.position(1)])
    again = await office.revoke()
    assert (again.is_new, again.statement.body) == (False, first.statement.body)
    assert len(office.written()) == 1


async def test_statement_that_was_signed_and_not_published_is_published_by_the_next_command(office):
    """Power failed after the registry was written, so the statement number is already used."""
    authority = open_authority(office.directory / AUTHORITY_DIRECTORY)
    serial = office.bar.certificate.serial
    body = sign_revocation(authority.key.sign, serial=serial, number=1, cut={})
    (authority.directory / REVOKED_DIRECTORY).mkdir()
    write_new_file(authority.directory / REVOKED_DIRECTORY / f"{serial:040x}-{1:010d}.cbor", body)
    result = await office.revoke([office.position(2)])
    assert result.statement.number == 2
    assert [statement.number for statement in authority.revocations()] == [1, 2]
    async with open_device(office.directory / MANAGER_DIRECTORY) as device:
        assert device.trust.revocations.number(serial) == 2


async def test_default_cutoff_excludes_a_fork_unless_a_branch_is_named(office):
    log = office.bar_log
    branch = log.fork(2)
    branch.append(Kind.ABORT, b"another second sale")
    store = BatchStore(office.directory / MANAGER_DIRECTORY / "replica.db", Durability.PROCESS)
    with store.transaction():
        store.add_branch(log.log_id, 1, 2, log.ids[1], parent=0, attached=True)
        store.append_batch(runs_of(branch, 2)[0], 1, verified=True)
    store.close()
    proof = prove_fork(log.entries[0], log.entries[2], branch.entries[2], office.venue.root)
    assert proof is not None
    async with open_device(office.directory / MANAGER_DIRECTORY) as device:
        await device.append(Lane.CONTROL, Kind.FORK_PROOF, proof.body)
    result = await office.revoke()
    assert result.statement.cut == {log.log_id: Position(1, log.ids[1])}
    with refused("does not identify exactly one entry"):
        await office.revoke([office.position(2)])
    named = await office.revoke([CutoffPosition(log.log_id.hex()[:8], 2, branch.ids[2].hex()[:12])])
    assert named.statement.cut == {log.log_id: Position(2, branch.ids[2])}


async def test_lowered_cutoff_drops_later_logs_and_raised_cutoff_keeps_earlier_ones(office):
    first, second = office.bar_log, LogWriter(office.bar, number=1, known=[office.bar_log])
    second.append(Kind.ABORT, b"")
    store_logs(office.directory / MANAGER_DIRECTORY, second)
    await office.revoke()
    lowered = await office.revoke([office.position(1)])
    assert lowered.statement.cut == {first.log_id: Position(1, first.ids[1])}
    raised = await office.revoke([CutoffPosition(second.log_id.hex(), 1)])
    assert raised.statement.cut == {log.log_id: Position(log.head_seq, log.head_id) for log in (first, second)}
    assert [tap.amount_minor for tap in raised.reinstated] == [700]


async def test_unknown_position_needs_complete_ids(office):
    wrong_id = CutoffPosition(office.bar_log.log_id.hex()[:8], 1, "0000")
    for position in (CutoffPosition("abcdef", 1), office.position(9), wrong_id):
        with refused(Effect.NOTHING_SIGNED.lower()):
            await office.revoke([position])
    far = LogWriter(office.bar, number=7)
    position = CutoffPosition(far.log_id.hex(), 5, entry_id(b"far away").hex())
    with refused("cannot tell what the device signed before it"):
        await office.revoke([position])
    first = await office.revoke()
    result = await office.revoke([position])
    assert result.statement.cut == {**first.statement.cut, far.log_id: Position(5, entry_id(b"far away"))}


async def test_unknown_device_and_own_manager_cannot_be_revoked(office):
    with pytest.raises(NotIssued):
        await office.revoke(name="nobody")
    with pytest.raises(CannotRemoveOwnManager):
        await office.revoke(name="office")
    assert office.written() == []


@pytest.mark.proves("M7", "B3")
async def test_revoked_device_does_not_get_the_new_bundle_key(office, tmp_path):
    till, bar = (device.write_directory(tmp_path / name) for name, device in (("t", office.till), ("b", office.bar)))
    before = await rotate_bundle_key(office.directory)
    assert before.holders == ("bar", "manager of rules", "office", "till")
    result = await office.revoke()
    assert result.rotated is not None
    assert result.rotated.holders == ("manager of rules", "office", "till")
    batches = await build_bootstrap(office.directory)
    keys = {}
    for directory in (till, bar):
        import_bootstrap(load_identity(directory), batches)
        async with open_device(directory) as device:
            keys[directory] = decrypt_keys(device.identity, device.bundle_keys)
            assert device.bundle_keys.current() == result.rotated.name
    assert set(keys[till]) == {before.name, result.rotated.name}
    assert set(keys[bar]) == {before.name}


async def test_later_device_gets_the_bundle_key_with_its_bootstrap_bundle(office, tmp_path):
    rotated = await rotate_bundle_key(office.directory)
    late = office.venue.device("late", Role.READER)
    directory = late.write_directory(tmp_path / "late")
    issued = office.directory / AUTHORITY_DIRECTORY / "issued" / f"{late.certificate.serial:040x}.pem"
    issued.write_bytes((directory / "device.pem").read_bytes())
    import_bootstrap(load_identity(directory), await build_bootstrap(office.directory))
    async with open_device(directory) as device:
        assert list(decrypt_keys(device.identity, device.bundle_keys)) == [rotated.name]
        assert device.bundle_keys.generation() == 1


async def test_received_revocation_survives_the_loss_of_the_replica(office, tmp_path):
    result = await office.revoke()
    directory = office.till.write_directory(tmp_path / "till")
    import_bootstrap(load_identity(directory), export_bootstrap(load_identity(office.directory / MANAGER_DIRECTORY)))
    async with open_device(directory) as device:
        with trio.fail_after(DEADLINE_S):
            while not await device.read_own(BatchStore.statements):
                await trio.lowlevel.checkpoint()
    (directory / "replica.db").unlink()
    async with open_device(directory) as device:
        (statement,) = device.trust.revocations.holding(office.bar.certificate.serial)
        assert statement.body == result.statement.body
        assert office.bar.certificate.serial in device.node.revocations
        await device.open_lane(Lane.CONTROL)


def test_store_without_a_statement_table_is_readable_and_migrated(tmp_path):
    path = tmp_path / "own.db"
    BatchStore(path, Durability.POWER_CUT).close()
    with closing(apsw.Connection(str(path))) as db:
        db.execute("DROP TABLE statement")
    with closing(BatchStore(path, Durability.PROCESS, read_only=True)) as read_only:
        assert read_only.statements() == []
    store = BatchStore(path, Durability.POWER_CUT)
    with store.transaction():
        store.put_statement(b"digest", b"body")
    assert store.statements() == [(b"digest", b"body")]
    store.close()


def test_ledger_without_a_revocation_table_is_readable_and_migrated(tmp_path):
    venue, path = Venue(), tmp_path / "settlement.db"
    SqliteLedger(path, venue.root).close()
    with closing(apsw.Connection(str(path))) as db:
        db.execute("DROP TABLE revocation")
    with closing(SqliteLedger(path, venue.root, read_only=True)) as read_only:
        assert read_only.revoked_serials() == frozenset()
    bar = venue.device("bar", Role.READER)
    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.REVOCATION, venue.revocation(bar))
    ledger = SqliteLedger(path, venue.root)
    ledger.accept([OfferedBatch(*batch) for batch in office.runs()])
    assert ledger.revoked_serials() == {bar.certificate.serial}
    ledger.close()
