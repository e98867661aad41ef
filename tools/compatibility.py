"""Check that every released command, flag, public Python name and parameter still exists.

Each file in tools/released/ lists what one release added, under headings that name a module or a command.
`Class.method(a,b=)` has the required parameter `a` and the optional `b`. Their order is not recorded.
"""

from __future__ import annotations

import argparse
import ast
import inspect
import re
import sys
import textwrap
from collections.abc import Iterable, Iterator
from enum import EnumType
from importlib import import_module
from itertools import groupby
from pathlib import Path
from types import ModuleType
from typing import Any, Final, NamedTuple

import click

from mesh.cli import main as tapmesh
from tools.environment import TREE

RECORDS: Final = TREE / "tools" / "released"
API_PAGE: Final = TREE / "docs/library/python-api.md"


class Feature(NamedTuple):
    owner: str
    """A module or a command."""
    item: str = ""
    """A flag, or a name with its parameters. Empty for the owner itself."""


def parse_record(text: str) -> set[Feature]:
    sections = re.findall(r"\[(.+)\]([^\[]*)", text)
    return {Feature(owner, item) for owner, items in sections for item in ("", *items.split())}


def format_record(features: Iterable[Feature]) -> str:
    lines = []
    for owner, owned in groupby(sorted(features), key=lambda feature: feature.owner):
        items = " ".join(feature.item for feature in owned).strip()
        lines += [f"[{owner}]", *textwrap.wrap(items, 120, break_long_words=False, break_on_hyphens=False)]
    return "".join(f"{line}\n" for line in lines)


def command_features(command: click.Command, path: str = "tapmesh") -> Iterator[Feature]:
    yield Feature(path)
    for parameter in command.params:
        yield from (Feature(path, flag) for flag in (*parameter.opts, *parameter.secondary_opts))
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in {*command.list_commands(context), *command.commands}:
            if subcommand := command.get_command(context, name):
                yield from command_features(subcommand, f"{path} {name}")


def module_features(module: ModuleType) -> Iterator[Feature]:
    """Yield the public names that a module exports or defines, and the members of its classes."""
    for name in {*vars(module).get("__all__", ()), *_defined_names(module)}:
        value = getattr(module, name)
        members = (*vars(value), *_fields(value)) if inspect.isclass(value) else ()
        for path, found in {name: value, **{f"{name}.{one}": getattr(value, one, None) for one in members}}.items():
            if "._" not in f".{path}":
                parameters = _parameters(found)
                suffix = "" if parameters is None else f"({','.join(sorted(parameters))})"
                yield Feature(module.__name__, path + suffix)


def _defined_names(module: ModuleType) -> Iterator[str]:
    for statement in ast.parse(inspect.getsource(module)).body:
        match statement:
            case ast.ClassDef(name) | ast.FunctionDef(name) | ast.AsyncFunctionDef(name):
                yield name
            case ast.Assign([ast.Name(name)]) | ast.AnnAssign(ast.Name(name)):
                yield name


def _fields(value: object) -> Iterable[str]:
    return getattr(value, "__dataclass_fields__", ())


def _parameters(value: Any) -> set[str] | None:
    """Return the parameters of a function or class as the records spell them, or None if it has no signature."""
    if isinstance(value, EnumType) or not (inspect.isclass(value) or inspect.isroutine(value)):
        return None
    try:
        parameters = inspect.signature(value).parameters.values()
    except ValueError:
        return None
    variadic = {inspect.Parameter.VAR_POSITIONAL: "*=", inspect.Parameter.VAR_KEYWORD: "**="}
    return {variadic.get(one.kind) or one.name + "=" * (one.default is not one.empty) for one in parameters} - {"self"}


def current_features() -> set[Feature]:
    """Return the features of the commands, and of the modules that docs/library/python-api.md declares public."""
    features = set(command_features(tapmesh))
    for table in re.findall(r"\| Public modules \|\n.+\n((?:.+\n)+)", API_PAGE.read_text(encoding="utf-8")):
        for row in table.splitlines():
            package, *modules = row.split("`")[1::2]
            features.update(*(module_features(import_module(f"{package}.{module}")) for module in modules))
    return features


def _check_name(feature: Feature) -> Iterator[str]:
    path, has_signature, signature = feature.item.partition("(")
    try:
        value: object = import_module(feature.owner)
        for name in filter(None, path.split(".")):
            value = getattr(value, name, None) if name in _fields(value) else getattr(value, name)
    except (ImportError, AttributeError) as error:
        yield f"is missing ({error})"
        return
    if not has_signature:
        return
    released, current = set(re.findall(r"[^,)]+", signature)), _parameters(value)
    if current is None:
        yield "is no longer a function or class"
        return
    names = {parameter.rstrip("=") for parameter in current}
    yield from (f"no longer accepts {name}" for name in sorted({one.rstrip("=") for one in released} - names))
    yield from (f"now requires {name}" for name in sorted(current - released) if not name.endswith("="))


def find_breaks(released: Iterable[Feature], commands: set[Feature]) -> Iterator[str]:
    """Describe each released feature that no longer works, given the features of the current commands."""
    for feature in sorted(set(released) - commands):
        problems = ["is missing"] if feature.owner.split()[0] == "tapmesh" else _check_name(feature)
        yield from (f"{' '.join(feature).strip()} {problem}" for problem in problems)


def main(arguments: list[str], directory: Path = RECORDS) -> int:
    parser = argparse.ArgumentParser(prog="python -m tools.compatibility", description=__doc__)
    parser.add_argument("--record", metavar="RELEASE", help="also record what this tree adds, as a new release")
    new_release = parser.parse_args(arguments).record
    records = {path.stem: parse_record(path.read_text(encoding="utf-8")) for path in sorted(directory.glob("*.txt"))}
    if new_release in records:
        parser.error(f"{new_release} is already recorded")
    commands = set(command_features(tapmesh))
    if breaks := [f"{name}: {text}" for name, features in records.items() for text in find_breaks(features, commands)]:
        print(*breaks, "Restore these. A renamed Python name needs an alias in mesh/_released_names.py.", sep="\n")
        return 1
    if new_release:
        added = current_features().difference(*records.values())
        (directory / f"{new_release}.txt").write_text(format_record(added), encoding="utf-8")
    print(f"The names and flags of {len(records)} releases still exist.")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
