"""`tools/find-python` selects a supported interpreter from the PATH, or explains what to install."""

import shutil
import subprocess
import sys
import tomllib

import pytest
from packaging.specifiers import SpecifierSet

from tests.support.paths import TREE

PROJECT = tomllib.loads((TREE / "pyproject.toml").read_text(encoding="utf-8"))["project"]


@pytest.fixture
def path(tmp_path):
    """A directory to use as the whole PATH, without any Python."""
    for name in ("readlink", "tr"):
        (tmp_path / name).symlink_to(shutil.which(name))
    return tmp_path


def add_python(file, prelude="pass"):
    """Install a wrapper for this interpreter that runs `prelude` before the code given with -c."""
    file.write_text(f'#!/bin/sh\nexec {sys.executable} -c "import sys; {prelude}; $2"\n', encoding="utf-8")
    file.chmod(0o755)
    return file


def find(path, **variables):
    command, environment = [TREE / "tools" / "find-python"], {"PATH": str(path), **variables}
    return subprocess.run(command, cwd=path, env=environment, capture_output=True, text=True, check=False)


@pytest.mark.parametrize("minor", range(11, 17))
def test_accepted_versions_are_those_that_the_package_supports(path, minor):
    python = add_python(path / "python3", f"import ensurepip, venv; sys.version_info = (3, {minor}, 0)")
    found = find(path)
    if f"3.{minor}" in SpecifierSet(PROJECT["requires-python"]):
        assert (found.returncode, found.stdout) == (0, f"{python}\n")
    else:
        assert (found.returncode, found.stdout) == (1, "")
        assert found.stderr.endswith("    uv python install 3.14\n")


def test_broken_shim_is_skipped(path):
    add_python(path / "python3.14", "sys.exit(127)")
    python = add_python(path / "python3")
    assert find(path).stdout == f"{python}\n"


@pytest.mark.parametrize("directory", [".", ".local/bin"], ids=["on the PATH", "where uv installs it"])
def test_supported_version_is_found_beside_a_newer_default(path, directory):
    add_python(path / "python3", "import ensurepip, venv; sys.version_info = (3, 15, 0)")
    (path / directory).mkdir(parents=True, exist_ok=True)
    python = add_python(path / directory / "python3.14")
    assert find(path, HOME=str(path)).stdout == f"{python}\n"


def test_missing_ensurepip_names_the_debian_package(path):
    add_python(path / "python3", "sys.modules['ensurepip'] = None")
    found = find(path)
    assert found.returncode == 1 and "apt-get install python3.14-venv" in found.stderr


def test_explicit_interpreter_is_never_replaced_by_another(path):
    add_python(path / "python3")
    found = find(path, PYTHON="/no/such/python")
    assert found.returncode == 1 and "PYTHON=/no/such/python" in found.stderr
