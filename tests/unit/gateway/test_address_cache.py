"""The saved addresses of ledgers."""

import socket

import pytest
import trio

from gateway.upstreams.address_cache import LEDGER_ADDRESSES_FILE, LEDGER_ADDRESSES_MAX, LedgerAddressCache
from gateway.upstreams.discovery import with_interface_name
from gateway.upstreams.settlement import SettlementAddress


async def test_newest_addresses_survive_a_restart(tmp_path):
    cache = LedgerAddressCache(tmp_path)
    addresses = [SettlementAddress("fe80::1234:5678:9abc:def0%enP1s0", port) for port in range(7400, 7420)]
    for address in addresses:
        await cache.add(address, 2**159)
    await cache.add(addresses[-1], 7)
    expected = dict.fromkeys(addresses[-LEDGER_ADDRESSES_MAX:], 2**159) | {addresses[-1]: 7}
    assert LedgerAddressCache(tmp_path).serials == expected


async def test_slow_write_does_not_replace_a_later_one(tmp_path, monkeypatch, autojump_clock):
    """A ledger's IPv4 and IPv6 addresses are probed together."""
    delays_s = iter([2, 1])

    async def run_late(function, *arguments):
        await trio.sleep(next(delays_s))
        function(*arguments)

    monkeypatch.setattr(trio.to_thread, "run_sync", run_late)
    cache = LedgerAddressCache(tmp_path)
    addresses = {SettlementAddress("192.0.2.1", 7443), SettlementAddress("fe80::1%eth0", 7443)}
    async with trio.open_nursery() as nursery:
        for address in addresses:
            nursery.start_soon(cache.add, address, 7)
    assert LedgerAddressCache(tmp_path).serials.keys() == addresses


async def test_address_is_saved_although_its_caller_is_cancelled(tmp_path):
    address = SettlementAddress("192.0.2.1", 7443)
    with trio.CancelScope() as scope:
        scope.cancel()
        await LedgerAddressCache(tmp_path).add(address, 7)
    assert LedgerAddressCache(tmp_path).serials == {address: 7}


@pytest.mark.parametrize(
    "data",
    [b"", b"\xff", b"7", b"[[]]", b"[" * 4000, bytes(9000), b'[["https://a..b:1", 1]]', b'[["https://[::1]:1", null]]'],
    ids=lambda data: repr(data[:20]),
)
def test_damaged_file_is_ignored(tmp_path, data):
    (tmp_path / LEDGER_ADDRESSES_FILE).write_bytes(data)
    assert not LedgerAddressCache(tmp_path).serials


def test_link_local_address_has_one_spelling():
    index, name = socket.if_nameindex()[0]
    named, plain = SettlementAddress(f"fe80::1%{name}", 7443), SettlementAddress("192.0.2.1", 7443)
    assert with_interface_name(SettlementAddress(f"fe80::1%{index}", 7443)) == with_interface_name(named) == named
    assert with_interface_name(plain) == plain
    assert with_interface_name(SettlementAddress("fe80::1%0", 7443)) is None
