"""company.toml: who owes the VAT, where it sells, and which registers are there. Pure.

Limits are those of the API, so that nothing is sent that it would refuse.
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
# Who owes the VAT. 'tapmesh fiscal setup' makes all of it at the fiscal API, and can be run again at any time.
[company]
legal_name = "Riverside Festival SAS"
trade_name = "Riverside"
siren = "123456789"
fiscal_year_ends = "12-31"
proof = "SELF_ATTESTATION"        # or LNE, INFOCERT: who certified the registers
time_zone = "Europe/Paris"

# One for each place of business. Registers by their names in 'tapmesh status'.
[[location]]
name = "Main site"
siret = "12345678900011"
registers = ["Bar A"]

# What 'tapmesh fiscal probe' found, or what support says. Without a line: what is most likely right.
[settings]
replay_hash = "whole_content"
"""
_PROOFS: Final = ("LNE", "INFOCERT", "SELF_ATTESTATION")
_TEXT_CHARS_MAX: Final = 100
_LOCATION_CHARS_MAX: Final = 32
_REGISTERS_MAX: Final = 1_000


class BadCompany(LocalError):
    """The file has a mistake, which is named; nothing was sent."""


@dataclass(frozen=True, slots=True)
class Location:
    """A place of business."""

    name: str
    siret: str
    registers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Company:
    """Everything in the file."""

    legal_name: str
    trade_name: str
    siren: str
    fiscal_year_ends: str
    proof: str
    time_zone: str
    locations: tuple[Location, ...]
    settings: Settings


def read_company(data: bytes) -> Company:
    """Parse the file, or :class:`BadCompany`."""
    try:
        found = tomllib.loads(decode_text(data))
    except (ValueError, RecursionError) as error:
        raise BadCompany(
            f"the company's file is not TOML: {error}. 'tapmesh fiscal setup --example' shows one"
        ) from error
    company = _require_table(found, "company")
    siren = _require_text(company, "siren", r"[0-9]{9}", "9 digits")
    places = found.get("location")
    if not isinstance(places, list) or not places:
        raise _invalid("there is no [[location]]")
    locations = tuple(_parse_location(place, siren) for place in places)
    registers = [name for one in locations for name in one.registers]
    if len(set(registers)) < len(registers) or len(registers) > _REGISTERS_MAX:
        raise _invalid(f"each register is named once, and there are at most {_REGISTERS_MAX}")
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
        settings=read_settings(_require_table(found, "settings") if "settings" in found else {}),
    )


def _parse_location(place: object, siren: str) -> Location:
    if not isinstance(place, Mapping):
        raise _invalid("a location is a table: [[location]]")
    name = _require_text(place, "name")
    if len(name) > _LOCATION_CHARS_MAX:
        raise _invalid(f"the API takes at most {_LOCATION_CHARS_MAX} characters for a location, and {name!r} is longer")
    siret = _require_text(place, "siret", r"[0-9]{14}", "14 digits")
    if not siret.startswith(siren):
        raise _invalid(f"a siret begins with the company's siren, and {siret} does not begin with {siren}")
    registers = place.get("registers")
    if not isinstance(registers, list) or not all(isinstance(one, str) and one for one in registers):
        raise _invalid(f'{name!r} needs its registers: registers = ["Bar A", "Bar B"]')
    return Location(name, siret, tuple(registers))


def _require_table(found: Mapping[str, object], name: str) -> Mapping[str, object]:
    table = found.get(name)
    if not isinstance(table, Mapping):
        raise _invalid(f"there is no [{name}]")
    return table


def _require_text(table: Mapping[str, object], name: str, pattern: str = "", rule: str = "") -> str:
    value = table.get(name)
    if not isinstance(value, str) or not 1 <= len(value) <= _TEXT_CHARS_MAX or not value.isprintable():
        raise _invalid(f"{name} must be a text of 1 to {_TEXT_CHARS_MAX} characters")
    if pattern and re.fullmatch(pattern, value) is None:
        raise _invalid(f"{name} must be {rule}, not {value!r}")
    return value


def _invalid(why: str) -> BadCompany:
    return BadCompany(f"in the company's file {why}. Nothing was sent. 'tapmesh fiscal setup --example' shows one")
