"""Parser for company.toml: the taxpayer, its locations and their registers.

Validation applies the fiscal API's limits, so that errors are reported before anything is sent.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final

from gateway.fiscal.settings import Settings, read_settings
from mesh.core.text import decode_text
from mesh.errors import LocalError

EXAMPLE: Final = """\
# The company liable for VAT. 'tapmesh fiscal setup' registers it at the fiscal API and is safe to run again.
[company]
legal_name = "Riverside Festival SAS"
trade_name = "Riverside"
siren = "123456789"
fiscal_year_ends = "12-31"
proof = "SELF_ATTESTATION"        # or LNE, INFOCERT: who certified the registers
time_zone = "Europe/Paris"

# Add a location for each place of business. Name registers as 'tapmesh status' shows them.
[[location]]
name = "Main site"
siret = "12345678900011"
registers = ["Bar A"]

# Values from 'tapmesh fiscal probe' or from fiskaly's support. The defaults are the most likely ones.
[settings]
replay_hash = "whole_content"
"""
_PROOFS: Final = ("LNE", "INFOCERT", "SELF_ATTESTATION")
_TEXT_CHARS_MAX: Final = 100
_LOCATION_CHARS_MAX: Final = 32
_REGISTERS_MAX: Final = 1_000


class BadCompany(LocalError):
    """The company file is invalid."""


@dataclass(frozen=True, slots=True)
class Location:
    """A place of business, identified by its SIRET number."""

    name: str
    siret: str
    registers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Company:
    """The validated contents of company.toml."""

    legal_name: str
    trade_name: str
    siren: str
    fiscal_year_ends: str
    proof: str
    time_zone: str
    locations: tuple[Location, ...]
    settings: Settings


def read_company(data: bytes) -> Company:
    """Parse company.toml, or raise :class:`BadCompany`."""
    try:
        document = tomllib.loads(decode_text(data))
    except (ValueError, RecursionError) as error:
        raise BadCompany(f"the company file is not TOML: {error}. See 'tapmesh fiscal setup --example'") from error
    company = _require_table(document, "company")
    siren = _require_text(company, "siren", r"[0-9]{9}", "9 digits")
    entries = document.get("location")
    if not isinstance(entries, list) or not entries:
        raise _invalid("[[location]] is missing")
    locations = tuple(_parse_location(entry, siren) for entry in entries)
    registers = [name for location in locations for name in location.registers]
    if len(set(registers)) < len(registers) or len(registers) > _REGISTERS_MAX:
        raise _invalid(f"register names must be unique, and at most {_REGISTERS_MAX} are allowed")
    return Company(
        legal_name=_require_text(company, "legal_name"),
        trade_name=_require_text(company, "trade_name"),
        siren=siren,
        fiscal_year_ends=_require_text(
            company, "fiscal_year_ends", r"(0[1-9]|1[0-2])-(0[1-9]|[12][0-9]|3[01])", "month and day, as 12-31"
        ),
        proof=_require_text(company, "proof", "|".join(_PROOFS), f"one of {', '.join(_PROOFS)}"),
        time_zone=_require_text({"time_zone": "Europe/Paris", **company}, "time_zone"),
        locations=locations,
        settings=read_settings(_require_table(document, "settings") if "settings" in document else {}),
    )


def _parse_location(entry: object, siren: str) -> Location:
    if not isinstance(entry, Mapping):
        raise _invalid("each location must be a table: [[location]]")
    name = _require_text(entry, "name")
    if len(name) > _LOCATION_CHARS_MAX:
        raise _invalid(f"a location name must have at most {_LOCATION_CHARS_MAX} characters: {name!r} is too long")
    siret = _require_text(entry, "siret", r"[0-9]{14}", "14 digits")
    if not siret.startswith(siren):
        raise _invalid(f"siret {siret} must begin with the company's siren, {siren}")
    registers = entry.get("registers")
    if not isinstance(registers, list) or not all(isinstance(register, str) and register for register in registers):
        raise _invalid(f'{name!r} must list its registers: registers = ["Bar A", "Bar B"]')
    return Location(name, siret, tuple(registers))


def _require_table(document: Mapping[str, object], name: str) -> Mapping[str, object]:
    table = document.get(name)
    if not isinstance(table, Mapping):
        raise _invalid(f"[{name}] is missing")
    return table


def _require_text(table: Mapping[str, object], name: str, pattern: str = "", rule: str = "") -> str:
    value = table.get(name)
    if not isinstance(value, str) or not 1 <= len(value) <= _TEXT_CHARS_MAX or not value.isprintable():
        raise _invalid(f"{name} must be a string of 1 to {_TEXT_CHARS_MAX} characters")
    if pattern and re.fullmatch(pattern, value) is None:
        raise _invalid(f"{name} must be {rule}, not {value!r}")
    return value


def _invalid(reason: str) -> BadCompany:
    return BadCompany(f"invalid company file: {reason}. Nothing was sent. See 'tapmesh fiscal setup --example'")
