"""Earlier wordings of messages, through which a venue's existing translation file still translates them.

`reworded.toml` has two tables. `[messages]` maps a message id to the text that it replaced: an earlier id, or whole
sentences of earlier ids. The top-level table maps single sentences of those to their still older, original wording.
"""

import re
import tomllib
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from importlib.resources import files
from typing import Final

from mesh.translations import check_translation

_SENTENCE_BREAK: Final = re.compile(r"(?<=[.?!]) +")
_UNSPLIT: Final = (
    "incl. VAT",
    "This guest pays first.",
    "Scan this with",
    "How much goes on the new",
    "Too many screens",
    "The reader does not answer:",
)
"""Beginnings of the message ids that TOML files treat as one sentence."""


def previous_wording(message_id: str) -> str:
    return _tables()[0].get(message_id, message_id)


def original_wording(sentence: str) -> str:
    return _tables()[1].get(sentence, sentence)


def split_sentences(text: str) -> list[str]:
    return [text] if text.startswith(_UNSPLIT) else _SENTENCE_BREAK.split(text)


def carry_over(catalogue: Mapping[str, str], message_ids: Iterable[str]) -> dict[str, str]:
    """Return the catalogue, plus each reworded message that it translates only in an earlier wording."""
    known = {**dict(_sentence_pairs(catalogue)), **catalogue}
    carried = {}
    for message_id in message_ids:
        previous = previous_wording(message_id)
        sentences = split_sentences(previous)
        original = " ".join(map(original_wording, sentences))
        if message_id == previous == original:
            continue
        parts = [known.get(sentence) or known.get(original_wording(sentence), "") for sentence in sentences]
        translated = catalogue.get(previous) or catalogue.get(original) or (" ".join(parts) if all(parts) else "")
        if translated and fits(message_id, translated):
            carried[message_id] = match_form(translated, previous, message_id)
    return {**carried, **catalogue}


def fits(english: str, translated: str) -> bool:
    """Return True if the translation has the placeholders of the English template."""
    try:
        check_translation(english, translated)
    except ValueError:
        return False
    return True


def match_form(translated: str, source: str, wanted: str) -> str:
    """Give the translation of `source` the initial capital and the final full stop of `wanted`."""
    if source.endswith(".") != wanted.endswith(".") and not translated.endswith(("?", "!", ":")):
        translated = translated.removesuffix(".") + "." * wanted.endswith(".")
    return translated[:1].upper() + translated[1:] if wanted[0].isupper() else translated


def _sentence_pairs(catalogue: Mapping[str, str]) -> Iterator[tuple[str, str]]:
    """Pair the sentences of each message with those of its translation, where their number and placeholders agree."""
    for english, translated in catalogue.items():
        sentences, translations = split_sentences(english), split_sentences(translated)
        if len(sentences) == len(translations) and all(map(fits, sentences, translations, strict=True)):
            yield from zip(sentences, translations, strict=True)


@cache
def _tables() -> tuple[dict[str, str], dict[str, str]]:
    sentences = tomllib.loads(files("reader.display").joinpath("reworded.toml").read_text("utf-8"))
    return sentences.pop("messages", {}), sentences
