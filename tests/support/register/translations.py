"""The German texts, and a pseudo-translation that exposes untranslated text."""

import json
import re
from functools import cache
from typing import Final

from reader.display import translation
from reader.display.legacy_toml import key_of
from reader.display.reworded import split_sentences
from tests.support.paths import TREE

GERMAN: Final = TREE / "deploy" / "texts"


def pseudo_translate(template: str) -> str:
    """Replace every letter outside placeholders, so that untranslated English stands out."""
    return re.sub(r"(\{\w+\})|[A-Za-z]", lambda match: match[1] or "ж", template)


@cache
def foreign() -> translation.Translator:
    keys = dict.fromkeys(key_of(one) for english in translation.message_ids() for one in split_sentences(english))
    rows = (f'{json.dumps(key)} = "{pseudo_translate(key)}"' for key in keys)
    return translation.parse_translation("\n".join(rows), "pseudo.toml")


@cache
def german_texts() -> translation.Translator:
    return translation.load_translator("german.toml", GERMAN)
