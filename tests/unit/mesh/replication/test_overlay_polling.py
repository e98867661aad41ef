"""A gateway reaches every bar of a zone that is split, and keeps few links to one that is not."""

import pytest

from mesh.limits import LINKS_MAX
from mesh.replication.overlay import LINKS_ACROSS_WANTED, SETTLE_S
from mesh.replication.overlay_events import CandidateFound
from mesh.replication.overlay_polling import KEEP_S
from mesh.replication.overlay_zones import SILENT_AFTER_S
from tests.support.replication.overlays import TRADE_S, Overlays


class SplitZone:
    """Bars that sell all the time, in groups of `group_size` that reach only each other and the gateway."""

    def __init__(self, count, group_size=1, *, gateway_zone="south", finds="discovery"):
        self.world = Overlays(1)
        self.gateway = gateway = self.world.add_device(gateway_zone, is_gateway=True)
        add = self.world.add if finds == "released" else self.world.add_device
        self.bars = [add("north", kept=(gateway.name,) if finds == "address" else ()) for _ in range(count)]
        for start in range(0, 0 if finds == "address" else count, group_size):
            group = self.bars[start : start + group_size]
            for bar in group:
                self.world.announce(bar, [gateway, *group])
                self.world.feed(bar, CandidateFound(gateway.name, gateway_zone, is_gateway=finds != "released"))

    def run(self, seconds):
        """Return how many bars had a path to the gateway at some time."""
        reached = set()
        for _ in range(int(seconds / TRADE_S)):
            self.world.trade(TRADE_S)
            reached |= next(part for part in self.world.parts() if self.gateway.name in part)
            assert len(self.gateway.links) <= LINKS_MAX
        return len(reached) - 1


@pytest.mark.parametrize("gateway_zone", ["north", "south"])
def test_isolated_bars_link_to_the_gateway_at_once(gateway_zone):
    zone = SplitZone(20, gateway_zone=gateway_zone)
    assert zone.run(SETTLE_S + 1) == 20
    zone.run(100)
    assert zone.run(SETTLE_S + 1) == 20


@pytest.mark.parametrize("group_size", [1, 2, 6])
def test_gateway_finds_and_keeps_groups_that_do_not_dial_it(group_size):
    zone = SplitZone(24, group_size, finds="released")
    zone.run(2 * SILENT_AFTER_S)
    assert zone.run(1) == 24


@pytest.mark.full
@pytest.mark.parametrize(
    ("finds", "gateway_zone"), [("discovery", "north"), ("released", "south"), ("address", "south")]
)
def test_more_isolated_bars_than_links_take_turns(finds, gateway_zone):
    zone = SplitZone(100, gateway_zone=gateway_zone, finds=finds)
    assert [zone.run(120), zone.run(120)] == [100, 100]


def test_gateway_keeps_few_links_to_a_connected_zone():
    zone = SplitZone(12, 12)
    zone.run(2 * SILENT_AFTER_S)
    assert len(zone.gateway.links) == LINKS_ACROSS_WANTED


def test_extra_links_end_when_the_isolation_ends():
    zone = SplitZone(8)
    zone.run(20)
    for bar in zone.bars:
        zone.world.announce(bar, zone.bars)
    zone.run(KEEP_S + SILENT_AFTER_S)
    assert len(zone.gateway.links) == LINKS_ACROSS_WANTED
