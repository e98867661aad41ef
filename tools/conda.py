"""Fetch conda-forge's CPython as python.lock pins it. `make lock-python` runs this module, which rewrites that lock.

Only rewriting needs micromamba. A package is a ZIP file of two tar files: its payload, and its metadata in `info/`.
"""

import hashlib
import io
import json
import os
import subprocess
import sys
import tarfile
import tempfile
import tomllib
import urllib.request
import zipfile
from http.client import HTTPException
from pathlib import Path
from typing import Final

from tools.environment import TREE
from tools.wheels import GLIBC_MINOR, PYTHON_VERSION, BuildFailed, sha256

LOCK: Final = TREE / "python.lock"
CHANNEL: Final = "https://conda.anaconda.org/conda-forge"
CACHE: Final = TREE / "build" / "conda"
PLATFORMS: Final = {"x86_64": "linux-64", "aarch64": "linux-aarch64", "windows": "win-64"}

_TIMEOUT_S: Final = 180
_HEADER: Final = f"# Packages of {CHANNEL}, with their SHA-256. Written by `make lock-python`.\n"
_UNUSED: Final = frozenset(
    (
        *("pip", "python_abi", "libpython", "ld_impl_linux-64", "ld_impl_linux-aarch64"),  # For building extensions.
        *("tk", "readline", "ncurses", "libuuid"),  # For modules that tapmesh does not import.
        *("ca-certificates", "libgcc", "libgomp", "_openmp_mutex"),  # The system's own are used.
    )
)


def fetch_packages(platform: str) -> list[Path]:
    """Return the locked packages of one of `PLATFORMS`. They are checked also when they come from the cache."""
    locked = tomllib.loads(LOCK.read_text(encoding="utf-8"))[platform]
    return [fetch_package(f"{CHANNEL}/{name}", digest, CACHE / name) for name, digest in locked.items()]


def fetch_package(url: str, digest: str, path: Path) -> Path:
    """Download a file to `path`, unless that already has the SHA-256 `digest`."""
    if path.is_file() and sha256(path) == digest:
        return path
    try:
        with urllib.request.urlopen(url, timeout=_TIMEOUT_S) as response:
            data = response.read()
    except (OSError, HTTPException) as error:
        raise BuildFailed(f"{url} could not be downloaded: {error}") from error
    if hashlib.sha256(data).hexdigest() != digest:
        raise BuildFailed(f"{url} does not have the SHA-256 in {LOCK.name}")
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_name(f".{path.name}.{os.getpid()}")  # Another build may be reading `path`.
    partial.write_bytes(data)
    return partial.replace(path)


def open_part(package: Path, part: str) -> tarfile.TarFile:
    """Open the "pkg" or the "info" of a package."""
    with zipfile.ZipFile(package) as parts:
        return tarfile.open(fileobj=io.BytesIO(parts.read(f"{part}-{package.stem}.tar.zst")))


def _solve(platform: str) -> dict[str, str]:
    """Return the SHA-256 of the newest packages, by their path in the channel."""
    wanted = [f"python={PYTHON_VERSION}.*=*_cp{PYTHON_VERSION.replace('.', '')}"]  # Not the free-threaded build.
    if platform.startswith("linux"):
        wanted.append("libsqlite[build_number='>=100']")  # The other builds need ICU, which is as large as Python.
    source = [f"--platform={platform}", "--override-channels", "--channel=conda-forge"]
    with tempfile.TemporaryDirectory() as temporary:
        command = ["micromamba", "create", "--dry-run", "--yes", "--json", f"--prefix={temporary}/python"]
        environment = os.environ | {"CONDA_OVERRIDE_GLIBC": f"2.{GLIBC_MINOR}"}
        done = subprocess.run([*command, *source, *wanted], env=environment, stdout=subprocess.PIPE, check=False)
    if done.returncode:
        raise BuildFailed(f"micromamba found no Python {PYTHON_VERSION} for {platform}: {done.stdout.decode()}")
    packages = json.loads(done.stdout)["actions"]["LINK"]
    return {f"{one['subdir']}/{one['fn']}": one["sha256"] for one in packages if one["name"] not in _UNUSED}


def write_lock() -> None:
    text = _HEADER
    for name, platform in PLATFORMS.items():
        text += f"\n[{name}]\n"
        text += "".join(f'"{path}" = "{digest}"\n' for path, digest in sorted(_solve(platform).items()))
    LOCK.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    try:
        write_lock()
    except (BuildFailed, OSError) as failure:
        sys.exit(f"{LOCK.name} was not changed: {failure}")
