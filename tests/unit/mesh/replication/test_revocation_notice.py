"""The signed revocation that accompanies the refusal of a revoked peer."""

import pytest

from mesh.core.entry import Position
from mesh.core.revocation import parse_revocation
from mesh.limits import REVOCATION_CUT_LOGS_MAX
from mesh.replication import events
from mesh.replication.messages import Bye, Hello, RevocationNotice
from tests.support.factory import Venue
from tests.support.replication.node_driver import OneNode, SentMessage
from tests.support.replication.sample_logs import OTHER, RELAY, SELF, VENUE


def linked(own, peer):
    node = OneNode(own)
    node.does(events.LinkUp(1, peer.certificate))
    return node


@pytest.mark.parametrize("is_open", [False, True])
def test_refused_device_learns_even_the_largest_revocation(is_open):
    cutoff = {number.to_bytes(16): Position(2**32 - 1, bytes(32)) for number in range(REVOCATION_CUT_LOGS_MAX)}
    statement = parse_revocation(VENUE.revoke(SELF, cutoff, number=1), VENUE.root)
    lost, peer = linked(SELF, RELAY), OneNode(RELAY)
    steps = [events.RevocationImported(statement), events.LinkUp(1, SELF.certificate)]
    effects = [effect for step in (reversed(steps) if is_open else steps) for effect in peer.does(step)]
    sent = [effect.message for effect in effects if isinstance(effect, SentMessage)]
    assert list(map(type, sent)) == [*[Hello] * is_open, RevocationNotice, Bye]
    assert events.Revoked(statement) in [effect for message in sent for effect in lost.hears(1, message)]


@pytest.mark.parametrize("is_open", [False, True])
def test_revoked_device_tells_peers_that_have_no_other_source(is_open):
    statement = parse_revocation(VENUE.revocation(RELAY), VENUE.root)
    bar, gateway = linked(SELF, RELAY), OneNode(RELAY)
    steps = [events.RevocationImported(statement), events.LinkUp(1, SELF.certificate)]
    for effect in [effect for step in (reversed(steps) if is_open else steps) for effect in gateway.does(step)]:
        if isinstance(effect, SentMessage):
            bar.hears(1, effect.message)
    assert RELAY.certificate.serial in bar.node.revocations and not bar.node.links


@pytest.mark.parametrize(
    "body", [b"", Venue("Elsewhere").revocation(SELF), VENUE.revocation(OTHER)], ids=["empty", "forged", "misdirected"]
)
def test_invalid_notice_revokes_nobody_and_blames_its_sender(body):
    bar = linked(SELF, RELAY)
    assert bar.hears(1, RevocationNotice(body))[-1].blame_peer
    assert not bar.node.revocations
