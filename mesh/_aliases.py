"""An import hook that keeps released module paths and names working.

An old path yields the same module object as the current path, so classes are identical, pickles load and patching works
under either name. Nothing is imported until it is requested. Type checkers do not see the aliases, which keeps them out
of our own source. The table is :mod:`mesh._released_names`.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from functools import partial
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder
from pathlib import Path
from types import ModuleType
from typing import Any

from mesh._released_names import MOVED_MODULES, RENAMED


def current_path(name: str) -> str:
    """Return the path that a module has today, given any that it or one of its packages has had."""
    package, dot, child = name.rpartition(".")
    name = f"{current_path(package)}.{child}" if dot else name
    return _moves.get(name, name)


# Keyed by the package's current path, because that is what `from old_package import old_module` asks for.
_moves: dict[str, str] = {}
for _old, _current in sorted(MOVED_MODULES.items()):  # A package sorts before its modules.
    _moves[current_path(_old)] = _current


class AliasFinder:
    """A `sys.meta_path` finder for moved modules and for modules with renamed definitions."""

    def find_spec(self, name: str, path: Sequence[str] | None, target: ModuleType | None = None) -> ModuleSpec | None:
        if (current := current_path(name)) != name:
            return _alias_spec(name, current)
        if name in RENAMED:
            for finder in sys.meta_path[sys.meta_path.index(self) + 1 :]:
                if (spec := finder.find_spec(name, path, target)) is not None:
                    spec.loader = _OldNamesLoader(spec.loader)  # type: ignore[assignment]
                    return spec
        return None


def _alias_spec(name: str, current: str) -> ModuleSpec | None:
    # A finder runs under the global import lock, so importing the packages of `current` here could deadlock.
    directory = Path(__file__).parent.joinpath(*current.split(".")[1:-1])
    if (found := PathFinder.find_spec(current, [str(directory)])) is None:
        return None
    spec = ModuleSpec(name, _MovedModuleLoader(), origin=found.origin)  # type: ignore[arg-type]
    spec.submodule_search_locations = found.submodule_search_locations
    return spec


# Neither loader inherits from `importlib.abc.Loader`: importing that module would slow down every command.


class _MovedModuleLoader:
    def create_module(self, spec: ModuleSpec) -> ModuleType:
        """Return the loaded module itself. Another thread would keep a placeholder that it found in `sys.modules`."""
        module = import_module(current_path(spec.name))
        self._own_spec = module.__spec__
        return module

    def exec_module(self, module: ModuleType) -> None:
        module.__spec__ = self._own_spec  # The import system has just replaced it with that of the alias.


class _OldNamesLoader:
    """Wraps a module's real loader, and gives the module a `__getattr__` (PEP 562) for its old names."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader

    def __getattr__(self, name: str) -> object:
        return getattr(self._loader, name)

    def exec_module(self, module: ModuleType) -> None:
        self._loader.exec_module(module)
        vars(module)["__getattr__"] = partial(_resolve, module)


def _resolve(module: ModuleType, name: str) -> object:
    renamed = RENAMED[module.__name__]
    if name == "__all__":  # `from module import *` must bring the old names too.
        return sorted(key for key in {*vars(module), *renamed} if not key.startswith("_"))
    if name not in renamed:
        raise AttributeError(f"module {module.__name__!r} has no attribute {name!r}")
    home, _, current = renamed[name].rpartition(":")
    return getattr(import_module(home) if home else module, current)
