"""An author over its log quota keeps its link."""

from mesh.limits import LOGS_MAX
from mesh.replication.events import Close, Note
from tests.support.replication.node_driver import genesis_of, run_of, written
from tests.support.replication.sample_logs import AUTHOR, connected


def test_author_of_one_log_too_many_keeps_its_link():
    bar, known, extra = connected(AUTHOR), written(AUTHOR, 2), written(AUTHOR, 1, number=1)
    genesis = genesis_of(known)
    for number in range(LOGS_MAX - 1):
        bar.node.frontier.open_log(number.to_bytes(16, "big"), genesis)
    bar.hears_run(1, run_of(known, 0, 0))
    effects = set(map(type, bar.hears_run(1, run_of(extra))))
    assert Note in effects and Close not in effects
    bar.hears_run(1, run_of(known, 1))
    assert bar.node.frontier.logs[known.log_id].heads()[0].seq == 1
    assert 1 in bar.node.links and extra.log_id in bar.node.frontier.logs
