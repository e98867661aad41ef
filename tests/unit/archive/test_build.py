"""`make package` takes exactly the locked runtime packages, for the target machine."""

import hashlib
import platform
import re
import subprocess
import sys
import tarfile
import tomllib
from importlib.metadata import requires

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name, parse_wheel_filename

from tests.support.paths import TREE
from tools.wheels import Target, read_lock, runtime_pins

PINS = read_lock(TREE / "requirements.lock")


def installed_dependencies(requirements, extras=()):
    """Follow the metadata of the installed packages, which is independent of the lock's comments."""
    names = set()
    for requirement in map(Requirement, requirements or ()):
        if not requirement.marker or any(requirement.marker.evaluate({"extra": extra}) for extra in ("", *extras)):
            names.add(canonicalize_name(requirement.name))
            names |= installed_dependencies(requires(requirement.name), requirement.extras)
    return names


def test_selection_has_the_runtime_dependencies_and_extras_but_no_development_tools():
    project = tomllib.loads((TREE / "pyproject.toml").read_text("utf-8"))["project"]
    extras = [line for lines in project["optional-dependencies"].values() for line in lines]
    here = Target(platform.machine())
    assert {pin.name for pin in runtime_pins(PINS, here)} == installed_dependencies(project["dependencies"] + extras)


@pytest.mark.full
@pytest.mark.parametrize("arch", ["x86_64", pytest.param("aarch64", marks=pytest.mark.soak)])
def test_archive_is_complete_and_locked(tmp_path, arch):
    command = [sys.executable, "-m", "tools.package", f"--arch={arch}", f"--output={tmp_path}"]
    with tarfile.open(subprocess.check_output(command, cwd=TREE, text=True).strip()) as archive:
        assert all(member.isfile() and (member.uid, member.uname) == (0, "") for member in archive)
        files = {member.name.partition("/")[2]: archive.extractfile(member).read() for member in archive}
    assert len({name.lower() for name in files}) == len(files)  # FAT ignores case.
    digests = {name: hashlib.sha256(data).hexdigest() for name, data in files.items() if name != "SHA256SUMS"}
    assert files["SHA256SUMS"].decode().splitlines() == [f"{digests[name]}  {name}" for name in sorted(digests)]
    assert {"install", "python.tar.gz", "installer/main.py", "systemd/tapmesh-reader@.service"} < set(files)
    assert {"manual/index.html", "manual/searchindex.js", "manual/_images/office.png"} < set(files)

    pins = {pin.name: pin for pin in [*runtime_pins(PINS, Target(arch)), *read_lock(TREE / "requirements-pip.lock")]}
    names = [name.removeprefix("wheels/") for name in files if name.startswith("wheels/")]
    wheels = {parse_wheel_filename(name)[0]: name for name in names}
    assert set(wheels) == {*pins, "tapmesh"}
    for package, name in wheels.items():
        assert package in ("tapmesh", "pydes") or digests[f"wheels/{name}"] in pins[package].hashes
        assert name.endswith(("-none-any.whl", f"_{arch}.whl"))
        assert min(map(int, re.findall(r"manylinux_2_(\d+)", name)), default=17) <= 34
