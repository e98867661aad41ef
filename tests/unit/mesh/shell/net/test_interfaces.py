"""Which of this machine's addresses are offered to people, with real interfaces in a network namespace."""

from contextlib import closing

import ifaddr
import pytest

from mesh.shell.net.interfaces import offered_addresses, own_addresses
from tests.support.network.lan import Namespace, unavailable_reason
from tests.support.prerequisites import unless_system
from tests.support.processes.programs import eventually

pytestmark = pytest.mark.full


@pytest.fixture
def machine():
    reason = unavailable_reason()
    unless_system(has=not reason, lacking=reason)
    with closing(Namespace()) as namespace, namespace.entered():
        namespace.ip("link set lo up")
        yield namespace


def add_unplugged_adapter(machine, name, address):
    machine.ip(
        f"link add {name} type veth peer name {name}-far", f"addr add {address} dev {name}", f"link set {name} up"
    )


def test_only_connected_adapters_are_offered_and_self_assigned_addresses_come_last(machine):
    assert offered_addresses() == []
    add_unplugged_adapter(machine, "docker", "172.17.0.1/16")
    add_unplugged_adapter(machine, "cable", "169.254.3.4/16")
    add_unplugged_adapter(machine, "wifi", "192.0.2.7/24")
    machine.ip("link set cable-far up", "link set wifi-far up")
    eventually(lambda: offered_addresses() == ["192.0.2.7", "169.254.3.4"])
    assert offered_addresses(["127.0.0.1"]) == ["127.0.0.1"]
    assert own_addresses(["172.17.0.1"]), "a device can still be set up before its cable is plugged in"


def test_address_that_is_listed_but_cannot_be_bound_is_not_ours(machine, monkeypatch):
    """Windows lists disconnected adapters in this way."""
    disconnected = ifaddr.Adapter("cable", "cable", [ifaddr.IP("169.254.3.4", 16, "cable")], index=7)
    adapters = [disconnected, *ifaddr.get_adapters()]
    monkeypatch.setattr(ifaddr, "get_adapters", lambda: adapters)
    assert [str(own.ip) for own in own_addresses()] == ["127.0.0.1"]
