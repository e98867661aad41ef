"""The archive's Python is locked, complete without a system's Python, and names no directory of its build."""

import hashlib
import io
import json
import platform
import subprocess
import tarfile
from pathlib import Path

import pytest

from tools.conda import fetch_package
from tools.interpreter import build_interpreter, replace_prefix
from tools.wheels import PYTHON_VERSION, BuildFailed

GLIBC = ("ld-linux", "libc.", "libdl.", "libm.", "libpthread.", "librt.", "libutil.")
REPORT = """
import ctypes.util, importlib, json, pathlib, sys, zoneinfo
for module in pathlib.Path(sys.prefix).glob("lib/*/lib-dynload/*.so"):
    importlib.import_module(module.name.partition(".")[0])
search_path = zoneinfo.TZPATH
zoneinfo.reset_tzpath(search_path[1:])
zoneinfo.ZoneInfo("Europe/Berlin")
print(json.dumps([search_path[0], [library for library in ctypes.util.dllist() if "/" in library]]))
"""


@pytest.mark.full
def test_interpreter_needs_only_glibc_and_keeps_its_licences(tmp_path):
    with tarfile.open(fileobj=io.BytesIO(build_interpreter(platform.machine()))) as archive:
        archive.extractall(tmp_path, filter="data")
    home = tmp_path / "python"
    time_zones, libraries = json.loads(subprocess.check_output([home / "bin/python", "-IB", "-c", REPORT], env={}))
    assert time_zones == "/usr/share/zoneinfo"
    foreign = [Path(library).name for library in libraries if not library.startswith(str(home))]
    assert [name for name in foreign if not name.startswith(GLIBC)] == []
    assert [file for file in home.rglob("*") if file.is_file() and b"_placehold_" in file.read_bytes()] == []
    assert any(home.glob(f"licenses/python-{PYTHON_VERSION}.*/LICENSE")) and any(home.glob("licenses/openssl-*/*"))


def test_prefix_is_replaced_without_moving_any_string_of_a_binary():
    binary = b"\1-I/long/path/a:/long/path/b\0/long/path\0next\0"
    expected = b"\1-I/usr/a:/usr/b" + bytes(13) + b"/usr" + bytes(7) + b"next\0"
    assert replace_prefix(binary, b"/long/path", is_text=False) == expected
    assert replace_prefix(b"'/long/path/a'\n", b"/long/path", is_text=True) == b"'/usr/a'\n"


def test_only_a_file_with_the_locked_hash_is_used(tmp_path):
    source, cached, digest = tmp_path / "source", tmp_path / "cache/package", hashlib.sha256(b"locked").hexdigest()
    with pytest.raises(BuildFailed, match="source could not be downloaded"):
        fetch_package(source.as_uri(), digest, cached)
    source.write_bytes(b"forged")
    with pytest.raises(BuildFailed, match="does not have the SHA-256"):
        fetch_package(source.as_uri(), digest, cached)
    assert not cached.exists()
    source.write_bytes(b"locked")
    fetch_package(source.as_uri(), digest, cached).write_bytes(b"damaged")
    assert fetch_package(source.as_uri(), digest, cached).read_bytes() == b"locked"
    source.unlink()
    assert fetch_package(source.as_uri(), digest, cached) == cached
