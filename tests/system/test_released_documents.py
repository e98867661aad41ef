"""This version and released ones, each with its own automerge, exchange venue documents in both directions."""

import json
import random

import pytest

from mesh.payments.entries.rules import RULES_INITIAL
from mesh.payments.views.config.automerge_document import ConfigFields, make_initial_change
from tests.support.processes import document_replica
from tests.support.processes.programs import Program
from tests.support.releases import EARLY_RELEASES, PREVIOUS_RELEASE, unpack
from tests.support.tiers import first_is_quick

ZONES = ("north", "south", "east", "west")
FIELDS = ConfigFields("Fête", "EUR", 2, ("gate", "north", "south"), 5000, b"2031", bytes(16), rules=RULES_INITIAL)
"""An event that the oldest release could have created."""


def random_edit(rng):
    """An edit from few values, so that managers often conflict, agree by chance, or remove the same zone."""
    return {
        "name": rng.choice((None, None, "Fête", "Lakeside")),
        "per_tap_cap_minor": rng.choice((None, None, 700, 900, 5000)),
        "zones_added": rng.sample(ZONES, rng.randrange(3)),
        "zones_removed": rng.sample(ZONES, rng.randrange(3)),
    }


def edit_concurrently(seed, released):
    """Let two released and two current managers edit and merge at random. Both versions read every state."""
    rng = random.Random(seed)
    actors = [rng.randbytes(16).hex() for _ in range(4)]
    first = make_initial_change(bytes.fromhex(actors[0]), FIELDS).hex()
    replicas = {actor: {first} for actor in actors}
    for step in range(25):
        actor = rng.choice(actors)
        replicas[actor] |= replicas[rng.choice(actors)]
        request = (sorted(replicas[actor]), actor, random_edit(rng))
        released.type(json.dumps(request))
        ours, theirs = document_replica.merge_and_edit(*request), released.until("edited")
        assert ours["document"] == theirs["document"], (seed, step)
        if change := (ours if actor in actors[:2] else theirs)["change"]:
            replicas[actor].add(change)
    assert len(set.union(*replicas.values())) > 10


@pytest.mark.parametrize(
    "seeds", [*first_is_quick([range(3), range(3, 10)]), pytest.param(range(10, 40), marks=pytest.mark.soak)], ids=str
)
@pytest.mark.parametrize("release", [*EARLY_RELEASES, PREVIOUS_RELEASE])
def test_concurrent_edits_by_both_versions_merge_to_the_same_document(release, seeds, tmp_path):
    with Program(f"{document_replica.__name__}:serve", tree=unpack(release, tmp_path / release)) as released:
        for seed in seeds:
            edit_concurrently(seed, released)
