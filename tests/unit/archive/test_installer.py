"""Upgrades and their failures, in a temporary root. The launcher is real; the programs and systemd are simulated."""

import errno
import itertools
import os
import shutil
import subprocess
import sys
import tarfile
import zipfile
from copy import replace

import pytest
import trio
from installer import system
from installer.archive import Archive
from installer.main import Installation
from installer.services import Service, reports_ready
from installer.system import Failed, Refused
from installer.versions import Versions

from gateway.settlement.api.status import ServiceState
from mesh.payments.service.status_socket import SOCKET_FILE, serve_status

READER, DASHBOARD = "tapmesh-reader@bar.service", "tapmesh-dashboard@bar.service"


class FakeArchive:
    def __init__(self, root, version, build="", system_files="true"):
        self.version, self.name = version, version + build
        self._script = f"echo {self.name} >'{root}/system-files'; {system_files}"

    def is_installed_in(self, environment):
        return (environment / "bin/tapmesh").read_text().endswith(f"echo {self.name}\n")

    def require_space(self, directory):
        pass

    def install_into(self, environment):
        files = {
            "bin/tapmesh": f"#!/bin/sh\necho {self.name}\n",
            f"lib/python3/site-packages/tapmesh-{self.version}.dist-info/RECORD": "",
            "pyvenv.cfg": "",
            "share/tapmesh/install": self._script,
            "share/tapmesh/systemd/tapmesh-reader@.service": self.name,
        }
        for name, text in files.items():
            (environment / name).parent.mkdir(parents=True, exist_ok=True)
            (environment / name).write_text(text)
        (environment / "bin/tapmesh").chmod(0o755)


class Board:
    """A machine, and its service manager."""

    def __init__(self, root):
        self.root, self.home = root, root / "opt/tapmesh"
        self.running = {}
        self.faults = {}
        """How a service misbehaves on a version: "exits", "restarts" or "hangs"."""
        self.restarts = []
        self._processes = {}
        self._numbers = itertools.count(10**8)  # Above any real process id.

    def install(self, version, *, downgrade=False, **options):
        archive = FakeArchive(self.root, version, **options)
        Installation(archive, Versions(self.root), self).run(downgrade=downgrade)

    def version(self):
        return subprocess.check_output(self.root / "usr/local/bin/tapmesh", text=True).strip()

    def version_after_reboot(self):
        run = self.root / "run"
        run.mkdir(exist_ok=True)
        run.rename(run.with_name("before"))
        try:
            return self.version()
        finally:
            run.with_name("before").rename(run)

    def versions(self):
        return sorted(path.name.partition("-")[0] for path in self.home.glob("versions/*"))

    def services(self):
        return [self._service(name) for name in self.running]

    def _service(self, name):
        healthy = Service(name, self._processes[name], serves_status=name == READER, is_working=True)
        match self.faults.get((name, self.running[name])):
            case "exits":
                return Service(name, 0, serves_status=False, is_working=False)
            case "restarts":
                return replace(healthy, process=next(self._numbers))
            case "hangs":
                return replace(healthy, serves_status=False)
        return healthy

    def restart(self, names):
        for name in names:
            self.running[name], self._processes[name] = self.version(), next(self._numbers)
            self.restarts.append((name, self.running[name]))

    def log(self, name):
        return ["the last words"]

    def add_users(self, configuration):
        pass

    def reload(self):
        pass

    def wait(self, seconds):
        pass


@pytest.fixture(autouse=True)
def _no_disk_flushes(monkeypatch):
    monkeypatch.setattr(system, "sync", lambda path: None)


def install_with_pip(board):
    FakeArchive(board.root, "1").install_into(board.home)
    (board.root / "usr/local/bin").mkdir(parents=True)
    (board.root / "usr/local/bin/tapmesh").symlink_to(board.home / "bin/tapmesh")


@pytest.fixture(params=[lambda board: board.install("1"), install_with_pip], ids=["archive", "pip"])
def board(request, tmp_path):
    """A board that runs version 1."""
    board = Board(tmp_path / "a root")
    request.param(board)
    board.restart([READER, DASHBOARD])
    board.restarts.clear()
    return board


def assert_runs_only(board, version):
    assert (board.version(), board.version_after_reboot()) == (version, version)
    assert board.running == {READER: version, DASHBOARD: version}
    assert set(board.versions()) <= {version}
    assert not list(board.root.glob("run/**/tapmesh-*"))


def test_first_installation_names_the_next_command(tmp_path, capfd):
    Board(tmp_path).install("1")
    assert Board(tmp_path).version() == "1"
    assert "sudo tapmesh board setup" in capfd.readouterr().out


def test_failed_first_installation_leaves_no_command(tmp_path):
    with pytest.raises(Failed, match="could not install the system files"):
        Board(tmp_path).install("1", system_files="false")
    assert not (tmp_path / "usr/local/bin/tapmesh").exists() and Board(tmp_path).versions() == []


def test_upgrade_restarts_the_reader_last_and_removes_the_old_version(board):
    board.install("2")
    assert_runs_only(board, "2")
    assert board.restarts == [(DASHBOARD, "2"), (READER, "2")]
    assert (board.home / "share/tapmesh/systemd/tapmesh-reader@.service").read_text() == "2"
    assert not (board.home / "bin").exists()


def test_reboot_during_the_trial_starts_the_old_version(board):
    seen = set()
    unit = board.root / "run/systemd/system.control/tapmesh-reader@.service"
    board.reload = lambda: unit.exists() and seen.add((board.version(), unit.read_text(), board.version_after_reboot()))
    board.install("2")
    assert seen == {("2", "2", "1")}


