"""File locks, which behave alike on every system."""

import os
import subprocess
import sys

import pytest

from mesh.shell.system.lock import (
    StoreInUse,
    hold_note,
    is_locked,
    lock_directory,
    read_lock_owner,
    read_note,
    try_locking,
)
from tests.support.deadline import DEADLINE_S

FORKING = """
import os, pathlib, sys
from mesh.shell.system.lock import is_locked, lock_directory

directory, (wait, release) = pathlib.Path(sys.argv[1]), os.pipe()
with lock_directory(directory):
    if os.fork() == 0:
        sys.exit()  # Leaves the block, as the parent will.
    os.wait()
    assert is_locked(directory), "a child's exit released the lock"
    if os.fork() == 0:
        os.close(release)
        os._exit(len(os.read(wait, 1)))
assert not is_locked(directory), "a living child kept the lock"
"""


def test_second_user_is_refused_and_told_the_owner(tmp_path):
    with lock_directory(tmp_path):
        assert (is_locked(tmp_path), read_lock_owner(tmp_path)) == (True, str(os.getpid()))
        with pytest.raises(StoreInUse, match=f"process {os.getpid()};"), lock_directory(tmp_path):
            pass
        assert is_locked(tmp_path)
    assert (is_locked(tmp_path), read_lock_owner(tmp_path)) == (False, None)


@pytest.mark.parametrize("name", ["", "a file"])
def test_directory_or_file_has_one_holder_at_a_time(tmp_path, name):
    for _ in range(2):
        with try_locking(tmp_path / name) as first, try_locking(tmp_path / name) as second:
            assert (first, second) == (True, False)


def test_note_counts_only_while_it_is_held(tmp_path):
    for text in ("a longer text", "short"):
        with hold_note(tmp_path / "note", text):
            assert read_note(tmp_path / "note") == text
        assert read_note(tmp_path / "note") is None


@pytest.mark.skipif(sys.platform == "win32", reason="Windows cannot fork")
def test_forked_child_neither_keeps_nor_releases_the_lock(tmp_path):
    subprocess.run([sys.executable, "-c", FORKING, tmp_path], check=True, timeout=DEADLINE_S)
