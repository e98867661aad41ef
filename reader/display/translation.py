"""What staff and guests read in another language than English: one file of the venue's, and no programming.

::

    "Nothing was charged." = "Nichts abgebucht."
    "Serve {0}." = "{0} ausgeben."

The English sentence is the key; `{0}` stands for what differs each time, and may change its place. All keys are in
`texts.toml`, which `python -m tools.texts` makes from the source. What has no translation stays English.

A text is translated when it is complete, just before somebody sees it: so whatever makes texts need not know of
languages. A text may be several sentences, and a value in one may be a phrase of ours ("top-up of EUR 20.00"). Names
are no phrases, and stay as they are.
"""

from __future__ import annotations

import json
import re
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.resources import files
from itertools import pairwise
from pathlib import Path
from typing import Final

from mesh.errors import LocalError
from mesh.shell.system.files import read_file

CATALOGUE: Final = "texts.toml"
TEXTS_BYTES_MAX: Final = 1024 * 1024
REMEMBERED_MAX: Final = 2000
"""Texts whose translation is kept: a tap says the same as the one before, but for its amounts."""
SENTENCES_MAX: Final = 12
"""In one text; what stands behind them is translated sentence by sentence."""
VALUE: Final = re.compile(r"\{([0-9]+)\}")
BETWEEN: Final = re.compile(r"(?<=[.?!]) +")
_AMOUNT: Final = re.compile(r"[A-Z]{3} -?[0-9][0-9.]*")
_NUMBER: Final = re.compile(r"-?[0-9][0-9.]*%?")
_AMOUNT_LAST: Final = re.compile(rf"(.+?)(:? {_AMOUNT.pattern})")
_LETTERS_FEW: Final = 5
_JS_TEXT: Final = re.compile(r'"((?:[^"\\\n]|\\.)*)"(\s*:)?|`([^`]*)`')
"""A text, the name of a field, or a template."""
_JS_VALUE: Final = re.compile(r"\$\{([a-z]+)\}")


class BadTranslation(LocalError):
    """The venue's file cannot be used; nothing was started."""


@dataclass(frozen=True, slots=True)
class _Sentence:
    """A key with values in it, and its translation."""

    pattern: re.Pattern[str]
    literal: str
    """Its longest part without a value: a text that lacks it is another one."""
    numbers: tuple[int, ...]
    translation: str
    letters: int
    is_phrase: bool
    """Whether it may be a value in another one."""
    needs_amount: bool

    def match(self, text: str) -> re.Match[str] | None:
        found = self.pattern.fullmatch(text) if self.literal in text else None
        # "{0} for {1}" is an order with its price, and not the name of a product.
        if found is None or not self.needs_amount or _NUMBER.fullmatch(found[1]):
            return found
        return found if any(map(_AMOUNT.match, found.groups())) else None


class Translator:
    """One venue's translations, by the English sentence; without any, everything is English."""

    def __init__(self, translations: Mapping[str, str] | None = None) -> None:
        self._whole = {key: said for key, said in (translations or {}).items() if said}
        self._sentences = [_sentence(key, said) for key, said in self._whole.items() if VALUE.search(key)]
        self._remembered: dict[str, str] = {}
        self._pieces: dict[tuple[str, bool], tuple[int, str] | None] = {}

    def translate(self, text: str) -> str:
        """The text as people here read it."""
        if not self._whole or not text:
            return text
        said = self._remembered.get(text)
        if said is None:
            if len(self._remembered) >= REMEMBERED_MAX:
                self._remembered.clear()
                self._pieces.clear()
            said = self._remembered[text] = self._text(text)
        return said

    def script(self, source: str) -> str:
        """The page's own texts (reader/screen/texts.js), translated."""

        def translated(found: re.Match[str]) -> str:
            key, names = js_key(found)
            said = self._whole.get(key)
            if said is None or found[2]:
                return found[0]
            if found[3] is None:
                return json.dumps(said, ensure_ascii=False)
            plain = re.sub(r"[\\`$]", r"\\\g<0>", said)
            return f"`{VALUE.sub(lambda value: f'${{{names[int(value[1])]}}}', plain)}`"

        return _JS_TEXT.sub(translated, source) if self._whole else source

    def _text(self, text: str) -> str:
        """As few sentences untranslated as can be: some keys are two sentences, and some names have a full stop."""
        near = [one for one in self._sentences if one.literal in text]
        parts = BETWEEN.split(text)
        best: list[tuple[int, str]] = [(0, "")]  # From the last sentence to the first.
        for first in reversed(range(len(parts))):
            found = (-1, "")
            for last in range(min(len(parts), first + SENTENCES_MAX), first, -1):
                piece = " ".join(parts[first:last])
                letters, said = self._piece(piece, near) or (0, piece if last == first + 1 else "")
                after = best[len(parts) - last]
                if said and letters + after[0] > found[0]:
                    found = letters + after[0], f"{said} {after[1]}".rstrip()
            best.append(found)
        return best[-1][1]

    def _piece(self, text: str, near: list[_Sentence], *, is_value: bool = False) -> tuple[int, str] | None:
        """How many letters of it are a key's, and the translation; None where it is no key."""
        known = text, is_value
        if known not in self._pieces:
            self._pieces[known] = self._key(text, near, is_value=is_value)
        return self._pieces[known]

    def _key(self, text: str, near: list[_Sentence], *, is_value: bool) -> tuple[int, str] | None:
        for key in (text, text[:1].lower() + text[1:], text.removesuffix("."), f"{text}."):
            said = self._whole.get(key)
            if said is not None and not (is_value and not is_phrase(key)):
                said = said if key[-1:] == text[-1:] else said.removesuffix(".") + "." * text.endswith(".")
                return len(text), _as_begun(text, said)
        found = [
            self._filled(one, match, text, near)
            for one in near
            if (one.is_phrase or not is_value) and (match := one.match(text)) is not None
        ]
        if found:
            return max(found, key=lambda some: some[0])
        with_amount = None if is_value else _AMOUNT_LAST.fullmatch(text)
        if with_amount and (before := self._whole.get(with_amount[1])):
            return len(with_amount[1]), before + with_amount[2]
        return None

    def _filled(self, one: _Sentence, match: re.Match[str], text: str, near: list[_Sentence]) -> tuple[int, str]:
        """The translation with its values, and how many letters of the text are of keys."""
        *values, end = match.groups()
        said = dict(zip(one.numbers, (self._value(value, near) for value in values), strict=True))
        filled = VALUE.sub(lambda value: said[int(value[1])][1], one.translation)
        return one.letters + sum(letters for letters, _ in said.values()), _as_begun(text, filled) + end

    def _value(self, value: str, near: list[_Sentence]) -> tuple[int, str]:
        """A phrase, or several in a row; everything else is a name or an amount."""
        found = [self._piece(value, near, is_value=True) or (0, value)]
        if ", " in value:
            parts = [self._value(part, near) for part in value.split(", ")]
            found.append((sum(letters for letters, _ in parts), ", ".join(said for _, said in parts)))
        elif " and " in value:  # Only between phrases: it may be a part of a name.
            both = [self._piece(part, near, is_value=True) or (0, part) for part in value.split(" and ")]
            if all(letters for letters, _ in both):
                together = f" {self._whole.get('and', 'and')} ".join(said for _, said in both)
                found.append((sum(letters for letters, _ in both), together))
        return max(found, key=lambda some: some[0])


