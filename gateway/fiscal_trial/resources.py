"""The mock's provisioning endpoints: organizations, subjects, taxpayers, locations and systems, in that order."""

from collections.abc import Mapping
from functools import partial
from typing import Any, Final

from gateway.fiscal_schema import first_violation
from gateway.fiscal_trial.rendering import list_page, render_resource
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
from mesh.values import replace

ACCOUNT_COLLECTIONS: Final = ("organizations", "subjects")
"""The collections that the GROUP manages. Their resources have version 4 ids and no mode."""
_PARENT_FIELDS: Final = {"locations": "taxpayer", "systems": "location"}
"""The field that links to the resource which must be created, and commissioned, first."""


def create(state: TrialState, collection: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Create a resource. Units and subjects need the GROUP's token; everything else needs a unit's."""
    is_group = not call.account.unit
    if is_group != (collection in ACCOUNT_COLLECTIONS):
        required_token = "a unit's token, not the GROUP's" if is_group else "the GROUP's token, not a unit's"
        raise TrialApiError(405, f"POST /{collection} needs {required_token}")
    id_ = new_id(state, call, collection, version=4 if is_group else 7)
    lifecycle = ("ENABLED", "") if is_group else ("ACQUIRED", "INACTIVE")
    created = TrialResource(
        id_, collection, call.account.unit, *lifecycle, call.content, call.metadata, call.now, call.now
    )
    match collection:
        case "subjects":
            return _create_subject(state, replace(created, unit=_scope(state, call)), call)
        case "organizations":
            if call.content["type"] != "UNIT" or _scope(state, call):
                raise TrialApiError(405, "only a UNIT can be created, and only in the GROUP")
            fields = {**call.content, "organization": {"id": call.account.organization}}
            created = replace(created, unit=id_, fields=fields)
        case "taxpayers":
            state = _store(state, _head_office(created, new_id(state, call, "head office")))
        case _:
            _require_parent(state, created)
    return _respond(state, created, call), _store(state, created)


def _create_subject(state: TrialState, subject: TrialResource, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Create an API key. Only this response contains its secret."""
    key, secret = secret_bytes(state, call, "key", 16).hex(), secret_bytes(state, call, "secret").hex()
    account = TrialAccount(subject.id, call.account.organization, secret, subject.unit)
    stored = replace(subject, fields={**subject.fields, "credentials": {"key": key}})
    shown = replace(subject, fields={**subject.fields, "credentials": {"key": key, "secret": secret}})
    return _respond(state, shown, call), replace(_store(state, stored), accounts={**state.accounts, key: account})


def _head_office(taxpayer: TrialResource, id_: str) -> TrialResource:
    """Return the location that accompanies every taxpayer. Unlike a branch's, its `name` is an object."""
    inherited = {name: taxpayer.fields[name] for name in ("name", "address")}
    fields = {"type": "HEAD_OFFICE", "taxpayer": {"id": taxpayer.id}, **inherited}
    return replace(taxpayer, id=id_, collection="locations", fields=fields, metadata={})


def update(state: TrialState, collection: str, call: ValidatedCall) -> tuple[TrialResponse, TrialState]:
    """Change a resource's fields, metadata, state or mode."""
    resource = _require_resource(state, collection, call.id, call.account.unit)
    if resource.mode and not call.account.unit:
        raise TrialApiError(404, f"PATCH /{collection} needs a unit's token, not the GROUP's")
    fields = {name: value for name, value in call.content.items() if name not in {"state", "mode"}}
    metadata = merge_metadata(resource.metadata, call.metadata)
    resource = replace(resource, fields={**resource.fields, **fields}, metadata=metadata, updated_at=call.now)
    if _PARENT_FIELDS.get(collection) in fields:
        _require_parent(state, resource)
    if call.content.get("state", resource.state) != resource.state:
        resource = _change_state(state, resource, call.content["state"])
    if call.content.get("mode", resource.mode) != resource.mode:
        resource = _change_mode(resource, call.content["mode"])
    if collection == "systems" and resource.state == "COMMISSIONED" and resource.id not in state.chains:
        state = replace(state, chains={**state.chains, resource.id: RecordChain()})
    return _respond(state, resource, call), _store(state, resource)


def merge_metadata(stored: Mapping[str, str], changes: Mapping[str, str]) -> dict[str, str]:
    """Apply a PATCH to metadata. An empty value deletes its key."""
    merged = {key: value for key, value in {**stored, **changes}.items() if changes.get(key) != ""}
    if violation := first_violation("metadata", merged, "the merged metadata"):
        raise TrialApiError(422, violation)
    return merged


def _change_state(state: TrialState, resource: TrialResource, new_state: str) -> TrialResource:
    if resource.state == "DECOMMISSIONED":
        raise TrialApiError(422, "decommissioning is permanent: create a new resource")
    if new_state == "ACQUIRED":
        raise TrialApiError(422, "a commissioned resource cannot return to ACQUIRED")
    if new_state == "DECOMMISSIONED":
        return replace(resource, state=new_state, mode="INACTIVE")
    if resource.collection in _PARENT_FIELDS and (parent := _require_parent(state, resource)).state != "COMMISSIONED":
        raise TrialApiError(
            422, f"commission the resource in /{parent.collection} first: the order is taxpayer, location, system"
        )
    return replace(resource, state=new_state, mode="OPERATIVE")


def _change_mode(resource: TrialResource, mode: str) -> TrialResource:
    if resource.state != "COMMISSIONED" or mode == "INACTIVE":
        raise TrialApiError(422, f"a resource that is {resource.state} cannot be {mode}")
    return replace(resource, mode=mode)


def set_system_mode(state: TrialState, mode: str, system: str = "") -> TrialState:
    """Set the mode of one commissioned system, or of all. Raise `ValueError` for an invalid mode or system."""
    if violation := first_violation("system_mode", mode, "the mode"):
        raise ValueError(violation)
    selected = [id_ for id_ in state.chains if state.resources[id_].state == "COMMISSIONED" and system in {"", id_}]
    if not selected:
        raise ValueError(f"system {system} is not commissioned" if system else "no system is commissioned")
    try:
        changed = {id_: _change_mode(state.resources[id_], mode) for id_ in selected}
    except TrialApiError as error:
        raise ValueError(error.message) from error
    return replace(state, resources={**state.resources, **changed})


def get(state: TrialState, collection: str, call: ValidatedCall) -> TrialResponse:
    """Return one resource, or a page of those that the token may see and the query selects."""
    if call.id:
        return _respond(state, _require_resource(state, collection, call.id, call.account.unit), call)
    listed = select(state, collection, call)
    if collection == "subjects":
        scope = _scope(state, call)
        listed = [subject for subject in listed if subject.unit == scope]
    render = partial(render_resource, state.settings)
    return list_page(f"/{collection}", call.content, listed, state.settings.list_order, render)


def select(state: TrialState, collection: str, call: ValidatedCall) -> list[TrialResource]:
    """Return the visible resources that match the query's `taxpayer_id`, `location_id` and `system_id`."""
    filters = {name: id_ for name, id_ in call.content.items() if name.endswith("_id")}
    return [
        resource
        for resource in state.resources.values()
        if _is_visible(resource, collection, call.account.unit) and filters.items() <= _lineage(state, resource).items()
    ]


def _lineage(state: TrialState, resource: TrialResource) -> dict[str, Any]:
    """Return the ids of a resource and its ancestors, under the names of their query parameters."""
    field = _PARENT_FIELDS.get(resource.collection)
    ancestors = _lineage(state, state.resources[resource.fields[field]["id"]]) if field else {}
    return {**ancestors, f"{resource.collection.removesuffix('s')}_id": resource.id}


def operative_chain(state: TrialState, id_: str, account: TrialAccount) -> RecordChain:
    """Return a system's record chain. Raise 405 unless the system exists and is OPERATIVE."""
    system = _require_resource(state, "systems", id_, account.unit, status=405)
    if system.mode != "OPERATIVE":
        raise TrialApiError(
            405, f"system {id_} is {system.state} and {system.mode}: it must be OPERATIVE to accept records"
        )
    return state.chains[id_]


def _require_parent(state: TrialState, resource: TrialResource) -> TrialResource:
    field = _PARENT_FIELDS[resource.collection]
    parent = _require_resource(state, f"{field}s", resource.fields[field]["id"], resource.unit, status=422)
    if parent.state == "DECOMMISSIONED":
        raise TrialApiError(422, f"this {field} was decommissioned")
    return parent


def _scope(state: TrialState, call: ValidatedCall) -> str:
    """Return the unit that `X-Scope-Identifier` selects, or else the token's own. The GROUP is the empty string."""
    scope = call.headers.get("x-scope-identifier", call.account.organization)
    if scope == call.account.organization:
        return call.account.unit
    return _require_resource(state, "organizations", scope, call.account.unit, status=400).id


def _require_resource(state: TrialState, collection: str, id_: str, unit: str, status: int = 404) -> TrialResource:
    """Look up a resource. Only an id in the path yields 404, so callers choose the status for other references."""
    resource = state.resources.get(id_)
    if resource is None or not _is_visible(resource, collection, unit):
        raise TrialApiError(status, f"no resource {id_} in /{collection} is visible to this token")
    return resource


def _is_visible(resource: TrialResource, collection: str, unit: str) -> bool:
    """An empty `unit` denotes the GROUP, which sees all units."""
    return resource.collection == collection and unit in {"", resource.unit}


def _store(state: TrialState, resource: TrialResource) -> TrialState:
    return replace(state, resources={**state.resources, resource.id: resource})


def _respond(state: TrialState, resource: TrialResource, call: ValidatedCall) -> TrialResponse:
    scope = (resource.collection == "subjects" and resource.unit) or call.account.unit or call.account.organization
    headers = {"x-scope-identifier": scope} if resource.collection in ACCOUNT_COLLECTIONS else {}
    return TrialResponse(200, render_resource(state.settings, resource), headers)
