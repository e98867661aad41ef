"""Revocation: cutoffs, recovery from interrupted commands, and the reported effect on money."""

from __future__ import annotations

from pathlib import Path
from typing import Final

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
from mesh.shell.devices.device import open_device
from mesh.shell.devices.sealed_keys import decrypt_keys
from mesh.shell.identity.keys import load_identity
from mesh.shell.office.authority import AUTHORITY_DIRECTORY, MANAGER_DIRECTORY, REVOKED_DIRECTORY, open_authority
from mesh.shell.office.revoke import (
    BadCutoffPosition,
    CannotRemoveOwnManager,
    CutoffPosition,
    CutoffPreset,
    RevocationResult,
    revoke,
    rotate_bundle_key,
)
from mesh.shell.office.venue import NotIssued, build_bootstrap
from mesh.shell.storage.bootstrap import export_bootstrap, import_bootstrap
from mesh.shell.storage.store import BatchStore, Durability
from mesh.shell.system.files import write_new_file
from tests.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.harness import runs_of
from tests.office import write_office

PATIENCE_S: Final = 20
"""Only what never comes is ended by this."""


class Office:
    """An office whose manager holds a till's log and a bar's: issue 50.00, sales of 6.50 and 7.00."""

    def __init__(self, directory: Path) -> None:
        self.venue = Venue()
        self.directory = directory / "event"
        self.bar, self.till = self.venue.device("bar", Role.READER), self.venue.device("till", Role.TILL)
        self.manager = write_office(self.venue, self.directory, self.bar, self.till)
        self.bar_log, till_log = LogWriter(self.bar), LogWriter(self.till)
        band = Wristband(self.venue, 1)
        band.issue(till_log, 5000)
        band.sell(self.bar_log, 650)
        band.sell(self.bar_log, 700)
        self.hold(self.bar_log, till_log)

    def hold(self, *logs: LogWriter) -> None:
        """The manager's device has taken in these logs, branch by branch where one forked."""
        store = BatchStore(self.directory / MANAGER_DIRECTORY / "replica.db", Durability.PROCESS)
        with store.transaction():
            for log in logs:
                store.add_log(log.log_id, log.entries[0])
                store.add_branch(log.log_id, 0, 0, bytes(32), parent=None, attached=True)
                for run in runs_of(log):
                    store.append_batch(run, 0, verified=True)
        store.close()

    async def revoke(
        self, wish: CutoffPreset | list[CutoffPosition] | None = None, name: str = "bar"
    ) -> RevocationResult:
        return await revoke(self.directory, name, wish)

    def place(self, seq: int) -> CutoffPosition:
        return CutoffPosition(self.bar_log.log_id.hex()[:8], seq)

    def written(self) -> list[str]:
        return sorted(path.name for path in (self.directory / AUTHORITY_DIRECTORY / REVOKED_DIRECTORY).glob("*"))


@pytest.fixture
def office(tmp_path: Path) -> Office:
    return Office(tmp_path)


def refused(words: str) -> pytest.RaisesGroup[BadCutoffPosition]:
    """Raised while the manager's device was open, so in the groups of its nursery."""
    return pytest.RaisesGroup(pytest.RaisesExc(BadCutoffPosition, match=words), flatten_subgroups=True)


@pytest.mark.proves("M7")
async def test_default_cutoff_covers_all_stored_entries_and_changes_no_balance(office: Office) -> None:
    outcome = await office.revoke()
    log = office.bar_log
    assert outcome.statement.cut == {log.log_id: Position(2, log.ids[2])}
    assert (outcome.invalidated, outcome.reinstated, outcome.statement.number) == ((), (), 1)


