"""The CLOSED page after a storage failure."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.errors import StorageError
from mesh.shell.system.output import Output
from reader.screen.closed_page import is_writable, show_storage_failures


def test_reader_that_failed_in_mid_tap_says_what_becomes_of_the_order_and_ends(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def sell() -> None:
        with show_storage_failures(tmp_path, 0, Output(as_json=False)) as doors:
            doors.has_started = True
            raise StorageError("own.db: the disk refused a write")

    with pytest.raises(ExceptionGroup) as raised:
        sell()
    assert raised.group_contains(StorageError)
    said = capsys.readouterr().out
    assert said.startswith("CLOSED  Serve at another reader") and "not green, do not serve it" in said
    assert "own.db: the disk refused a write." in said


def test_disk_that_is_not_there_takes_no_write(tmp_path: Path) -> None:
    assert is_writable(tmp_path)
    assert not is_writable(tmp_path / "gone")
