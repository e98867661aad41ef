"""Issuing and checking of the mock fiscal API's bearer tokens."""

import math
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from datetime import datetime, timedelta
from typing import Final

from gateway.fiscal_trial.rendering import render_time
from gateway.fiscal_trial.state import DAY, TrialAccount, TrialState, TrialToken, ValidatedCall, new_id, secret_bytes
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse
from mesh.values import replace

ANONYMOUS: Final = TrialAccount("", "", "")
"""The caller of `POST /tokens`, which needs no token."""
_MINUTE: Final = timedelta(minutes=1)
_BEARER_BYTES: Final = 750
"""Encodes to 1,000 characters, the length of a real token."""


def authenticate(state: TrialState, headers: Mapping[str, str], now: datetime) -> TrialAccount:
    """Return the bearer token's account. Raise 401 if the token is missing, unknown or expired."""
    scheme, _, bearer = headers.get("authorization", "").partition(" ")
    if scheme != "Bearer" or not bearer:
        raise TrialApiError(401, "Authorization must be a Bearer token from POST /tokens")
    token = state.tokens.get(bearer)
    if token is None:
        raise TrialApiError(401, "this token was not issued here")
    if now >= token.expires_at:
        raise TrialApiError(
            401, f"this token expired at {render_time(state.settings, token.expires_at)}: tokens live for 24 hours"
        )
    return token.account


def issue(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Handle `POST /tokens`, subject to the rate limit."""
    recent = tuple(issued_at for issued_at in state.tokens_issued if call.now - issued_at < _MINUTE)
    if len(recent) >= state.settings.tokens_per_minute:
        wait_s = math.ceil((recent[0] + _MINUTE - call.now).total_seconds()) if recent else 60
        raise TrialApiError(
            429, f"more than {len(recent)} tokens requested in a minute: reuse the current token", max(wait_s, 1)
        )
    account = state.accounts.get(call.content["key"])
    if account is None or account.secret != call.content["secret"]:
        raise TrialApiError(401, "invalid API key or secret")
    bearer = urlsafe_b64encode(secret_bytes(state, call, f"bearer {account.subject}", _BEARER_BYTES)).decode("ascii")
    token = TrialToken(account, call.now + DAY)
    content = {
        "id": new_id(state, call, "token", version=4),
        "authentication": {
            "type": "JWT",
            "bearer": bearer,
            "issued_at": render_time(state.settings, call.now),
            "expires_at": render_time(state.settings, token.expires_at),
        },
        "organization": {"id": account.unit or account.organization},
        "subject": {"id": account.subject},
    }
    retained = {known: issued for known, issued in state.tokens.items() if call.now - issued.expires_at < DAY}
    return TrialResponse(200, {"content": content}), replace(
        state, tokens={**retained, bearer: token}, tokens_issued=(*recent, call.now)
    )
