"""The archive's `install` script refuses unsuitable machines and damaged files before it starts the installer."""

import os
import subprocess

import pytest

from tests.support.paths import TREE
from tests.support.wording import Effect
from tools.package import list_checksums

SCRIPT = TREE / "packaging/archive/install"
# Stands in for the installer, so that these tests cannot change the machine.
STUB = b"import os, sys\ndef main(): print('installing from', os.getcwd(), *sys.argv[1:])\n"


@pytest.fixture
def unpack(tmp_path, require_program, require_system):
    require_program("systemd-sysusers")
    system_python = os.path.realpath("/usr/bin/python3").removeprefix("/usr/bin/")
    require_system(system_python.startswith("python3."), "there is no /usr/bin/python3")

    def unpack(version="0.2.9", architecture="aarch64", python=system_python):
        directory = tmp_path / "USB stick" / f"tapmesh-{version}-{architecture}"
        contents = {
            "install": SCRIPT.read_bytes(),
            "installer/main.py": STUB,
            "RELEASE": f"{version} {architecture} 2.36\n".encode(),
            "docs/a page.md": b"text",
            f"wheels/{python}.txt": b"",
        }
        for name, data in (contents | {"SHA256SUMS": list_checksums(contents)}).items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_bytes(data)
        return directory

    return unpack


@pytest.fixture
def install(tmp_path):
    def install(*arguments, machine="aarch64", bits=64, user=0, libc="echo glibc 2.41"):
        programs = {
            "uname": f"echo {machine}",
            "id": f"echo {user}",
            "getconf": f'if [ "$1" = LONG_BIT ]; then echo {bits}; else {libc}; fi',
        }
        for name, text in programs.items():
            (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
            (tmp_path / name).chmod(0o755)
        environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
        return subprocess.run(["sh", *arguments], env=environment, capture_output=True, text=True, check=False)

    return install


def assert_refused(done, reason):
    assert (done.returncode, done.stdout) == (2, "")
    assert reason in done.stderr and done.stderr.endswith(f"{Effect.NOTHING_CHANGED}.\n")


@pytest.mark.parametrize(
    ("machine", "reason"),
    [
        ({"machine": "armv7l", "bits": 32}, "32-bit operating system"),
        ({"machine": "aarch64", "bits": 32}, "32-bit operating system"),
        ({"machine": "x86_64"}, "for aarch64, but this machine is x86_64"),
        ({"user": 1000}, "use sudo"),
        ({"libc": "echo glibc 2.31"}, "needs glibc 2.36 or later, but this system has glibc 2.31"),
        ({"libc": "false"}, "another C library"),
    ],
)
def test_unsuitable_machine_is_refused(unpack, install, machine, reason):
    assert_refused(install(unpack() / "install", **machine), reason)


def test_unsupported_python_is_refused(unpack, install):
    assert_refused(install(unpack(python="python3.99") / "install"), "needs Python 3.99, but this system has Python 3.")


def test_unknown_argument_is_refused(unpack, install):
    assert_refused(install(unpack() / "install", "--force"), "Unknown argument: --force")


@pytest.mark.parametrize(
    ("name", "data", "reason"),
    [
        ("docs/a page.md", None, "missing or unreadable: docs/a page.md"),
        ("docs/a page.md", b"test", "altered: docs/a page.md"),
        ("installer/main.py", b"", "altered: installer/main.py"),
        ("RELEASE", None, "missing or unreadable: RELEASE"),
        ("RELEASE", b"", "altered: RELEASE"),
        ("wheels/other.whl", b"", "unexpected: wheels/other.whl"),
        ("SHA256SUMS", None, "missing: SHA256SUMS"),
        ("SHA256SUMS", b"\0" * 100, "altered: SHA256SUMS"),
    ],
)
def test_damaged_archive_is_refused(unpack, install, name, data, reason):
    directory = unpack()
    if data is None:
        (directory / name).unlink()
    else:
        (directory / name).write_bytes(data)
    assert_refused(install(directory / "install"), reason)


def test_files_left_by_macos_and_windows_are_ignored(unpack, install):
    directory = unpack()
    for name in (".DS_Store", "wheels/._pip.whl", "docs/Thumbs.db"):
        (directory / name).touch()
    assert install(directory / "install").stdout == f"installing from {directory}\n"


def test_wildcard_selects_the_newest_archive_for_the_machine(unpack, install):
    wanted = unpack("0.2.10", "x86_64")
    archives = sorted([unpack("0.2.9", "x86_64"), wanted, unpack("0.2.1", "aarch64"), unpack("0.3", "aarch64")])
    done = install(*(archive / "install" for archive in archives), "--downgrade", machine="x86_64")
    assert done.stdout == f"installing from {wanted} --downgrade\n"


def test_scripts_pass_shellcheck(require_program):
    subprocess.run([require_program("shellcheck"), SCRIPT, TREE / "packaging/install"], check=True)
