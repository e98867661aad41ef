"""Which addresses name the same backend."""

import pytest

from gateway.backends import identity
from gateway.upstreams.addresses import parse_upstreams


@pytest.mark.parametrize(
    ("url", "backends"),
    [
        ("json+http://127.0.0.1:8000/taps", 2),
        ("json+https://shop.example/taps", 1),
        ("postgresql:///shop", 2),
        ("postgresql://taps@[::1]:5432/shop", 2),
        ("postgresql:///shop?host=/run/postgresql", 2),
        ("postgresql:///shop?host=db.example", 1),
        ("postgresql://taps@db.example/shop", 1),
    ],
)
def test_only_a_local_address_is_another_backend_on_another_machine(monkeypatch, url, backends):
    (address,) = parse_upstreams([url])
    machines = ["north", "south"]
    monkeypatch.setattr(identity, "_read_machine_id", machines.pop)
    assert len({identity.identify_backend(address).backend for _ in range(2)}) == backends
