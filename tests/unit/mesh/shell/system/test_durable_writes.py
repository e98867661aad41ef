"""Durable writes. Linux cannot show that macOS flushes its drive, only that it is asked to."""

import errno
import os
import shutil
import sys
from contextlib import closing
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import apsw
import pytest

from mesh.errors import StorageError
from mesh.shell.storage.store_file import StoreFile
from mesh.shell.system import files


@pytest.fixture
def macos(monkeypatch):
    calls = SimpleNamespace(fcntl=Mock(), fsync=Mock(), F_FULLFSYNC=51)
    monkeypatch.setattr(files, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(files, "fcntl", calls, raising=False)
    monkeypatch.setattr(os, "fsync", calls.fsync)
    return calls


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot sync a directory")
def test_macos_fully_syncs_the_file_and_its_directory(macos, tmp_path):
    files.write_new_file(tmp_path / "new", b"data")
    assert [call.args[1] for call in macos.fcntl.call_args_list] == [macos.F_FULLFSYNC] * 2
    macos.fsync.assert_not_called()


def test_macos_falls_back_only_where_a_full_sync_is_unsupported(macos):
    macos.fcntl.side_effect = [OSError(errno.EIO, "disk error"), OSError(errno.ENOTSUP, "network share")]
    with pytest.raises(OSError, match="disk error"):
        files.sync_file(7)
    files.sync_file(8)
    macos.fsync.assert_called_once_with(8)


def test_store_asks_sqlite_for_full_syncs(tmp_path):
    with closing(StoreFile(tmp_path / "own.db", "FULL")) as file:
        assert file.db.execute("PRAGMA synchronous; PRAGMA fullfsync").fetchall() == [(2,), (1,)]


def test_bytes_are_stored_untranslated(tmp_path):
    data = b"\n\r\n\x1a\n"
    files.write_new_file(tmp_path / "new", data)
    assert (tmp_path / "new").read_bytes() == files.read_file(tmp_path / "new", bytes_max=9, meaning="data") == data


def test_replacing_a_busy_file_is_retried_a_few_times(monkeypatch):
    monkeypatch.setattr(files, "_REPLACE_PAUSES_S", (0, 0))
    monkeypatch.setattr(Path, "replace", Mock(side_effect=[*[PermissionError] * 5, None]))
    with pytest.raises(PermissionError):
        files.replace_path(Path("new"), Path("old"))
    files.replace_path(Path("new"), Path("old"))
    assert Path.replace.call_count == 6


def test_full_disk_is_named_and_leaves_no_file(tmp_path, monkeypatch):
    monkeypatch.setattr(files, "sync_file", Mock(side_effect=OSError(errno.ENOSPC, "No space left on device")))
    with pytest.raises(StorageError, match=r"night-1\.zip was not written: the disk is full"):
        files.write_new_file(tmp_path / "night-1.zip", b"data")
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(("free_bytes", "cause"), [(4096, "the disk is full"), (10**9, "disk I/O error")])
def test_store_that_cannot_be_opened_names_a_full_disk(tmp_path, monkeypatch, free_bytes, cause):
    monkeypatch.setattr(apsw, "Connection", Mock(side_effect=apsw.IOError("disk I/O error")))
    monkeypatch.setattr(shutil, "disk_usage", lambda path: SimpleNamespace(free=free_bytes))
    with pytest.raises(StorageError, match=cause):
        StoreFile(tmp_path / "own.db", "FULL")
