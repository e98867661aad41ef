"""Measure simulator speed with 20 and 300 nodes, and print JSON. See README.md."""

from __future__ import annotations

import json
import platform
import resource
import statistics
import sys
import time
from dataclasses import replace
from pathlib import Path
from typing import Final

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from mesh.testing.scenario import PeopleConfig, Scenario, ZoneConfig
from mesh.testing.venue_sim.faults import FaultInjector
from mesh.testing.venue_sim.people import Crowd
from mesh.testing.venue_sim.world import World

ROUNDS: Final = 3
WARM_UP_S: Final = 30.0
TWENTY: Final = Scenario(
    name="twenty",
    zones=(ZoneConfig("north", readers=8, tills=1, gateways=1), ZoneConfig("south", readers=8, tills=1)),
    people=PeopleConfig(count=200, taps_per_s=1.0),
)
"""20 devices, including the office."""
THREE_HUNDRED: Final = Scenario(
    name="three-hundred",
    zones=(
        ZoneConfig("zone 1", readers=27, tills=1, gateways=1),
        *(ZoneConfig(f"zone {at}", readers=29, tills=1) for at in range(2, 11)),
    ),
    people=PeopleConfig(count=3000, taps_per_s=4.0),
)
"""300 devices, including the office. Four taps per second is a festival's average."""


def measure(scenario: Scenario, simulated_s: float, seed: int) -> dict[str, float]:
    """Measure simulated seconds per wall-clock second, after the mesh has formed."""
    with World(replace(scenario, duration_s=WARM_UP_S + simulated_s), seed) as world:
        crowd = Crowd(world, scenario.people)
        world.people = crowd
        world.switch_on()
        world.clock.at(5.0, crowd.start_orders)
        FaultInjector(world, crowd).schedule()
        world.clock.run_until(WARM_UP_S)
        accepted_before = sum(device.accepted for device in world.devices.values())
        events, started = world.clock.events_run, time.perf_counter()
        world.clock.run_until(WARM_UP_S + simulated_s)
        elapsed = time.perf_counter() - started
        arrived = sum(device.accepted for device in world.devices.values()) - accepted_before
        return {
            "devices": len(world.devices),
            "simulated_s_per_s": round(simulated_s / elapsed, 2),
            "events_per_s": round((world.clock.events_run - events) / elapsed),
            "entries_arrived_per_s": round(arrived / elapsed),
            "us_per_arrived_entry": round(1e6 * elapsed / max(1, arrived), 1),
        }


def main() -> None:
    result: dict[str, object] = {
        "machine": f"{platform.processor() or platform.machine()}, Python {platform.python_version()}",
        "rounds": ROUNDS,
    }
    for scenario, simulated_s in ((TWENTY, 300.0), (THREE_HUNDRED, 20.0)):
        rounds = [measure(scenario, simulated_s, seed) for seed in range(1, ROUNDS + 1)]
        rates = [sample["simulated_s_per_s"] for sample in rounds]
        result[scenario.name] = {"median_simulated_s_per_s": statistics.median(rates), "rounds": rounds}
    result["peak_mib"] = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024
    print(json.dumps(result, indent=1))


if __name__ == "__main__":
    main()
