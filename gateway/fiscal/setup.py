"""Everything that the API must know before the first sale: organisation, key, taxpayer, locations, systems.

Each step first looks whether it was done, so the command can be run again after any failure, and on another machine.
Nothing is made twice, because a live system costs money.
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

from gateway.fiscal.canonical import JsonObject
from gateway.fiscal.client import Answer, ApiKey, FiscalClient, RequestFailure
from gateway.fiscal.company import Company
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
    """The API did not do a step. What was done before stays, and is found again."""


@dataclass(frozen=True, slots=True)
class ApiResource:
    """Something that the API has."""

    id: str
    state: str
    fields: Mapping[str, object]


def read_key(path: Path) -> ApiKey:
    """A private file of two lines: the key, and its secret."""
    text = read_private_file(path, bytes_max=_KEY_BYTES_MAX, meaning="the key of the fiscal API")
    match text.decode("utf-8", "replace").split():
        case [key, secret]:
            return ApiKey(key, secret)
        case _:
            raise LocalError(f"{path} must have two lines: the API key, and its secret")


def key_path(directory: Path) -> Path:
    """Where the unit's key is."""
    return directory / DIRECTORY / KEY_FILE


class Setup:
    """The steps. `tell` hears what was made and what was found."""

    def __init__(self, company: Company, venue_id: bytes, tell: Callable[[str], None]) -> None:
        self._company, self._venue, self._tell = company, venue_id.hex()[:8], tell

    async def create_unit_key(self, client: FiscalClient, directory: Path) -> None:
        """With the GROUP's token: the organisation that sells, and a key for it."""
        name = self._company.trade_name
        unit_is: JsonObject = {"type": "UNIT", "name": name}
        unit = await self._find_or_create(client, "organizations", f"organisation {name}", unit_is, unit_is)
        content = {"type": "API_KEY", "name": f"tapmesh-{self._venue}"}
        made = await self._request(client, "POST", "/subjects", content, X_Scope_Identifier=unit.id)
        match made.content.get("credentials"):
            case {"key": str(key), "secret": str(secret)}:
                write_new_file(key_path(directory), f"{key}\n{secret}\n".encode(), private=True)
            case _:
                raise SetupFailed(f"the API gave no secret for the new key (trace {made.trace}): run this again")
        self._tell(f"a key for {name}, in {key_path(directory)}")

    async def systems(self, client: FiscalClient, outbox: FiscalOutbox) -> list[str]:
        """With the unit's token: all the rest. Returns the ids of systems that somebody else may have used."""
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
        known = {one.register: one for one in outbox.systems() if not one.is_decommissioned}
        found = list[str]()
        for place in company.locations:
            content = {"type": "BRANCH", "name": place.name, "label": place.siret}
            location = await self._find_or_create(client, "locations", f"location {place.name}", content, content)
            await self._commission(client, "locations", location)
            for register in place.registers:
                if register not in known:
                    system, is_new = await self.ensure_system(client, register, location.id, 0)
                    outbox.keep_system(system)
                    found += [] if is_new else [system.id]
                outbox.keep_fact(f"location of {register}", location.id)
        return found

    async def ensure_system(
        self, client: FiscalClient, register: str, location: str, turn: int
    ) -> tuple[FiscalSystem, bool]:
        """The system that stands for a register now, and whether it was made just now; the first has turn 0."""
        number = f"{self._venue}-{sha256(register.encode()).hexdigest()[:12]}"
        theirs = [one for one in await self._list(client, "systems") if _producer_number(one).startswith(f"{number}-")]
        turns = {int(_producer_number(one).rpartition("-")[2]): one for one in theirs}
        turn = max(turn, *turns, 0) if turns else turn
        resource = turns.get(turn)
        if resource is not None and resource.state == _DECOMMISSIONED:
            turn, resource = turn + 1, None
        is_new = resource is None
        if resource is None:
            content: JsonObject = {
                "type": "FISCAL_DEVICE",
                "location": {"id": location},
                "producer": {"type": "MPN", "number": f"{number}-{turn}", "details": {"name": "tapmesh"}},
                "software": _SOFTWARE,
            }
            resource = _parse_resource(await self._request(client, "POST", "/systems", content))
        await self._commission(client, "systems", resource)
        self._tell(f"{'new' if is_new else 'found'}: system {resource.id} for {register}")
        answer = await self._request(client, "GET", f"/systems/{resource.id}", None)
        rates = {name: answer.content.get(name, []) for name in ("vat_rates", "vat_exemptions")}
        return FiscalSystem(resource.id, register, turn, json.dumps(rates), Chain(resource.id)), is_new

    async def decommission(self, client: FiscalClient, system: str) -> None:
        """Nothing more is taken by it."""
        answer = await self._request(client, "GET", f"/systems/{system}", None)
        if answer.content.get("state") != _DECOMMISSIONED:
            await self._request(client, "PATCH", f"/systems/{system}", {"state": _DECOMMISSIONED})

    # -- Below -----------------------------------------------------------------------------------------------------

    async def _find_or_create(
        self, client: FiscalClient, collection: str, what: str, same: JsonObject, content: JsonObject
    ) -> ApiResource:
        """The one that has `same`, or a new one."""
        for one in await self._list(client, collection):
            if one.state != _DECOMMISSIONED and _contains(one.fields, same):
                self._tell(f"found: {what}")
                return one
        made = _parse_resource(await self._request(client, "POST", f"/{collection}", content))
        self._tell(f"new: {what}")
        return made

    async def _commission(self, client: FiscalClient, collection: str, one: ApiResource) -> None:
        if one.state != "COMMISSIONED":
            await self._request(client, "PATCH", f"/{collection}/{one.id}", {"state": "COMMISSIONED"})

    async def _list(self, client: FiscalClient, collection: str) -> list[ApiResource]:
        words = ""
        for tried in range(_TRIES_MAX):
            found = await list_collection(client, f"/{collection}")
            if not isinstance(found, RequestFailure):
                return [_parse_resource(Answer(200, one)) for one in found]
            words = found.message
            await trio.sleep(tried)
        raise SetupFailed(f"{words}. What was done before is found again: run this again")

    async def _request(
        self, client: FiscalClient, method: str, path: str, content: JsonObject | None, **headers: str
    ) -> Answer:
        """One call, repeated with the same key while its outcome is not known."""
        key, words = str(uuid4()), ""
        for tried in range(_TRIES_MAX):
            if content is None:
                answer = await client.get(path)
            else:
                answer = await client.post(path, content, key, method=method, **headers)
            words = answer.message
            if isinstance(answer, Answer):
                if answer.is_success:
                    return answer
                if 400 <= answer.status < 500 and answer.status not in {409, 429}:
                    break
            await trio.sleep(tried)
        raise SetupFailed(f"{method} {path}: {words}. What was done before stays, and is found when you run this again")


def _parse_resource(answer: Answer) -> ApiResource:
    content = answer.content
    return ApiResource(str(content.get("id", "")), str(content.get("state", "")), content)


def _producer_number(one: ApiResource) -> str:
    producer = one.fields.get("producer")
    return str(producer.get("number", "")) if isinstance(producer, Mapping) else ""


def _contains(found: object, wanted: object) -> bool:
    """Whether it says all of this, and perhaps more."""
    if isinstance(wanted, Mapping):
        return isinstance(found, Mapping) and all(_contains(found.get(name), one) for name, one in wanted.items())
    return found == wanted
