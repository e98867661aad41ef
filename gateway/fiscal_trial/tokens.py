"""`POST /tokens`, and what a token is good for."""

from __future__ import annotations

import math
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from typing import Final

from gateway.fiscal_trial.state import (
    DAY,
    TrialAccount,
    TrialState,
    TrialToken,
    ValidatedCall,
    format_response_time,
    secret_bytes,
)
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse

ANONYMOUS: Final = TrialAccount("", "", "")
"""Who asks for a token."""
_MINUTE: Final = timedelta(minutes=1)
_BEARER_BYTES: Final = 750
"""1,000 characters, as long as real ones."""


def authenticate(state: TrialState, headers: Mapping[str, str], now: datetime) -> TrialAccount:
    """Whose token the request carries; 401 where there is none that is good now."""
    scheme, _, bearer = headers.get("authorization", "").partition(" ")
    if scheme != "Bearer" or not bearer:
        raise TrialApiError(401, "Authorization must be Bearer and a token from POST /tokens")
    token = state.tokens.get(bearer)
    if token is None:
        raise TrialApiError(401, "this token was not issued here")
    if now >= token.expires_at:
        raise TrialApiError(
            401, f"this token expired at {format_response_time(token.expires_at)}: tokens live for 24 hours"
        )
    return token.account


def issue(state: TrialState, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """A token for an API key and its secret."""
    recent = tuple(at for at in state.tokens_issued if call.now - at < _MINUTE)
    if len(recent) >= state.settings.tokens_per_minute:
        wait_s = math.ceil((recent[0] + _MINUTE - call.now).total_seconds()) if recent else 60
        raise TrialApiError(429, f"more than {len(recent)} tokens in a minute: keep the one you have", max(wait_s, 1))
    account = state.accounts.get(call.content["key"])
    if account is None or account.secret != call.content["secret"]:
        raise TrialApiError(401, "there is no such API key with this secret")
    bearer = urlsafe_b64encode(secret_bytes(state, call, "bearer", _BEARER_BYTES)).decode("ascii")
    token = TrialToken(account, call.now + DAY)
    content = {
        "authentication": {
            "bearer": bearer,
            "issued_at": format_response_time(call.now),
            "expires_at": format_response_time(token.expires_at),
        },
        "organization": {"id": account.unit or account.organization},
        "subject": {"id": account.subject},
    }
    held = {known: one for known, one in state.tokens.items() if call.now - one.expires_at < DAY}
    return TrialResponse(200, {"content": content}), replace(
        state, tokens={**held, bearer: token}, tokens_issued=(*recent, call.now)
    )
