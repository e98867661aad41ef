"""Provisioning at the fiscal API: organisation, API key, taxpayer, locations and one system per register.

Each step looks for an existing resource first, so setup can be repeated after a failure, with a changed company file
or on another machine. A duplicate system would be billed, and would receive the register's sales a second time.
"""

import json
from collections.abc import Callable, Sequence
from hashlib import sha256
from pathlib import Path
from secrets import token_hex
from typing import Final

from gateway.fiscal.client import ApiKey, FiscalClient
from gateway.fiscal.company import Company, Location
from gateway.fiscal.formats import JsonObject
from gateway.fiscal.outbox import DIRECTORY, FiscalOutbox, FiscalSystem
from gateway.fiscal.resources import DECOMMISSIONED, ApiError, ApiResource, list_resources, reconcile, send
from gateway.fiscal.state import Chain
from mesh.errors import LocalError
from mesh.shell.system.files import read_secret_lines, write_new_file
from mesh.values import replace
from mesh.version import VERSION

KEY_FILE: Final = "api-key"

# Keys of the outbox's configuration table.
PREEXISTING_SYSTEMS: Final = "used by another agent"
SIREN: Final = "siren"
_UNIT: Final = "organisation"
_DECLARED_VERSION: Final = "software version"


def read_key(path: Path) -> ApiKey:
    """Read an API key and its secret from a private two-line file."""
    match " ".join(read_secret_lines(path, meaning="the fiscal API key")).split():
        case [key, secret] if (key + secret).isascii() and (key + secret).isprintable():
            return ApiKey(key, secret)
        case _:
            raise LocalError(f"{path} must have two lines of plain text: the API key, and its secret")


def key_path(directory: Path) -> Path:
    """Return the path of the selling organisation's (UNIT's) API key."""
    return directory / DIRECTORY / KEY_FILE


async def declare_version(client: FiscalClient, outbox: FiscalOutbox) -> None:
    """Tell the active systems the software version, once after each upgrade."""
    if outbox.fact(_DECLARED_VERSION) != VERSION:
        ours = {system.id for system in outbox.systems()}
        for system in await list_resources(client, "systems"):
            if system.id in ours and not system.is_retired:
                await reconcile(client, "systems", system, {}, _software())
        outbox.keep_fact(_DECLARED_VERSION, VERSION)


