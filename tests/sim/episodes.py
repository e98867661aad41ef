"""Scripted episodes in the venue simulator: one guest, and nothing happens unless the test says so."""

from contextlib import contextmanager
from copy import replace

from mesh.testing.invariants.checks import check_invariants
from mesh.testing.run import OPENING_DELAY_S
from mesh.testing.scenario import PeopleConfig, Scenario, ZoneConfig
from mesh.testing.venue_sim.people import PATIENCE_S, Crowd
from mesh.testing.venue_sim.world import World

TILL, BAR, FOREST_BAR = "till north 1", "bar north 1", "bar forest 1"
QUIET = Scenario(
    "quiet",
    (ZoneConfig("north", readers=1, gateways=1), ZoneConfig("forest", readers=1, tills=0)),
    people=PeopleConfig(count=1, walks_away=0.0, holds_again=1.0, cancels=0.0),
)


class Episode:
    def __init__(self, world):
        self.world = world
        self.crowd = world.people = Crowd(world, world.scenario.people)
        self.crowd.stop_orders()  # Also keeps finders from spending lost wristbands.
        (self.guest,) = self.crowd.attendees
        world.switch_on()
        self.wait(OPENING_DELAY_S)

    def wait(self, duration_s=PATIENCE_S):
        self.world.clock.run_until(self.world.clock.now + duration_s)

    def tap(self, device, operation, amount_minor=0):
        """Place an order. Return the amount that was approved, or None."""
        self.crowd.visit(self.guest, [self.world.devices[device]], operation, amount_minor)
        visit = self.crowd.visits[device]
        self.wait()
        paid = self.world.truth.paid.get(visit.tap_id)
        return None if paid is None else paid.amount_minor

    def replace_wristband(self):
        assert self.crowd.services.lose_and_reissue(self.guest, [self.world.devices[TILL]])
        self.wait()

    def disconnect_forest(self):
        self.world.network.zones_down.add("forest")
        self.world.network_changed()

    def violations(self):
        """Heal the network, let the venue converge, and check the invariants."""
        self.world.heal()
        self.wait(30)
        self.world.converged_at = self.world.clock.now if self.world.has_converged() else None
        return [str(violation) for violation in check_invariants(self.world)]


@contextmanager
def open_episode(**settings):
    with World(replace(QUIET, **settings), 1) as world:
        yield Episode(world)
