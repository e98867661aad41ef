"""What may stand in the calls that set up a venue.

The published rules list only the fields that are easily got wrong, so others are taken as they come.
"""

from __future__ import annotations

from datetime import date
from typing import Any, Final

from gateway.fiscal_trial.record_shapes import ID
from gateway.fiscal_trial.shape import Validator, by_type, fields, invalid_field, matching, one_of, text


def _day_of_year(value: Any, at: str) -> None:
    rule = "a day as MM-DD"
    matching(r"\d\d-\d\d", rule)(value, at)
    try:
        date.fromisoformat(f"2024-{value}")
    except ValueError:
        raise invalid_field(at, rule, value) from None


_FRENCH: Final = by_type(
    {
        "FR": fields(
            {
                "tax_id_number": matching(r"\d{9}", "a SIREN of 9 digits"),
                "fiscal_year_date": _day_of_year,
                "credentials": fields({"type": one_of("LNE", "INFOCERT", "SELF_ATTESTATION")}, open_=True),
            },
            open_=True,
        )
    }
)
_PRODUCER: Final = by_type(
    {"MPN": fields({"number": text(), "details": fields({"name": text()}, open_=True)}, open_=True)}
)

TOKEN: Final = by_type({"API_KEY": fields({"key": text(), "secret": text()})})
CREATED: Final[dict[str, Validator]] = {
    "organizations": by_type({"UNIT": fields({}, open_=True)}),
    "subjects": fields(
        {"name": matching(r"[a-z0-9\-]{3,30}", "3 to 30 lower case letters, digits and hyphens")}, open_=True
    ),
    "taxpayers": by_type(
        {
            "COMPANY": fields(
                {"name": fields({"legal": text(), "trade": text()}, open_=True), "fiscalization": _FRENCH}, open_=True
            )
        }
    ),
    "locations": by_type(
        {"BRANCH": fields({"name": text(32), "label": matching(r"\d{14}", "a SIRET of 14 digits")}, open_=True)}
    ),
    "systems": by_type(
        {
            "FISCAL_DEVICE": fields(
                {
                    "location": ID,
                    "producer": _PRODUCER,
                    "software": fields({"name": text(), "version": text()}, open_=True),
                },
                open_=True,
            )
        }
    ),
}
CHANGED: Final = fields({"state": one_of("COMMISSIONED", "DECOMMISSIONED")})