@pytest.mark.proves("M7")
async def test_raising_the_cutoff_reports_reinstated_taps(office: Office) -> None:
    first = await office.revoke(CutoffPreset.NONE)
    assert [fact.amount_minor for fact in first.invalidated] == [650, 700]
    second = await office.revoke([office.place(1)])
    assert ([fact.amount_minor for fact in second.reinstated], second.statement.number) == ([650], 2)
    third = await office.revoke(CutoffPreset.HELD)
    assert ([fact.amount_minor for fact in third.reinstated], third.invalidated) == ([700], ())
    lowered = await office.revoke([office.place(1)])
    assert ([fact.amount_minor for fact in lowered.invalidated], lowered.statement.number) == ([700], 4)


async def test_revoking_again_without_a_cut_changes_nothing_whatever_arrived_meanwhile(office: Office) -> None:
    first = await office.revoke([office.place(1)])
    again = await office.revoke()
    assert (again.is_new, again.statement.body) == (False, first.statement.body)
    assert len(office.written()) == 1


async def test_statement_that_was_signed_and_not_published_is_published_by_the_next_command(office: Office) -> None:
    """The power went after the register was written: its number is taken, and what it says is said."""
    authority = open_authority(office.directory / AUTHORITY_DIRECTORY)
    serial = office.bar.certificate.serial
    body = sign_revocation(authority.key.sign, serial=serial, number=1, cut={})
    (authority.directory / REVOKED_DIRECTORY).mkdir()
    write_new_file(authority.directory / REVOKED_DIRECTORY / f"{serial:040x}-{1:010d}.cbor", body)
    outcome = await office.revoke([office.place(2)])
    assert outcome.statement.number == 2
    assert [statement.number for statement in authority.revocations()] == [1, 2]
    async with open_device(office.directory / MANAGER_DIRECTORY) as device:
        assert device.trust.revocations.number(serial) == 2


async def test_fork_stays_outside_the_default_cut_unless_a_branch_is_named(office: Office) -> None:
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
    outcome = await office.revoke()
    assert outcome.statement.cut == {log.log_id: Position(1, log.ids[1])}
    with refused("does not identify exactly one entry"):
        await office.revoke([office.place(2)])
    named = await office.revoke([CutoffPosition(log.log_id.hex()[:8], 2, branch.ids[2].hex()[:12])])
    assert named.statement.cut == {log.log_id: Position(2, branch.ids[2])}


async def test_later_statement_keeps_unnamed_positions(office: Office) -> None:
    second = LogWriter(office.bar, number=1)
    second.append(Kind.ABORT, b"")
    office.hold(second)
    await office.revoke()
    outcome = await office.revoke([office.place(1)])
    assert {log_id: place.seq for log_id, place in outcome.statement.cut.items()} == {
        office.bar_log.log_id: 1,
        second.log_id: 1,
    }


async def test_unknown_position_needs_complete_ids(office: Office) -> None:
    for place in (
        CutoffPosition("abcdef", 1),
        office.place(9),
        CutoffPosition(office.bar_log.log_id.hex()[:8], 1, "0000"),
    ):
        with refused("nothing was signed"):
            await office.revoke([place])
    far = LogWriter(office.bar, number=7)
    outcome = await office.revoke([CutoffPosition(far.log_id.hex(), 5, entry_id(b"far away").hex())])
    assert outcome.statement.cut == {far.log_id: Position(5, entry_id(b"far away"))}


async def test_office_revokes_neither_strangers_nor_its_own_manager(office: Office) -> None:
    with pytest.raises(NotIssued):
        await office.revoke(name="nobody")
    with pytest.raises(CannotRemoveOwnManager):
        await office.revoke(name="office")
    assert office.written() == []


