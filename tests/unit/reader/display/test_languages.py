"""The shipped German and French catalogues, and a venue's own files in an earlier English wording."""

import json
import re
import subprocess
from importlib.resources import files

import pytest

from mesh.errors import LocalError
from mesh.messages import _
from mesh.translations import LANGUAGES, read_po, shipped_catalogue
from reader.display import reworded
from reader.display.translation import load_translator, message_ids, parse_translation
from reader.register.escpos import transliterate
from tests.support.paths import TREE
from tests.support.prerequisites import unless_system
from tests.support.register.translations import pseudo_translate
from tests.support.wording import Headline

TRANSLATED = pytest.mark.parametrize("language", LANGUAGES[1:])
VERBATIM = re.compile(r"\{\w+\}|(?<!\w)'[^']+'(?!\w)|--[a-z-]+")
"""Placeholders, typed orders and commands in quotation marks, and flags."""


@pytest.fixture(scope="module")
def ids():
    return message_ids()


@TRANSLATED
def test_every_message_is_translated(language, ids):
    assert set(shipped_catalogue(language)) == set(ids), f"update mesh/translations/{language}.po"
    assert "language model" in files("mesh.translations").joinpath(f"{language}.po").read_text("utf-8")[:200]


@TRANSLATED
def test_placeholders_and_commands_are_kept_and_the_printer_has_every_character(language):
    for english, translated in shipped_catalogue(language).items():
        assert set(VERBATIM.findall(translated)) == set(VERBATIM.findall(english)), translated
        assert transliterate(translated).count("?") == translated.count("?"), translated


def test_language_is_selected_by_its_code_and_an_unknown_one_is_named(tmp_path):
    assert [load_translator(name, tmp_path).translate(_(Headline.PAID)) for name in ("en", "DE", "fr")] == [
        *(Headline.PAID, "BEZAHLT", "PAYÉ")
    ]
    with pytest.raises(LocalError, match="unknown language 'nl': use en, de, fr or a translation file"):
        load_translator("nl", tmp_path)
    (tmp_path / "de").write_text(f'"{Headline.PAID}" = "ERLEDIGT"', "utf-8")
    translator = load_translator("de", tmp_path)
    assert translator.translate(_(Headline.PAID)) == "ERLEDIGT", "an existing file takes precedence"


def test_po_file_of_the_released_template_translates_reworded_messages(ids):
    command = ("git", "-C", TREE, "show", "73e99c44:reader/display/messages.pot")
    done = subprocess.run(command, capture_output=True, encoding="utf-8", check=False)
    unless_system(has=not done.returncode, lacking=f"the history of this clone lacks 73e99c44: {done.stderr}")
    released = {message.id: pseudo_translate(message.id) for message in read_po(done.stdout) if message.id}
    own = {"Take back": "Storno", "Close the day? This cannot be undone.": "Tag beenden? Das ist endgültig."}
    entries = ((json.dumps(text, ensure_ascii=False) for text in entry) for entry in (released | own).items())
    translator = parse_translation("\n".join(f"msgid {one}\nmsgstr {other}\n" for one, other in entries), "de.po")

    assert translator.translate(_("Void")) == "Storno"
    assert translator.translate(_("End the shift? This cannot be undone.")) == "Tag beenden? Das ist endgültig."
    inherited = {message_id for message_id in ids if reworded.previous_wording(message_id) in released}
    assert len(inherited - released.keys()) > 300 and inherited <= translator.catalogue.keys()


def test_current_wording_takes_precedence_in_both_formats():
    po = 'msgid "Take back"\nmsgstr "old"\n\nmsgid "Void"\nmsgstr "New"'
    for text, name in ((po, "de.po"), ('"Take back" = "old"\n"Void" = "New"', "de.toml")):
        assert parse_translation(text, name).translate(_("Void")) == "New"
