"""When a log is worth an attestation."""

from gateway.forwarding.attestation_schedule import ENTRIES_MIN, IDLE_ENTRIES_MIN, IDLE_S, AttestationSchedule


def test_growing_log_is_attested_once_enough_is_new_to_the_mesh():
    schedule = AttestationSchedule(lambda log_id: 1000)
    schedule.add(b"log", 1000 + ENTRIES_MIN - 1, "early", 0)
    assert schedule.pop_due(0) is None
    schedule.add(b"log", 1000 + ENTRIES_MIN, "due", 1)
    assert [schedule.pop_due(1) for _ in range(3)] == ["due", None, None]


def test_idle_log_needs_fewer_entries():
    schedule = AttestationSchedule(lambda log_id: 0)
    schedule.add(b"short", IDLE_ENTRIES_MIN - 1, "short", 0)
    schedule.add(b"long", IDLE_ENTRIES_MIN, "long", 0)
    assert [schedule.pop_due(now) for now in (IDLE_S - 1, *3 * [IDLE_S])] == [None, "long", None, None]


def test_busy_logs_take_turns_in_every_second_round():
    schedule, published = AttestationSchedule(lambda log_id: -1), []
    for now in range(1, 9):
        for log_id in (b"first", b"second"):
            schedule.add(log_id, now * ENTRIES_MIN, log_id, now)
        published.append(schedule.pop_due(now))
    assert published == [b"first", None, b"second", None] * 2


def test_mesh_is_asked_only_about_a_log_that_may_be_due():
    asked = []
    schedule = AttestationSchedule(lambda log_id: asked.append(log_id) or 1000)
    for now in range(10):
        schedule.add(b"log", 1000 + now, "ack", now)
        assert schedule.pop_due(now) is None
    assert asked == [b"log"]
