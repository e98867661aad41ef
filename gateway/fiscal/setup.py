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
from gateway.fiscal.client import Answer, ApiKey, Client, Lost
from gateway.fiscal.company import Company
from gateway.fiscal.lookup import listed
from gateway.fiscal.outbox import DIRECTORY, Outbox, System
from gateway.fiscal.state import Chain
from mesh.errors import LocalError, PeerError
from mesh.shell.system.files import read_private_file, write_new_file

KEY_FILE: Final = "api-key"
_KEY_BYTES_MAX: Final = 4096
_TRIES_MAX: Final = 5
_OVER: Final = "DECOMMISSIONED"
_SOFTWARE: Final = {"name": "tapmesh", "version": "1"}


class SetupFailed(PeerError):
    """The API did not do a step. What was done before stays, and is found again."""


@dataclass(frozen=True, slots=True)
class Resource:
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

    async def unit_key(self, client: Client, directory: Path) -> None:
        """With the GROUP's token: the organisation that sells, and a key for it."""
        name = self._company.trade_name
        unit_is: JsonObject = {"type": "UNIT", "name": name}
        unit = await self._found_or_made(client, "organizations", f"organisation {name}", unit_is, unit_is)
        content = {"type": "API_KEY", "name": f"tapmesh-{self._venue}"}
        made = await self._ask(client, "POST", "/subjects", content, X_Scope_Identifier=unit.id)
        match made.content.get("credentials"):
            case {"key": str(key), "secret": str(secret)}:
                write_new_file(key_path(directory), f"{key}\n{secret}\n".encode(), private=True)
            case _:
                raise SetupFailed(f"the API gave no secret for the new key (trace {made.trace}): run this again")
        self._tell(f"a key for {name}, in {key_path(directory)}")

    async def systems(self, client: Client, outbox: Outbox) -> list[str]:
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
        taxpayer = await self._found_or_made(
            client, "taxpayers", f"taxpayer {company.siren}", {"fiscalization": siren}, content
        )
        await self._commission(client, "taxpayers", taxpayer)
        known = {one.register: one for one in outbox.systems() if not one.is_over}
        found = list[str]()
        for place in company.locations:
            content = {"type": "BRANCH", "name": place.name, "label": place.siret}
            location = await self._found_or_made(client, "locations", f"location {place.name}", content, content)
            await self._commission(client, "locations", location)
            for register in place.registers:
                if register not in known:
                    system, is_new = await self.system(client, register, location.id, 0)
                    outbox.keep_system(system)
                    found += [] if is_new else [system.id]
                outbox.keep_fact(f"location of {register}", location.id)
        return found

    async def system(self, client: Client, register: str, location: str, turn: int) -> tuple[System, bool]:
        """The system that stands for a register now, and whether it was made just now; the first has turn 0."""
        number = f"{self._venue}-{sha256(register.encode()).hexdigest()[:12]}"
        theirs = [one for one in await self._all(client, "systems") if _number(one).startswith(f"{number}-")]
        turns = {int(_number(one).rpartition("-")[2]): one for one in theirs}
        turn = max(turn, *turns, 0) if turns else turn
        resource = turns.get(turn)
        if resource is not None and resource.state == _OVER:
            turn, resource = turn + 1, None
        is_new = resource is None
        if resource is None:
            content: JsonObject = {
                "type": "FISCAL_DEVICE",
                "location": {"id": location},
                "producer": {"type": "MPN", "number": f"{number}-{turn}", "details": {"name": "tapmesh"}},
                "software": _SOFTWARE,
            }
            resource = _resource(await self._ask(client, "POST", "/systems", content))
        await self._commission(client, "systems", resource)
        self._tell(f"{'new' if is_new else 'found'}: system {resource.id} for {register}")
        answer = await self._ask(client, "GET", f"/systems/{resource.id}", None)
        rates = {name: answer.content.get(name, []) for name in ("vat_rates", "vat_exemptions")}
        return System(resource.id, register, turn, json.dumps(rates), Chain(resource.id)), is_new

    async def decommission(self, client: Client, system: str) -> None:
        """Nothing more is taken by it."""
        answer = await self._ask(client, "GET", f"/systems/{system}", None)
        if answer.content.get("state") != _OVER:
            await self._ask(client, "PATCH", f"/systems/{system}", {"state": _OVER})

    # -- Below -----------------------------------------------------------------------------------------------------

    async def _found_or_made(
        self, client: Client, collection: str, what: str, same: JsonObject, content: JsonObject
    ) -> Resource:
        """The one that has `same`, or a new one."""
        for one in await self._all(client, collection):
            if one.state != _OVER and _has(one.fields, same):
                self._tell(f"found: {what}")
                return one
        made = _resource(await self._ask(client, "POST", f"/{collection}", content))
        self._tell(f"new: {what}")
        return made

    async def _commission(self, client: Client, collection: str, one: Resource) -> None:
        if one.state != "COMMISSIONED":
            await self._ask(client, "PATCH", f"/{collection}/{one.id}", {"state": "COMMISSIONED"})

    async def _all(self, client: Client, collection: str) -> list[Resource]:
        words = ""
        for tried in range(_TRIES_MAX):
            found = await listed(client, f"/{collection}")
            if not isinstance(found, Lost):
                return [_resource(Answer(200, one)) for one in found]
            words = found.words
            await trio.sleep(tried)
        raise SetupFailed(f"{words}. What was done before is found again: run this again")

    async def _ask(self, client: Client, method: str, path: str, content: JsonObject | None, **headers: str) -> Answer:
        """One call, repeated with the same key while its outcome is not known."""
        key, words = str(uuid4()), ""
        for tried in range(_TRIES_MAX):
            if content is None:
                answer = await client.get(path)
            else:
                answer = await client.post(path, content, key, method=method, **headers)
            words = answer.words
            if isinstance(answer, Answer):
                if answer.is_good:
                    return answer
                if 400 <= answer.status < 500 and answer.status not in {409, 429}:
                    break
            await trio.sleep(tried)
        raise SetupFailed(f"{method} {path}: {words}. What was done before stays, and is found when you run this again")


def _resource(answer: Answer) -> Resource:
    content = answer.content
    return Resource(str(content.get("id", "")), str(content.get("state", "")), content)


def _number(one: Resource) -> str:
    producer = one.fields.get("producer")
    return str(producer.get("number", "")) if isinstance(producer, Mapping) else ""


def _has(found: object, wanted: object) -> bool:
    """Whether it says all of this, and perhaps more."""
    if isinstance(wanted, Mapping):
        return isinstance(found, Mapping) and all(_has(found.get(name), one) for name, one in wanted.items())
    return found == wanted
