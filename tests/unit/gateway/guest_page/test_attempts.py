"""The key and the memory of the limit on failed attempts."""

from ipaddress import ip_network

import pytest

from gateway.guest_page.attempts import FAILURES_IN_A_BURST, SECONDS_PER_FAILURE, AttemptLimit, identify_client


@pytest.mark.parametrize(
    ("peer", "forwarded", "same_as"),
    [
        ("10.0.0.1", "203.0.113.5, 192.0.2.1", "192.0.2.1"),
        ("::ffff:10.0.0.1", "192.0.2.1, 10.0.0.2", "192.0.2.1"),
        ("10.0.0.1", "nonsense", "10.0.0.1"),
        ("10.0.0.1", "2001:db8:0:ff::1", "2001:db8::2"),
        ("192.0.2.1", "203.0.113.5", "192.0.2.1"),
    ],
)
def test_client_address(peer, forwarded, same_as):
    client = identify_client(peer, forwarded, [ip_network("10.0.0.0/24")])
    assert client == identify_client(same_as, "", []) != identify_client("2001:db8:0:100::1", "", [])


def test_memory_for_attempts_is_bounded():
    limit = AttemptLimit(clients_max=3)
    for number in range(FAILURES_IN_A_BURST):
        limit.record_failure(b"persistent", 0)
        limit.record_failure(bytes([number]), 0)
    assert len(limit) == 3 and limit.wait_s(b"persistent", 0) == SECONDS_PER_FAILURE
