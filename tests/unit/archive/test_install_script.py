"""The archive's `install` script refuses unsuitable machines and damaged files before it starts the installer."""

import fcntl
import io
import subprocess
import sys
import tarfile

import pytest

from tests.support.paths import TREE
from tests.support.wording import Effect
from tools.package import list_checksums

SCRIPT = TREE / "packaging/archive/install"
# Stands in for the installer, so that these tests cannot change the machine.
STUB = b"import os, sys\ndef main(): print('installing from', os.getcwd(), *sys.argv[1:])\n"


def pack_python(script):
    packed, data = io.BytesIO(), f"#!/bin/sh\n{script}\n".encode()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        member = tarfile.TarInfo("python/bin/python")
        member.size, member.mode = len(data), 0o755
        archive.addfile(member, io.BytesIO(data))
    return packed.getvalue()


@pytest.fixture
def unpack(tmp_path, require_program):
    """Write archives whose script has its /opt and its lock in `tmp_path`."""
    require_program("systemd-sysusers")
    script = SCRIPT.read_text().replace("=/opt/", f"={tmp_path}/opt/").replace(">/run/", f">{tmp_path}/")

    def unpack(version="0.2.9", architecture="aarch64", python=f"exec '{sys.executable}' \"$@\""):
        directory = tmp_path / "USB stick" / f"tapmesh-{version}-{architecture}"
        contents = {
            "install": script.encode(),
            "installer/main.py": STUB,
            "RELEASE": f"{version} {architecture} 2.36\n".encode(),
            "docs/a page.md": b"text",
            "wheels/pip.whl": b"",
            "python.tar.gz": pack_python(python),
        }
        for name, data in (contents | {"SHA256SUMS": list_checksums(contents)}).items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_bytes(data)
        return directory

    return unpack


@pytest.fixture
def install(tmp_path):
    def install(*arguments, machine="aarch64", bits=64, user=0, libc="echo glibc 2.41", free_mb=1000):
        programs = {
            "uname": f"echo {machine}",
            "stat": f"echo {free_mb} '* 1000000'",
            "id": f"echo {user}",
            "getconf": f'if [ "$1" = LONG_BIT ]; then echo {bits}; else {libc}; fi',
        }
        for name, text in programs.items():
            (tmp_path / name).write_text(f"#!/bin/sh\n{text}\n")
            (tmp_path / name).chmod(0o755)
        environment = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
        done = subprocess.run(["sh", *arguments], env=environment, capture_output=True, text=True, check=False)
        assert not any(tmp_path.glob("opt/*"))
        return done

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
        ({"libc": "false"}, "another C library, such as musl"),
        ({"free_mb": 150}, "MB are needed, and 150 MB are free"),
    ],
)
def test_unsuitable_machine_is_refused(unpack, install, machine, reason):
    assert_refused(install(unpack() / "install", **machine), reason)


def test_python_that_cannot_run_is_refused(unpack, install):
    directory = unpack(python="echo Permission denied >&2; exit 126")
    assert_refused(install(directory / "install"), "Python does not run on this machine:\nPermission denied")


def test_second_installer_is_refused(unpack, install, tmp_path):
    with (tmp_path / "tapmesh-install.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert_refused(install(unpack() / "install"), "Another installation of tapmesh is in progress")


def test_python_left_by_a_power_cut_is_replaced(unpack, install, tmp_path):
    (tmp_path / "opt/.tapmesh-installer/python/bin/python/half").mkdir(parents=True)
    assert install(unpack() / "install").returncode == 0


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
