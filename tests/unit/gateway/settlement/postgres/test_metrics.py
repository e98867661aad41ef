"""Only standbys count as replicas."""

import os
import signal
import subprocess
from contextlib import ExitStack, closing
from functools import partial

import psycopg
import pytest

from gateway.settlement.postgres.connection import VenueDatabase
from gateway.settlement.postgres.metrics import REPLICAS, ReplicationCollector
from tests.support.processes.programs import eventually
from tests.support.settlement.postgres import postgres, server_programs

start = partial(subprocess.Popen, start_new_session=True)


@pytest.mark.full
async def test_backups_and_logical_subscribers_are_not_replicas(require_program, tmp_path):
    with postgres(require_program) as server, server.replica(), ExitStack() as stack:
        server.execute("CREATE ROLE limited LOGIN")
        stack.enter_context(psycopg.connect(server.address(), replication="database"))
        options = ("--dbname", server.address(), "--pgdata", tmp_path / "base", "--checkpoint=fast", "--max-rate=32k")
        backup = stack.enter_context(start([server_programs() / "pg_basebackup", *options]))
        stack.callback(os.killpg, backup.pid, signal.SIGKILL)
        eventually(lambda: server.execute("SELECT count(*), count(replay_lsn) FROM pg_stat_replication") == [(4, 1)])
        for user in ("owner", "limited"):
            collector = ReplicationCollector(VenueDatabase(server.address(user), bytes(32)))
            with closing(collector._session):
                assert (await collector.collect())[0] == REPLICAS.sample(1)
