"""A manager's logs are chained, stay open while its office runs, and are revoked as a whole."""

import shutil
import threading
from contextlib import closing
from functools import partial
from random import Random

import pytest
import trio
from click.testing import CliRunner

from gateway.settlement.audit import audit
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from mesh import limits
from mesh.cli import main
from mesh.core.chain import parse_genesis
from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.lineage import log_number, log_order
from mesh.core.log_flags import is_acknowledgement_log
from mesh.core.quota import Quotas, charged_bytes
from mesh.core.revocation import Revocations, chained_version, sign_revocation
from mesh.errors import StorageError
from mesh.office.cutoff.plan import BadCutoffPosition, CutoffPosition, CutoffPreset
from mesh.office.manager import append_entries, as_manager, open_manager
from mesh.office.revoke import revoke
from mesh.office.session import OfficeSession
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.entries.sold_out import SoldOutSwitch
from mesh.payments.formats.rules_history import INTRODUCED_IN
from mesh.payments.running.device import open_device
from mesh.payments.running.notices import RevocationReceived
from mesh.payments.service.notice_text import emit_notice
from mesh.payments.views.device_views import DeviceViews
from mesh.replication.events import BatchImported
from mesh.shell.identity.keys import load_identity
from mesh.shell.storage.own_logs import OwnLogs
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from mesh.shell.system.output import Output
from tests.support.devices.office import write_office
from tests.support.devices.replicas import put, store_logs
from tests.support.factory import LogWriter, Venue
from tests.support.histories import clone_case
from tests.support.replication.batches import FILLER, genesis_of
from tests.support.replication.network import runs_of
from tests.support.replication.quotas import offer
from tests.support.rules import config_log
from tools.audit.accounts.signed_logs import find_trusted, read_logs

VENUE = Venue()
DEPUTY = VENUE.device("deputy", Role.MANAGER)
LISTED_MAX = 8
RULES_CHAINED = INTRODUCED_IN["chains_revocations"]


@pytest.fixture
def venue(tmp_path):
    write_office(VENUE, tmp_path / "event", DEPUTY)
    return tmp_path / "event"


async def write(manager):
    return await manager.append(Lane.CONTROL, FILLER, b"")


def act(venue):
    return as_manager(venue, write)


def run_command(venue):
    """Write as another process does, without the session."""

    async def command():
        async with open_device(venue / "manager") as manager:
            return await write(manager)

    return trio.run(command)


def geneses(venue):
    with closing(BatchStore(venue / "manager" / OWN_FILE, Durability.PROCESS)) as store:
        return {log.log_id: parse_genesis(log.genesis, VENUE.root) for log in store.logs()}


def listed(venue, entry):
    return [head.id for head in geneses(venue)[entry.log_id].known_heads]


def test_each_command_lists_only_the_one_before(venue):
    entries = [run_command(venue) for _ in range(limits.CHAINED_HEADS_MAX + 3)]
    assert [listed(venue, entry) for entry in entries] == [[], *([entry.id] for entry in entries[:-1])]
    assert list(map(log_number, geneses(venue).values())) == list(range(len(entries)))


def test_acknowledgement_log_keeps_its_flag_and_is_listed_too(venue):
    async def write_both(manager):
        return await manager.append(Lane.CONTROL, Kind.ACK_BATCH, b""), await write(manager)

    acknowledgement, entry = as_manager(venue, write_both)
    assert listed(venue, entry) == [acknowledgement.id] and listed(venue, run_command(venue)) == [entry.id]
    assert list(map(is_acknowledgement_log, geneses(venue).values())) == [True, False, False]


def test_running_office_keeps_its_log_until_a_command_writes(venue):
    with OfficeSession(venue).activated():
        first, second = act(venue), act(venue)
        command = run_command(venue)
        third, fourth = act(venue), act(venue)
    restarted = act(venue)
    assert (second.log_id, fourth.log_id) == (first.log_id, third.log_id) and len(geneses(venue)) == 4
    assert [listed(venue, one) for one in (command, third, restarted)] == [[second.id], [command.id], [fourth.id]]


def test_backup_that_is_restored_under_a_running_office_forks_no_log(venue, tmp_path):
    with OfficeSession(venue).activated():
        saved = act(venue)
        shutil.copytree(venue / "manager", tmp_path / "backup")
        lost = act(venue)
        shutil.rmtree(venue / "manager")
        shutil.copytree(tmp_path / "backup", venue / "manager")
        later = act(venue)
    assert lost.log_id == saved.log_id != later.log_id and listed(venue, later) == [saved.id]


