"""Programs written for a release keep working. This file uses the old names on purpose."""

import ast
import pickle
import subprocess
import sys
from importlib import import_module

import pytest

from mesh._released_names import MOVED_MODULES, RENAMED
from tests.support.releases import unpack

OFFERED = """
    mesh/errors mesh/limits mesh/core/* mesh/views/* mesh/shell/device mesh/shell/keys mesh/shell/venue
    mesh/testing/disk mesh/testing/run mesh/testing/scenario mesh/testing/sweep reader/card reader/chips/*
    gateway/forward gateway/settlement_api gateway/upstreams/settlement gateway/settlement/sqlite_store
""".split()
NOT_OFFERED = """
    __init__ backing catching_up comparing events feeding frontier gossip intake messages neighbour news node overlay
    overlay_events progress session spreading
""".split()


def public_names(path):
    for node in ast.parse(path.read_text("utf-8")).body:
        targets = [node, getattr(node, "target", None), *getattr(node, "targets", ())]
        names = (getattr(target, "name", None) or getattr(target, "id", "_") for target in targets)
        yield from (name for name in names if not name.startswith("_"))


@pytest.mark.full
def test_every_name_that_68aeeda_offered_still_resolves(tmp_path):
    tree = unpack("68aeeda", tmp_path)
    offered = [
        (".".join(path.relative_to(tree).with_suffix("").parts), name)
        for pattern in OFFERED
        for path in tree.glob(f"{pattern}.py")
        if path.stem not in NOT_OFFERED
        for name in public_names(path)
    ]
    assert len(offered) > 900
    assert [(module, name) for module, name in offered if not hasattr(import_module(module), name)] == []


def test_an_old_path_is_the_current_module():
    for old, current in MOVED_MODULES.items():
        assert import_module(old) is import_module(current)
        assert import_module(old).__spec__.name == current


def test_no_old_name_was_reused_for_something_else():
    for path, renamed in RENAMED.items():
        for old, target in renamed.items():
            home, _, name = target.rpartition(":")
            assert getattr(import_module(path), old) is getattr(import_module(home or path), name), (path, old)


def test_every_form_of_import_works_in_a_new_process():
    program = """
from reader.card import seal
import mesh.views.cards
from mesh.views import cards
from mesh.views.borne import *
assert mesh.views.cards is cards and cards.CardsView and bear and BorneBody
"""
    subprocess.run([sys.executable, "-W", "error", "-c", program], check=True)


def test_a_pickle_that_names_an_old_class_loads():
    assert pickle.loads(b"cmesh.views.cards\nCardsView\n.") is import_module("mesh.views.cards").CardsView


def test_unknown_names_still_fail():
    with pytest.raises(AttributeError, match="has no attribute 'missing'"):
        _ = import_module("mesh.limits").missing
    with pytest.raises(ModuleNotFoundError):
        import_module("mesh.views.missing")
