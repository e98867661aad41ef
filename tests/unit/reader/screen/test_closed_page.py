"""The CLOSED page after a storage failure."""

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.errors import StorageError
from mesh.shell.system.output import Output
from mesh.shell.system.standard_input import input_lines
from reader.screen import closed_page
from reader.screen.closed_page import is_writable, show_storage_failures


def test_storage_failure_prints_instructions_and_propagates(tmp_path, capsys):
    def sell() -> None:
        with show_storage_failures(tmp_path, 0, Output(as_json=False)) as state:
            state.has_started = True
            raise StorageError("own.db: the disk refused a write")

    with pytest.raises(ExceptionGroup) as raised:
        sell()
    assert raised.group_contains(StorageError)
    output = capsys.readouterr().out
    assert output.startswith("CLOSED  Use another reader") and "did not turn green, do not serve it yet" in output
    assert "tap the same wristband" in output, "the restart resumes a torn tap"
    assert "own.db: the disk refused a write." in output


def test_full_disk_is_named_first_with_its_remedy(tmp_path, capsys, monkeypatch):
    def sell() -> None:
        with show_storage_failures(tmp_path, 0, Output(as_json=False)) as state:
            state.has_started = True
            raise StorageError("replica.db: disk write failed")

    monkeypatch.setattr("shutil.disk_usage", lambda path: SimpleNamespace(free=0))
    with pytest.RaisesGroup(pytest.RaisesExc(StorageError, match="replica.db")):
        sell()
    output = capsys.readouterr().out
    assert output.startswith("CLOSED  The disk is full: free some space.") and "do not serve it yet" in output
    assert "replica.db" not in output


def test_closed_page_of_a_child_program_ends_with_its_input(tmp_path, monkeypatch):
    monkeypatch.setattr(closed_page, "is_writable", lambda directory: False)
    with Path(os.devnull).open("rb") as ended:
        monkeypatch.setattr(closed_page, "input_lines", lambda: input_lines(ended.fileno()))
        with (
            pytest.RaisesGroup(StorageError),
            show_storage_failures(tmp_path, 0, Output(as_json=False), until_eof=True),
        ):
            raise StorageError("the disk is full")


def test_missing_directory_is_not_writable(tmp_path):
    assert is_writable(tmp_path)
    assert not is_writable(tmp_path / "gone")
