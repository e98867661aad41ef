"""The simulated office writes the same geneses as a real one."""

from mesh.core.kinds import Kind, Lane
from mesh.core.log_flags import stated_log_number
from mesh.payments.entries.sold_out import SoldOutSwitch
from tests.sim.episodes import open_episode


def test_each_log_of_the_office_is_numbered_and_lists_only_the_one_before():
    with open_episode() as episode:
        process, batches = episode.world.office.process, []
        for number in range(1, 4):
            process.logs.finish(Lane.CONTROL)
            process.append(Lane.CONTROL, Kind.SOLD_OUT, SoldOutSwitch(7, number, True).encode(), done=batches.append)
            episode.wait(1)
        _, second, third = (process.node.frontier.logs[batch.log_id].genesis for batch in batches)
        assert stated_log_number(third) == stated_log_number(second) + 1
        assert [head.id for head in third.known_heads] == [batches[1].tip_id]
