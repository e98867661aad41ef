"""Set up Windows' CPython under Wine in build/.wine, with the locked wheels. Run by `make test-wine`.

It needs an x86-64 machine with Debian's `wine`, `wine64` and `binutils`. Gaps of Wine 8 are filled here, and never in
the product.
"""

import os
import shutil
import subprocess
import sys
import sysconfig
import zipfile
from pathlib import Path
from typing import Final

from packaging.markers import Marker

from tools.conda import LOCK, fetch_packages, open_part
from tools.environment import LIBRARIES_LOCK, TREE, digest, is_current
from tools.wheels import PYTHON_VERSION, BuildFailed, Target, fetch_wheels, read_lock, runtime_pins

HOME: Final = TREE / "build/.wine"
"""The dot keeps setuptools out. It would follow the link of drive Z:, and search the whole machine for packages."""
PYTHON: Final = HOME / "python/python.exe"
_PACKAGES: Final = PYTHON.parent / "Lib/site-packages"
_PROGRAMS: Final = {"wine": "Debian's wine and wine64", "ld": "Debian's binutils"}
_TEST_TOOLS: Final = ("hypothesis", "pytest", "pytest-timeout", "pytest-trio", "pytest-xdist")
_RANDOM_LIBRARY: Final = "LIBRARY bcryptprimitives\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n"
"""The one function that Rust's standard library needs and Wine 8 lacks."""
_SITE_CUSTOMIZE: Final = """\
import sys, types
from trio._core import _io_windows as io

base = io._get_underlying_socket
io._get_underlying_socket = lambda sock, which=None: base(sock)  # Wine has no SIO_BSP_HANDLE_SELECT.
sys.modules["serial.tools.list_ports_windows"] = types.SimpleNamespace(comports=list)
"""


class _Windows(Target):
    def matches(self, marker: str) -> bool:
        system = {"os_name": "nt", "platform_system": "Windows", "sys_platform": "win32", "platform_machine": "AMD64"}
        python = {"python_version": PYTHON_VERSION, "python_full_version": f"{PYTHON_VERSION}.0"}
        return not marker or Marker(marker).evaluate(system | python)

    def pip_options(self) -> list[str]:
        return ["--only-binary=:all:", f"--python-version={PYTHON_VERSION}", f"--platform=win_{self.architecture}"]


_TARGET: Final = _Windows("amd64")


def windows_path(path: Path) -> str:
    return "Z:" + str(path.absolute()).replace("/", "\\")


def wine_environment() -> dict[str, str]:
    return os.environ | {
        "WINEPREFIX": str(HOME / "prefix"),
        "WINEDEBUG": "-all",
        "WINEDLLOVERRIDES": "mscoree,mshtml=",  # Otherwise Wine offers to download .NET and a browser.
        "PYTHONPYCACHEPREFIX": windows_path(HOME / "bytecode"),
    }


def _run(*command: str | Path) -> None:
    if subprocess.run(command, env=wine_environment(), stdin=subprocess.DEVNULL, check=False).returncode:
        raise BuildFailed(f"{command[0]} failed")


def _install_python() -> None:
    shutil.rmtree(PYTHON.parent, ignore_errors=True)
    for package in fetch_packages("windows"):
        with open_part(package, "pkg") as payload:
            payload.extractall(PYTHON.parent, filter="data")
    pins = runtime_pins(read_lock(TREE / LIBRARIES_LOCK), _TARGET, also=_TEST_TOOLS)
    for wheel in fetch_wheels(pins, _TARGET, HOME / "wheels"):
        with zipfile.ZipFile(wheel) as archive:
            archive.extractall(_PACKAGES)
    (_PACKAGES / "sitecustomize.py").write_text(_SITE_CUSTOMIZE, encoding="ascii")
    (definition := HOME / "random.def").write_text(_RANDOM_LIBRARY, encoding="ascii")
    _run("ld", "-m", "i386pep", "--shared", "-e", "0", definition, "-o", PYTHON.with_name("bcryptprimitives.dll"))
    _run("wine", "winecfg", "-v", "win10")


def _install_project() -> None:
    """Point at this checkout, and copy the entry points from `.venv`."""
    (_PACKAGES / "tapmesh.pth").write_text(windows_path(TREE), encoding="utf-8")
    for outdated in _PACKAGES.glob("tapmesh-*.dist-info"):
        shutil.rmtree(outdated)
    (metadata,) = Path(sysconfig.get_path("purelib")).glob("tapmesh-*.dist-info")
    shutil.copytree(metadata, _PACKAGES / metadata.name)


def set_up() -> None:
    stamp = HOME / "stamp"
    inputs = digest(*(path.read_bytes() for path in (TREE / LIBRARIES_LOCK, LOCK, Path(__file__))))
    if not is_current(stamp, inputs):
        if missing := [f"{name} ({source})" for name, source in _PROGRAMS.items() if not shutil.which(name)]:
            raise BuildFailed(f"install {', '.join(missing)}")
        _install_python()
        stamp.write_text(inputs, encoding="ascii")
    _install_project()


if __name__ == "__main__":
    try:
        set_up()
    except BuildFailed as error:
        sys.exit(f"Wine was not set up: {error}")
