"""Request schemas, with the fields, formats and limits that are documented for France.

Schemas are composed of small validators. Each error names the offending field and the rule that it breaks.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from datetime import date, datetime
from typing import Any, Final, TypeAlias

from gateway.fiscal_trial.wire import TrialApiError

Validator: TypeAlias = Callable[[Any, str], None]
"""Takes a value and its path in the body, and raises `TrialApiError` if the value is invalid."""

_SHOWN_CHARS_MAX: Final = 60
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d[+-]\d\d:\d\d", re.ASCII)


def invalid_field(path: str, rule: str, value: Any) -> TrialApiError:
    shown = repr(value)
    return TrialApiError(400, f"{path} must be {rule}, but is {shown[:_SHOWN_CHARS_MAX]}")


def matching(pattern: str, rule: str) -> Validator:
    """Require a string that fully matches `pattern`. `rule` describes the pattern in error messages."""
    compiled = re.compile(pattern, re.ASCII | re.DOTALL)

    def check(value: Any, path: str) -> None:
        if not isinstance(value, str) or compiled.fullmatch(value) is None:
            raise invalid_field(path, rule, value)

    return check


def text(maximum: int = 1_000) -> Validator:
    return matching(rf".{{1,{maximum}}}", f"a string of 1 to {maximum} characters")


def one_of(*choices: str) -> Validator:
    def check(value: Any, path: str) -> None:
        if value not in choices:
            raise invalid_field(path, f"one of {', '.join(choices)}", value)

    return check


def boolean(value: Any, path: str) -> None:
    if not isinstance(value, bool):
        raise invalid_field(path, "true or false", value)


def time(value: Any, path: str) -> None:
    """Require a valid 25-character timestamp, with a UTC offset and no fractional seconds."""
    try:
        if isinstance(value, str) and _TIME.fullmatch(value):
            datetime.fromisoformat(value)
            return
    except ValueError:
        pass
    raise invalid_field(path, "a time of 25 characters like 2026-07-04T21:10:05+02:00, without Z or a fraction", value)


def an_object(value: Any, path: str) -> None:
    """Require an object with any fields."""
    if not isinstance(value, dict):
        raise invalid_field(path, "an object", value)


def fields(
    required: Mapping[str, Validator], optional: Mapping[str, Validator] | None = None, *, allow_extra: bool = False
) -> Validator:
    """Require an object with the given fields, and no others unless `allow_extra` is set."""
    known = {**required, **(optional or {})}

    def check(value: Any, path: str) -> None:
        an_object(value, path)
        for name in value:
            if name not in known and not allow_extra:
                raise TrialApiError(400, f"{path}.{name} is not defined in this version: unknown fields are refused")
        for name in required:
            if name not in value:
                raise TrialApiError(400, f"{path}.{name} is missing")
        for name, validate in known.items():
            if name in value:
                validate(value[name], f"{path}.{name}")

    return check


def by_type(variants: Mapping[str, Validator]) -> Validator:
    """Require a tagged union: the `type` field selects the validator for the remaining fields."""

    def check(value: Any, path: str) -> None:
        an_object(value, path)
        if "type" not in value:
            raise TrialApiError(400, f"{path}.type is missing")
        one_of(*variants)(value["type"], f"{path}.type")
        variants[value["type"]]({name: field for name, field in value.items() if name != "type"}, path)

    return check


def array(item: Validator, minimum: int, maximum: int) -> Validator:
    def check(value: Any, path: str) -> None:
        if not isinstance(value, list) or not minimum <= len(value) <= maximum:
            count = len(value) if isinstance(value, list) else value
            raise invalid_field(path, f"an array of {minimum} to {maximum}", count)
        for index, element in enumerate(value):
            item(element, f"{path}[{index}]")

    return check


def string_map(names_max: int, name_chars: int, value_chars: int) -> Validator:
    """Require an object with arbitrary keys and string values."""

    def check(value: Any, path: str) -> None:
        an_object(value, path)
        if len(value) > names_max:
            raise invalid_field(path, f"an object of at most {names_max} fields", len(value))
        for name, element in value.items():
            if not 1 <= len(name) <= name_chars:
                raise invalid_field(f"a name in {path}", f"1 to {name_chars} characters long", name)
            if not isinstance(element, str) or len(element) > value_chars:
                raise invalid_field(f"{path}.{name}", f"a string of at most {value_chars} characters", element)

    return check


UUID: Final = matching(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "an id: a UUID in lower case")
AMOUNT: Final = matching(r"-?\d{1,12}(\.\d{1,8})?", "a string with a decimal number, like 13.00")
PERCENTAGE: Final = matching(r"\d{1,3}(\.\d{1,2})?", "a string with a percentage, like 5.5")
OFFSET: Final = matching(r"0|[1-9]\d{0,14}", "a string with the record's index in the replay, counted from 0")
METADATA: Final = string_map(20, 40, 500)
_PROPERTIES: Final = string_map(1_000, 1_000, 10_000)
"""The real limits are undocumented. These only bound the mock's own input."""

