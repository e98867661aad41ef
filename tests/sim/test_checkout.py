"""The simulated checkout restores its last sale after a restart and expires abandoned orders, like the real one."""

from mesh.core.kinds import Operation
from mesh.testing.run import play
from mesh.testing.scenario import parse_scenario
from mesh.testing.venue_sim.world import World
from reader.tap.machine import ORDER_TIMEOUT_S
from reader.tap.phases import Armed, Idle
from tests.support.simulator import SHORT


def _sold_last(world: World) -> dict[str, bytes]:
    counters = {device.name: device.checkout for device in world.honest if device.checkout is not None}
    last = {name: counter.machine.last_sale for name, counter in counters.items()}
    return {name: sale.payments[-1].reference for name, sale in last.items() if sale is not None}


def test_restarted_bar_knows_what_it_sold_last() -> None:
    def restart(world: World) -> None:
        before = _sold_last(world)
        for name in before:
            world.devices[name].crash()
        assert before and not _sold_last(world)
        world.clock.run_until(world.clock.now + 5.0)
        assert _sold_last(world) == before

    assert play(parse_scenario(SHORT), 1, after=restart).holds


def test_abandoned_order_times_out() -> None:
    def forget(world: World) -> None:
        bar = next(device for device in world.honest if device.checkout is not None)
        assert bar.checkout is not None
        bar.checkout.ring_up(Operation.SALE, 100)
        world.clock.run_until(world.clock.now + ORDER_TIMEOUT_S - 1)
        assert isinstance(bar.checkout.machine.phase, Armed)
        world.clock.run_until(world.clock.now + 3)
        assert isinstance(bar.checkout.machine.phase, Idle)

    assert play(parse_scenario(SHORT), 1, after=forget).holds
