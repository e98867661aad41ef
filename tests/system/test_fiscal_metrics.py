"""The metrics port of the fiscal agent, against the mock API."""

import pytest

from tests.support.fiscal.processes import world
from tests.support.fiscal.simulation import FISH
from tests.support.network.metrics import fetch, until_metric
from tests.support.processes.commands import TAPMESH
from tests.support.processes.programs import Program

__all__ = ["world"]


@pytest.mark.full
def test_waiting_sales_are_counted_during_an_outage_and_still_sent_afterwards(world, lint_metrics):
    world.set_up()
    # The first address belongs to the settlement service, and is invalid so that using it would fail.
    (world.settlement / "device.toml").write_text('metrics = "127.0.0.1:99999"\nfiscal_metrics = "127.0.0.1:0"\n')
    world.trial.request("always refuse 500", "does")
    world.sells(1, 2, FISH)
    with Program(TAPMESH, "fiscal", "run", "--dir", world.settlement, "--json") as agent:
        agent.until("trouble")
        world.sells(2)
        down = until_metric(agent, "tapmesh_fiscal_waiting_sales", 3, register="Bar A")
        assert down.value("tapmesh_fiscal_waiting_age_seconds") >= 2 * 3600
        assert (down.value("tapmesh_fiscal_api_up"), down.value("tapmesh_fiscal_blocked")) == (0, 1)
        assert down.value("tapmesh_fiscal_active") == 1 and fetch(agent, "/readyz") == (200, "ready\n")
        lint_metrics(down)
        world.trial.request("reject-containing Fish", "does")
        world.trial.request("slow 1", "does")  # Replaces the outage.
        world.finishes(agent)
        up = until_metric(agent, "tapmesh_fiscal_waiting_sales", 0)
    assert up.value("tapmesh_fiscal_rejected_sales") == up.value("tapmesh_fiscal_api_up") == 1
    assert up.value("tapmesh_fiscal_waiting_age_seconds") == up.value("tapmesh_fiscal_blocked") == 0