ID: Final = fields({"id": UUID})
REFERENCE: Final = fields({"id": UUID}, {"offset": OFFSET})
_TOTALS: Final = {"amount": AMOUNT, "exclusive": AMOUNT, "inclusive": AMOUNT}
_FISCAL_LOCATION: Final = {"fiscal_location": one_of("CORSICA", "GUADELOUPE", "MARTINIQUE", "REUNION")}
_VAT: Final = by_type(
    {
        "VAT_RATE": fields({"code": text(), "percentage": PERCENTAGE, **_TOTALS}, _FISCAL_LOCATION),
        "VAT_EXEMPTION": fields({"code": text()}, {"reason": text(), **_FISCAL_LOCATION}),
    }
)

_ITEM: Final = fields(
    {
        "text": text(256),
        "unit": fields({"quantity": AMOUNT, "price": fields({"inclusive": AMOUNT, "exclusive": AMOUNT})}),
        "value": fields({"base": AMOUNT}, {"discount": AMOUNT, "surcharge": AMOUNT}),
        "vat": _VAT,
    }
)
_DATA: Final = by_type({"ITEM": _ITEM, "GROUP": fields({"items": array(by_type({"ITEM": _ITEM}), 1, 10)})})
_LINE: Final = fields(
    {
        "data": _DATA,
        "details": fields(
            {"concept": one_of("GOOD", "SERVICE")}, {"purpose": one_of("STANDARD", "GIFT"), "number": text()}
        ),
    }
)
_ENTRY: Final = by_type({"SALE": _LINE, "RETURN": _LINE, "VOUCHER": _LINE})

_PAID: Final = {"details": fields({"amount": AMOUNT, "currency": one_of("EUR")})}
_PAYMENT: Final = by_type(
    {
        "CASH": fields(_PAID),
        "CARD": fields(
            {
                **_PAID,
                "number": matching(r"[*0-9]{4,19}", "a masked card number: 4 to 19 digits and stars"),
                "kind": one_of("CREDIT", "DEBIT", "PREPAID"),
            }
        ),
        "OTHER": fields({**_PAID, "name": text()}),
        "VOUCHER": fields({**_PAID, "number": text(), "kind": one_of("SINGLE", "MULTIPLE")}),
    }
)


def _check_breakdown(value: Any, path: str) -> None:
    array(_VAT, 1, 100)(value, path)
    codes = [part["code"] for part in value]
    if len(set(codes)) != len(codes):
        raise TrialApiError(400, f"{path} must have one part for each VAT code, but has {', '.join(codes)}")


_RECEIPT: Final = fields(
    {
        "document": fields(
            {"number": matching(r"[0-9A-Z_/\-.]{1,20}", "1 to 20 digits, capital letters and _ / - .")},
            {"issued_at": time},
        ),
        "entries": array(_ENTRY, 1, 1_000),
        "breakdown": _check_breakdown,
        "totals": fields({"vat": fields(_TOTALS)}),
        "payments": array(_PAYMENT, 1, 10),
    },
    {"customer": an_object},
)


def _unsupported(reason: str) -> Validator:
    def check(_value: Any, path: str) -> None:
        raise TrialApiError(400, f"{path}.type: {reason}")

    return check


