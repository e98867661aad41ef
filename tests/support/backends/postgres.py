"""A PostgreSQL server as a backend, and sample events to deliver to it."""

from collections.abc import Callable, Iterator
from datetime import UTC, datetime

import pytest

from gateway.backends.delivery import BackendResponse
from gateway.backends.event import BackendEvent
from gateway.backends.postgres import PostgresBackend
from mesh.payments.formats.currency import currency_of
from mesh.payments.views.config.document import VenueConfig
from tests.support.backends.example_receiver import BAR
from tests.support.settlement.postgres import Server, postgres

SUMS = "SELECT account, SUM(amount)::int FROM tapmesh_tap GROUP BY account"


@pytest.fixture
def server(require_program: Callable[[str], str]) -> Iterator[Server]:
    with postgres(require_program) as server:
        yield server


def tap(name: str, amount: int, revision: int = 1) -> BackendEvent:
    """Return a minimal sale event."""
    now = datetime(2031, 7, 3, tzinfo=UTC)
    return BackendEvent(
        name, revision, "ab", "sale", "sales", "card", amount, BAR, now, "c0", "10", 1, None, None, b"entry"
    )


async def tell(table: PostgresBackend, *events: BackendEvent) -> BackendResponse:
    document = VenueConfig.__new__(VenueConfig)
    object.__setattr__(document, "currency", currency_of("EUR"))
    return await table.deliver(document, events, 0, 0.0)
