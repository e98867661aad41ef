"""Bring .venv up to date with the lock files. Run by the Makefile; uses only the standard library.

Two stamp files hash the environment's inputs: one for the libraries (lock files, interpreter, tree path) and one for
the project (pyproject.toml, commit). Touching a file therefore rebuilds nothing. Each stamp is written last, so an
interrupted installation is repeated. A file lock serialises concurrent runs.
"""

import fcntl
import hashlib
import subprocess
import sys
import venv
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tools.version import find_commit

TREE: Final = Path(__file__).resolve().parent.parent
BUILD_LOCK: Final = "requirements-build.lock"
LIBRARIES_LOCK: Final = "requirements.lock"

# The only dependency without a wheel. Compiling others on a reader would need build tools that are not pinned.
SOURCE_ONLY: Final = "pydes"

INDEX_NEEDED: Final = "the first run needs a package index that pip can reach"


class InstallFailed(Exception):
    """An installation step failed. pip has already printed the details."""


def digest(*parts: bytes) -> str:
    """Hash `parts` with SHA-256, hashing each first so that their boundaries are unambiguous."""
    return hashlib.sha256(b"".join(hashlib.sha256(part).digest() for part in parts)).hexdigest()


def libraries_stamp(tree: Path) -> str:
    """Hash the lock files, the interpreter and the tree's path, which installed scripts embed."""
    locks = [(tree / name).read_bytes() for name in (BUILD_LOCK, LIBRARIES_LOCK)]
    # A version manager may reach the same interpreter through a link.
    interpreter = f"{sys.version} {Path(sys.base_prefix).resolve()} {tree}"
    return digest(*locks, interpreter.encode())


def project_stamp(tree: Path) -> str:
    """Hash the inputs of the project's version and entry points."""
    return digest((tree / "pyproject.toml").read_bytes(), find_commit(tree).encode())


def is_current(stamp: Path, value: str) -> bool:
    return stamp.is_file() and stamp.read_text(encoding="ascii") == value


@contextmanager
def lock_file(path: Path) -> Iterator[None]:
    """Wait for an exclusive lock on `path`. The kernel releases it if the process dies."""
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def run(command: Sequence[str | Path], *, error_message: str) -> None:
    if subprocess.run([str(part) for part in command], cwd=TREE, check=False).returncode != 0:
        raise InstallFailed(error_message)


def pip_command(environment: Path) -> list[str | Path]:
    return [environment / "bin" / "python", "-m", "pip", "--disable-pip-version-check"]


def install_libraries(environment: Path) -> None:
    """Recreate the environment and install the locked packages, verifying their hashes."""
    print(f"Making {environment.name} with Python {sys.version.split()[0]} from {LIBRARIES_LOCK}", file=sys.stderr)
    venv.create(environment, clear=True, with_pip=True, symlinks=True)
    locked = [*pip_command(environment), "-qq", "install", "--require-hashes", "--no-deps"]
    run([*locked, "-r", BUILD_LOCK], error_message=f"pip could not install {BUILD_LOCK}; {INDEX_NEEDED}")
    wheels = ["--only-binary=:all:", f"--no-binary={SOURCE_ONLY}", "--no-build-isolation", "--use-pep517"]
    run(
        [*locked, *wheels, "-r", LIBRARIES_LOCK],
        error_message=f"pip could not install {LIBRARIES_LOCK}; {INDEX_NEEDED}",
    )


def install_project(environment: Path) -> None:
    """Install the tree in editable mode, and check that the locked packages satisfy pyproject.toml."""
    editable = [*pip_command(environment), "-qq", "install", "--no-deps", "--no-build-isolation", "--editable", "."]
    run(editable, error_message="pip could not install this tree")
    run(
        [*pip_command(environment), "check"],
        error_message=f"{LIBRARIES_LOCK} does not satisfy pyproject.toml; run `make lock` and commit both",
    )


def bring_up_to_date(tree: Path) -> None:
    """Repeat the installation steps whose stamps are stale."""
    environment = tree / ".venv"
    libraries, project = environment / "libraries.stamp", environment / "project.stamp"
    with lock_file(tree / ".venv.busy"):
        if not is_current(libraries, stamp := libraries_stamp(tree)):
            install_libraries(environment)
            libraries.write_text(stamp, encoding="ascii")
        if not is_current(project, stamp := project_stamp(tree)):
            install_project(environment)
            project.write_text(stamp, encoding="ascii")


def main() -> int:
    try:
        bring_up_to_date(TREE)
    except (InstallFailed, OSError, subprocess.CalledProcessError) as failure:
        print(f"The virtual environment is not ready: {failure}.", file=sys.stderr)
        print("Nothing outside .venv was changed; `make clean` starts again.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