ENGLISH: Final = Translator()


def is_phrase(key: str) -> bool:
    """Whether it may stand within a sentence. "Card" may be the name of a bar there, "by card" is not."""
    return not key[:1].isupper() or key.count(" ") > 1


def js_key(found: re.Match[str]) -> tuple[str, list[str]]:
    """The key of a text in the page's own source, and what its values are called there."""
    if found[3] is None:
        text: str = json.loads(f'"{found[1]}"')
        return text, []
    names: list[str] = _JS_VALUE.findall(found[3])
    numbers = iter(range(len(names)))
    return _JS_VALUE.sub(lambda _: f"{{{next(numbers)}}}", found[3]), names


def js_texts(source: str) -> list[str]:
    """All keys in the page's own source."""
    keys = [js_key(found)[0] for found in _JS_TEXT.finditer(source) if not found[2]]
    return [key for key in keys if "$" not in key and re.search("[A-Za-z]{2}", key)]


def catalogue() -> str:
    """Every sentence, with nothing on its right side."""
    return files("reader.display").joinpath(CATALOGUE).read_text("utf-8")


def parse_texts(text: str, name: str) -> Translator:
    """The venue's file, or :class:`BadTranslation` that names the line. Sentences that are not said any more are let
    be."""
    lines = text.splitlines()
    try:
        found = tomllib.loads(text)
    except tomllib.TOMLDecodeError as error:
        why = str(error).replace("at end of document", f"at line {len(lines)}, the last one")
        raise BadTranslation(f"{name} is no TOML: {why}. Nothing was started") from error
    for key, said in found.items():
        begins = json.dumps(key, ensure_ascii=False)
        line = next((number for number, one in enumerate(lines, 1) if one.lstrip().startswith((begins, key))), 0)
        where = f"{name}, line {line}"
        if not isinstance(said, str):
            raise BadTranslation(f"{where}: a translation stands in quotation marks. Nothing was started")
        have, needs = set(VALUE.findall(said)), set(VALUE.findall(key))
        if said and have != needs:
            wrong = ", ".join(f"{{{one}}}" for one in sorted(have ^ needs))
            what = "is missing" if needs - have else "is not in the English sentence"
            raise BadTranslation(f"{where}: {wrong} {what}. Nothing was started")
    return Translator(found)


def load_translator(written: str, directory: Path) -> Translator:
    """The file that an option or a setting names; one that is not here is looked for in the device's directory."""
    path = Path(written)
    path = path if path.exists() else directory / written
    try:
        return parse_texts(
            read_file(path, bytes_max=TEXTS_BYTES_MAX, meaning="the file with texts").decode("utf-8"), written
        )
    except UnicodeDecodeError as error:
        raise BadTranslation(f"{written} is not written in UTF-8: save it so. Nothing was started") from error


def _sentence(key: str, said: str) -> _Sentence:
    parts = VALUE.split(key)
    literals, numbers = parts[::2], tuple(map(int, parts[1::2]))
    first = literals[0]
    begin = f"[{re.escape(first[0].lower() + first[0].upper())}]{re.escape(first[1:])}" if first[:1].isalpha() else ""
    written = [begin or re.escape(first), *map(re.escape, literals[1:])]
    letters = sum(one.isalpha() for one in "".join(literals))
    end = "()" if key[-1] in ".?!" else r"(\.?)"
    return _Sentence(
        re.compile(_with_values(written) + end, re.DOTALL),
        max((first[1:], *literals[1:]), key=len),
        numbers,
        said,
        letters,
        is_phrase(key),
        needs_amount=letters < _LETTERS_FEW and key[-1] not in ".?!",
    )


def _with_values(literals: list[str]) -> str:
    """A value that follows a letter at once may be nothing: "the card was not charged{1}"."""
    found = literals[0]
    for before, literal in pairwise(literals):
        found += ("(.*?)" if before[-1:].isalpha() else "(.+?)") + literal
    return found


def _as_begun(text: str, said: str) -> str:
    """A phrase that begins a sentence gets its capital letter."""
    return said[:1].upper() + said[1:] if text[:1].isupper() else said
