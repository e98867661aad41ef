"""Close reasons are sent as released versions expect them, and reworded for display."""

import pytest

from mesh.replication import events, messages
from mesh.replication.overlay import ENOUGH_LINKS
from mesh.shell.net.close_reasons import describe_close_reason
from tests.support.replication.node_driver import OneNode
from tests.support.replication.sample_logs import RELAY, SELF, VENUE


def close_reason(message):
    """Return the reason with which a node in the north closes a new link, on receiving this message."""
    bar = OneNode(SELF, "north")
    bar.does(events.LinkUp(1, RELAY.certificate))
    bar.node.zone_bound = True
    (close,) = (effect for effect in bar.hears(1, message) if isinstance(effect, events.Close))
    return close.reason


@pytest.mark.parametrize(
    ("sent", "shown"),
    [
        ("this device was carried to another zone", "it switched to another zone"),
        (ENOUGH_LINKS, "it already has enough connections"),
        ("a {reason} of a later version", "it reported: a {reason} of a later version"),
    ],
)
def test_reason_from_a_peer_is_about_the_peer(sent, shown):
    assert describe_close_reason(close_reason(messages.Bye(sent))) == shown


def test_own_reason_is_about_this_device():
    assert describe_close_reason(ENOUGH_LINKS) == "this device already has enough connections"


def test_each_end_of_a_link_across_zones_names_its_own_zone():
    reason = close_reason(messages.Hello(VENUE.root.venue_id, "south", bytes(32)))
    assert describe_close_reason(reason).startswith("it is in zone 'south' and this device in 'north';")
    at_the_peer = close_reason(messages.Bye(reason))
    assert describe_close_reason(at_the_peer).startswith("it is in zone 'north' and this device in 'south';")
