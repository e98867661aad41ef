"""The mock's provisioning endpoints: organizations, subjects, taxpayers, locations and systems, in that order."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from gateway.fiscal_trial.state import (
    RecordChain,
    TrialAccount,
    TrialResource,
    TrialState,
    ValidatedCall,
    new_id,
    secret_bytes,
)
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse

_PREREQUISITES: Final = {"locations": "taxpayers", "systems": "locations"}
"""The collection whose resource must be created, and commissioned, first."""
_RATES: Final = (
    ("STANDARD", "20.00", "Taux normal", False),
    ("REDUCED_1", "10.00", "Taux intermédiaire", False),
    ("REDUCED_2", "5.50", "Taux réduit", False),
    ("REDUCED_3", "2.10", "Taux particulier", False),
    ("REDUCED_4", "19.60", "Taux normal jusqu'en 2013", True),
)
"""The real codes are undocumented, so clients must look them up by percentage."""
VAT_RATES: Final = [
    {"code": code, "percentage": percentage, "description": description, "historic": historic}
    for code, percentage, description, historic in _RATES
]
VAT_EXEMPTIONS: Final = [{"code": "NOT_TAXABLE", "description": "Hors champ de la TVA"}]


def create(state: TrialState, collection: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Create a resource. Units and subjects need the GROUP's token; everything else needs a unit's."""
    is_group = not call.account.unit
    if is_group != (collection in {"organizations", "subjects"}):
        required_token = "a unit's token, not the GROUP's" if is_group else "the GROUP's token, not a unit's"
        raise TrialApiError(405, f"POST /{collection} needs {required_token}")
    id_ = new_id(state, call, collection)
    unit = id_ if collection == "organizations" else call.account.unit
    if collection == "subjects":
        return _create_subject(state, id_, call)
    if (prerequisite := _PREREQUISITES.get(collection)) and not any(
        _visible(state.resources.values(), prerequisite, unit)
    ):
        raise TrialApiError(422, f"create one of /{prerequisite} first: they come before /{collection}")
    if collection == "systems":
        location = _require_resource(state, "locations", call.content["location"]["id"], unit)
        if location.state == "DECOMMISSIONED":
            raise TrialApiError(422, "this location was decommissioned")
    initial_state = "ENABLED" if collection == "organizations" else "ACQUIRED"
    created = TrialResource(id_, collection, unit, initial_state, call.content)
    return TrialResponse(200, render_resource(created)), replace(state, resources={**state.resources, id_: created})


def _create_subject(state: TrialState, id_: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    unit = _require_resource(state, "organizations", call.headers["x-scope-identifier"], "").id
    key = secret_bytes(state, call, "key", 16).hex()
    account = TrialAccount(id_, call.account.organization, secret_bytes(state, call, "secret").hex(), unit)
    created = TrialResource(id_, "subjects", unit, "ENABLED", call.content)
    body = render_resource(created)
    body["content"]["credentials"] = {"key": key, "secret": account.secret}
    return TrialResponse(200, body), replace(
        state, resources={**state.resources, id_: created}, accounts={**state.accounts, key: account}
    )


def change_state(state: TrialState, collection: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Commission or decommission a resource. The commissioning order is taxpayer, location, system."""
    if not call.account.unit:
        raise TrialApiError(405, f"PATCH /{collection} needs a unit's token, not the GROUP's")
    resource = _require_resource(state, collection, call.id, call.account.unit)
    new_state = call.content["state"]
    if resource.state == "DECOMMISSIONED" and new_state != resource.state:
        raise TrialApiError(422, "decommissioning is permanent: create a new resource")
    prerequisite = _PREREQUISITES.get(collection)
    if new_state == "COMMISSIONED" and prerequisite:
        parents = list(_visible(state.resources.values(), prerequisite, resource.unit))
        if collection == "systems":
            parents = [parent for parent in parents if parent.id == resource.fields["location"]["id"]]
        if not any(parent.state == "COMMISSIONED" for parent in parents):
            raise TrialApiError(
                422, f"commission the resource in /{prerequisite} first: the order is taxpayer, location, system"
            )
    changed = replace(resource, state=new_state)
    chains = state.chains
    if collection == "systems":
        chains = {**chains, resource.id: chains.get(resource.id, RecordChain())}
    return TrialResponse(200, render_resource(changed)), replace(
        state, resources={**state.resources, resource.id: changed}, chains=chains
    )


def get_resources(state: TrialState, collection: str, call: ValidatedCall) -> TrialResponse:
    """Return one resource, or list those visible to the token."""
    if call.id:
        return TrialResponse(200, render_resource(_require_resource(state, collection, call.id, call.account.unit)))
    visible = _visible(state.resources.values(), collection, call.account.unit)
    return TrialResponse(200, {"results": [render_resource(resource) for resource in visible]})


def render_resource(resource: TrialResource) -> dict[str, Any]:
    """Render a resource, deriving `mode` from `state`."""
    content: dict[str, Any] = {**resource.fields, "id": resource.id, "state": resource.state}
    if resource.collection in {"taxpayers", "locations", "systems"}:
        content["mode"] = "OPERATIVE" if resource.state == "COMMISSIONED" else "INACTIVE"
    if resource.collection == "systems":
        content |= {"vat_rates": VAT_RATES, "vat_exemptions": VAT_EXEMPTIONS}
    return {"content": content}


def commissioned_chain(state: TrialState, id_: str, account: TrialAccount) -> RecordChain:
    """Return a system's record chain. Raise 422 unless the system is commissioned."""
    system = _require_resource(state, "systems", id_, account.unit)
    if system.state != "COMMISSIONED":
        raise TrialApiError(422, f"system {id_} is {system.state}: it must be COMMISSIONED to accept records")
    return state.chains[id_]


def _require_resource(state: TrialState, collection: str, id_: str, unit: str) -> TrialResource:
    by_id: Mapping[str, TrialResource] = {
        resource.id: resource for resource in _visible(state.resources.values(), collection, unit)
    }
    if id_ not in by_id:
        raise TrialApiError(404, f"no resource {id_} in /{collection} is visible to this token")
    return by_id[id_]


def _visible(resources: Iterable[TrialResource], collection: str, unit: str) -> Iterable[TrialResource]:
    """Filter by collection and unit. An empty `unit` denotes the GROUP, which sees all units."""
    return (
        resource for resource in resources if resource.collection == collection and (not unit or resource.unit == unit)
    )
