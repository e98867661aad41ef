"""Messages stay translatable through composition, copying and exceptions."""

import copy
import json

from mesh.errors import LocalError
from mesh.messages import _, capitalise, join_with_word, message_of, render, with_full_stop


def test_composed_messages_are_english_strings_that_render_in_another_language() -> None:
    text = with_full_stop(capitalise(join_with_word(_("and"), [_("cash"), "", "cash", _("{n} cups").format(n="{n}")])))
    assert json.dumps(text) == '"Cash and cash and {n} cups."'
    catalogue = {"cash": "bar", "and": "und", "{n} cups": "{n} Becher"}
    assert render(copy.deepcopy(text), catalogue) == "Bar und cash und {n} Becher."


def test_message_of_keeps_the_id_but_never_undoes_redaction() -> None:
    assert render(message_of(LocalError(_("no"))), {"no": "nein"}) == "nein"
    error = LocalError(_("bad {address}").format(address="https://user:secret@example.org/"))
    assert "secret" not in render(message_of(error), {})
