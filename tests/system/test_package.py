"""A wheel built from the sdist is complete, keeps its version, and prepares a machine without the source tree."""

import os
import re
import shutil
import subprocess
import sys
import venv
import zipfile
from contextlib import ExitStack

import pytest

from tests.support.couriers.browser import open_phone
from tests.support.library import PAYMENT_MODULES, run_script, save_programs
from tests.support.noticeboard import play_noticeboard
from tests.support.paths import TREE
from tools.version import source_version

pytestmark = pytest.mark.full

PACKAGES = ("mesh", "reader", "gateway")
# Runs the install script twice on throwaway overlays, in a private mount namespace that hides the service manager.
# The second run sees a mock of systemd but no udev, as in a container.
INSTALL_IN_OVERLAYS = """
mount -t tmpfs tmpfs "$1"
for name in etc usr var; do
    mkdir "$1/$name" "$1/$name.work"
    mount -t overlay overlay -o "lowerdir=/$name,upperdir=$1/$name,workdir=$1/$name.work" "/$name"
done
mount -t tmpfs tmpfs /run
sh "$2"
mkdir -p /run/systemd/system "$1/mocks"
for program in systemctl modprobe; do ln -s /bin/true "$1/mocks/$program"; done
ln -s /bin/false "$1/mocks/udevadm"
PATH="$1/mocks:$PATH" sh "$2"
stat --format=%U /var/lib/tapmesh
find "$1" -type f -printf '/%P\\n'
"""


def output_of(*command, cwd):
    done = subprocess.run(command, cwd=cwd, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def pip(*arguments, cwd):
    output_of(sys.executable, "-m", "pip", *arguments, "--no-deps", "--no-index", "--no-build-isolation", cwd=cwd)


@pytest.fixture(scope="module")
def built(tmp_path_factory):
    """A directory with a copy of the source, its sdist, the sdist's wheel, and that wheel installed in `prefix`."""
    directory = tmp_path_factory.mktemp("package")
    ignored = shutil.ignore_patterns(".*", "__pycache__", "*.egg-info", "build", "tests", "experiments")
    source = shutil.copytree(TREE, directory / "source", ignore=ignored)
    output_of(sys.executable, "-c", "from setuptools.build_meta import build_sdist; build_sdist('..')", cwd=source)
    pip("wheel", "--no-cache-dir", *directory.glob("*.tar.gz"), cwd=directory)
    pip("install", "--no-compile", "--ignore-installed", "--prefix=prefix", *directory.glob("*.whl"), cwd=directory)
    return directory


def test_wheel_has_the_version_of_its_source(built):
    assert [path.name for path in built.glob("*.whl")] == [
        f"tapmesh-{source_version(built / 'source')}-py3-none-any.whl"
    ]


def test_wheel_has_every_file_of_the_packages(built):
    source = built / "source"
    files = {str(path.relative_to(source)) for name in PACKAGES for path in (source / name).rglob("*.*")}
    with zipfile.ZipFile(*built.glob("*.whl")) as wheel:
        assert {name for name in wheel.namelist() if name.startswith(PACKAGES)} == files


@pytest.fixture
def run_from_wheel(built, tmp_path):
    """Start programs with the installed wheel, and check afterwards that none of them loaded a payment module."""
    (installed,) = (built / "prefix").glob("**/*-packages")
    environment, scripts = os.environ | {"PYTHONPATH": str(installed), "PYTHONPROFILEIMPORTTIME": "1"}, []
    with ExitStack() as stack:

        def run(*arguments):
            errors = stack.enter_context((tmp_path / f"{len(scripts)}.stderr").open("w"))
            scripts.append(stack.enter_context(run_script(tmp_path, *arguments, env=environment, stderr=errors)))
            return scripts[-1]

        run("-c", "import mesh; print(mesh.__path__[0])").expect(str(installed / "mesh"))
        yield run
    logged = "".join(path.read_text() for path in tmp_path.glob("*.stderr"))
    imported = set(re.findall(r"^import time:.* (\S+)$", logged, re.MULTILINE))
    assert "mesh.node.folder" in imported
    assert [name for name in imported if f"{name}.".startswith(tuple(f"{one}." for one in PAYMENT_MODULES))] == []


def test_readme_example_replicates(run_from_wheel, tmp_path):
    save_programs("README.md", tmp_path)
    run_from_wheel("notes.py").expect("bob sees {'alice': 'was here', 'bob': 'was here'}")


def test_noticeboard_converges_by_folder_and_phone_and_is_archived_once(run_from_wheel, tmp_path, require_program):
    save_programs("docs/library/overview.md", tmp_path)
    assert len((tmp_path / "board.py").read_text().splitlines()) < 60
    with open_phone(require_program("chromium"), tmp_path / "profile") as phone:
        play_noticeboard(run_from_wheel, phone, tmp_path)


def test_type_checker_reads_the_annotations_in_the_wheel(built, tmp_path):
    venv.create(tmp_path / "venv", symlinks=True)
    (packages,) = tmp_path.glob("venv/lib/*/site-packages")
    shutil.unpack_archive(*built.glob("*.whl"), packages, "zip")
    program = "import gateway, reader; from mesh.node import open_node; reveal_type(open_node)"
    mypy = (sys.executable, "-m", "mypy", "--strict", "--python-executable=venv/bin/python")
    assert 'Revealed type is "def (' in output_of(*mypy, "-c", program, cwd=tmp_path)
    save_programs("docs/library/overview.md", tmp_path)
    assert "no issues found in 3" in output_of(*mypy, "enrol.py", "board.py", "server.py", cwd=tmp_path)


def test_package_installs_every_deployment_file(built):
    deploy = built / "source" / "deploy"
    files = [path.relative_to(deploy) for path in deploy.rglob("*") if path.is_file()]
    assert files and [file for file in files if not (built / "prefix/share/tapmesh" / file).is_file()] == []


@pytest.mark.parametrize("script", ["prefix/share/tapmesh/install", "source/packaging/install"])
def test_install_script_creates_the_user_the_units_and_their_manuals(
    built, script, tmp_path, require_program, require_system
):
    require_program("systemd-sysusers")
    unshare = (require_program("unshare"), "--mount")
    may_mount = os.geteuid() == 0 and not subprocess.run([*unshare, "true"], check=False).returncode
    require_system(may_mount, "this user cannot create a mount namespace")
    owner, *written = output_of(*unshare, "sh", "-ec", INSTALL_IN_OVERLAYS, "-", tmp_path, script, cwd=built).split()
    assert owner == "tapmesh"
    assert {"/etc/modprobe.d/tapmesh-nfc.conf", "/etc/udev/rules.d/60-tapmesh-nfc.rules"} <= set(written)
    assert "/usr/share/polkit-1/rules.d/60-tapmesh-pcsc.rules" in written
    assert "/usr/share/doc/tapmesh/pictures/office.png" in written
    for unit in (TREE / "packaging" / "systemd").glob("tapmesh-*"):
        manuals = re.findall(r"Documentation=file:(\S+)", unit.read_text(encoding="utf-8"))
        assert {f"/etc/systemd/system/{unit.name}", *manuals} <= set(written)
