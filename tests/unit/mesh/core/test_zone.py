"""ASCII zone names."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.core.kinds import Role
from mesh.core.zone import accepts_zone, plain_zone
from mesh.limits import ZONE_CHARS_MAX

READER = frozenset({Role.READER})


@pytest.mark.parametrize(
    ("name", "plain"),
    [
        ("Main Stage", "Main Stage"),
        ("S\u00fcdb\u00fchne", "Sudbuhne"),
        ("Stra\u00dfe", "Strae 58a377"),
        ("\u821e\u53f0", "zone 16d2a5"),
        ("\u00fc" * 31 + "1", "u" * 31 + "1"),
    ],
)
def test_plain_name_is_the_one_that_the_specification_gives(name, plain):
    assert plain_zone(name) == plain


@given(st.text(st.characters(exclude_categories=["C", "Z"]), min_size=1, max_size=ZONE_CHARS_MAX))
def test_plain_zone_is_ascii_and_idempotent(name):
    plain = plain_zone(name)
    assert 1 <= len(plain) <= ZONE_CHARS_MAX
    assert plain.isascii() and plain.isprintable() and plain == plain.strip()
    assert plain_zone(plain) == plain


def test_both_spellings_of_a_zone_match():
    assert accepts_zone("S\u00fcdb\u00fchne", READER, "Sudbuhne", READER)
    assert not accepts_zone("\u821e\u53f0", READER, "\u5267\u9662", READER)
