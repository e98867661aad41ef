"""Select the runtime packages from a lock file, and fetch their wheels for another machine."""

import hashlib
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from packaging.markers import Marker

from tools.environment import SOURCE_ONLY, TREE

PYTHON_VERSION: Final = (TREE / ".python-version").read_text(encoding="ascii").strip()
GLIBC_MINOR: Final = 34
"""The archive needs glibc 2.34, as in Red Hat Enterprise Linux 9. Ubuntu 22.04 has 2.35, and Debian 12 has 2.36."""
TIMESTAMP: Final = 1_577_836_800
"""The date of all files, so that builds are reproducible. It is in the past even for a board without a clock."""

_PROJECT: Final = "tapmesh (pyproject.toml)"
"""How the lock names the project and its extras. Dependency groups have another name."""


class BuildFailed(Exception):
    pass


@dataclass(frozen=True)
class Target:
    architecture: str

    def matches(self, marker: str) -> bool:
        environment = {
            "implementation_name": "cpython",
            "os_name": "posix",
            "platform_machine": self.architecture,
            "platform_python_implementation": "CPython",
            "platform_system": "Linux",
            "python_full_version": f"{PYTHON_VERSION}.0",
            "python_version": PYTHON_VERSION,
            "sys_platform": "linux",
        }
        return not marker or Marker(marker).evaluate(environment)

    def pip_options(self) -> list[str]:
        tags = [*(f"manylinux_2_{minor}" for minor in range(GLIBC_MINOR, 16, -1)), "manylinux2014"]
        platforms = [f"--platform={tag}_{self.architecture}" for tag in tags]
        return ["--only-binary=:all:", "--implementation=cp", f"--python-version={PYTHON_VERSION}", *platforms]


@dataclass(frozen=True)
class Pin:
    name: str
    version: str
    marker: str
    hashes: tuple[str, ...]
    required_by: frozenset[str]

    def requirement(self) -> str:
        return " ".join([f"{self.name}=={self.version}", *(f"--hash=sha256:{digest}" for digest in self.hashes)])


def read_lock(path: Path) -> list[Pin]:
    pins = []
    for block in re.split(r"\n(?=\w)", path.read_text(encoding="utf-8")):
        requirement, _, marker = block.partition("\\")[0].partition(";")
        name, version = requirement.strip().split("==")
        hashes = tuple(re.findall(r"--hash=sha256:(\w+)", block))
        required_by = frozenset(re.findall(r"# (?:via|  ) *(\S.*)", block))
        pins.append(Pin(name, version, marker.strip(), hashes, required_by))
    return pins


def runtime_pins(pins: Sequence[Pin], target: Target, *, also: Sequence[str] = ()) -> list[Pin]:
    """Return what the project, its extras and the packages in `also` need on `target`, directly or indirectly."""
    candidates = [pin for pin in pins if target.matches(pin.marker)]
    needed = {_PROJECT, *also}
    while more := {pin.name for pin in candidates if pin.required_by & needed} - needed:
        needed |= more
    return [pin for pin in candidates if pin.name in needed]


def run_pip(*arguments: str | Path, error_message: str) -> None:
    command = [sys.executable, "-m", "pip", "--disable-pip-version-check", "-qq", *arguments]
    environment = os.environ | {"SOURCE_DATE_EPOCH": str(TIMESTAMP)}
    if subprocess.run(command, env=environment, stdout=sys.stderr, check=False).returncode:
        raise BuildFailed(error_message)


def fetch_wheels(pins: Sequence[Pin], target: Target, cache: Path) -> list[Path]:
    """Return a wheel for each pin. Downloads are checked against the lock, also when they come from the cache."""
    binary = [pin for pin in pins if pin.name != SOURCE_ONLY]
    wheels = _run_cached(["download", *target.pip_options()], binary, cache)
    locked = {digest for pin in binary for digest in pin.hashes}
    if len(wheels) != len(binary) or any(sha256(wheel) not in locked for wheel in wheels):
        raise BuildFailed(f"the cached wheels do not match the lock; delete {cache} and try again")
    if source := [pin for pin in pins if pin.name == SOURCE_ONLY]:
        wheels += _run_cached(["wheel", "--no-build-isolation", "--use-pep517"], source, cache)
    return wheels


def _run_cached(command: Sequence[str], pins: Sequence[Pin], cache: Path) -> list[Path]:
    """Return the wheels that a pip command produces for `pins`. An entry of the cache is complete or absent."""
    requirements = "\n".join(pin.requirement() for pin in pins)
    entry = cache / hashlib.sha256(f"{command}{requirements}".encode()).hexdigest()[:16]
    if not entry.is_dir():
        cache.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=cache) as temporary:
            listing, output = Path(temporary, "requirements.txt"), Path(temporary, "wheels")
            listing.write_text(requirements, encoding="utf-8")
            destination = "--dest" if command[0] == "download" else "--wheel-dir"
            options = ["--no-deps", "--require-hashes", f"--requirement={listing}", f"{destination}={output}"]
            run_pip(*command, *options, error_message="pip could not fetch the locked wheels from a package index")
            if not entry.is_dir():  # Another build may have been faster.
                output.rename(entry)
    return sorted(entry.glob("*.whl"))


def sha256(path: Path) -> str:
    with path.open("rb") as file:
        return hashlib.file_digest(file, "sha256").hexdigest()
