"""A device that floods a shared resource does not take it from the others."""

from contextlib import closing
from random import Random

import apsw
import pytest

from gateway.forward import Forwarder, LocalHead, SentBatch
from gateway.forwarding.acknowledgements import AcknowledgementBudget
from gateway.settlement.audit import audit
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.reports.show import format_ledger
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.storage.database import DATABASE_FILE
from gateway.settlement_api import BatchStatus, HeadsResponse, OfferedBatch, decode_heads, encode_heads
from mesh import limits
from mesh.core.kinds import Kind, Lane
from mesh.core.quota import DEFERRED_PER_LANE_MAX
from mesh.office.cutoff.plan import CutoffPosition
from mesh.office.revoke import revoke
from mesh.payments.entries.automerge_change import Change
from mesh.payments.entries.wristband_record import record_hash
from mesh.payments.formats.offline_limits import Limit
from mesh.payments.formats.online_check import CheckRequest
from mesh.payments.running.device import QuotaExhausted, open_device
from mesh.payments.service.stored_status import status_on_disk
from mesh.payments.views.config.causal_closure import ExclusionReason, causal_closure
from mesh.replication.anti_entropy import bucket_logs
from mesh.replication.frontier import Frontier
from mesh.replication.messages import FrontierPart, Want, encode_message
from reader.program.closing import announce_closing, announce_opening
from tests.support.devices.office import write_office
from tests.support.factory import LogWriter, Wristband
from tests.support.replication.batches import FILLER, at, filled, forked, genesis_of, part
from tests.support.replication.network import Puppet, World, messages_in
from tests.support.replication.quotas import (
    BAR,
    FAULTY,
    LOGS,
    OTHER,
    VENUE,
    bring,
    flood,
    offer,
    revocation,
    shrink_quotas,
)
from tests.support.wording import Effect


@pytest.fixture
def ledger(tmp_path):
    with closing(SqliteLedger(tmp_path / DATABASE_FILE, VENUE.root)) as opened:
        yield opened


@pytest.mark.full
def test_ledger_reports_a_crash_loop_and_books_the_next_sale(ledger):
    assert offer(ledger, *flood(limits.QUOTA_MONEY_LOGS_MAX + 2, 1))[-1].code is BatchStatus.REFUSED
    for number, device in enumerate((BAR, FAULTY)):
        log = LogWriter(device)
        Wristband(VENUE, number).issue(log, 2000)
        offer(ledger, log, length=1)
    assert ledger.totals().taps == 2
    assert [(one["device"], one["entries_refused"]) for one in ledger_report(ledger)["over_quota"]] == [
        ("faulty", False)
    ]
    assert any(line.startswith("  faulty is over") for line in format_ledger(ledger, 0))


@pytest.mark.parametrize("sql", ["SELECT 1", "DROP TABLE log_size", "UPDATE log_size SET entries = 1, size_bytes = 0"])
def test_ledger_from_before_quotas_opens_whole_and_passes_its_audit(tmp_path, monkeypatch, sql):
    path, logs = tmp_path / DATABASE_FILE, flood(10, 6)
    with closing(SqliteLedger(path, VENUE.root)) as ledger:
        offer(ledger, *logs)
    with closing(apsw.Connection(str(path))) as db:
        db.execute(sql).fetchall()
    shrink_quotas(monkeypatch)
    assert audit(tmp_path, VENUE.root).differences == ()
    with closing(SqliteLedger(path, VENUE.root)) as ledger:
        assert sum(outcome.known for outcome in offer(ledger, *logs)) == 60
        assert ledger.quotas.limited()[0].size_bytes == sum(len(entry) for log in logs for entry in log.entries[1:])
        assert "faulty is over its quota" in offer(ledger, filled(FAULTY, 2))[0].sentence


async def test_store_from_before_quotas_opens_whole_and_names_the_device(tmp_path, monkeypatch):
    BAR.write_directory(tmp_path / "bar")
    async with open_device(tmp_path / "bar") as device:
        bring(device, *flood(10))
    shrink_quotas(monkeypatch)
    async with open_device(tmp_path / "bar") as device:
        bring(device, filled(FAULTY, 2))
        assert device.entries_held == 20
        (alert,) = device.alerts.current()
        assert "faulty is over its quota" in alert.text and not alert.blocking
    assert alert.text in [one["text"] for one in status_on_disk(tmp_path / "bar", 0)["warnings"]]


