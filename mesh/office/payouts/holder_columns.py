"""Which columns of a list of claims have the account holder's name.

Banks compare that name with the account, and a web form's export often has the guest's name too.
"""

import re
from typing import Final

from mesh.office.spreadsheets.columns import match_columns, words_of
from mesh.office.spreadsheets.grid import BadSheet, cell_at, quoted
from mesh.office.spreadsheets.sheet import Sheet

HOLDER: Final = "account holder"
_NAME: Final = re.compile(r"namen?\b|naam\b|tussenvoegsel|\b(?:(?:pre)?nom|(?:cog)?nome|nombre|apellidos?)\b")
_HOLDER: Final = re.compile(
    "holder|owner|payee|benefici|recipient|pay to|inhaber|empfanger|begunstigt|lautet auf|titula|houder|intestat|"
    "account name|name on (?:the )?(?:bank )?acc|kontoinh|besitzer|begunstigde|tenaamst|^t n v$|proprietaire|detenteur|"
    "intitule du compte|belongs to"
)
_DOUBTFUL: Final = re.compile("guest|gast|ticket|band|bracelet|billet|pass|card|karte|add?ress|anschrift")
_BANK: Final = re.compile("bank(?! ?(?:acc|konto))|banque|institut")
"""Such a heading may mean the bank's name, or the holder's as the bank spells it."""
_OTHER_NAME: Final = re.compile(r"(?:bank|event|user) ?name|(?:name (?:of|der|\w+er)|nom de)(?: \w+)? (?:bank|banque)")
_FIRST: Final = re.compile(r"(?:first|given|fore|vor) ?name|prenom|voornaam")
_LAST: Final = re.compile(r"(?:last|family|sur|nach|familien) ?name|famille|achternaam|apellido|cognome")
_BARE: Final = re.compile(r"(?:name|nom|naam|nombre|nome)(?: (?:of|des|du) .*(?:holder|inhaber|titulaire).*)?")
"""Beside a first name, this is the last name."""
_BOTH: Final = re.compile(
    r"\b(?:and|und|et|en)\b|^first last|(?:vorname|prenom) n\w*[nm]e?$|(?:name|nom) (?:vorn|pren)"
)


def find_holder_columns(sheet: Sheet) -> list[int]:
    """Return the index of the holder's name, or those of the first and last name. Raises `BadSheet` if in doubt."""
    if HOLDER in sheet.names:
        return [sheet.names.index(HOLDER)]
    others = {index for column, index in sheet.columns.items() if column != HOLDER}
    headings = {index: words_of(name) for index, name in enumerate(sheet.names) if index not in others}
    headings = {index: words for index, words in headings.items() if not _OTHER_NAME.fullmatch(words)}
    names = [i for i, words in headings.items() if _NAME.search(words) or match_columns([sheet.names[i]], [HOLDER])]
    holders = [index for index, words in headings.items() if _HOLDER.search(words)]
    banks = {index for index, words in headings.items() if _BANK.search(words)}
    certain = [index for index in holders if index in {*names} - banks and not _DOUBTFUL.search(headings[index])]
    candidates = certain or sorted({*names, *(index for index in holders if _may_have_names(sheet, index))})
    first = [index for index in candidates if _FIRST.search(headings[index]) and not _BOTH.search(headings[index])]
    last = [index for index in candidates if _LAST.search(headings[index]) or _BARE.fullmatch(headings[index])]
    if len(candidates) == 2 and len(first) == len(last) == 1 and first != last:
        return first + last
    is_partial = first or any(_LAST.search(headings[index]) and not _BOTH.search(headings[index]) for index in last)
    if len(candidates) > 1 or is_partial or banks.intersection(candidates):
        found = " or ".join(quoted(sheet.headings[index]) for index in candidates)
        raise BadSheet(
            f"{sheet.place(sheet.header)}: it is not clear whether {found} is the account holder's whole name. Give "
            f"the right column the heading {HOLDER!r}"
        )
    return candidates


def _may_have_names(sheet: Sheet, index: int) -> bool:
    """Return False for the holder's other details, which all have a digit or an at sign."""
    filled = [cell for _, cells in sheet.rows if (cell := cell_at(cells, index))]
    return not all(re.search("[0-9@]", cell) for cell in filled)