def test_entry_that_was_signed_but_not_stored_ends_the_offices_log(venue):
    def fail(store):
        raise LookupError

    async def roll_back(manager):
        with pytest.raises(LookupError):
            await manager.append(Lane.CONTROL, FILLER, b"lost", also=fail)

    with OfficeSession(venue).activated():
        first = act(venue)
        as_manager(venue, roll_back)
        later = act(venue)
    assert later.log_id != first.log_id and listed(venue, later) == [first.id]


async def test_actions_borrow_the_open_device_until_its_store_fails(venue):
    async def identify(manager):
        return manager

    async def fail(manager):
        raise StorageError("the disk is full")

    session = OfficeSession(venue)
    with session.activated():
        async with open_manager(venue) as manager, session.lend(manager) as loan:
            assert await trio.to_thread.run_sync(as_manager, venue, identify) is manager
            with pytest.raises(StorageError):
                await trio.to_thread.run_sync(as_manager, venue, fail)
            assert loan.has_ended
        assert await trio.to_thread.run_sync(as_manager, venue, identify) is not manager


async def test_lender_waits_for_a_running_action_even_if_cancelled(venue):
    began, written = trio.Event(), []

    async def write_late(manager):
        began.set()
        written.append(await write(manager))

    session, thread = OfficeSession(venue), threading.Thread(target=as_manager, args=(venue, write_late))
    with session.activated():
        async with open_manager(venue) as manager:
            with trio.CancelScope() as scope:
                async with session.lend(manager):
                    thread.start()
                    await began.wait()
                    scope.cancel()
            assert written
        await trio.to_thread.run_sync(thread.join)


def test_office_that_earlier_releases_locked_works_again(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "QUOTA_OFFICE_LOGS_MAX", 20)
    office, earlier = write_office(VENUE, venue := tmp_path / "event"), []
    with closing(BatchStore(venue / "manager" / OWN_FILE, Durability.PROCESS)) as store, store.transaction():
        for number in range(19):
            earlier.append(log := LogWriter(office, Lane.CONTROL, number=number, known=earlier))
            log.append(FILLER, b"")
            put(store, log, 0, 1)
    for _ in range(3):
        as_manager(venue, lambda manager: append_entries(manager, [(Kind.BANK_PAYOUT, b"")]))
    stored = list(geneses(venue).values())
    assert stored == sorted(stored, key=log_order)
    assert [head.id for head in stored[19].known_heads] == [earlier[-1].head_id]


@pytest.mark.parametrize("entries", [0, 1])
@pytest.mark.parametrize("heads", [0, limits.KNOWN_HEADS_MAX])
def test_stolen_manager_is_bounded_by_logs_and_by_the_bytes_of_their_geneses(monkeypatch, heads, entries):
    monkeypatch.setattr(limits, "QUOTA_OFFICE_LOGS_MAX", 3)
    monkeypatch.setattr(limits, "QUOTA_CONTROL_BYTES_MAX", 0)
    quotas, known, admitted = Quotas(Revocations()), [LogWriter(DEPUTY)] * heads, 0
    for number in range(40):
        log = LogWriter(DEPUTY, Lane.CONTROL, number=number, known=known)
        for _ in range(entries):
            log.append(FILLER, b"")
        (batch,) = runs_of(log, length=2)
        if quotas.admit(genesis_of(log), batch):
            quotas.charge(genesis_of(log), log.log_id, charged_bytes(batch))
            admitted += 1
    assert admitted == (4 if heads else 25)


# -- Revocation ------------------------------------------------------------------------------------------------------


class SignedLog:
    """A log that the real writer signed, in the shape of a `LogWriter`."""

    runs = LogWriter.runs

    def __init__(self, batch):
        self.device, self.log_id, self.entries, self.ids = DEPUTY, batch.log_id, list(batch.entries), list(batch.ids)


@pytest.fixture
def season(venue, tmp_path, monkeypatch):
    """Thirty commands of the deputy. The nth marks product n as sold out."""
    for module in ("core.revocation", "office.revoke", "office.cutoff.plan"):
        monkeypatch.setattr(f"mesh.{module}.REVOCATION_CUT_LOGS_MAX", LISTED_MAX)
    directory, logs = DEPUTY.write_directory(tmp_path / "deputy"), []
    with closing(BatchStore(directory / OWN_FILE, Durability.PROCESS)) as store:
        own_logs = OwnLogs(load_identity(directory), store, [])
        for product in range(1, 31):
            with own_logs.writer() as writer:
                entry = writer.append(Lane.CONTROL, Kind.SOLD_OUT, SoldOutSwitch(product, 1, True).encode())
                logs.append(SignedLog(entry.run))
                writer.finish(Lane.CONTROL)
    return logs


def after(log):
    return CutoffPosition(log.log_id.hex(), 1)