def test_log_that_was_refused_as_empty_is_fetched_once_it_has_entries(monkeypatch):
    shrink_quotas(monkeypatch)
    host, logs = World().join(BAR), flood(LOGS + DEFERRED_PER_LANE_MAX + 5, 2)
    author, forgotten, recent = Puppet(host, FAULTY), logs[LOGS + 1], logs[-1]
    for log in logs:
        author.send_run(part(log, 0, 0))
    for log in (recent, forgotten):
        author.send_run(part(log, 1, 1))
    assert host.node.frontier.logs[recent.log_id].height == 1
    assert Want(forgotten.log_id, at(forgotten, 1), ()) in author.heard()
    assert author.connected and len(host.notes) == 1


def test_comparison_of_differing_surplus_backs_off(monkeypatch):
    shrink_quotas(monkeypatch)
    world = World()
    one, other = world.join(BAR), world.join(OTHER)
    bring(one, *flood(9))
    bring(other, *flood(9, first=200))
    end = world.connect(one, other)
    while world.now < 600:
        world.settle()
        world.tick(1)
    assert end.up and end.sent.count(Want) == LOGS + 1 and end.sent.count(FrontierPart) == 6


@pytest.mark.parametrize("length", [2, 20])
@pytest.mark.parametrize("seed", range(3))
def test_forks_do_not_crowd_out_the_branch_of_a_cutoff(ledger, tmp_path, length, seed):
    honest, world = filled(FAULTY, 9), World(seed)
    forks = [forked(honest, 1, 2, b"%d" % number) for number in range(limits.BRANCHES_PER_LOG_MAX)]
    logs = [*forks, honest.fork(2), revocation((honest, 8)), honest]
    offer(ledger, *logs, length=length)
    assert ledger.reports.revoked_logs(1)[0].counted_to == 8
    assert decode_heads(encode_heads(HeadsResponse(ledger.epoch, tuple(ledger.heads()))))
    assert audit(tmp_path, VENUE.root).differences == ()
    one, other = world.join(BAR), world.join(OTHER)
    bring(one, *logs, length=length)
    bring(other, *forks)
    world.connect(one, other)
    world.heal()
    assert at(honest, 8) in other.node.frontier.logs[honest.log_id].heads() and not other.closed


def test_raised_cutoff_is_fetched_from_a_peer_whose_head_is_beyond_it(monkeypatch):
    monkeypatch.setattr("mesh.replication.ingest.UNTRUSTED_BYTES_PER_LOG_MAX", 100)
    world, log = World(), filled(FAULTY, 20)
    one, other = world.join(BAR), world.join(OTHER)
    bring(one, log)
    bring(other, revocation(), log, revocation((log, 10), number=2))
    world.connect(one, other)
    world.heal()
    assert other.node.frontier.logs[log.log_id].height == 10


def test_fork_proofs_are_limited_per_forking_device(monkeypatch):
    monkeypatch.setattr("mesh.replication.ingest.PROOF_BYTES_PER_DEVICE_MAX", 1)
    host, logs = World().join(BAR), [*flood(3), filled(OTHER, 2)]
    bring(host, *logs, *(forked(log, 1, 2) for log in logs))
    assert [proof.log_id for proof in host.proofs] == [logs[0].log_id, logs[-1].log_id]
    assert len(host.contested) == 4


def test_overfull_bucket_is_split_into_valid_frames():
    frontier, genesis, count = Frontier(), genesis_of(LogWriter(FAULTY)), limits.FRONTIER_LOGS_PER_FRAME_MAX + 1
    for number in range(count):
        frontier.open_log(number.to_bytes(16), genesis)
    frames = b"".join(map(encode_message, bucket_logs(frontier, Frontier().bucket_digests())))
    assert sum(len(message.digests) for message in messages_in(frames)) == count


def test_full_heads_response_omits_logs_of_the_largest_device(ledger, monkeypatch):
    monkeypatch.setattr("gateway.settlement.accounting.usage.UPSTREAM_BATCH_BYTES_MAX", 500)
    honest = [LogWriter(BAR, number=number) for number in range(3)]
    offer(ledger, *flood(30), *honest)
    assert {log.log_id for log in honest} < {log.log_id for log in ledger.heads()}
    assert len(encode_heads(HeadsResponse(ledger.epoch, tuple(ledger.heads())))) <= 500


def test_gateway_retries_refused_logs_after_all_others(ledger, monkeypatch):
    shrink_quotas(monkeypatch)
    logs, sale, forwarder = flood(9, lane=Lane.CONTROL), filled(BAR, 2), Forwarder(Random(0))
    sent = [SentBatch(LocalHead(log.log_id, 0, at(log, 1)), 0, OfferedBatch(*log.runs()[0])) for log in (*logs, sale)]
    forwarder.answered(sent[:-1], offer(ledger, *logs), 0)
    lanes = {log.log_id: genesis_of(log).lane for log in (*logs, sale)}
    first, *retries = forwarder.next_to_send(forwarder.missing([one.target for one in sent], 60), lanes.get)
    assert first.target.log_id == sale.log_id and len(retries) == 9 - (LOGS + 1)


