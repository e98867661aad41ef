"""The diff behind assigning a string to a text."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.node.documents.diff import diff

TEXTS = st.text("ab .\n😀")


@given(TEXTS, TEXTS)
def test_splices_turn_the_old_text_into_the_new_one(old, new):
    characters = list(old)
    for span, text in diff(old, new):
        characters[span] = text
    assert "".join(characters) == new


@pytest.mark.parametrize("unit", ["word ", "line\n"])
def test_long_repetitive_text_is_not_rewritten(unit):
    old = unit * 20_000
    assert list(diff(old, f"A{old}Z")) == [(slice(0, 0), "A"), (slice(100_001, 100_001), "Z")]
