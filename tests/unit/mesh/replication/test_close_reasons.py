"""Close reasons are sent as released versions expect them, and reworded for display."""

import pytest

from mesh.replication import events, messages
from mesh.replication.close_reasons import Cause, CloseReason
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
    ("sent", "cause", "shown"),
    [
        ("it has links enough; others have room", Cause.ENOUGH_LINKS, "it already has enough connections"),
        (
            "devices take turns at this gateway: it has links enough; others have room",
            Cause.TAKE_TURNS,
            "it is busy, so devices connect to it in turn",
        ),
        ("links are exchanged for others now and then", Cause.ROTATED, "routine change of peers"),
        ("a newer link to the same device took its place", Cause.NEWER_LINK, "replaced by a newer connection"),
        (
            "a newer link to the same device took its place, from another process",
            Cause.OTHER_INSTANCE,
            "replaced by a connection from a restarted or duplicate device",
        ),
        ("nothing heard for too long", Cause.TIMED_OUT, "the connection timed out"),
        ("this device was carried to another zone", Cause.ZONE_CHANGED, "it switched to another zone"),
        (
            "a 'south' node takes zone '' only from couriers and gateways",
            Cause.WRONG_ZONE,
            "it is in zone 'south' and this device in ''; it has separate_zones set",
        ),
        ("Bar {1} was revoked by the venue's authority", Cause.REVOKED, "it reported: Bar {1} was revoked"),
        ("a {reason} of a later version", Cause.OTHER, "it reported: a {reason} of a later version"),
        ("", Cause.OTHER, "it reported: "),
    ],
)
def test_text_on_the_wire_is_understood_and_is_about_the_peer(sent, cause, shown):
    reason = close_reason(messages.Bye(sent))
    assert (reason.cause, reason.text, reason.describe()) == (cause, sent, shown)
    assert str(reason) == f"the peer said: {sent}"


def test_own_reason_is_about_this_device():
    assert CloseReason(Cause.ENOUGH_LINKS).describe() == "this device already has enough connections"


def test_each_end_of_a_link_across_zones_names_its_own_zone():
    reason = close_reason(messages.Hello(VENUE.root.venue_id, "south", bytes(32)))
    assert reason.describe() == "it is in zone 'south' and this device in 'north'; this device has separate_zones set"
    at_the_peer = close_reason(messages.Bye(reason.text))
    assert at_the_peer.describe().startswith("it is in zone 'north' and this device in 'south';")
