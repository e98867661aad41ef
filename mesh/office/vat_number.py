"""VAT numbers of any country, as printed on receipts and statements.

No list of the world's formats is complete, so an unknown number is accepted, and a failed check is only a warning.
French numbers must be valid (:mod:`mesh.payments.formats.siret`).
"""

import re
from typing import Final

from stdnum import vatin
from stdnum.eu import vat as eu_vat
from stdnum.util import get_cc_module

from mesh.payments.formats.siret import BadBusinessNumber, parse_vat_number

_FRENCH: Final = re.compile(r"FR[0-9A-Z]{2}[0-9]+")
_PLAUSIBLE: Final = re.compile(r"(?=(?:\D*\d){4})[\w &*+./-]{4,40}")


def normalise_vat_number(text: str) -> str:
    """Return a number in capitals, or raise :class:`BadBusinessNumber`. Only EU numbers lose their separators.

    >>> normalise_vat_number("de 136 695 976"), normalise_vat_number("che-107.787.577  iva")
    ('DE136695976', 'CHE-107.787.577 IVA')
    >>> normalise_vat_number("RO 19")
    'RO19'
    """
    number = " ".join(text.upper().split())
    compact = re.sub(r"[ .-]", "", number)
    if _FRENCH.fullmatch(compact):
        return parse_vat_number(text)
    if eu_vat.is_valid(compact):
        return compact
    if not _PLAUSIBLE.fullmatch(number):
        raise BadBusinessNumber(
            f"{text!r} is not a VAT number: expected at most 40 letters, digits and separators, like DE136695976"
        )
    return number


def looks_mistyped(number: str) -> bool:
    """Return True if a number begins with a country code, and breaks that country's known rules.

    >>> looks_mistyped("DE136695977"), looks_mistyped("NO 995 525 828 MVA"), looks_mistyped("T1180301018771")
    (True, False, False)
    """
    if not re.match(r"(?:[A-Z]{2}|ATU|CHE)[ .-]?[0-9]", number):
        return False
    # Swiss and Norwegian numbers are often written without their suffix.
    has_rules = number.startswith("EL") or get_cc_module(number[:2].lower(), "vat") is not None
    return has_rules and not any(vatin.is_valid(number + suffix) for suffix in ("", "MWST", "MVA"))