@pytest.mark.proves("M7")
@pytest.mark.proves("B3")
async def test_revoked_device_gets_no_box_of_the_new_bundle_key_and_couriers_never_had_one(
    office: Office, tmp_path: Path
) -> None:
    till, bar = (device.write_directory(tmp_path / name) for name, device in (("t", office.till), ("b", office.bar)))
    before = await rotate_bundle_key(office.directory)
    assert before.holders == ("bar", "office", "till")
    outcome = await office.revoke()
    assert outcome.rotated is not None
    assert outcome.rotated.holders == ("office", "till")
    runs = await build_bootstrap(office.directory)
    keys = {}
    for directory in (till, bar):
        import_bootstrap(load_identity(directory), runs)
        async with open_device(directory) as device:
            keys[directory] = decrypt_keys(device.identity, device.bundle_keys)
            assert device.bundle_keys.current() == outcome.rotated.name
    assert set(keys[till]) == {before.name, outcome.rotated.name}
    assert set(keys[bar]) == {before.name}


async def test_device_enrolled_after_a_rotation_gets_its_box_with_the_next_starter(
    office: Office, tmp_path: Path
) -> None:
    rotated = await rotate_bundle_key(office.directory)
    late = enrolled_late(office)
    directory = late.write_directory(tmp_path / "late")
    import_bootstrap(load_identity(directory), await build_bootstrap(office.directory))
    async with open_device(directory) as device:
        assert list(decrypt_keys(device.identity, device.bundle_keys)) == [rotated.name]
        assert device.bundle_keys.generation() == 1


def enrolled_late(office: Office) -> EnrolledDevice:
    late = office.venue.device("late", Role.READER)
    write = office.directory / AUTHORITY_DIRECTORY / "issued" / f"{late.certificate.serial:040x}.pem"
    late.write_directory(office.directory.parent / "scratch")
    write.write_bytes((office.directory.parent / "scratch" / "device.pem").read_bytes())
    return late


async def test_revocation_is_in_own_db_of_whoever_heard_it(office: Office, tmp_path: Path) -> None:
    outcome = await office.revoke()
    directory = office.till.write_directory(tmp_path / "till")
    import_bootstrap(load_identity(directory), export_bootstrap(load_identity(office.directory / MANAGER_DIRECTORY)))
    async with open_device(directory) as device:
        with trio.fail_after(PATIENCE_S):
            while not await device.read_own(BatchStore.statements):
                await trio.lowlevel.checkpoint()
    (directory / "replica.db").unlink()
    async with open_device(directory) as device:
        (statement,) = device.trust.revocations.holding(office.bar.certificate.serial)
        assert statement.body == outcome.statement.body
        assert office.bar.certificate.serial in device.node.revocations
        await device.open_lane(Lane.CONTROL)


def test_store_written_before_there_were_revocations_keeps_them_from_now_on(tmp_path: Path) -> None:
    path = tmp_path / "own.db"
    BatchStore(path, Durability.POWER_CUT).close()
    db = apsw.Connection(str(path))
    db.execute("DROP TABLE statement")
    db.close()
    looked_at = BatchStore(path, Durability.PROCESS, read_only=True)
    assert looked_at.statements() == []
    looked_at.close()
    store = BatchStore(path, Durability.POWER_CUT)
    with store.transaction():
        store.put_statement(b"digest", b"body")
    assert store.statements() == [(b"digest", b"body")]
    store.close()


def test_ledger_written_before_there_were_revocations_can_be_looked_at_and_takes_them(tmp_path: Path) -> None:
    venue, path = Venue(), tmp_path / "settlement.db"
    SqliteLedger(path, venue.root).close()
    db = apsw.Connection(str(path))
    db.execute("DROP TABLE revocation")
    db.close()
    looked_at = SqliteLedger(path, venue.root, read_only=True)
    assert looked_at.revoked_serials() == frozenset()
    looked_at.close()
    bar = venue.device("bar", Role.READER)
    office = LogWriter(venue.device("office", Role.MANAGER), Lane.CONTROL)
    office.append(Kind.REVOCATION, venue.revocation(bar))
    ledger = SqliteLedger(path, venue.root)
    ledger.accept([OfferedBatch(*run) for run in office.runs()])
    assert ledger.revoked_serials() == {bar.certificate.serial}
    ledger.close()
