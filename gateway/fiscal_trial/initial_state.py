"""How a server begins: with the GROUP's API key, and with a venue that is set up already, if one is wanted."""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Any

from gateway.fiscal_trial.request_validation import VERSION
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.settings import TrialSettings
from gateway.fiscal_trial.state import TrialAccount, TrialState, ValidatedCall, new_id, secret_bytes
from gateway.fiscal_trial.tokens import ANONYMOUS
from gateway.fiscal_trial.wire import TrialRequest


@dataclass(frozen=True, slots=True)
class TrialKey:
    """What `POST /tokens` asks for."""

    key: str
    secret: str


def create_state(nonce: bytes, now: datetime) -> tuple[TrialState, TrialKey]:
    """An empty server, and the key of its GROUP."""
    state = TrialState(nonce)
    call = ValidatedCall(now, "", "", ANONYMOUS, {}, {}, {})
    group = TrialKey(secret_bytes(state, call, "group key", 16).hex(), secret_bytes(state, call, "group secret").hex())
    account = TrialAccount(new_id(state, call, "group subject"), new_id(state, call, "group"), group.secret)
    return replace(state, accounts={group.key: account}), group


class SetupDriver:
    """The calls of the published order, made one after the other; what they change is in `state`."""

    def __init__(self, state: TrialState, now: datetime) -> None:
        self.state = state
        self._now = now
        self._calls = 0
        self._bearer = ""

    def sign_in(self, key: TrialKey) -> None:
        content = {"type": "API_KEY", "key": key.key, "secret": key.secret}
        self._bearer = self.call("POST", "/tokens", content)["authentication"]["bearer"]

    def call(self, method: str, path: str, content: Mapping[str, Any], **headers: str) -> Any:
        """The `content` of the answer."""
        self._calls += 1
        sent = {
            "x-api-version": VERSION,
            "x-idempotency-key": f"00000000-0000-4000-8000-{self._calls:012x}",
            "authorization": f"Bearer {self._bearer}",
            **{name.replace("_", "-"): value for name, value in headers.items()},
        }
        request = TrialRequest(method, path, sent, json.dumps({"content": content}).encode())
        given, self.state = handle_request(self.state, request, TrialContext(self._now))
        assert given.status == 200, given.body
        return given.body["content"]


def set_up_venue(
    state: TrialState, group: TrialKey, systems: int, now: datetime
) -> tuple[TrialState, TrialKey, list[str]]:
    """A unit with so many commissioned systems: its API key, and their ids."""
    setup = SetupDriver(replace(state, settings=TrialSettings()), now)
    setup.sign_in(group)
    unit = setup.call("POST", "/organizations", {"type": "UNIT", "name": "Trial festival"})["id"]
    subject = setup.call("POST", "/subjects", {"type": "API_KEY", "name": "trial"}, x_scope_identifier=unit)
    key = TrialKey(**subject["credentials"])
    setup.sign_in(key)
    french = {"type": "FR", "tax_id_number": "123456789", "fiscal_year_date": "12-31"}
    taxpayer = {
        "type": "COMPANY",
        "name": {"legal": "Trial festival", "trade": "Trial festival"},
        "fiscalization": {**french, "credentials": {"type": "SELF_ATTESTATION"}},
    }
    made = [f"/taxpayers/{setup.call('POST', '/taxpayers', taxpayer)['id']}"]
    place = {"type": "BRANCH", "name": "Main stage", "label": "12345678900011"}
    location = setup.call("POST", "/locations", place)["id"]
    made.append(f"/locations/{location}")
    ids = []
    for number in range(1, systems + 1):
        device = {
            "type": "FISCAL_DEVICE",
            "location": {"id": location},
            "producer": {"type": "MPN", "number": f"TRIAL-{number}", "details": {"name": "Trial"}},
            "software": {"name": "trial", "version": "1"},
        }
        ids.append(setup.call("POST", "/systems", device)["id"])
    for path in [*made, *(f"/systems/{id_}" for id_ in ids)]:
        setup.call("PATCH", path, {"state": "COMMISSIONED"})
    # What was needed for this is not for clients to find: their tokens, keys and limits begin anew.
    after = replace(setup.state, settings=state.settings, tokens={}, tokens_issued=(), responses={})
    return after, key, ids