class Setup:
    """Idempotent provisioning steps. `report` receives a message for each resource found, created or updated."""

    def __init__(self, venue_id: bytes, report: Callable[[str], None]) -> None:
        self._venue, self._report = venue_id.hex()[:8], report

    async def ensure_unit(self, client: FiscalClient, company: Company, outbox: FiscalOutbox, directory: Path) -> None:
        """Provision the selling organisation (UNIT), and its API key unless `directory` has one.

        Needs the GROUP's token. The SIREN in the organisation's metadata identifies it even after a change of name.
        """
        name, stored = company.trade_name, outbox.fact(_UNIT)
        units = [
            unit
            for unit in await list_resources(client, "organizations")
            if unit.text("type") == "UNIT" and not unit.is_retired
        ]
        by_siren = [unit for unit in units if unit.get("metadata", SIREN) == company.siren]
        unlabelled = [unit for unit in units if unit.get("metadata", SIREN) is None]
        matches = by_siren + [unit for unit in unlabelled if unit.id == stored or unit.text("name") == name]
        unit = max(matches, key=lambda unit: unit.id == stored, default=None)
        if stored is not None and (unit is None or unit.id != stored):
            if outbox.systems():
                raise ApiError("the existing systems belong to another account: check --key. Nothing was changed")
            key_path(directory).unlink(missing_ok=True)  # It belongs to the organisation of an abandoned attempt.
        body: JsonObject = {"content": {"name": name}, "metadata": {SIREN: company.siren}}
        action = "found"
        if unit is None:
            content = {"type": "UNIT", "name": name}
            unit, action = await send(client, "POST", "/organizations", {**body, "content": content}), "new"
        elif unit.text("name") != name or unit in unlabelled:
            unit, action = await send(client, "PATCH", f"/organizations/{unit.id}", body), "updated"
        outbox.keep_fact(_UNIT, unit.id)
        self._report(f"{action}: organisation {name}")
        if not key_path(directory).exists():
            await self._create_key(client, unit.id, key_path(directory))

    async def _create_key(self, client: FiscalClient, unit: str, path: Path) -> None:
        subject = {"type": "API_KEY", "name": f"tapmesh-{self._venue}-{token_hex(3)}"}
        created = await send(client, "POST", "/subjects", {"content": subject}, scope=unit)
        key, secret = created.text("credentials", "key"), created.text("credentials", "secret")
        if not key or not secret:
            raise ApiError("the API returned no secret for the new key: run this command again")
        write_new_file(path, f"{key}\n{secret}\n".encode(), private=True)
        self._report(f"new: API key in {path}")

    async def provision(self, client: FiscalClient, company: Company, outbox: FiscalOutbox) -> None:
        """Provision the taxpayer, locations and systems, and store the systems. Needs the UNIT's token."""
        taxpayer = await self._ensure_taxpayer(client, company)
        outbox.keep_fact(SIREN, company.siren)
        systems = await list_resources(client, "systems")
        branches = [
            location
            for location in await list_resources(client, "locations")
            if location.text("type") == "BRANCH" and location.text("taxpayer", "id") == taxpayer
            if not location.is_retired
        ]
        matches = self._match_locations(company.locations, branches, systems)
        for site, match in zip(company.locations, matches, strict=True):
            fixed: JsonObject = {"type": "BRANCH", "taxpayer": {"id": taxpayer}}
            fields: JsonObject = {"name": site.name, "label": site.siret, "address": site.address}
            location, action = await reconcile(client, "locations", match, fixed, fields)
            self._report(f"{action}: location {site.name}")
            for register in site.registers:
                await self._provision_register(client, outbox, register, location, systems)
        await declare_version(client, outbox)

    async def _ensure_taxpayer(self, client: FiscalClient, company: Company) -> str:
        french: JsonObject = {
            "type": "FR",
            "tax_id_number": company.siren,
            "fiscal_year_date": company.fiscal_year_starts,
            "credentials": company.credentials,
        }
        names = {"legal": company.legal_name, "trade": company.trade_name}
        fields: JsonObject = {"name": names, "address": company.address, "fiscalization": french}
        matches = (
            taxpayer
            for taxpayer in await list_resources(client, "taxpayers")
            if taxpayer.text("fiscalization", "tax_id_number") == company.siren and not taxpayer.is_retired
        )
        taxpayer, action = await reconcile(client, "taxpayers", next(matches, None), {"type": "COMPANY"}, fields)
        self._report(f"{action}: taxpayer {company.siren}")
        return taxpayer

    def _match_locations(
        self, sites: Sequence[Location], branches: Sequence[ApiResource], systems: Sequence[ApiResource]
    ) -> list[ApiResource | None]:
        """Pair each site with the most similar branch, so that a changed name or SIRET creates no duplicate.

        A branch that the systems of another event use is never renamed.
        """
        hosts = {system.producer[0]: system.text("location", "id") for system in systems if not system.is_retired}
        shared = {location for number, location in hosts.items() if not number.startswith(self._venue)}
        pairs = []
        for index, site in enumerate(sites):
            current = {hosts.get(self._number(register)) for register in site.registers}
            for branch in branches:
                same = (branch.text("name") == site.name, branch.text("label") == site.siret)
                likeness = (all(same), branch.id in current, *same)
                if all(same) or (any(likeness) and branch.id not in shared):
                    pairs.append((likeness, index, branch))
        matches: list[ApiResource | None] = [None] * len(sites)
        for _, index, branch in sorted(pairs, key=lambda pair: pair[0], reverse=True):
            if matches[index] is None and branch not in matches:
                matches[index] = branch
        return matches

    async def _provision_register(
        self, client: FiscalClient, outbox: FiscalOutbox, register: str, location: str, systems: Sequence[ApiResource]
    ) -> None:
        """Store a system for the register, or refresh the stored one without changing its chain."""
        outbox.keep_fact(f"location of {register}", location)
        generations = self._generations(register, systems)
        active = next((system for system in outbox.active_systems() if system.register == register), None)
        if active is None:
            system = await self._ensure_system(client, register, location, 0, generations)
            if generations:  # Stored first, because a rerun no longer sees this system as unknown.
                outbox.write_set(PREEXISTING_SYSTEMS, outbox.read_set(PREEXISTING_SYSTEMS) | {system.id})
            outbox.keep_system(system)
        elif (remote := generations.get(active.generation)) is None or remote.id != active.id:
            raise ApiError(f"this account has no system {active.id} for {register}: check --api and --key")
        elif remote.is_retired:
            self._report(f"DECOMMISSIONED: the system for {register}. Replace it with 'tapmesh fiscal reset'")
        else:
            system = await self._ensure_system(client, register, location, 0, {active.generation: remote})
            outbox.keep_system(replace(active, rates=system.rates))

    async def ensure_system(self, client: FiscalClient, register: str, location: str, generation: int) -> FiscalSystem:
        """Return the register's newest system if it is active and of at least `generation`, or else create one."""
        generations = self._generations(register, await list_resources(client, "systems"))
        return await self._ensure_system(client, register, location, generation, generations)

    async def _ensure_system(
        self, client: FiscalClient, register: str, location: str, generation: int, generations: dict[int, ApiResource]
    ) -> FiscalSystem:
        generation = max([generation, *generations])
        existing = generations.get(generation)
        if existing is not None and existing.is_retired:
            generation, existing = generation + 1, None
        number = f"{self._number(register)}-{generation}"
        producer: JsonObject = {"type": "MPN", "number": number, "details": {"name": "tapmesh"}}
        fixed: JsonObject = {"type": "FISCAL_DEVICE", "producer": producer}
        fields: JsonObject = {"location": {"id": location}, **_software()}
        system_id, action = await reconcile(client, "systems", existing, fixed, fields)
        self._report(f"{action}: system {system_id} for {register}")
        system = await send(client, "GET", f"/systems/{system_id}")
        rates = {name: system.get("content", name) or [] for name in ("vat_rates", "vat_exemptions")}
        return FiscalSystem(system_id, register, generation, json.dumps(rates), Chain(system_id))

    async def decommission(self, client: FiscalClient, system: str) -> None:
        """Permanently close a system to new records."""
        if not (await send(client, "GET", f"/systems/{system}")).is_retired:
            await send(client, "PATCH", f"/systems/{system}", {"content": {"state": DECOMMISSIONED}})

    def _number(self, register: str) -> str:
        """Return the part of `producer.number` that all of a register's systems share."""
        return f"{self._venue}-{sha256(register.encode()).hexdigest()[:12]}"

    def _generations(self, register: str, systems: Sequence[ApiResource]) -> dict[int, ApiResource]:
        number = self._number(register)
        return {system.producer[1]: system for system in systems if system.producer[0] == number}


def _software() -> JsonObject:
    return {"software": {"name": "tapmesh", "version": VERSION}}
