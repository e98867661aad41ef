"""Parser for company.toml: the taxpayer, its locations and their registers.

Every field is checked against the fiscal API's constraints, and all problems are reported together.
"""

import re
import tomllib
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from datetime import date, timedelta
from functools import partial
from typing import Final
from zoneinfo import available_timezones

from gateway.fiscal.formats import JsonObject
from gateway.fiscal.settings import Settings
from gateway.fiscal_schema import first_violation
from mesh.core.device_name import check_device_name, plain_name
from mesh.core.encoding import decode_text
from mesh.core.text import suggest_name
from mesh.errors import LocalError
from mesh.payments.formats.siret import parse_siren, parse_siret

_ADDRESS: Final = 'address = { number = "12", street = "quai de Saône", postcode = "69002", city = "Lyon" }'
_PROPERTIES: Final = 'properties = { legal_form = "SAS", naf_ape_code = "5630Z", social_capital = "10000" }'
EXAMPLE: Final = f"""\
# The company liable for VAT. 'tapmesh fiscal setup' registers it at the fiscal API and is safe to run again.
[company]
legal_name = "Riverside Festival SAS"
trade_name = "Riverside"
siren = "123 456 782"
{_ADDRESS}
fiscal_year_starts = "01-01"      # month and day
time_zone = "Europe/Paris"
proof = "SELF_ATTESTATION"        # or LNE, INFOCERT: who certified the registers
# LNE and INFOCERT also need the company's properties, and the certificate's code if there is one:
# {_PROPERTIES}
# certificate_code = "12345"

# Add a location for each place of business. Name registers as 'tapmesh status' shows them.
[[location]]
name = "Main site"
siret = "123 456 782 00010"
{_ADDRESS}
registers = ["Bar A"]

# Values from 'tapmesh fiscal probe' or from fiskaly's support. They override those that the probe saved.
[settings]
# replay_hash = "whole_content"
"""
_COMPANY_KEYS: Final = (
    *("legal_name", "trade_name", "siren", "address", "fiscal_year_starts", "fiscal_year_ends", "time_zone"),
    *("proof", "properties", "certificate_code"),
)
_REGISTERS_MAX: Final = 1_000
_INTEGER_BITS: Final = 64
_COMMON_YEAR: Final = 2001


class BadCompany(LocalError):
    """The company file is invalid. The message has one line per problem."""


@dataclass(frozen=True, slots=True)
class Location:
    """A place of business, identified by its SIRET number. `address` is in the API's format."""

    name: str
    siret: str
    address: JsonObject
    registers: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Company:
    """The validated contents of company.toml. `address` and `credentials` are in the API's format."""

    legal_name: str
    trade_name: str
    siren: str
    address: JsonObject
    fiscal_year_starts: str
    credentials: JsonObject
    time_zone: str
    locations: tuple[Location, ...]
    settings: Mapping[str, str]
    """Only the settings that the file names."""


@dataclass(frozen=True, slots=True)
class _Table:
    """A TOML table whose accessors record a problem and return an empty value instead of raising."""

    name: str
    values: Mapping[str, object]
    problems: list[str]

    def report(self, problem: str | None) -> None:
        if problem:
            self.problems.append(f"{self.name}: {problem}")

    def allow(self, keys: Collection[str]) -> None:
        for key in self.values:
            if key not in keys:
                self.report(f"unknown key {key!r}: {suggest_name(key, keys, 'valid keys')}")

    def table(self, key: str, example: str) -> _Table:
        values, name = self.values.get(key), f"{self.name} {key}"
        if isinstance(values, Mapping) and values:
            return _Table(name, values, self.problems)
        self.report(f"{key} {'must be a table. Write' if values else 'is missing. Add'}: {example}")
        return _Table(name, {}, [])  # Its missing keys are not further problems.

    def text(self, key: str, definition: str = "", default: str = "") -> str:
        """Return a string or integer as text, checked against a `definition` of the API's schema."""
        value = self.values.get(key, default)
        if type(value) is int and value.bit_length() < _INTEGER_BITS:
            value = str(value)
        text = plain_name(value) if isinstance(value, str) else None
        if text is None or not text.isprintable():
            self.report(f"{key} must be one line of text in quotes")
        elif not text:
            self.report(f"{key} is missing")
        elif definition and (violation := first_violation(definition, text, key)):
            self.report(violation)
        else:
            return text
        return ""

    def parse(self, key: str, parser: Callable[[str], str], definition: str = "", default: str = "") -> str:
        text = self.text(key, definition, default)
        try:
            return text and parser(text)
        except LocalError as error:
            self.report(f"{key}: {error}")
            return ""


def read_company(data: bytes) -> Company:
    """Parse company.toml, or raise :class:`BadCompany`."""
    problems: list[str] = []
    try:
        document = _Table("the company file", tomllib.loads(decode_text(data)), problems)
    except (ValueError, RecursionError) as error:
        raise BadCompany(
            f"the company file is not valid TOML: {error}. Text and numbers like 01000 need quotes"
        ) from error
    document.allow(("company", "location", "settings"))
    table = _Table("[company]", document.table("company", "[company]").values, problems)
    table.allow(_COMPANY_KEYS)
    siren = table.parse("siren", parse_siren)
    company = Company(
        legal_name=table.text("legal_name", "legal_name"),
        trade_name=table.text("trade_name", "trade_name"),
        siren=siren,
        address=_read_address(table),
        fiscal_year_starts=_read_fiscal_year(table),
        credentials=_read_credentials(table),
        time_zone=table.parse("time_zone", _parse_time_zone, default="Europe/Paris"),
        locations=_read_locations(document, siren),
        settings=_read_settings(document),
    )
    if problems:
        raise BadCompany("\n".join(problems))
    return company


