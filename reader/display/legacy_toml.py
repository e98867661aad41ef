"""The original TOML translation format, which is converted to a message catalogue when it is loaded.

Its keys are single English sentences with numbered placeholders::

    "Serve {0}." = "{0} ausgeben."

Each message id is split into sentences, and each sentence is looked up by its key. Displayed text is never parsed.
"""

from __future__ import annotations

import itertools
import json
import re
import tomllib
from collections.abc import Iterable, Mapping
from functools import cache
from importlib.resources import files
from typing import Final

_SENTENCE_BREAK: Final = re.compile(r"(?<=[.?!]) +")
_PLACEHOLDER: Final = re.compile(r"\{\w+\}")
_NUMBERED: Final = re.compile(r"\{[0-9]+\}")
_HEADER: Final = (
    "# English = translation. {0}, {1} are values, and may change places. An empty translation stays English."
)
_SINGLE_KEYS: Final = (
    "incl. VAT",
    "This guest pays first.",
    "Scan this with",
    "How much goes on the new",
    "Too many screens",
    "The reader does not answer:",
)
"""Beginnings of the message ids that are one key although they contain a sentence break."""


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
    converted = {english: " ".join(_convert(part, table) for part in _split(english)) for english in message_ids}
    return {english: translated for english, translated in converted.items() if translated != english}


def template(message_ids: Iterable[str]) -> str:
    """Return a TOML file with every key and no translations."""
    keys = dict.fromkeys(_key(sentence)[0] for english in message_ids for sentence in _split(english))
    return "\n".join([_HEADER, *(f'{json.dumps(key, ensure_ascii=False)} = ""' for key in keys)]) + "\n"


def check_placeholders(expected: set[str], found: set[str]) -> None:
    if missing := expected - found:
        raise ValueError(f"{', '.join(sorted(missing))} is missing")
    if unknown := found - expected:
        raise ValueError(f"{', '.join(sorted(unknown))} is not in the English sentence")


def _split(message_id: str) -> list[str]:
    return [message_id] if message_id.startswith(_SINGLE_KEYS) else _SENTENCE_BREAK.split(message_id)


@cache
def _released_wording() -> dict[str, str]:
    return tomllib.loads(files("reader.display").joinpath("reworded.toml").read_text("utf-8"))


def _key(sentence: str) -> tuple[str, list[str]]:
    """Return a sentence's TOML key, and the named placeholders that its numbers stand for."""
    released = _released_wording().get(sentence, sentence)
    numbers = itertools.count()
    return _PLACEHOLDER.sub(lambda _: f"{{{next(numbers)}}}", released), _PLACEHOLDER.findall(released)


def _convert(sentence: str, table: Mapping[str, str]) -> str:
    """Translate one sentence of a template. Its key may differ in an initial capital or a final full stop."""
    key, placeholders = _key(sentence)
    variants = (key, key[:1].lower() + key[1:], key.removesuffix("."), f"{key}.")
    found = next(filter(table.get, variants), None)
    if found is None:
        return sentence
    translated = table[found]
    if found[-1] != key[-1]:
        translated = translated.removesuffix(".") + "." * key.endswith(".")
    if key[0].isupper():
        translated = translated[:1].upper() + translated[1:]
    # Numbered placeholders get their names. Other braces are literal in this format, so they are escaped.
    return re.sub(
        r"\{([0-9]+)\}|[{}]", lambda match: placeholders[int(match[1])] if match[1] else match[0] * 2, translated
    )
