"""Make the archive's interpreter from conda-forge's packages: a tar file that runs wherever it is unpacked.

Python and its libraries find each other by relative paths. But some files also name the directory in which they were
built, as a placeholder that conda would replace with the real one. That directory is below /home, where another user
could put OpenSSL's configuration, so it becomes /usr. packaging/sitecustomize.py names the paths that matter.
"""

import gzip
import io
import json
import re
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import Final

from tools.conda import fetch_packages, open_part
from tools.environment import TREE
from tools.wheels import PYTHON_VERSION, TIMESTAMP

_PREFIX: Final = b"/usr"
_LIBRARY: Final = f"lib/python{PYTHON_VERSION}"
_WANTED: Final = ("bin/python", f"bin/python{PYTHON_VERSION}", "lib/*.so.*", f"{_LIBRARY}/**", "share/zoneinfo/**")
_UNWANTED: Final = (
    "**/__pycache__/**",
    "lib/libpython*",  # The program is linked statically.
    *(f"{_LIBRARY}/{name}/**" for name in ("config-*", "site-packages", "test", "ensurepip", "pydoc_data")),
    *(f"{_LIBRARY}/{name}/**" for name in ("curses", "idlelib", "tkinter", "turtledemo")),
    *(f"{_LIBRARY}/lib-dynload/{name}*" for name in ("_curses", "_tkinter", "_uuid", "readline", "*test", "xx")),
)


@dataclass(frozen=True)
class _File:
    name: str
    data: bytes = b""
    is_executable: bool = False
    link_target: str = ""


def build_interpreter(architecture: str) -> bytes:
    """Return the compressed tar file. It has links and executables, which a USB stick could not hold unpacked."""
    files = [_File(f"{_LIBRARY}/sitecustomize.py", (TREE / "packaging/sitecustomize.py").read_bytes())]
    for package in fetch_packages(architecture):
        files += _select_files(package)
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as archive:
        for file in sorted(files, key=lambda file: file.name):
            member = tarfile.TarInfo(f"python/{file.name}")
            member.size, member.mtime, member.mode = len(file.data), TIMESTAMP, 0o755 if file.is_executable else 0o644
            if file.link_target:
                member.type, member.linkname = tarfile.SYMTYPE, file.link_target
            archive.addfile(member, io.BytesIO(file.data))
    return gzip.compress(output.getvalue(), compresslevel=4, mtime=0)


def _select_files(package: Path) -> Iterator[_File]:
    """Yield what tapmesh needs of a package, and its licences."""
    metadata = {file.name: file for file in _read_files(package, "info")}
    paths = {path["_path"]: path for path in json.loads(metadata["info/paths.json"].data)["paths"]}
    for file in _read_files(package, "pkg"):
        metadata[file.name] = file  # Newer packages have their licences in this part.
        if not _is_needed(file.name):
            continue
        path = paths[file.name]
        if "prefix_placeholder" in path and not file.link_target:
            data = replace_prefix(file.data, path["prefix_placeholder"].encode(), is_text=path["file_mode"] == "text")
            yield _File(file.name, data, file.is_executable)
        else:
            yield file
    for name, file in metadata.items():
        if name.startswith("info/licenses/"):
            yield _File(f"licenses/{package.stem}/{name.removeprefix('info/licenses/')}", file.data)


def _read_files(package: Path, part: str) -> Iterator[_File]:
    with open_part(package, part) as archive:
        for member in archive:
            if member.issym():
                yield _File(member.name, link_target=member.linkname)
            elif contents := archive.extractfile(member):
                yield _File(member.name, contents.read(), is_executable=bool(member.mode & 0o100))


def _is_needed(name: str) -> bool:
    matches = PurePosixPath(name).full_match
    return any(map(matches, _WANTED)) and not any(map(matches, _UNWANTED))


def replace_prefix(data: bytes, placeholder: bytes, *, is_text: bool) -> bytes:
    """Replace a placeholder as conda does. In a binary, each C string is padded, so that no offset changes."""
    if is_text:
        return data.replace(placeholder, _PREFIX)
    strings = re.compile(re.escape(placeholder) + rb"[^\0]*")
    return strings.sub(lambda string: string[0].replace(placeholder, _PREFIX).ljust(len(string[0]), b"\0"), data)
