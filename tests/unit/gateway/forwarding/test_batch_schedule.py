"""When acknowledgement batches are published, and what they cover."""

from random import Random

from gateway.forwarding.batch_schedule import BatchSchedule
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import ACK_BATCH_BURST_MAX, ACK_BATCH_INTERVAL_S, ACK_BATCH_LOGS_MAX, ACK_SNAPSHOT_BATCHES
from mesh.payments.formats.acknowledgement_batch import (
    AcknowledgedHead,
    AcknowledgementBatch,
    sign_acknowledgement_batch,
)
from tests.support.factory import LogWriter, Venue

ACK_SUFFIX_ENTRIES = 2 * ACK_SNAPSHOT_BATCHES
"""The newest entries of an acknowledgement log that normally include a snapshot, and so supersede the rest."""
LOGS = [number.to_bytes(16) for number in range(1200)]
FESTIVAL_S, FESTIVAL_CHANGES = 3 * 12 * 3600, 536_670
"""The reference festival's opening time, and how often a log grows in it."""


def publish(schedule, now):
    due = schedule.due(now)
    if due:
        schedule.published(len(due), now)
    return due


def busy_batches(seconds):
    """Return the batches of a gateway that knows all `LOGS`, while 400 of them grow at the festival's rate."""
    schedule, random, batches = BatchSchedule(), Random(1), []
    for log_id in LOGS:
        schedule.add(log_id, 0)
    schedule.discard_covered(lambda log_id: True)
    for now in range(seconds):
        for _ in range((now + 1) * FESTIVAL_CHANGES // FESTIVAL_S - now * FESTIVAL_CHANGES // FESTIVAL_S):
            schedule.add(LOGS[random.randrange(400)], now)
        batches += publish(schedule, now)
    return batches


def test_quiet_venue_never_waits():
    schedule = BatchSchedule()
    for now in range(0, 2000, int(ACK_BATCH_INTERVAL_S)):
        assert publish(schedule, now) == []
        schedule.add(LOGS[0], now)
        assert publish(schedule, now) == [[LOGS[0]]]


def test_other_gateways_batches_delay_a_log_by_at_most_the_interval():
    schedule = BatchSchedule()
    schedule.charge(100 * ACK_BATCH_BURST_MAX, 0)
    for now in range(int(ACK_BATCH_INTERVAL_S)):
        schedule.add(LOGS[0], now)
        schedule.charge(1, now)
        assert publish(schedule, now) == []
    assert publish(schedule, ACK_BATCH_INTERVAL_S) == [[LOGS[0]]]


def test_logs_stay_due_until_they_are_published_or_covered():
    schedule = BatchSchedule()
    for log_id in reversed(LOGS[: ACK_BATCH_LOGS_MAX + 2]):
        schedule.add(log_id, 0)
    assert schedule.due(0) == schedule.due(1) == [LOGS[:ACK_BATCH_LOGS_MAX], LOGS[ACK_BATCH_LOGS_MAX:][:2]]
    schedule.discard_covered(lambda log_id: log_id != LOGS[5])
    assert schedule.due(2) == [[LOGS[5]]]


def test_every_suffix_covers_idle_logs_too():
    batches = busy_batches(9000)
    assert len(batches) > 1.5 * ACK_SUFFIX_ENTRIES
    for start in range(0, len(batches) - ACK_SUFFIX_ENTRIES, 16):
        assert {log_id for batch in batches[start : start + ACK_SUFFIX_ENTRIES] for log_id in batch} == set(LOGS)


def test_reference_festival_needs_less_than_25_megabytes():
    venue, share = Venue(), 12
    service, log = (
        venue.device("settlement", Role.SETTLEMENT),
        LogWriter(venue.device("gate", Role.GATEWAY), Lane.CONTROL),
    )
    for log_ids in busy_batches(FESTIVAL_S // share):
        heads = tuple(AcknowledgedHead(log_id, 1500, 700_000) for log_id in log_ids)
        batch = AcknowledgementBatch(heads, bytes(16), service.certificate.der)
        log.append(Kind.ACK_BATCH, sign_acknowledgement_batch(service.sign, batch))
    assert share * sum(map(len, log.entries)) < 25_000_000
