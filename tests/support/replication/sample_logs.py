"""The venue, devices and logs that the replication tests share."""

from mesh.core.kinds import Role
from mesh.replication.events import Accepted
from tests.support.factory import Venue
from tests.support.replication.batches import IngestDriver, filled, forked, genesis_of, part
from tests.support.replication.node_driver import holding

VENUE = Venue()
SELF, AUTHOR, RELAY, OTHER, BAR = (
    VENUE.device(name, Role.READER) for name in ("self", "author", "relay", "other", "bar")
)
TILL, COURIER = VENUE.device("till", Role.TILL), VENUE.device("courier", Role.COURIER)
MAIN = filled(BAR, 16)
GENESIS = genesis_of(MAIN)
FORK = forked(MAIN, 5, 12)
"""Diverges from `MAIN` at seq 5 and ends at seq 11."""


def connected(*peers, logs=()):
    """Return a node of `SELF` that stores `logs` and is in sync with `peers`, on links 1, 2 and so on."""
    bar = holding(SELF, *logs)
    for link, peer in enumerate(peers, 1):
        bar.meets(link, peer)
    return bar


def ingested(last_seq):
    """Return a driver that stores `MAIN` up to `last_seq`, with no announcement pending."""
    driver = IngestDriver(MAIN)
    driver.take(part(MAIN, 0, last_seq))
    driver.news()
    return driver


def accepted(batch, branch=0, *, parent=None):
    """Return the effect for an attached batch of `MAIN` from a peer, of which only the tip is verified."""
    return Accepted(batch, branch, GENESIS, on_disk=False, attached=True, parent=parent, signatures_verified=False)
