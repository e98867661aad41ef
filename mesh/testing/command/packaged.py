"""Lookup of scenarios by packaged name (`full-chaos`) or file path."""

import difflib
from importlib.resources import files
from pathlib import Path
from typing import Final

from mesh.testing.scenario import BadScenario, Scenario, load_scenario, parse_scenario

SUFFIX: Final = ".toml"
_FOLDER: Final = files("mesh.testing") / "scenarios"


def list_packaged() -> dict[str, str]:
    """Return each packaged scenario's description (its first comment line), by name."""
    by_name = {file.name.removesuffix(SUFFIX): file for file in _FOLDER.iterdir() if file.name.endswith(SUFFIX)}
    return {name: _first_comment(by_name[name].read_text(encoding="utf-8")) for name in sorted(by_name)}


def read_packaged(name: str) -> str:
    return (_FOLDER / f"{name}{SUFFIX}").read_text(encoding="utf-8")


def find_scenario(source: str) -> Scenario:
    """Load a packaged scenario or a file. Raises :class:`BadScenario`."""
    names = list(list_packaged())
    if source in names:
        return parse_scenario(read_packaged(source))
    if source.endswith(SUFFIX) or Path(source).exists():
        return load_scenario(Path(source))
    close = difflib.get_close_matches(source, names, n=1)
    suggestion = f"did you mean {close[0]!r}? " if close else ""
    raise BadScenario(
        f"there is no scenario {source!r}: {suggestion}the packaged scenarios are {', '.join(names)}; "
        f"for your own, give a file ending in {SUFFIX}"
    )


def _first_comment(text: str) -> str:
    first = text.partition("\n")[0]
    return first.removeprefix("#").strip() if first.startswith("#") else ""