def _read_address(owner: _Table) -> JsonObject:
    table = owner.table("address", _ADDRESS)
    table.allow(("number", "street", "postcode", "city", "country"))
    line = {"street": table.text("street", "street"), "number": table.text("number", "street_number")}
    country, postcode = table.text("country", "country", "FR"), table.text("postcode", "postal_code")
    if country == "FR" and postcode and not re.fullmatch(r"[0-9]{5}", postcode := postcode.replace(" ", "")):
        table.report(f'postcode must be five digits in quotes, like "01000", but is {postcode!r}')
    city = table.text("city", "city")
    return {"line": {"type": "STREET_NUMBER", **line}, "code": postcode, "city": city, "country": country}


def _read_fiscal_year(table: _Table) -> str:
    """Return the first day of the fiscal year. Earlier versions asked for its last day instead."""
    if "fiscal_year_ends" not in table.values:
        return table.parse("fiscal_year_starts", lambda text: f"{_parse_day(text):%m-%d}", default="01-01")
    if "fiscal_year_starts" in table.values:
        table.report("fiscal_year_starts replaces fiscal_year_ends: remove one of them")
    return table.parse("fiscal_year_ends", _day_after)


def _day_after(text: str) -> str:
    """Return the next day as MM-DD. Both 02-28 and 02-29 mean the end of February."""
    return f"{_parse_day('02-28' if text == '02-29' else text) + timedelta(days=1):%m-%d}"


def _parse_day(text: str) -> date:
    try:
        month, day = map(int, text.split("-"))
        return date(_COMMON_YEAR, month, day)
    except ValueError, OverflowError:
        raise BadCompany(f'{text!r} is not a month and day of every year, like "07-01" for 1 July') from None


def _parse_time_zone(name: str) -> str:
    if name not in available_timezones():
        raise BadCompany(f'{name!r} is not a time zone like "Europe/Paris", or the tzdata package is missing')
    return name


def _read_credentials(table: _Table) -> JsonObject:
    proof = table.text("proof")
    if proof in {"LNE", "INFOCERT"}:
        details = table.table("properties", _PROPERTIES)
        properties = {key: details.text(key) for key in details.values}
        table.report(first_violation("taxpayer_properties", properties, "properties"))
        credentials: JsonObject = {"type": proof, "properties": properties}
        if "certificate_code" not in table.values:
            return credentials
        return {**credentials, "certificate_code": table.text("certificate_code", f"{proof.lower()}_certificate_code")}
    if proof == "SELF_ATTESTATION":
        for key in sorted(table.values.keys() & {"properties", "certificate_code"}):
            table.report(f"{key} is only for the proofs LNE and INFOCERT")
    elif proof:
        table.report(f"proof must be LNE, INFOCERT or SELF_ATTESTATION, but is {proof!r}")
    return {"type": proof}


def _read_locations(document: _Table, siren: str) -> tuple[Location, ...]:
    entries = document.values.get("location")
    if not isinstance(entries, list) or not entries or not all(isinstance(entry, Mapping) for entry in entries):
        document.report("each place of business needs a table that begins with [[location]]")
        return ()
    locations = tuple(
        _read_location(_Table(f"[[location]] {number}", entry, document.problems), siren)
        for number, entry in enumerate(entries, 1)
    )
    names = Counter(f"register {name!r}" for location in locations for name in location.registers)
    if len(names) > _REGISTERS_MAX:
        document.report(f"at most {_REGISTERS_MAX} registers are allowed")
    names.update(f"location {site.name!r} with siret {site.siret}" for site in locations if site.name and site.siret)
    for name, count in names.items():
        if count > 1:
            document.report(f"{name} must be unique, but is listed {count} times")
    return locations


def _read_location(table: _Table, siren: str) -> Location:
    table.allow(("name", "siret", "address", "registers"))
    name, siret = table.text("name", "location_name"), table.parse("siret", parse_siret)
    if siret and not siret.startswith(siren):
        table.report(f"siret {siret} must begin with the company's siren, {siren}")
    registers = table.values.get("registers")
    if not isinstance(registers, list) or not all(isinstance(register, str) for register in registers):
        table.report('registers must be a list of names: registers = ["Bar A", "Bar B"]')
        registers = []
    names = tuple(map(plain_name, registers))
    for register in names:
        if problem := check_device_name(register):
            table.report(f"register {register!r}: {problem}")
    return Location(name, siret, _read_address(table), names)


def _read_settings(document: _Table) -> dict[str, str]:
    if not document.values.get("settings"):
        return {}
    table = _Table("[settings]", document.table("settings", "[settings]").values, document.problems)
    defaults = Settings().as_strings()
    table.allow(defaults)
    definitions = dict.fromkeys(defaults, "text_32") | {"exemption": "vat_exemption_code"}
    return {
        name: table.parse(name, partial(_check_setting, name), definitions[name])
        for name in defaults
        if table.values.get(name, "") != ""
    }


def _check_setting(name: str, value: str) -> str:
    if Settings().with_value(name, value).late_after_s < 0:
        raise BadCompany("it must not be negative")
    return value
