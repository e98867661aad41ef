"""Programs written for a release keep working. This file uses the old names on purpose."""

import pickle
import subprocess
import sys
from importlib import import_module
from importlib.util import find_spec
from pkgutil import walk_packages

import pytest

from mesh._released_names import MOVED_MODULES, RENAMED


def test_an_old_path_is_the_current_module():
    for old, current in MOVED_MODULES.items():
        assert import_module(old) is import_module(current)
        assert import_module(old).__spec__.name == current


def test_every_module_of_a_moved_package_is_loaded_once():
    for old, current in MOVED_MODULES.items():
        for found in walk_packages(getattr(import_module(current), "__path__", []), f"{current}."):
            assert import_module(old + found.name.removeprefix(current)) is import_module(found.name)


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
from mesh.core import currency, entry
from mesh.views.membership import trust
from mesh.views.night import report
import mesh.payments.views.night.report, mesh.replication.trust
assert report is mesh.payments.views.night.report and trust is mesh.replication.trust
assert currency is mesh.payments.formats.currency
import sys
assert all(sys.modules[one.__name__] is one for name, one in sys.modules.items() if name.startswith("mesh"))
assert not [name for name, one in sys.modules.items() if one.__name__.startswith(("mesh.views", "mesh.entries"))]
"""
    subprocess.run([sys.executable, "-W", "error", "-c", program], check=True)


def test_threads_that_wait_for_an_old_path_get_the_loaded_module():
    program = """
import importlib._bootstrap, sys, threading, mesh.core
from concurrent.futures import ThreadPoolExecutor

def use():
    from mesh.core.siret import parse_siren
    return parse_siren

def pause_until_the_other_thread_waits(event, arguments):
    if event == "exec" and arguments[0].co_filename.endswith("siret.py"):
        other.append(pool.submit(use))
        lock = importlib._bootstrap._get_module_lock("mesh.core.siret")
        while not lock.waiters and not other[0].done():
            threading.Event().wait(0.001)

other = []
with ThreadPoolExecutor() as pool:
    sys.addaudithook(pause_until_the_other_thread_waits)
    assert use() is other[0].result()
"""
    subprocess.run([sys.executable, "-W", "error", "-c", program], check=True)


def test_an_old_path_can_be_inspected_and_loaded_lazily():
    program = """
import importlib.util, sys
assert importlib.util.find_spec("mesh.views").submodule_search_locations[0].endswith("views")
spec = importlib.util.find_spec("mesh.core.currency")
spec.loader = importlib.util.LazyLoader(spec.loader)
sys.modules[spec.name] = currency = importlib.util.module_from_spec(spec)
spec.loader.exec_module(currency)
assert currency.Currency and currency.__spec__.name == "mesh.payments.formats.currency"
"""
    subprocess.run([sys.executable, "-W", "error", "-c", program], check=True)


def test_a_pickle_that_names_an_old_class_loads():
    assert pickle.loads(b"cmesh.views.cards\nCardsView\n.") is import_module("mesh.views.cards").CardsView


def test_unknown_names_still_fail():
    with pytest.raises(AttributeError, match="has no attribute 'missing'"):
        _ = import_module("mesh.limits").missing
    with pytest.raises(ModuleNotFoundError):
        import_module("mesh.views.missing")
    assert find_spec("mesh.views.missing") is None
