"""The check of released names and flags notices each kind of break. `make check` runs it on the real records."""

import sys
from types import ModuleType

import click
import pytest

from tools.compatibility import command_features, find_breaks, format_record, main, module_features, parse_record

RELEASED = """
import dataclasses, enum
LIMIT = 1
def pay(amount, note=None, **extras): ...
class Colour(enum.Enum):
    RED = 1
@dataclasses.dataclass
class Sale:
    price: int
    def void(self, reason): ...
    def _helper(self): ...
"""


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("LIMIT =", "CAP =", "shop LIMIT is missing"),
        ("RED", "GREEN", "Colour.RED is missing"),
        ("price", "cost", "Sale.price is missing"),
        ("void", "cancel", "Sale.void(reason) is missing"),
        (", reason", "", "no longer accepts reason"),
        (", **extras", "", "no longer accepts **"),
        ("note=None", "note", "now requires note"),
        ("amount", "amount, till", "now requires till"),
        ("def pay", "pay = 1\ndef other", "is no longer a function"),
        ("amount", "amount=0", None),
        ("reason", "reason, till=None", None),
        ("_helper", "_other", None),
    ],
)
def test_only_incompatible_changes_to_a_module_are_reported(old, new, expected, monkeypatch, tmp_path):
    def load(source):
        monkeypatch.setitem(sys.modules, "shop", module := ModuleType("shop"))
        module.__file__ = str(tmp_path / "shop.py")
        (tmp_path / "shop.py").write_text(source)
        exec(source, vars(module))
        return module

    record = format_record(module_features(load(RELEASED)))
    load(RELEASED.replace(old, new))
    breaks = "\n".join(find_breaks(parse_record(record), set()))
    assert expected in breaks if expected else not breaks


def test_missing_commands_and_flags_are_reported():
    released = parse_record("[tapmesh sell]\n--cash --no-cash --tip\n[tapmesh void]\n")
    current = click.Group(commands=[click.Command("sell", params=[click.Option(["--cash/--no-cash"])])])
    breaks = find_breaks(released, set(command_features(current)))
    assert list(breaks) == ["tapmesh sell --tip is missing", "tapmesh void is missing"]


@pytest.mark.full
def test_release_records_only_what_it_adds_and_is_then_checked(tmp_path, monkeypatch, capsys):
    (tmp_path / "first.txt").write_text("[mesh.errors]\nPeerError\n")
    assert main(["--record", "second"], tmp_path) == main([], tmp_path) == 0
    added = parse_record((tmp_path / "second.txt").read_text())
    assert ("tapmesh venue init", "--name") in added and ("mesh.errors", "PeerError") not in added
    monkeypatch.delattr("mesh.errors.LocalError")
    assert main([], tmp_path) == 1
    assert "second: mesh.errors LocalError is missing" in capsys.readouterr().out
