"""The age of a backlog, in memory and across restarts."""

import pytest

from gateway.forwarding.backlog_age import GROUPS_MAX, BacklogAge
from gateway.forwarding.metrics import encode_backlog_ages, read_backlog_ages, upstream_labels
from gateway.upstreams.addresses import parse_upstreams


def ages(*observations):
    """Observe (backlog, delivered) every ten seconds, and return the age after each."""
    age, found = BacklogAge(), []
    for step, (count, delivered) in enumerate(observations):
        age.observe(count, delivered, 10.0 * step)
        found.append(age.age_s(10.0 * step))
    return found


def test_age_grows_during_an_outage_and_falls_as_the_oldest_items_are_delivered():
    assert ages((0, 0), (5, 0), (9, 0), (20, 0), (16, 4), (15, 5), (11, 9), (0, 20)) == [0, 0, 10, 20, 30, 30, 30, 0]


def test_busy_upstream_that_keeps_up_has_no_age_although_its_backlog_is_never_empty():
    assert ages(*((7, 100 * step) for step in range(5))) == [0] * 5


def test_upstream_that_is_too_slow_falls_behind():
    assert ages(*((10 * (step + 1), 10 * step) for step in range(7)))[-1] == 30


def test_corrected_overestimate_and_restarted_counter_keep_the_age():
    assert ages((5, 50), (800_000, 0), (5, 0)) == [0, 10, 20]


def test_long_outage_keeps_its_exact_age_in_bounded_memory():
    assert ages(*((step + 1, 0) for step in range(5 * GROUPS_MAX)))[-1] == 10 * (5 * GROUPS_MAX - 1)


@pytest.mark.parametrize(("boot_id", "uptime_s", "expected_s"), [("first", 1030, 130), ("second", 20, 120)])
def test_saved_age_continues_by_the_boot_clock(tmp_path, boot_id, uptime_s, expected_s):
    path = tmp_path / "backlog.json"
    path.write_bytes(encode_backlog_ages({"up": BacklogAge(3, since_s=900)}, "first", 1000))
    restored = read_backlog_ages(path, boot_id, uptime_s)["up"]
    assert (restored.count, restored.age_s(uptime_s)) == (3, expected_s)


@pytest.mark.parametrize(
    "text", ["", "[]", "\0\0", '{"boot_id": "a"}', '{"boot_id": "b", "backlogs": {"up": [1, NaN]}}']
)
def test_damaged_file_counts_as_empty(tmp_path, text):
    path = tmp_path / "backlog.json"
    path.write_text(text)
    assert read_backlog_ages(path, "a", 5) == {}


def test_labels_are_distinct_and_have_no_secret():
    addresses = ["json+https://shop.example/a?key=s3cret", "json+https://shop.example/s3cret", "https://192.0.2.1:7443"]
    labels = list(upstream_labels(parse_upstreams([*addresses, "postgresql://bar:s3cret@db.example/taps"])))
    assert labels[:3] == ["json+https://shop.example", "json+https://shop.example (2)", "https://192.0.2.1:7443"]
    assert "db.example" in labels[3] and "s3cret" not in labels[3]
