"""The contents of bank files that were released under version 1 of the terms. No new file uses this module.

A release records the hash of its files, so exporting it again needs the spellings of that version.
"""

import re
import unicodedata
from typing import Final

from mesh.office.payouts.bank_files import REFERENCE_CHARS_MAX, Transfer
from mesh.office.payouts.sepa_text import SPELLINGS, to_sepa_text
from mesh.values import replace

_LETTERS: Final = "αβγδεζηθικλμνξοπρσςτυφχψω" + "абвгдежзийклмнопрстуфхцчшщъьюяыэёєіїґђјљњћџѓќѕ"
_IN_LATIN: Final = """
    a v g d e z i th i k l m n x o p r s s t y f ch ps o
    a b v g d e zh z i y k l m n o p r s t u f h ts ch sh sht a y yu ya y e e ie i i g dj j lj nj c dz gj kj dz
"""
_SPELLINGS: Final = SPELLINGS | dict(zip(_LETTERS, _IN_LATIN.split(), strict=True))
_GREEK_OU: Final = re.compile("(?<=[\u03bf\u039f])[\u03c5\u03cd\u03a5\u038e]")


def spell_as_released(text: str) -> str:
    text = _GREEK_OU.sub(lambda match: "U" if match[0].isupper() else "u", unicodedata.normalize("NFC", text))
    return to_sepa_text(text, REFERENCE_CHARS_MAX, _SPELLINGS)


def as_released(transfer: Transfer, *, is_xml: bool) -> Transfer:
    payee, reference = transfer.payee.canonical(), transfer.reference
    if is_xml:
        payee, reference = replace(payee, name=spell_as_released(payee.name)), spell_as_released(reference)
    return replace(transfer, payee=payee, reference=reference)
