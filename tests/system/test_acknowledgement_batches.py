"""Which acknowledgements a gateway publishes: real devices and a real service over TLS, with a stepped clock."""

import shutil
from collections import Counter

import pytest

from gateway.forwarding.attestation_schedule import ENTRIES_MIN
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.entry import decode_entry
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.log_flags import is_acknowledgement_log
from mesh.errors import PeerError
from mesh.limits import ACK_BATCH_BURST_MAX, ACK_BATCH_INTERVAL_S, ACK_BATCH_LOGS_MAX
from mesh.payments.running.device import open_device
from mesh.replication.events import BatchImported
from mesh.replication.frontier import Segment
from tests.support.factory import LogWriter, Venue
from tests.support.settlement.uplink import Site


@pytest.fixture
async def site(tmp_path):
    venue = Venue()
    async with open_device(venue.device("gateway", Role.GATEWAY).write_directory(tmp_path / "gateway")) as gateway:
        yield Site(venue, tmp_path, gateway, batches=True)


async def published(site):
    """Count the entries of the acknowledgement logs by kind."""
    kinds = Counter()
    for log_id, log in list(site.bar.node.frontier.logs.items()):
        if is_acknowledgement_log(log.genesis):
            entries = await site.bar.read_entries(log_id, [Segment(0, 1, log.height)])
            kinds.update(decode_entry(entry).kind for entry in entries)
    return kinds


def receive(site, log):
    site.bar.post(
        BatchImported(parse_genesis(log.entries[0], site.venue.root), validate_batch(log.log_id, log.entries))
    )


async def test_new_sender_repeats_nothing_whatever_logs_of_early_releases_it_stores(site):
    await site.run()
    restarted = Site(site.venue, site.directory / "restarted", site.bar, batches=True)
    async with restarted.serving(site.home):
        await restarted.sync()
        assert await published(site) == {Kind.ACK_BATCH: 1}
        receive(site, LogWriter(site.venue.device("old bar", Role.READER), Lane.CONTROL))
        await restarted.sync()
    assert await published(site) == {Kind.ACK_BATCH: 1}


async def test_quarantined_entry_is_reported_individually(site):
    await site.bar.append(Lane.MONEY, Kind.TAP, b"malformed")
    await site.run()
    assert await published(site) == {Kind.RECEIPT: 1}


@pytest.mark.parametrize("bad_seq", [None, 100])
async def test_long_log_is_attested_unless_it_has_a_bad_signature(site, bad_seq):
    log = LogWriter(site.venue.device("bar", Role.READER))
    for seq in range(1, ENTRIES_MIN):
        (log.append_forged if seq == bad_seq else log.append)(999, b"")
    receive(site, log)
    async with site.serving():
        while not (await published(site))[Kind.RECEIPT]:  # The service verifies in the background.
            await site.bar.append(Lane.MONEY, 999, b"")
            await site.sync()
    assert site.bar.views.receipts.attested_seq(log.log_id) == (log.head_seq if bad_seq is None else -1)


async def test_busy_venue_waits_for_the_interval_and_a_second_sender_adds_nothing(site):
    second = Site(site.venue, site.directory / "second", site.bar, batches=True)
    async with site.serving() as port:
        await second.connect(port)
        assert await site.new_entry_settles()
        await second.sync()
        site.bar.views.receipts.batch_count += ACK_BATCH_BURST_MAX  # As if other gateways had published them.
        entry = await site.bar.append(Lane.MONEY, 999, b"")
        await site.sender.run_round()
        while (await site.client.report("/v1/status"))["verified"] < site.bar.entries_held:
            pass
        for forwarder in (site, second):
            await forwarder.sender.run_round()
        assert not site.bar.views.receipts.covers(entry.log_id, entry.seq)
        for forwarder in (site, second):
            forwarder.now += ACK_BATCH_INTERVAL_S
            await forwarder.sender.run_round()
            assert site.bar.views.receipts.covers(entry.log_id, entry.seq)
        await second.client.close()
    assert await published(site) == {Kind.ACK_BATCH: 2}


async def lose_acknowledged_entries(site):
    """Put back a disk copy that lacks a log, which the gateway knows only from a batch. Return that log."""
    await site.run()
    copy, lost = site.disk_copy(), LogWriter(site.venue.device("lost bar", Role.READER))
    async with site.serving():
        await site.client.post_runs([OfferedBatch(*batch) for batch in lost.runs()])
        await site.bar.append(Lane.CONTROL, Kind.ACK_BATCH, await site.client.acknowledgement_batch([lost.log_id]))
    assert site.bar.views.receipts.covers(lost.log_id, 0)
    shutil.copy(copy, site.ledger)
    return lost


@pytest.mark.full
async def test_batch_proves_that_a_restore_lost_entries(site):
    lost = await lose_acknowledged_entries(site)
    await site.run()
    assert not site.bar.views.receipts.covers(lost.log_id, 0)


@pytest.mark.parametrize("log_ids", [[b"short"], [bytes(16)] * (ACK_BATCH_LOGS_MAX + 1)], ids=["short id", "too many"])
async def test_bad_batch_request_is_refused(site, log_ids):
    async with site.serving():
        with pytest.raises(PeerError, match="status 400"):
            await site.client.acknowledgement_batch(log_ids)
