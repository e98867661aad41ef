"""Distinguishes a slow statement from one that will never finish."""

import time
from collections.abc import Mapping
from contextlib import closing
from typing import Any, Final

import psycopg

from gateway.upstreams.postgres_connection import CONNECT_S
from gateway.upstreams.postgres_hosts import HostConnection

STALL_S: Final = 30.0
"""The silence after which a statement is abandoned, unless the server is still running it."""
UNRESPONSIVE_S: Final = 60.0
"""The silence after which a service is not ready, even though it keeps waiting."""
STATEMENT_MAX_S: Final = 600.0
"""The limit for any statement: a server process that froze in the middle of one still appears to run."""
_RECHECK_S: Final = 5.0
_IS_RUNNING: Final = """
SELECT count(*) > 0 FROM pg_stat_activity
WHERE usename = session_user AND state = 'active' AND coalesce(wait_event_type, '') NOT IN ('Lock', 'Client')
AND wait_event IS DISTINCT FROM 'SyncRep' AND query_start < now() - make_interval(secs => %s)
AND (pid = %s OR strpos(query, %s) > 0)
"""
"""Behind a pooler the process varies, so any long statement on the venue's schema counts."""


class StallDetector:
    """The `is_stalled` callback of a connection with these libpq parameters and this server process."""

    def __init__(self, parameters: Mapping[str, Any], pid: int, schema: str) -> None:
        self._parameters = {**parameters, "connect_timeout": CONNECT_S}  # The server may be very busy.
        self._pid, self._schema = pid, schema
        self._next_check = 0.0
        self._was_running = False

    def __call__(self, silence_s: float) -> bool:
        if silence_s < STALL_S:
            self._was_running = False
            return False
        if time.monotonic() < self._next_check:
            return False
        # Allow one more interval, because the statement may have finished just now.
        was_running, self._was_running = self._was_running, self._is_running(silence_s)
        self._next_check = time.monotonic() + _RECHECK_S
        return silence_s > STATEMENT_MAX_S or not (was_running or self._was_running)

    def _is_running(self, silence_s: float) -> bool:
        try:
            with closing(HostConnection.open(self._parameters)) as observer:
                return bool(observer.query_briefly(_IS_RUNNING, (silence_s / 2, self._pid, self._schema))[0])
        except psycopg.Error:
            return False