def test_full_disk_at_any_rename_keeps_the_old_version(board, monkeypatch):
    rename = os.replace
    for failing in itertools.count():
        calls = itertools.count()

        def rename_or_fail(source, target, calls=calls, failing=failing):
            if next(calls) == failing:
                assert board.version_after_reboot() == "1"  # As after a power cut here.
                raise OSError(errno.ENOSPC, "No space left on device")
            rename(source, target)

        monkeypatch.setattr(os, "replace", rename_or_fail)
        try:
            board.install("2")
        except Failed as failure:
            message = str(failure)
        else:
            break
        assert "No space left" in message and "tapmesh 1 is still installed" in message
        assert_runs_only(board, "1")
    assert failing >= 2
    assert_runs_only(board, "2")


@pytest.mark.parametrize("fault", ["exits", "restarts", "hangs"])
def test_version_that_does_not_start_is_rolled_back(board, fault):
    board.faults[READER, "2"] = fault
    with pytest.raises(Failed, match=f"{READER} did not start:\n  the last words\n.*running again"):
        board.install("2")
    assert_runs_only(board, "1")


def test_failure_of_the_system_files_restores_the_old_ones(board):
    with pytest.raises(Failed, match="Read-only"):
        board.install("2", system_files="echo Read-only; false")
    assert_runs_only(board, "1")
    assert (board.root / "system-files").read_text() == "1\n"


def test_ctrl_c_rolls_back(board):
    def interrupt(seconds):
        if board.running[READER] == "2":
            raise KeyboardInterrupt

    board.wait = interrupt
    with pytest.raises(Failed, match="interrupted"):
        board.install("2")
    assert_runs_only(board, "1")


def test_old_version_that_refuses_migrated_data_is_reported_and_can_be_replaced(board):
    def migrate_and_exit(seconds):
        if board.running[READER] == "2":
            board.faults = {(READER, "1"): "exits", (READER, "2"): "exits"}

    board.wait = migrate_and_exit
    with pytest.raises(Failed, match=r"(?s)tapmesh 1 was restored, but .* did not start.*Delete nothing"):
        board.install("2")
    board.install("3")
    assert_runs_only(board, "3")


def test_service_that_failed_before_is_reported_but_does_not_prevent_an_upgrade(board, capfd):
    board.faults = {(DASHBOARD, "1"): "exits", (DASHBOARD, "2"): "exits"}
    board.install("2")
    assert_runs_only(board, "2")
    assert f"Warning: as before this installation, {DASHBOARD} did not start" in capfd.readouterr().out


def test_same_build_is_installed_once_but_another_with_its_number_replaces_it(board, capfd):
    board.install("2")
    directory = (board.home / "current").resolve()
    board.install("2")
    assert (board.home / "current").resolve() == directory and "already installed" in capfd.readouterr().out
    board.install("2", build="b")
    assert (board.version(), board.versions()) == ("2b", ["2"])


def test_downgrade_must_be_requested(board):
    with pytest.raises(Refused, match="--downgrade"):
        board.install("0.9")
    assert_runs_only(board, "1")
    board.install("0.9", downgrade=True)
    assert_runs_only(board, "0.9")


def test_files_of_a_running_program_stay_until_it_has_ended(board, capfd):
    old = Versions(board.root).find_current()
    with subprocess.Popen([old / "bin/python"], executable="cat", stdin=subprocess.PIPE, stdout=subprocess.PIPE) as cat:
        cat.stdin.write(b"\n")
        cat.stdin.flush()
        cat.stdout.readline()
        board.install("2")
        assert (old / "bin/tapmesh").exists() and "still runs the old version" in capfd.readouterr().out
    board.install("2")
    assert not (old / "bin").exists()


def test_command_of_another_installer_is_not_overwritten(tmp_path):
    (tmp_path / "usr/local/bin").mkdir(parents=True)
    (tmp_path / "usr/local/bin/tapmesh").write_text(f"#!{sys.executable}\n")
    with pytest.raises(Refused, match="installed in another way"):
        Board(tmp_path).install("1")


def test_too_little_disk_space_is_refused(tmp_path, monkeypatch):
    (tmp_path / "wheels").mkdir()
    for name, text in {"RELEASE": "1", "SHA256SUMS": "00  wheels/a-1.whl\n00  wheels/pip-1.whl\n"}.items():
        (tmp_path / name).write_text(text)
    with zipfile.ZipFile(tmp_path / "wheels/a-1.whl", "w") as wheel:
        wheel.writestr("module.py", bytes(2_000_000))
    (tmp_path / "python").write_bytes(bytes(4_000_000))
    with tarfile.open(tmp_path / "python.tar.gz", "w:gz") as python:
        python.add(tmp_path / "python")
    usage = shutil.disk_usage(tmp_path)._replace(free=50_000_000)
    monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
    with pytest.raises(Refused, match="109 MB are needed, and 50 MB are free"):
        Installation(Archive(tmp_path), Versions(tmp_path), Board(tmp_path)).run(downgrade=False)
    assert not (tmp_path / "opt").exists()


@pytest.mark.parametrize(
    ("settlement", "is_ready"),
    [
        (None, True),
        ({"ledger": {"entries": 3}, "standby": None}, True),
        ({"ledger": None, "standby": "another process has the lease"}, True),
        ({"ledger": None, "standby": ServiceState().standby_reason}, False),
    ],
)
async def test_readiness_comes_from_the_status_socket_of_the_service_itself(tmp_path, settlement, is_ready):
    async def report():
        return {"settlement": settlement}

    path = tmp_path / SOCKET_FILE
    async with serve_status(tmp_path, report):
        assert await trio.to_thread.run_sync(reports_ready, path, os.getpid()) == is_ready
        assert not await trio.to_thread.run_sync(reports_ready, path, os.getppid())
    assert not reports_ready(path, os.getpid())
