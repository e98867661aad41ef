"""Provisioning at the fiscal API: organisation, API key, taxpayer, locations and one system per register.

Each step looks for an existing resource first, so setup can be repeated after a failure or on another machine.
Duplicates matter because each live system is billed.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path
from typing import Final
from uuid import uuid4

import trio

from gateway.fiscal.client import Answer, ApiKey, FiscalClient, RequestFailure
from gateway.fiscal.company import Company
from gateway.fiscal.formats import JsonObject
from gateway.fiscal.lookup import list_collection
from gateway.fiscal.outbox import DIRECTORY, FiscalOutbox, FiscalSystem
from gateway.fiscal.state import Chain
from mesh.errors import LocalError, PeerError
from mesh.shell.system.files import read_private_file, write_new_file

KEY_FILE: Final = "api-key"
_KEY_BYTES_MAX: Final = 4096
_TRIES_MAX: Final = 5
_DECOMMISSIONED: Final = "DECOMMISSIONED"
_SOFTWARE: Final = {"name": "tapmesh", "version": "1"}


class SetupFailed(PeerError):
    """A provisioning request failed. Completed steps are reused by the next run."""


@dataclass(frozen=True, slots=True)
class ApiResource:
    """An organisation, taxpayer, location or system as returned by the API."""

    id: str
    state: str
    fields: Mapping[str, object]


def read_key(path: Path) -> ApiKey:
    """Read an API key and its secret from a private two-line file."""
    text = read_private_file(path, bytes_max=_KEY_BYTES_MAX, meaning="the fiscal API key")
    match text.decode("utf-8", "replace").split():
        case [key, secret]:
            return ApiKey(key, secret)
        case _:
            raise LocalError(f"{path} must have two lines: the API key, and its secret")


def key_path(directory: Path) -> Path:
    """Return the path of the selling organisation's (UNIT's) API key."""
    return directory / DIRECTORY / KEY_FILE


class Setup:
    """Idempotent provisioning steps. `report` receives a message for each resource found or created."""

    def __init__(self, company: Company, venue_id: bytes, report: Callable[[str], None]) -> None:
        self._company, self._venue, self._report = company, venue_id.hex()[:8], report

    async def create_unit_key(self, client: FiscalClient, directory: Path) -> None:
        """Ensure that the selling organisation (UNIT) exists and store a new key for it. Needs the GROUP's token."""
        name = self._company.trade_name
        unit_fields: JsonObject = {"type": "UNIT", "name": name}
        unit = await self._find_or_create(client, "organizations", f"organisation {name}", unit_fields, unit_fields)
        content = {"type": "API_KEY", "name": f"tapmesh-{self._venue}"}
        created = await self._request(client, "POST", "/subjects", content, X_Scope_Identifier=unit.id)
        match created.content.get("credentials"):
            case {"key": str(key), "secret": str(secret)}:
                write_new_file(key_path(directory), f"{key}\n{secret}\n".encode(), private=True)
            case _:
                raise SetupFailed(
                    f"the API returned no secret for the new key (trace {created.trace}): run this command again"
                )
        self._report(f"a key for {name}, in {key_path(directory)}")

    async def systems(self, client: FiscalClient, outbox: FiscalOutbox) -> list[str]:
        """Provision the taxpayer, locations and systems. Needs the UNIT's token.

        Returns the ids of systems that existed at the API but not in `outbox`, which another agent may have used.
        """
        company = self._company
        siren = {"tax_id_number": company.siren}
        french: JsonObject = {
            "type": "FR",
            **siren,
            "fiscal_year_date": company.fiscal_year_ends,
            "credentials": {"type": company.proof},
        }
        names: JsonObject = {"legal": company.legal_name, "trade": company.trade_name}
        content: JsonObject = {"type": "COMPANY", "name": names, "fiscalization": french}
        taxpayer = await self._find_or_create(
            client, "taxpayers", f"taxpayer {company.siren}", {"fiscalization": siren}, content
        )
        await self._commission(client, "taxpayers", taxpayer)
        known = {system.register: system for system in outbox.systems() if not system.is_decommissioned}
        preexisting = list[str]()
        for site in company.locations:
            content = {"type": "BRANCH", "name": site.name, "label": site.siret}
            location = await self._find_or_create(client, "locations", f"location {site.name}", content, content)
            await self._commission(client, "locations", location)
            for register in site.registers:
                if register not in known:
                    system, is_new = await self.ensure_system(client, register, location.id, 0)
                    outbox.keep_system(system)
                    preexisting += [] if is_new else [system.id]
                outbox.keep_fact(f"location of {register}", location.id)
        return preexisting

    async def ensure_system(
        self, client: FiscalClient, register: str, location: str, generation: int
    ) -> tuple[FiscalSystem, bool]:
        """Return the register's active system of at least `generation`, and True if it was just created."""
        number = f"{self._venue}-{sha256(register.encode()).hexdigest()[:12]}"
        candidates = [
            existing
            for existing in await self._list(client, "systems")
            if _producer_number(existing).startswith(f"{number}-")
        ]
        generations = {int(_producer_number(existing).rpartition("-")[2]): existing for existing in candidates}
        generation = max(generation, *generations, 0) if generations else generation
        resource = generations.get(generation)
        if resource is not None and resource.state == _DECOMMISSIONED:
            generation, resource = generation + 1, None
        is_new = resource is None
        if resource is None:
            content: JsonObject = {
                "type": "FISCAL_DEVICE",
                "location": {"id": location},
                "producer": {"type": "MPN", "number": f"{number}-{generation}", "details": {"name": "tapmesh"}},
                "software": _SOFTWARE,
            }
            resource = _parse_resource(await self._request(client, "POST", "/systems", content))
        await self._commission(client, "systems", resource)
        self._report(f"{'new' if is_new else 'found'}: system {resource.id} for {register}")
        response = await self._request(client, "GET", f"/systems/{resource.id}", None)
        rates = {name: response.content.get(name, []) for name in ("vat_rates", "vat_exemptions")}
        return FiscalSystem(resource.id, register, generation, json.dumps(rates), Chain(resource.id)), is_new

    async def decommission(self, client: FiscalClient, system: str) -> None:
        """Permanently close a system to new records."""
        response = await self._request(client, "GET", f"/systems/{system}", None)
        if response.content.get("state") != _DECOMMISSIONED:
            await self._request(client, "PATCH", f"/systems/{system}", {"state": _DECOMMISSIONED})

    async def _find_or_create(
        self, client: FiscalClient, collection: str, label: str, identity: JsonObject, content: JsonObject
    ) -> ApiResource:
        """Return the active resource that matches `identity`, or create one from `content`."""
        for resource in await self._list(client, collection):
            if resource.state != _DECOMMISSIONED and _contains(resource.fields, identity):
                self._report(f"found: {label}")
                return resource
        created = _parse_resource(await self._request(client, "POST", f"/{collection}", content))
        self._report(f"new: {label}")
        return created

    async def _commission(self, client: FiscalClient, collection: str, resource: ApiResource) -> None:
        if resource.state != "COMMISSIONED":
            await self._request(client, "PATCH", f"/{collection}/{resource.id}", {"state": "COMMISSIONED"})

    async def _list(self, client: FiscalClient, collection: str) -> list[ApiResource]:
        message = ""
        for attempt in range(_TRIES_MAX):
            items = await list_collection(client, f"/{collection}")
            if not isinstance(items, RequestFailure):
                return [_parse_resource(Answer(200, item)) for item in items]
            message = items.message
            await trio.sleep(attempt)
        raise SetupFailed(f"{message}. Completed steps are kept: run this again")

    async def _request(
        self, client: FiscalClient, method: str, path: str, content: JsonObject | None, **headers: str
    ) -> Answer:
        """Send a request, retrying transient failures under the same idempotency key."""
        key, message = str(uuid4()), ""
        for attempt in range(_TRIES_MAX):
            if content is None:
                response = await client.get(path)
            else:
                response = await client.post(path, content, key, method=method, **headers)
            message = response.message
            if isinstance(response, Answer):
                if response.is_success:
                    return response
                if 400 <= response.status < 500 and response.status not in {409, 429}:
                    break
            await trio.sleep(attempt)
        raise SetupFailed(f"{method} {path}: {message}. Completed steps are kept: run this again")


def _parse_resource(response: Answer) -> ApiResource:
    content = response.content
    return ApiResource(str(content.get("id", "")), str(content.get("state", "")), content)


def _producer_number(resource: ApiResource) -> str:
    producer = resource.fields.get("producer")
    return str(producer.get("number", "")) if isinstance(producer, Mapping) else ""


def _contains(actual: object, expected: object) -> bool:
    """True if `actual` has every field of `expected`, recursively."""
    if isinstance(expected, Mapping):
        return isinstance(actual, Mapping) and all(
            _contains(actual.get(name), value) for name, value in expected.items()
        )
    return actual == expected
