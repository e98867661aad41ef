"""Initial state of the mock fiscal API: the account's (GROUP's) API key and, optionally, a provisioned venue."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Final

from gateway.fiscal_trial.request_validation import VERSION
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.settings import TrialSettings
from gateway.fiscal_trial.state import TrialAccount, TrialState, ValidatedCall, new_id, secret_bytes
from gateway.fiscal_trial.tokens import ANONYMOUS
from gateway.fiscal_trial.wire import TrialRequest
from mesh.values import replace

_ADDRESS: Final = {
    "line": {"type": "STREET_NUMBER", "street": "Rue du Festival", "number": "1"},
    "code": "75001",
    "city": "Paris",
    "country": "FR",
}


@dataclass(frozen=True, slots=True)
class TrialKey:
    """Credentials for `POST /tokens`."""

    key: str
    secret: str


def create_state(nonce: bytes, now: datetime) -> tuple[TrialState, TrialKey]:
    """Return an empty server state and its GROUP's key."""
    state = TrialState(nonce)
    call = ValidatedCall(now, "", "", ANONYMOUS, {}, {}, {})
    group = TrialKey(secret_bytes(state, call, "group key", 16).hex(), secret_bytes(state, call, "group secret").hex())
    subject, organization = (new_id(state, call, purpose, version=4) for purpose in ("group subject", "group"))
    account = TrialAccount(subject, organization, group.secret)
    return replace(state, accounts={group.key: account}), group


class SetupDriver:
    """An in-process client that applies provisioning requests to `state`."""

    def __init__(self, state: TrialState, now: datetime) -> None:
        self.state = state
        self._now = now
        self._calls = 0
        self._bearer = ""

    def sign_in(self, key: TrialKey) -> None:
        content = {"type": "API_KEY", "key": key.key, "secret": key.secret}
        self._bearer = self.call("POST", "/tokens", content)["authentication"]["bearer"]

    def call(self, method: str, path: str, content: Mapping[str, Any], **headers: str) -> Any:
        """Apply a request that must succeed, and return the response's `content`."""
        self._calls += 1
        all_headers = {
            "x-api-version": VERSION,
            "x-idempotency-key": f"00000000-0000-4000-8000-{self._calls:012x}",
            "authorization": f"Bearer {self._bearer}",
            **{name.replace("_", "-"): value for name, value in headers.items()},
        }
        request = TrialRequest(method, path, all_headers, json.dumps({"content": content}).encode())
        response, self.state = handle_request(self.state, request, TrialContext(self._now))
        assert response.status == 200, response.body
        return response.body["content"]


def set_up_venue(
    state: TrialState, group: TrialKey, systems: int, now: datetime
) -> tuple[TrialState, TrialKey, list[str]]:
    """Provision a unit with `systems` commissioned systems. Return the new state, the unit's key and the system ids."""
    setup = SetupDriver(replace(state, settings=TrialSettings()), now)
    setup.sign_in(group)
    unit = setup.call("POST", "/organizations", {"type": "UNIT", "name": "Trial festival"})["id"]
    subject = setup.call("POST", "/subjects", {"type": "API_KEY", "name": "trial"}, x_scope_identifier=unit)
    key = TrialKey(**subject["credentials"])
    setup.sign_in(key)
    french = {"type": "FR", "tax_id_number": "123456789", "fiscal_year_date": "01-01"}
    taxpayer = {
        "type": "COMPANY",
        "name": {"legal": "Trial festival", "trade": "Trial festival"},
        "address": _ADDRESS,
        "fiscalization": {**french, "credentials": {"type": "SELF_ATTESTATION"}},
    }
    owner = {"id": setup.call("POST", "/taxpayers", taxpayer)["id"]}
    branch = {"type": "BRANCH", "taxpayer": owner, "name": "Main stage", "address": _ADDRESS, "label": "12345678900011"}
    location = setup.call("POST", "/locations", branch)["id"]
    paths = [f"/taxpayers/{owner['id']}", f"/locations/{location}"]
    ids = []
    for number in range(1, systems + 1):
        device = {
            "type": "FISCAL_DEVICE",
            "location": {"id": location},
            "producer": {"type": "MPN", "number": f"TRIAL-{number}", "details": {"name": "Trial"}},
            "software": {"name": "trial", "version": "1"},
        }
        ids.append(setup.call("POST", "/systems", device)["id"])
    for path in [*paths, *(f"/systems/{id_}" for id_ in ids)]:
        setup.call("PATCH", path, {"state": "COMMISSIONED"})
    # Clear the tokens, idempotency keys and rate limit that provisioning used.
    after = replace(setup.state, settings=state.settings, tokens={}, tokens_issued=(), responses={})
    return after, key, ids
