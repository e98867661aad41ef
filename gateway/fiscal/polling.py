"""Polling of a record that the fiscal API is still processing."""

from __future__ import annotations

from typing import Final

import trio

from gateway.fiscal.client import Answer, FiscalClient, RequestFailure
from gateway.fiscal.phases import RecordAccepted, RecordRejected, ResponseLost
from gateway.fiscal.protocol import RetryRequest, classify_response, is_processing
from gateway.fiscal.settings import ResolvedId

POLLS_MAX: Final = 30
"""Polls, one per second. After that, a signed record counts as accepted."""


async def await_outcome(
    client: FiscalClient, response: Answer, resolved: ResolvedId = ResolvedId.ID
) -> tuple[RecordAccepted | RecordRejected | ResponseLost | RetryRequest, Answer]:
    """Return the outcome of `POST /records`, and the response that states it."""
    event, latest = classify_response(response.status, response.body, resolved), response
    for polls in range(POLLS_MAX):
        if not is_processing(latest.content):
            break
        await trio.sleep(min(polls, 1))
        polled = await client.get(f"/records/{latest.content.get('id')}")
        if isinstance(polled, RequestFailure) or not polled.is_success:
            return ResponseLost(), response
        latest, outcome = polled, classify_response(polled.status, polled.body, resolved)
        if isinstance(outcome, RecordRejected) or not isinstance(event, RecordAccepted):
            event, response = outcome, polled
    return event, response
