"""Response bodies of the mock fiscal API's resources and records."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any, Final

from gateway.fiscal_trial.settings import TimeFormat, TrialSettings
from gateway.fiscal_trial.state import TrialRecord, TrialResource
from gateway.fiscal_trial.vat import VAT_EXEMPTIONS, VAT_RATES
from gateway.fiscal_trial.wire import canonical_json

_CERTIFICATE_LIFETIME: Final = timedelta(days=3 * 365)
_RECORD_TYPES: Final = (
    *(f"INTENTION::{operation}" for operation in ("TRANSACTION", "EVENT", "DUPLICATE", "EXPORT")),
    *(f"TRANSACTION::{operation}" for operation in ("RECEIPT", "CORRECTION", "CANCELLATION")),
    "CLOSING::DAILY",
)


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
