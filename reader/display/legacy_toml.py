"""The original TOML translation format, which is converted to a message catalogue when it is loaded.

Its keys are single English sentences with numbered placeholders::

    "Serve {0}." = "{0} ausgeben."

Each message id is split into sentences, and each sentence is looked up by its key, in its current or an earlier
wording. Displayed text is never parsed.
"""

import itertools
import json
import re
import tomllib
from collections.abc import Iterable, Mapping
from typing import Final

from mesh.translations import check_placeholders
from reader.display.reworded import fits, match_form, original_wording, previous_wording, split_sentences

_PLACEHOLDER: Final = re.compile(r"\{\w+\}")
_NUMBERED: Final = re.compile(r"\{[0-9]+\}")


def parse(text: str, message_ids: Iterable[str]) -> dict[str, str]:
    """Return translated templates by message id. Unknown keys are ignored. Raise `ValueError`, naming the line."""
    lines = [line.lstrip() for line in text.splitlines()]
    try:
        table = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        position = re.search(r"at line (\d+)", str(error))
        raise ValueError(f"line {position[1] if position else len(lines)}: invalid TOML: {error}") from error
    for key, translated in table.items():
        try:
            if not isinstance(translated, str):
                raise ValueError("a translation must be in quotation marks")
            if translated:
                check_placeholders(set(_NUMBERED.findall(key)), set(_NUMBERED.findall(translated)))
        except ValueError as error:
            starts = (json.dumps(key, ensure_ascii=False), key)
            number = next((number for number, line in enumerate(lines, 1) if line.startswith(starts)), 0)
            raise ValueError(f"line {number}: {error}") from error
    converted = {english: _convert_message(english, table) for english in message_ids}
    return {english: translated for english, translated in converted.items() if translated}


def key_of(sentence: str) -> str:
    """Return the sentence with numbered placeholders."""
    numbers = itertools.count()
    return _PLACEHOLDER.sub(lambda _: f"{{{next(numbers)}}}", sentence)


def _convert_message(english: str, table: Mapping[str, str]) -> str:
    """Translate the wording of which the table lacks the fewest sentences. Return "" if it has none of them."""
    candidates = []
    for wording in dict.fromkeys((english, previous_wording(english))):
        sentences = split_sentences(wording)
        parts = [_convert(sentence, table) or _convert(original_wording(sentence), table) for sentence in sentences]
        translated = " ".join(part or sentence for part, sentence in zip(parts, sentences, strict=True))
        if any(parts) and fits(english, translated):
            candidates.append((parts.count(""), match_form(translated, wording, english)))
    return min(candidates, key=lambda candidate: candidate[0], default=(0, ""))[1]


def _convert(sentence: str, table: Mapping[str, str]) -> str:
    """Translate one sentence of a template, or return "". Its key may differ in an initial capital or a full stop."""
    key, placeholders = key_of(sentence), _PLACEHOLDER.findall(sentence)
    variants = (key, key[:1].lower() + key[1:], key.removesuffix("."), f"{key}.")
    found = next(filter(table.get, variants), None)
    if found is None:
        return ""
    # Numbered placeholders get their names. Other braces are literal in this format, so they are escaped.
    return re.sub(
        r"\{([0-9]+)\}|[{}]",
        lambda match: placeholders[int(match[1])] if match[1] else match[0] * 2,
        match_form(table[found], found, key),
    )