def sold_out(venue):
    async def read(manager):
        return manager.views.sold_out.products()

    return as_manager(venue, read)


@pytest.mark.parametrize("kept", [0, 5, 20, 30])
def test_revocation_keeps_or_cuts_every_log_on_devices_in_the_ledger_and_in_an_audit(venue, season, tmp_path, kept):
    store_logs(venue / "manager", config_log(VENUE), *season)
    request = {0: CutoffPreset.NONE, 30: None}.get(kept, [after(season[kept - 1])])
    result, expected = trio.run(revoke, venue, "deputy", request), set(range(1, kept + 1))
    assert not result.left_out and result.statement.is_chained == (kept > LISTED_MAX)
    assert sold_out(venue) == expected
    assert not trio.run(revoke, venue, "deputy", request).is_new

    carrier = LogWriter(VENUE.device("carrier", Role.GATEWAY), Lane.CONTROL)
    carrier.append(Kind.REVOCATION, result.statement.body)
    logs = Random(kept).sample(season, len(season))
    views = DeviceViews(VENUE.root)
    views.revoke(result.statement)
    for log in logs:
        for batch in runs_of(log, length=2):
            views.fold(batch, genesis_of(log), None)
        assert views.sold_out.products() <= expected
    assert views.sold_out.products() == expected
    with views.trust.assuming(carrier.device.certificate.serial, {}):
        assert views.sold_out.products() == expected

    for arriving in ([carrier, *logs], []):  # The second time is a restart.
        with closing(SqliteLedger(tmp_path / "ledger.db", VENUE.root)) as ledger:
            offer(ledger, *arriving)
            counted = {log.log_id for log in ledger.reports.revoked_logs(100) if log.counted_to == 1}
            assert counted == {log.log_id for log in season[:kept]}

    entries = [entry for log in (carrier, *season) for entry in log.entries]
    trusted, _ = find_trusted(read_logs(VENUE.root.public_key, entries), VENUE.root.public_key)
    assert [log.ids[1] in trusted for log in season] == [index < kept for index in range(len(season))]


class RestoredDeputy:
    """An office switched product 1, was backed up, switched 2 in the same log and 3 in another, and was restored."""

    def __init__(self, home):
        self.home, self.batches, backup = home, [], home.with_name("backup")
        DEPUTY.write_directory(home / "manager")
        with OfficeSession(home).activated():
            as_manager(home, self.switch)
            shutil.copytree(home, backup)
            as_manager(home, self.switch)
        as_manager(home, self.switch)
        shutil.rmtree(home)
        backup.rename(home)

    async def switch(self, manager):
        body = SoldOutSwitch(len(self.batches) + 1, 1, True).encode()
        self.batches.append((await manager.append(Lane.CONTROL, Kind.SOLD_OUT, body)).run)

    async def import_into(self, manager, count=None):
        geneses = {batch.log_id: batch.entries[0] for batch in self.batches if batch.first_seq == 0}
        for batch in self.batches[:count]:
            await manager.import_batch(BatchImported(parse_genesis(geneses[batch.log_id], VENUE.root), batch))
        await manager.make_durable(hurry=True)

    async def get_back(self, manager):
        await self.import_into(manager, 3)

    def revoke_at_last_entry(self, venue, *cuts):
        """Return the plan that the operator is shown."""
        store_logs(venue / "manager", config_log(VENUE))
        as_manager(venue, self.import_into)
        previews, last = [], CutoffPosition(self.batches[-1].log_id.hex(), self.batches[-1].last_seq)
        trio.run(partial(revoke, venue, "deputy", [last, *cuts], review=previews.append))
        return previews[0].plan


@pytest.fixture
def restored(tmp_path):
    return RestoredDeputy(tmp_path / "deputy")


def test_cutoff_after_a_restore_keeps_the_entries_that_peers_returned(venue, restored):
    as_manager(restored.home, restored.get_back)
    as_manager(restored.home, restored.switch)
    assert not restored.revoke_at_last_entry(venue).unordered
    assert sold_out(venue) == {1, 2, 3, 4}


@pytest.mark.parametrize("is_lent", [False, True])
def test_running_office_follows_entries_that_return_after_it_has_written(venue, restored, is_lent):
    async def stay_open():
        async with open_manager(restored.home) as manager, session.lend(manager) as loan:
            for action in actions:
                await loan.run(action)

    session, actions = OfficeSession(restored.home), (restored.switch, restored.get_back, *[restored.switch] * 2)
    with session.activated():
        if is_lent:
            trio.run(stay_open)
        for action in () if is_lent else actions:
            as_manager(restored.home, action)
    assert restored.batches[-1].log_id == restored.batches[-2].log_id != restored.batches[-3].log_id
    restored.revoke_at_last_entry(venue)
    assert sold_out(venue) == {1, 2, 3, 4, 5, 6}


