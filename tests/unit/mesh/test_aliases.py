"""Programs written for a release keep working. This file uses the old names on purpose."""

import pickle
import subprocess
import sys
from importlib import import_module

import pytest

from mesh._released_names import MOVED_MODULES, RENAMED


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
