"""Schemas of the provisioning requests. The API documents only some fields, so unknown ones are allowed."""

from __future__ import annotations

from datetime import date
from typing import Any, Final

from gateway.fiscal_trial.record_shapes import ID
from gateway.fiscal_trial.shape import Validator, by_type, fields, invalid_field, matching, one_of, text


def _day_of_year(value: Any, path: str) -> None:
    rule = "a day as MM-DD"
    matching(r"\d\d-\d\d", rule)(value, path)
    try:
        date.fromisoformat(f"2024-{value}")
    except ValueError:
        raise invalid_field(path, rule, value) from None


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
