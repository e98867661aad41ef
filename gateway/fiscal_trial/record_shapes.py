"""Schemas of `POST /records`, with the fields, formats and limits that are documented for France."""

from __future__ import annotations

from typing import Any, Final

from gateway.fiscal_trial.shape import (
    Validator,
    an_object,
    array,
    boolean,
    by_type,
    fields,
    matching,
    one_of,
    string_map,
    text,
    time,
)
from gateway.fiscal_trial.wire import TrialApiError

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
        raise TrialApiError(400, f"{path} must have one part for each VAT code, and has {', '.join(codes)}")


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
        {},
        {
            "details": fields({}, {"creators": array(_CREATOR, 1, 1)}),
            "training": boolean,
            "properties": _PROPERTIES,
        },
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