_UNKNOWN: Final = _unsupported("this trial server does not implement this operation")
_TRANSACTION_OPERATION: Final = by_type(
    {
        "RECEIPT": _RECEIPT,
        "CORRECTION": fields({"record": REFERENCE, "data": an_object, "reason": text()}),
        "CANCELLATION": fields({"record": REFERENCE, "reason": text()}),
        "ABORT": _unsupported("ABORT is not in the French list"),
        **dict.fromkeys("PROOF_OF_PAYMENT DRAFT_RECEIPT PRO_FORMA_INVOICE INVOICE ENRICHMENT".split(), _UNKNOWN),
    }
)

_CREATOR: Final = by_type({"PERSON": fields({"label": text()}, {"name": text()})})
_INTENTIONS: Final = {
    "TRANSACTION": fields(
        {}, {"details": fields({}, {"creators": array(_CREATOR, 1, 1)}), "training": boolean, "properties": _PROPERTIES}
    ),
    "EVENT": fields(
        {"code": text(32), "description": text(128)},
        {"occurred_at": time, "details": fields({}, {"properties": _PROPERTIES})},
    ),
    "DUPLICATE": fields(
        {"record": REFERENCE, "number": matching(r"\d{1,4}", "a string of 1 to 4 digits"), "reason": text()}
    ),
    "EXPORT": fields({"range": an_object}),
}
_TRANSACTION: Final = fields({"record": REFERENCE, "operation": _TRANSACTION_OPERATION})

REPLAYED: Final = by_type(
    {"INTENTION": fields({"system": ID, "operation": by_type(_INTENTIONS)}), "TRANSACTION": _TRANSACTION}
)
"""A record inside a REPLAY intention: anything but another replay."""

_REPLAY: Final = fields({"recorded_at": time, "record": ID, "seed": text(64), "content": REPLAYED})
RECORD: Final = by_type(
    {
        "INTENTION": fields({"system": ID, "operation": by_type({**_INTENTIONS, "REPLAY": _REPLAY})}),
        "TRANSACTION": _TRANSACTION,
    }
)


def _day_of_year(value: Any, path: str) -> None:
    rule = "a day as MM-DD"
    matching(r"\d\d-\d\d", rule)(value, path)
    try:
        date.fromisoformat(f"2024-{value}")
    except ValueError:
        raise invalid_field(path, rule, value) from None


# The API documents only some fields of the provisioning requests below, so unknown ones are allowed.
_FRENCH: Final = by_type(
    {
        "FR": fields(
            {
                "tax_id_number": matching(r"\d{9}", "a SIREN of 9 digits"),
                "fiscal_year_date": _day_of_year,
                "credentials": fields({"type": one_of("LNE", "INFOCERT", "SELF_ATTESTATION")}, allow_extra=True),
            },
            allow_extra=True,
        )
    }
)
_PRODUCER: Final = by_type(
    {"MPN": fields({"number": text(), "details": fields({"name": text()}, allow_extra=True)}, allow_extra=True)}
)

TOKEN: Final = by_type({"API_KEY": fields({"key": text(), "secret": text()})})
CREATED: Final[dict[str, Validator]] = {
    "organizations": by_type({"UNIT": fields({}, allow_extra=True)}),
    "subjects": fields(
        {"name": matching(r"[a-z0-9\-]{3,30}", "3 to 30 lower case letters, digits and hyphens")}, allow_extra=True
    ),
    "taxpayers": by_type(
        {
            "COMPANY": fields(
                {"name": fields({"legal": text(), "trade": text()}, allow_extra=True), "fiscalization": _FRENCH},
                allow_extra=True,
            )
        }
    ),
    "locations": by_type(
        {"BRANCH": fields({"name": text(32), "label": matching(r"\d{14}", "a SIRET of 14 digits")}, allow_extra=True)}
    ),
    "systems": by_type(
        {
            "FISCAL_DEVICE": fields(
                {
                    "location": ID,
                    "producer": _PRODUCER,
                    "software": fields({"name": text(), "version": text()}, allow_extra=True),
                },
                allow_extra=True,
            )
        }
    ),
}
CHANGED: Final = fields({"state": one_of("COMMISSIONED", "DECOMMISSIONED")})