def test_cutoff_before_the_entries_returned_names_those_that_it_cannot_order(venue, restored):
    as_manager(restored.home, restored.switch)
    plan = restored.revoke_at_last_entry(venue)
    assert sold_out(venue) == {1, 4}
    restored.revoke_at_last_entry(venue, *(CutoffPosition(head.log_id.hex(), head.seq) for head in plan.unordered))
    assert sold_out(venue) == {1, 2, 3, 4}


def test_returned_log_of_a_thief_can_still_be_cut(venue, restored):
    as_manager(restored.home, restored.get_back)
    as_manager(restored.home, restored.switch)
    restored.revoke_at_last_entry(venue, CutoffPosition(restored.batches[2].log_id.hex(), 0))
    assert sold_out(venue) == {1, 2, 4}


def test_log_whose_end_has_returned_is_listed_with_one_head(restored):
    as_manager(restored.home, restored.get_back)
    result = CliRunner().invoke(main, ["log", "ls", "--dir", str(restored.home / "manager")])
    assert f"head 2:{restored.batches[1].tip_id.hex()[:12]}, " in result.stdout, result.output


@pytest.mark.parametrize("role", [Role.MANAGER, Role.READER])
async def test_notice_of_a_revocation_speaks_of_a_bar_only_for_a_register(venue, capsys, role):
    log = LogWriter(VENUE.device("other", role), Lane.CONTROL)
    store_logs(venue / "manager", log)
    async with open_manager(venue) as manager:
        statement = await manager.apply_revocation(VENUE.revocation(log.device))
        emit_notice(RevocationReceived(statement), manager, Output(as_json=False))
    text = capsys.readouterr().out
    assert "REVOKED: other" in text and ("the bar is paid" in text) == (role is Role.READER)


def test_logs_that_grew_after_a_genesis_listed_them_need_no_positions(venue, season):
    logs = []
    for number in range(LISTED_MAX * 2):
        acknowledgements = LogWriter(DEPUTY, Lane.CONTROL, number=2 * number, known=logs[-2:])
        logs += (acknowledgements, LogWriter(DEPUTY, Lane.CONTROL, number=2 * number + 1, known=[acknowledgements]))
        for log in logs[-2:]:
            log.append(FILLER, b"")
    store_logs(venue / "manager", config_log(VENUE), *logs)
    result = trio.run(revoke, venue, "deputy", None)
    assert result.statement.is_chained and not result.left_out


def test_earlier_rules_get_a_statement_that_every_device_reads(venue, season):
    store_logs(venue / "manager", config_log(VENUE, rules=RULES_CHAINED - 1), *season)
    result = trio.run(revoke, venue, "deputy", None)
    assert not result.statement.is_chained and result.left_out == len(season) - LISTED_MAX
    assert result.statement.cut == {log.log_id: Position(1, log.ids[1]) for log in season[:LISTED_MAX]}


def test_ledger_posts_a_decision_once_the_chain_reaches_its_log(tmp_path):
    scene, root = clone_case.ClonedWristband(), clone_case.VENUE.root
    scene.decide(CaseAction.CREDIT, scene.own, by=scene.deputy)
    link = LogWriter(scene.deputy.device, Lane.CONTROL, number=1, known=[scene.deputy])
    statement = sign_revocation(
        clone_case.VENUE._key.sign,
        serial=link.device.certificate.serial,
        number=1,
        cut={link.log_id: Position(0, link.head_id)},
        version=chained_version(root),
    )
    with closing(SqliteLedger(tmp_path / DATABASE_FILE, root)) as ledger:
        ledger.accept(clone_case.uploads(scene.logs))
        decided = ledger.reports.wristband_balances()
        scene.office.append(Kind.REVOCATION, statement)
        ledger.accept(clone_case.uploads([scene.office]))
        assert ledger.reports.wristband_balances() != decided
        ledger.accept(clone_case.uploads([link]))
        assert ledger.reports.wristband_balances() == decided
        assert audit(tmp_path, root).differences == ()


def test_missing_log_does_not_silently_cut_those_before_it(venue, season):
    store_logs(venue / "manager", config_log(VENUE), *season[:10], *season[11:])
    with pytest.RaisesGroup(pytest.RaisesExc(BadCutoffPosition, match=str(after(season[9]))), allow_unwrapped=True):
        trio.run(revoke, venue, "deputy", [after(season[19])])
    trio.run(revoke, venue, "deputy", [after(season[19]), after(season[9])])
    assert sold_out(venue) == set(range(1, 21)) - {11}
    store_logs(venue / "manager", season[10])
    assert sold_out(venue) == set(range(1, 21))
