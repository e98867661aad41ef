"""Setting up a venue: organization, subject, taxpayer, location and system, each made, then commissioned, in order."""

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
"""What has to be there, and commissioned, first."""
_RATES: Final = (
    ("STANDARD", "20.00", "Taux normal", False),
    ("REDUCED_1", "10.00", "Taux intermédiaire", False),
    ("REDUCED_2", "5.50", "Taux réduit", False),
    ("REDUCED_3", "2.10", "Taux particulier", False),
    ("REDUCED_4", "19.60", "Taux normal jusqu'en 2013", True),
)
"""Which rate has which code is not published: clients look it up by the percentage."""
VAT_RATES: Final = [
    {"code": code, "percentage": percentage, "description": description, "historic": historic}
    for code, percentage, description, historic in _RATES
]
VAT_EXEMPTIONS: Final = [{"code": "NOT_TAXABLE", "description": "Hors champ de la TVA"}]


def create(state: TrialState, collection: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Make one resource. The GROUP's token makes units and their subjects, and a unit's token everything else."""
    is_group = not call.account.unit
    if is_group != (collection in {"organizations", "subjects"}):
        whose = "a unit's token, and this is the GROUP's" if is_group else "the GROUP's token, and this is a unit's"
        raise TrialApiError(405, f"POST /{collection} needs {whose}")
    id_ = new_id(state, call, collection)
    unit = id_ if collection == "organizations" else call.account.unit
    if collection == "subjects":
        return _create_subject(state, id_, call)
    if (first := _PREREQUISITES.get(collection)) and not any(_visible(state.resources.values(), first, unit)):
        raise TrialApiError(422, f"there is none of /{first} yet, which come before /{collection}")
    if collection == "systems":
        location = _require_resource(state, "locations", call.content["location"]["id"], unit)
        if location.state == "DECOMMISSIONED":
            raise TrialApiError(422, "this location was decommissioned")
    begins_as = "ENABLED" if collection == "organizations" else "ACQUIRED"
    made = TrialResource(id_, collection, unit, begins_as, call.content)
    return TrialResponse(200, render_resource(made)), replace(state, resources={**state.resources, id_: made})


def _create_subject(state: TrialState, id_: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    unit = _require_resource(state, "organizations", call.headers["x-scope-identifier"], "").id
    key = secret_bytes(state, call, "key", 16).hex()
    account = TrialAccount(id_, call.account.organization, secret_bytes(state, call, "secret").hex(), unit)
    made = TrialResource(id_, "subjects", unit, "ENABLED", call.content)
    answer = render_resource(made)
    answer["content"]["credentials"] = {"key": key, "secret": account.secret}
    return TrialResponse(200, answer), replace(
        state, resources={**state.resources, id_: made}, accounts={**state.accounts, key: account}
    )


def change_state(state: TrialState, collection: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Commission or decommission: a taxpayer first, then its location, then the system."""
    if not call.account.unit:
        raise TrialApiError(405, f"PATCH /{collection} needs a unit's token, and this is the GROUP's")
    found = _require_resource(state, collection, call.id, call.account.unit)
    wanted = call.content["state"]
    if found.state == "DECOMMISSIONED" and wanted != found.state:
        raise TrialApiError(422, "what was decommissioned does not come back: make a new one")
    first = _PREREQUISITES.get(collection)
    if wanted == "COMMISSIONED" and first:
        above = list(_visible(state.resources.values(), first, found.unit))
        if collection == "systems":
            above = [one for one in above if one.id == found.fields["location"]["id"]]
        if not any(one.state == "COMMISSIONED" for one in above):
            raise TrialApiError(422, f"commission the one of /{first} first: the order is taxpayer, location, system")
    changed = replace(found, state=wanted)
    books = state.chains
    if collection == "systems":
        books = {**books, found.id: books.get(found.id, RecordChain())}
    return TrialResponse(200, render_resource(changed)), replace(
        state, resources={**state.resources, found.id: changed}, chains=books
    )


def get_resources(state: TrialState, collection: str, call: ValidatedCall) -> TrialResponse:
    """One resource, or all of a collection that the token may see."""
    if call.id:
        return TrialResponse(200, render_resource(_require_resource(state, collection, call.id, call.account.unit)))
    seen = _visible(state.resources.values(), collection, call.account.unit)
    return TrialResponse(200, {"results": [render_resource(one) for one in seen]})


def render_resource(one: TrialResource) -> dict[str, Any]:
    """A resource as answers have it. `mode` follows from `state` by itself."""
    content: dict[str, Any] = {**one.fields, "id": one.id, "state": one.state}
    if one.collection in {"taxpayers", "locations", "systems"}:
        content["mode"] = "OPERATIVE" if one.state == "COMMISSIONED" else "INACTIVE"
    if one.collection == "systems":
        content |= {"vat_rates": VAT_RATES, "vat_exemptions": VAT_EXEMPTIONS}
    return {"content": content}


def commissioned_chain(state: TrialState, id_: str, account: TrialAccount) -> RecordChain:
    """The book of a system that may take records now."""
    system = _require_resource(state, "systems", id_, account.unit)
    if system.state != "COMMISSIONED":
        raise TrialApiError(422, f"system {id_} is {system.state}: only a COMMISSIONED one takes records")
    return state.chains[id_]


def _require_resource(state: TrialState, collection: str, id_: str, unit: str) -> TrialResource:
    found: Mapping[str, TrialResource] = {one.id: one for one in _visible(state.resources.values(), collection, unit)}
    if id_ not in found:
        raise TrialApiError(404, f"there is no {id_} among the /{collection} that this token may see")
    return found[id_]


def _visible(resources: Iterable[TrialResource], collection: str, unit: str) -> Iterable[TrialResource]:
    """Those of a unit; of all units for the GROUP, whose unit is empty."""
    return (one for one in resources if one.collection == collection and (not unit or one.unit == unit))
