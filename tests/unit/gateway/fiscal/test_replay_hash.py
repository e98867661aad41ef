"""All six replay hash variants of the agent and of the mock API, checked against a worked example."""

import json

import pytest

from gateway.fiscal.formats import Base64Alphabet, canonical_json, encode_base64, sanitise_text
from gateway.fiscal.replay_hash import HashVariant, replay_hash
from gateway.fiscal_trial import replay as trial_replay
from gateway.fiscal_trial import settings as trial_settings
from tests.support.fiscal.sample_records import HASHES, SENT, SIGNATURE


@pytest.mark.parametrize("variant", HashVariant)
def test_both_implementations_hash_as_in_the_worked_example(variant):
    assert len(HashVariant) == len(trial_settings.ReplayHash)
    trial_options = trial_settings.ReplayHash(variant.value), trial_settings.ReplayBase64.STANDARD
    seed = SIGNATURE
    for text, expected in zip(SENT, HASHES[variant], strict=True):
        content = json.loads(text)
        content["operation"]["seed"] = seed
        seed = replay_hash(content, variant, Base64Alphabet.STANDARD)
        assert seed == trial_replay.replay_hash(content, *trial_options) == expected


@pytest.mark.proves("S4.6")
def test_requests_match_the_worked_example():
    for text in SENT:
        unsorted = json.loads(text, object_pairs_hook=lambda pairs: dict(reversed(pairs)))
        assert canonical_json(unsorted).decode() == text


def test_hash_can_use_url_safe_base64():
    assert encode_base64(b"\xfb\xff\xfe", Base64Alphabet.STANDARD) == "+//+"
    assert encode_base64(b"\xfb\xff\xfe", Base64Alphabet.URL) == "-__-"


@pytest.mark.parametrize(
    ("text", "cleaned"),
    [
        ("Fish & chips", "Fish + chips"),
        ("<b>Bar</b>", "‹b›Bar‹/b›"),
        ("two\u2028lines\u2029and\ttabs\x7f", "two lines and tabs"),
        ("half\ud800", "half"),
        ("Cafe\u0301", "Café"),
        ("beer \U0001f37a", "beer \U0001f37a"),
        ("\u200b", ""),
        ("x" * 300, "x" * 256),
    ],
)
def test_sanitised_text_has_no_ambiguous_characters(text, cleaned):
    assert sanitise_text(text, 256) == cleaned
