"""Run mutmut on modules of the pure packages, and print scores and survivors as JSON. See README.md."""

from __future__ import annotations

import json
import os
import re
import resource
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path
from typing import Final

TREE: Final = Path(__file__).resolve().parents[2]
COPIED: Final = ("mesh", "reader", "gateway", "tests", "tools", "experiments", "docs", "deploy")
ADDRESS_SPACE_BYTES_MAX: Final = 4 * 1024**3
"""Stops a mutant's runaway allocation before it exhausts the machine."""
IMPURE: Final = re.compile(r"^(from (mesh\.shell|gateway|tools)|import (trio|subprocess))", re.MULTILINE)
PACKAGES: Final = ("core", "replication", "device", "entries", "spreadsheets", "views")
CONFIGURATION: Final = """
[tool.mutmut]
source_paths = ["mesh"]
only_mutate = {sources}
also_copy = ["reader", "gateway", "tools", "experiments", "docs", "deploy"]
do_not_mutate_patterns = ['^\\s*raise ', '^\\s*assert ', 'effects\\.append\\((events\\.)?Note\\(', '^\\s*problem = ']
pytest_add_cli_args = ["-p", "no:cacheprovider", "--hypothesis-profile=mutation"]
pytest_add_cli_args_test_selection = {tests}
timeout_multiplier = 10.0
timeout_constant = 5.0
use_git_change_detection = false
track_dependencies = false
"""
PROFILE: Final = (
    'settings.register_profile("mutation", deadline=None, derandomize=True, max_examples=25, database=None)'
)


def prepare(directory: Path) -> None:
    """Copy the tree to `directory` and configure mutmut there."""
    for name in COPIED:
        shutil.copytree(TREE / name, directory / name, ignore=shutil.ignore_patterns("__pycache__"))
    unit = sorted(path for package in PACKAGES for path in (TREE / "tests/unit/mesh" / package).rglob("test_*.py"))
    pure = [path for path in unit if not IMPURE.search(path.read_text())]
    tests = [str(path.relative_to(TREE)) for path in pure]
    tests += ["tests/property/test_cards.py", "tests/vectors/test_vectors.py"]
    configuration = CONFIGURATION.format(
        sources=json.dumps([f"mesh/{package}/*.py" for package in PACKAGES]), tests=json.dumps(tests)
    )
    (directory / "pyproject.toml").write_text((TREE / "pyproject.toml").read_text() + configuration)
    conftest = directory / "tests" / "conftest.py"
    conftest.write_text(conftest.read_text().replace("settings.load_profile", PROFILE + "\nsettings.load_profile"))


def mutmut(directory: Path, *arguments: str) -> str:
    command = [sys.executable, "-m", "mutmut", *arguments]
    return subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False).stdout


def scores(directory: Path) -> dict[str, object]:
    """Summarise the results of all mutants tested so far."""
    by_module: dict[str, Counter[str]] = {}
    survivors: dict[str, list[str]] = {}
    for line in mutmut(directory, "results", "--all", "true").splitlines():
        name, _, verdict = line.strip().partition(": ")
        if not name.startswith("mesh.") or verdict == "not checked":
            continue
        module = name.rpartition(".")[0]
        by_module.setdefault(module, Counter())[verdict] += 1
        if verdict in {"survived", "no tests"}:
            diff = [text for text in mutmut(directory, "show", name).splitlines() if re.match(r"[-+] ", text)]
            survivors.setdefault(module, []).append(f"{name.rpartition('.')[2]} ({verdict}): " + " => ".join(diff))
    modules = {module: {**counts, "killed_share": _share(counts)} for module, counts in sorted(by_module.items())}
    total = sum(by_module.values(), Counter())
    return {"together": {**total, "killed_share": _share(total)}, "modules": modules, "survivors": survivors}


def _share(counts: Counter[str]) -> float:
    return round((counts["killed"] + counts["timeout"]) / max(1, counts.total()), 3)


def main() -> None:
    directory = Path(sys.argv[1])
    if not directory.exists():
        directory.mkdir(parents=True)
        prepare(directory)
    resource.setrlimit(resource.RLIMIT_AS, (ADDRESS_SPACE_BYTES_MAX, ADDRESS_SPACE_BYTES_MAX))
    os.nice(19)
    for module in sys.argv[2:]:
        mutmut(directory, "run", "--max-children", "1", f"{module}.*")
    found = scores(directory)
    if not found["modules"]:
        sys.exit("no mutant was tested: check the module names, and that the tests pass without mutation")
    print(json.dumps(found, indent=1, ensure_ascii=False))


if __name__ == "__main__":
    main()
