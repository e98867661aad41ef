"""Build the archives that install tapmesh without a network (docs/administration/install.md), and print their paths."""

import argparse
import gzip
import hashlib
import io
import shutil
import sys
import tarfile
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from packaging.version import Version

from tools.environment import LIBRARIES_LOCK, TREE
from tools.interpreter import build_interpreter
from tools.manual.site import build_site
from tools.version import SOURCES, source_version
from tools.wheels import GLIBC_MINOR, TIMESTAMP, BuildFailed, Target, fetch_wheels, read_lock, run_pip, runtime_pins

ARCHITECTURES: Final = ("aarch64", "x86_64")
PIP_LOCK: Final = "requirements-pip.lock"
CACHE: Final = TREE / "build" / "wheels"

_DOCUMENTS: Final = ("README.md", "CHANGELOG.md", "SECURITY.md", "LICENSE")
_DIRECTORIES: Final = {"": TREE / "packaging/archive", "systemd": TREE / "packaging/systemd"}


def list_files(path: Path) -> list[Path]:
    """Return a file, or the files in a directory without hidden ones and bytecode."""
    if path.is_file():
        return [path]
    files = (file for file in path.rglob("*") if file.is_file())
    return [
        file
        for file in files
        if not any(part.startswith((".", "__pycache__")) for part in file.relative_to(path).parts)
    ]


def build_project_wheel(version: str, directory: Path) -> Path:
    """Build from a copy, because setuptools would add the leftovers of earlier builds in the tree."""
    source = directory / "source"
    for name in (*SOURCES, *_DOCUMENTS, "tools/version.py"):
        for file in list_files(TREE / name):
            copy = source / file.relative_to(TREE)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    (source / "PKG-INFO").write_text(f"Version: {version}\n", encoding="utf-8")
    options = ["--no-deps", "--no-index", "--no-build-isolation", "--no-cache-dir", f"--wheel-dir={directory}"]
    run_pip("wheel", *options, source, error_message="pip could not build the wheel of this tree")
    (wheel,) = directory.glob("*.whl")
    return wheel


def collect_contents(version: str, architecture: str, project: Path) -> dict[str, bytes]:
    """Return the archive's files by name."""
    files = {"LICENSE": TREE / "LICENSE"}
    for name, source in {**_DIRECTORIES, "manual": build_site()}.items():
        files |= {str(name / file.relative_to(source)): file for file in list_files(source)}
    target = Target(architecture)
    pins = runtime_pins(read_lock(TREE / LIBRARIES_LOCK), target)
    wheels = [*fetch_wheels(pins, target, CACHE), *fetch_wheels(read_lock(TREE / PIP_LOCK), target, CACHE), project]
    files |= {f"wheels/{wheel.name}": wheel for wheel in wheels}
    contents = {
        "RELEASE": f"{version} {architecture} 2.{GLIBC_MINOR}\n".encode(),
        "python.tar.gz": build_interpreter(architecture),
    }
    contents |= {name: file.read_bytes() for name, file in files.items()}
    return contents | {"SHA256SUMS": list_checksums(contents)}


def list_checksums(contents: Mapping[str, bytes]) -> bytes:
    return "".join(f"{hashlib.sha256(contents[name]).hexdigest()}  {name}\n" for name in sorted(contents)).encode()


def write_archive(contents: Mapping[str, bytes], path: Path) -> None:
    """Write only regular files, which any file system can hold, with no owner or date of this machine."""
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_name(f".{path.name}.partial")
    with (
        partial.open("wb") as file,
        # Python and the wheels are compressed already.
        gzip.GzipFile(filename="", fileobj=file, mode="wb", compresslevel=1, mtime=0) as compressed,
        tarfile.open(fileobj=compressed, mode="w") as archive,
    ):
        for name, data in sorted(contents.items()):
            member = tarfile.TarInfo(f"{path.name.removesuffix('.tar.gz')}/{name}")
            member.size, member.mtime, member.mode = len(data), TIMESTAMP, 0o755 if name == "install" else 0o644
            archive.addfile(member, io.BytesIO(data))
    partial.replace(path)


def main() -> int:
    parser = argparse.ArgumentParser(prog="make package", description=__doc__)
    parser.add_argument("--arch", action="append", choices=ARCHITECTURES, help="default: both")
    parser.add_argument("--output", type=Path, default=Path("dist"), help="default: dist")
    parser.add_argument("--version", type=Version, help="default: derived from the commit")
    options = parser.parse_args()
    version = str(options.version or source_version(TREE))
    try:
        with tempfile.TemporaryDirectory() as temporary:
            project = build_project_wheel(version, Path(temporary))
            for architecture in options.arch or ARCHITECTURES:
                path = options.output / f"tapmesh-{version}-{architecture}.tar.gz"
                write_archive(collect_contents(version, architecture, project), path)
                print(path)
    except (BuildFailed, OSError) as failure:
        print(f"The archive was not built: {failure}.", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