def test_online_authorisations_are_limited_per_device(ledger, monkeypatch):
    monkeypatch.setattr("gateway.settlement.accounting.online_checks.CHECKS_PER_DEVICE_MAX", 1)
    till, bands = LogWriter(OTHER), [Wristband(VENUE, number) for number in range(3)]
    for number, (device, band) in enumerate(zip((FAULTY, FAULTY, BAR), bands, strict=True)):
        written = band.issue(till, 100).written
        log = LogWriter(device, Lane.CONTROL, number=number)
        log.append(Kind.CHECK_REQUEST, CheckRequest(band.record.card, record_hash(written), Limit.CEILING).encode())
        offer(ledger, till, log)
    assert [one.card for one in ledger.answered(0, 9).questions] == [bands[0].record.card, bands[2].record.card]


def test_acknowledgements_are_rate_limited_per_device():
    budget = AcknowledgementBudget()
    assert budget.spend(1, limits.ACK_BURST_BYTES_MAX, 0)
    assert not budget.spend(1, 700, 0) and budget.spend(2, 700, 0)
    assert all(budget.spend(1, 700, second) for second in range(1, 100))


def test_one_manager_cannot_fill_the_venue_document():
    sizes = {b"a": limits.DOCUMENT_OPERATIONS_MAX, b"b": 1, b"c": 1}
    changes = {name: Change(name, name, 1, 1, size, (), b"") for name, size in sizes.items()}
    assert causal_closure(changes, device_of={b"a": 1, b"b": 1, b"c": 2}.get).stranded == {b"b": ExclusionReason.FULL}


@pytest.mark.full
async def test_one_revocation_names_every_money_log_of_a_flooding_device(tmp_path):
    write_office(VENUE, tmp_path, FAULTY)
    money = flood(limits.QUOTA_MONEY_LOGS_MAX + 1, first=1000)
    async with open_device(tmp_path / "manager") as device:
        bring(device, *flood(600, 1), *money, *flood(20, first=2000))
    outcome = await revoke(tmp_path, "faulty", None)
    assert {log.log_id for log in money} <= outcome.statement.cut.keys() and not outcome.left_out
    late = filled(FAULTY, 2)
    outcome = await revoke(tmp_path, "faulty", [CutoffPosition(late.log_id.hex(), 1, late.head_id.hex())])
    assert {log.log_id for log in (*money, late)} <= outcome.statement.cut.keys() and not outcome.left_out


async def test_office_reserves_the_end_of_its_quota_for_revocations(tmp_path, monkeypatch):
    monkeypatch.setattr(limits, "QUOTA_CONTROL_BYTES_MAX", 0)
    monkeypatch.setattr(limits, "QUOTA_OFFICE_LOGS_MAX", 1)  # That leaves the 30,000 bytes of one genesis.
    write_office(VENUE, tmp_path, FAULTY)
    async with open_device(tmp_path / "manager") as device:
        await device.append(Lane.CONTROL, FILLER, bytes(28_000))
        with pytest.raises(QuotaExhausted, match=Effect.NOTHING_CHANGED.lower()):
            await device.append(Lane.CONTROL, Kind.STOCK, b"")
    assert (await revoke(tmp_path, "faulty", None)).is_new


async def test_clean_restarts_without_sales_stop_opening_logs(tmp_path, monkeypatch):
    monkeypatch.setattr("reader.program.closing.REOPENING_LOGS_MAX", 2)
    BAR.write_directory(tmp_path / "bar")
    seen = []
    for _ in range(4):
        async with open_device(tmp_path / "bar") as device:
            await announce_opening(device)
            is_open = not device.views.ends.ended(device.trust.counts)
            await announce_closing(device, ())
            seen.append((is_open, len(device.own_logs)))
    assert seen == [(True, 1), (True, 2), (False, 2), (False, 2)]


async def test_prepared_genesis_names_a_log_that_was_opened_later(tmp_path):
    BAR.write_directory(tmp_path / "bar")
    async with open_device(tmp_path / "bar") as device:
        await device.with_pen(lambda pen: pen.prepare(Lane.MONEY))
        assert not device.entries_held
        control = await device.open_lane(Lane.CONTROL)
        sale = await device.append(Lane.MONEY, FILLER, b"")
        assert [head.log_id for head in device.node.frontier.logs[sale.log_id].genesis.known_heads] == [control]
