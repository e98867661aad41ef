"""The marker that keeps the library out of the payment system's directories, where it would bypass the money rules."""

from os import PathLike
from pathlib import Path
from typing import Final, Literal

from mesh.errors import LocalError
from mesh.shell.system.files import write_new_file

_CREATORS: Final = {"authority": "Authority.create", "member": "join(), accept_approval() or Authority.enrol"}


def mark_directory(directory: Path, purpose: Literal["authority", "member"]) -> None:
    """Record that the library has finished creating `directory`."""
    write_new_file(directory / f"library-{purpose}", b"mesh.node created this directory.\n")


def require_directory(name: str | PathLike[str], purpose: Literal["authority", "member"]) -> Path:
    """Return the absolute path of a marked directory, which stays valid if the program changes its own."""
    directory = Path(name).absolute()
    if not (directory / f"library-{purpose}").is_file():
        problem = f"is not the directory of a mesh.node {purpose}" if directory.exists() else "does not exist"
        raise LocalError(f"{directory} {problem}; create one with {_CREATORS[purpose]}()")
    return directory
