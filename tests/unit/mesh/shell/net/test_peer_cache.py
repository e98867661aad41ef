"""The saved port and addresses."""

import errno
import os
import shutil

import pytest
import trio

from mesh.core.kinds import Role
from mesh.limits import CONFIRMED_CONTACTS_MAX, CONTACT_ADDRESSES_MAX, PEER_CACHE_BYTES_MAX, ZONE_CHARS_MAX
from mesh.payments.running.device import open_device
from mesh.replication.contacts import Contact
from mesh.shell.identity.keys import load_identity
from mesh.shell.net import peer_cache
from mesh.shell.net.inbound import DEFAULT_PORTS
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.peer_cache import PEERS_FILE, PeerCache
from mesh.shell.net.routes import dialable_addresses
from mesh.shell.net.transport import BoundListeners
from tests.support.factory import Venue

ADDRESSES = tuple((f"fe80::{number + 1}", 65535) for number in range(CONTACT_ADDRESSES_MAX))
CONTACTS = tuple(Contact(f"{number:016x}", "z" * ZONE_CHARS_MAX, ADDRESSES) for number in range(CONFIRMED_CONTACTS_MAX))


def enrol(directory):
    return load_identity(Venue("Cache").device(directory.name, Role.READER).write_directory(directory))


async def saved(directory, contacts=CONTACTS[:1]):
    cache = PeerCache(identity := enrol(directory))
    cache.update(contacts)
    await cache.save_port(7421)
    return identity


async def test_full_cache_is_restored_but_not_on_another_device(tmp_path):
    cache, other = PeerCache(await saved(tmp_path / "a", CONTACTS)), enrol(tmp_path / "b")
    assert (cache.port, cache.contacts) == (7421, CONTACTS)
    shutil.copy(tmp_path / "a" / PEERS_FILE, other.directory)
    assert (PeerCache(other).port, PeerCache(other).contacts) == (0, ())


async def test_damage_is_never_an_error(tmp_path):
    identity, path = await saved(tmp_path / "a"), tmp_path / "a" / PEERS_FILE
    data = path.read_bytes()
    for at in range(len(data)):
        path.write_bytes(data[:at] + bytes([data[at] ^ 0xFF]) + data[at + 1 :])
        assert 0 <= PeerCache(identity).port < 2**16
    for damaged in (b"", data[:-1], bytes(PEER_CACHE_BYTES_MAX + 1)):
        path.write_bytes(damaged)
        assert PeerCache(identity).contacts == ()
    path.unlink()
    os.mkfifo(path)
    assert PeerCache(identity).contacts == ()


async def test_full_disk_keeps_the_previous_file(tmp_path):
    identity = await saved(tmp_path / "a")
    (identity.directory / f".{PEERS_FILE}.partial").symlink_to("/dev/full")
    await PeerCache(identity).save_port(7422)
    assert PeerCache(identity).port == 7421


async def test_an_hour_of_changes_takes_few_writes_and_the_last_is_saved(tmp_path, monkeypatch, autojump_clock):
    writes = []

    async def inline(write, *arguments):
        writes.append(write(*arguments))

    monkeypatch.setattr(peer_cache.trio.to_thread, "run_sync", inline)
    cache = PeerCache(identity := enrol(tmp_path / "a"))
    async with trio.open_nursery() as nursery:
        nursery.start_soon(cache.run)
        for contact in CONTACTS[:240]:
            cache.update((contact,))
            await trio.sleep(15)
        nursery.cancel_scope.cancel()
    assert len(writes) < 25
    assert PeerCache(identity).contacts == (CONTACTS[239],)


@pytest.mark.parametrize("host", ["224.0.0.251", "0.0.0.0", "::", "::ffff:7f00:1"])
def test_address_that_names_no_peer_is_never_dialled(host):
    assert dialable_addresses(None, (host, 7420)) == []


class IdleListener(trio.abc.Listener):
    async def accept(self):
        await trio.sleep_forever()

    async def aclose(self):
        await trio.lowlevel.checkpoint()


class BusyPorts:
    """A transport without peers, on a machine where other programs use the ports in `taken`."""

    def __init__(self, taken):
        self._taken = taken

    async def listen(self, host, port):
        await trio.lowlevel.checkpoint()
        if port in self._taken:
            raise OSError(errno.EADDRINUSE, "the port is taken")
        return BoundListeners([IdleListener()], port)


async def port_at_start(directory, *, taken):
    settings = NetworkSettings(Endpoint("here", 0), mdns=False, has_stable_port=True)
    async with open_device(directory) as device, trio.open_nursery() as nursery:
        port = await nursery.start(Network(device, settings, transport=BusyPorts(taken)).run)
        nursery.cancel_scope.cancel()
    return port


async def test_device_keeps_its_port_when_an_earlier_one_becomes_free(tmp_path):
    directory = Venue().device("bar", Role.READER).write_directory(tmp_path / "bar")
    first, second = DEFAULT_PORTS[:2]
    assert await port_at_start(directory, taken={first}) == second
    assert await port_at_start(directory, taken=set()) == second
