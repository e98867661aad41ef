"""Response bodies of the mock fiscal API's resources, records and paginated lists."""

from base64 import b64encode
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from gateway.fiscal_trial.settings import ListOrder, TimeFormat, TrialSettings
from gateway.fiscal_trial.state import TrialRecord, TrialResource
from gateway.fiscal_trial.vat import VAT_EXEMPTIONS, VAT_RATES
from gateway.fiscal_trial.wire import TrialApiError, TrialResponse, canonical_json

_CERTIFICATE_LIFETIME: Final = timedelta(days=3 * 365)
_RECORD_TYPES: Final = (
    *(f"INTENTION::{operation}" for operation in ("TRANSACTION", "EVENT", "DUPLICATE", "EXPORT")),
    *(f"TRANSACTION::{operation}" for operation in ("RECEIPT", "CORRECTION", "CANCELLATION")),
    "CLOSING::DAILY",
)


_DEFAULT_LIMIT: Final = 10
_TOKEN_PREFIX: Final = b"\xfb\xff\xbf\0"
"""Puts `+`, `/` and `=` into every token, to expose clients that do not escape it."""
_ESCAPES: Final = str.maketrans({"+": "%2B", "/": "%2F", "=": "%3D"})


def render_time(settings: TrialSettings, moment: datetime) -> str:
    utc = moment.astimezone(UTC)
    if settings.time_format is TimeFormat.SECONDS:
        return utc.isoformat(timespec="seconds")
    return f"{utc.replace(tzinfo=None).isoformat(timespec='microseconds')}000Z"


def render_resource(settings: TrialSettings, resource: TrialResource) -> dict[str, Any]:
    """Render the fields that the client sent, together with those that the server adds."""
    content: dict[str, Any] = {**resource.fields, "id": resource.id, "state": resource.state}
    if resource.mode:
        content["mode"] = resource.mode
        content["created_at"] = render_time(settings, resource.created_at)
        content["updated_at"] = render_time(settings, resource.updated_at)
    match resource.collection:
        case "taxpayers":
            content |= {"country": "France", "locations": _supported("HEAD_OFFICE", "BRANCH")}
        case "locations":
            content["systems"] = _supported("FISCAL_DEVICE")
        case "systems":
            content = {"kind": "INTERNAL", **content, **_system_fields(settings, resource)}
        case _:
            pass
    return _envelope(content, resource.metadata)


def _system_fields(settings: TrialSettings, system: TrialResource) -> dict[str, Any]:
    certificate = {
        "serial_number": system.id.replace("-", ""),
        "expires_at": render_time(settings, system.created_at + _CERTIFICATE_LIFETIME),
        "x509_pem": "",  # The mock's signatures are plain hashes, so it has no key to certify.
    }
    return {
        "journal": {"cryptography": {"certificate": certificate, "signature": {"type": "ECDSA", "hash": "SHA-384"}}},
        "compliance": {"software": {"name": "tapmesh mock fiscal API", "version": "1"}},
        "records": _supported(*_RECORD_TYPES),
        "vat_rates": VAT_RATES,
        "vat_exemptions": VAT_EXEMPTIONS,
    }


def _supported(*types: str) -> list[dict[str, str]]:
    return [{"type": type_, "description": f"{type_} is supported"} for type_ in types]


def render_record(settings: TrialSettings, record: TrialRecord, *, with_operation: bool = False) -> dict[str, Any]:
    """Render a record. Its operation is included only on request, and then as JSON text."""
    journal: dict[str, Any] = {"signature": record.signature, "signed_at": render_time(settings, record.signed_at)}
    if record.previous_id:
        journal["record"] = {"id": record.previous_id}
    content: dict[str, Any] = {
        "id": record.id,
        "type": record.type,
        "state": record.state,
        "mode": "PROCESSING" if record.state == "ACCEPTED" else "FINISHED",
        "system": {"id": record.system},
        "journal": journal,
        "file": {"location": "SERVICE"},
    }
    if with_operation:
        content["operation"] = canonical_json(_with_defaults(record.content["operation"])).decode("utf-8")
    if record.rejection:
        content["logs"] = [{"severity": "ERROR", "message": record.rejection}]
    if record.closes:
        sequence = {"number": str(record.number), "signature": record.signature, "type": "RECEIPT"}
        content["compliance"] = {"data": record.signature, "sequence": sequence}
    for name, id_ in (("record", record.closes), ("used_in", record.used_in), ("replayed_by", record.replay)):
        if id_:
            content[name] = {"id": id_}
    return _envelope(content, record.metadata)


def _with_defaults(operation: Mapping[str, Any]) -> Mapping[str, Any]:
    """Default each line's `purpose` to STANDARD."""
    if "entries" not in operation:
        return operation
    entries = [{**entry, "details": {"purpose": "STANDARD", **entry["details"]}} for entry in operation["entries"]]
    return {**operation, "entries": entries}


def _envelope(content: dict[str, Any], metadata: Mapping[str, str]) -> dict[str, Any]:
    return {"content": content, "metadata": metadata} if metadata else {"content": content}


def list_page[Listed: (TrialRecord, TrialResource)](
    path: str,
    query: Mapping[str, str],
    oldest_first: Sequence[Listed],
    order: ListOrder,
    render: Callable[[Listed], Mapping[str, Any]],
) -> TrialResponse:
    """Return the page that `query` selects. A token names an item, so insertions do not shift later pages."""
    items = oldest_first if order is ListOrder.OLDEST_FIRST else oldest_first[::-1]
    start: int | None = 0
    if "token" in query:
        start = next((index for index, item in enumerate(items) if _token(item.id) == query["token"]), None)
    if start is None:
        raise TrialApiError(400, "query.token must come from the previous page of this list")
    limit = int(query.get("limit", _DEFAULT_LIMIT))
    body: dict[str, Any] = {"results": [render(item) for item in items[start : start + limit]]}
    if start + limit < len(items):
        token = _token(items[start + limit].id)
        next_query = {**query, "limit": str(limit), "token": token.translate(_ESCAPES)}
        next_uri = f"{path}?{'&'.join(map('='.join, next_query.items()))}"
        body["pagination"] = {"next": next_uri, "token": token, "limit": limit}
    return TrialResponse(200, body)


def _token(id_: str) -> str:
    return b64encode(_TOKEN_PREFIX + id_.encode()).decode("ascii")
