"""The JSON form of a statement (spec/statement.md, "The evidence file").

These bytes are hashed and signed, so the keys and their order are listed here, and do not follow the classes.
"""

import hashlib
import json
from enum import Enum
from types import NoneType, UnionType
from typing import Any, Final, get_args, get_origin

from mesh.office.traders.figures import AppliedAdjustment, Figures, Item, Line, LostCredits
from mesh.office.traders.statement import (
    AppliedPayment,
    BadStatement,
    BarNight,
    CloseReference,
    Contents,
    EarlierStatement,
    LogRange,
    Statement,
)
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.trader import Amounts, Commission
from mesh.payments.formats.currency import CURRENCY_EXPONENT_MAX, Currency, is_currency_code
from mesh.payments.formats.format_history import FIRST_VERSION, StatementFormat

_SCHEMA: Final[dict[type, dict[str, Any]]] = {
    Statement: {"number": int, "day": str, "signer": str, "previous": EarlierStatement | None, "contents": Contents},
    EarlierStatement: {"number": int, "day": str, "amounts": Amounts},
    Contents: {
        "event": str,
        "seller_name": str | None,
        "seller_address": str | None,
        "vat_number": str | None,
        "currency": Currency,
        "trader": str,
        "commission": Commission,
        "night": int,
        "corrections_night": int | None,
        "is_event_open": bool,
        "bars": tuple[BarNight, ...],
        "payments": tuple[AppliedPayment, ...],
        "corrections": tuple[AppliedAdjustment, ...],
        "lost_devices": tuple[str, ...],
        "has_doubtful_returns": bool,
    },
    Currency: {"code": str, "exponent": int},
    Commission: {"rate": int, "vat_rate": int, "is_on_net": bool},
    BarNight: {
        "bar": str,
        "serial": str,
        "night": int,
        "day": str,
        "logs": tuple[LogRange, ...],
        "close": CloseReference | None,
        "is_complete": bool,
        "figures": Figures,
        "untrusted_minor": int,
        "cut_off_entries": int,
        "excluded_owed_minor": int,
        "is_given_up": bool,
        "inherited_refunds_minor": int,
        "adjustments": tuple[AppliedAdjustment, ...],
        "unposted_minor": int,
        "obsolete_corrections": tuple[str, ...],
        "lost_credits": LostCredits | None,
    },
    LostCredits: {"reconstructed_minor": int, "taken_minor": int | None, "rejected_minor": int},
    LogRange: {"log": str, "first_seq": int, "last_seq": int, "digest": str, "excluded": tuple[str, ...]},
    CloseReference: {"log": str, "seq": int, "id": str, "missing": int},
    Figures: {"lines": tuple[Line, ...], "owed_minor": int},
    Line: {"item": Item, "rate": int | None, "method": PaymentMethod, "gross_minor": int, "vat_minor": int},
    AppliedAdjustment: {
        "log": str,
        "seq": int,
        "id": str,
        "night": int,
        "sales_minor": int,
        "top_ups_minor": int,
        "trader_minor": int,
        "note": str,
        "refunded": tuple[Line, ...],
    },
    AppliedPayment: {"day": str, "amount_minor": int, "applied_minor": int},
}
"""The keys of each JSON object in order, with their types. A key is also the name of its attribute."""
_OPTIONAL_KEYS: Final = frozenset(
    {
        "adjustments",
        "unposted_minor",
        "corrections",
        "obsolete_corrections",
        "lost_credits",
        "rejected_minor",
        "lost_devices",
        "refunded",
        "has_doubtful_returns",
    }
)
"""These are left out while empty, so that such a statement has the same bytes and digest in every release."""


def encode_statement(statement: Statement) -> bytes:
    document, version = _dump(statement), statement.contents.format.version
    if version != FIRST_VERSION:  # Statements of the first version were issued without this key.
        document = {"version": version, **document}
    return _encode(document)


def contents_digest(contents: Contents) -> bytes:
    """Return the hash by which a manager's entry identifies what a statement says."""
    return hashlib.sha256(_encode(_dump(contents))).digest()


def decode_statement(data: bytes) -> Statement:
    """Parse the result of :func:`encode_statement`, or raise :class:`BadStatement` or `NewerFormat`."""
    try:
        document = _load(dict, json.loads(data))
        statement_format = _decode_format(document.pop("version", FIRST_VERSION))
        statement: Statement = _load(Statement, document)
    except (ValueError, TypeError, RecursionError) as error:
        raise BadStatement(f"its data is malformed ({error})") from error
    currency = statement.contents.currency
    if not (is_currency_code(currency.code) and 0 <= currency.exponent <= CURRENCY_EXPONENT_MAX):
        raise BadStatement("its currency is invalid")
    return statement.with_format(statement_format)


def _decode_format(version: object) -> StatementFormat:
    if type(version) is not int or version < FIRST_VERSION:
        raise ValueError("expected a version")
    return StatementFormat.read(version, "this statement")


def _encode(document: object) -> bytes:
    return (json.dumps(document, ensure_ascii=False, indent=1) + "\n").encode()


def _dump(value: object) -> Any:
    if isinstance(value, Amounts):
        return value.stored()
    if isinstance(value, tuple):
        return [_dump(item) for item in value]
    if type(value) in _SCHEMA:
        members = {key: _dump(getattr(value, key)) for key in _SCHEMA[type(value)]}
        return {key: member for key, member in members.items() if member or key not in _OPTIONAL_KEYS}
    return value


def _load(hint: Any, value: Any) -> Any:
    """Convert a JSON value to a type of the schema, or raise `ValueError` or `TypeError`."""
    if get_origin(hint) is UnionType:
        return None if value is None else _load(next(arg for arg in get_args(hint) if arg is not NoneType), value)
    if get_origin(hint) is tuple and type(value) is list:
        return tuple(_load(get_args(hint)[0], item) for item in value)
    if hint is Amounts and type(value) is list and len(value) in {11, 12}:  # The twelfth is `corrections`.
        return Amounts.from_stored([_load(int, item) for item in value])
    members = _SCHEMA.get(hint)
    if members and type(value) is dict and members.keys() - _OPTIONAL_KEYS <= value.keys() <= members.keys():
        return hint(**{name: _load(members[name], item) for name, item in value.items()})
    if isinstance(hint, type) and issubclass(hint, Enum):
        return hint(value)
    if type(value) is hint and (hint is not str or value.isprintable()):
        return value
    raise TypeError(f"expected {hint.__name__}")
