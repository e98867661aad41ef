"""Each call that differs between systems is made in one module. Type checks for other systems find missing names."""

import re

import pytest

from tests.support.paths import TREE

HOMES = {
    r"\bflock\(|\blockf\(|LockFileEx": "lock.py",
    r"os\.f(data)?sync\b|F_FULLFSYNC": "files.py",
    r"PRAGMA (synchronous|fullfsync)": "wal.py",
    r"open_signal_receiver": "interrupts.py",
    r"SO_LINGER|SO_REUSEADDR": "sockets.py",
    r"\bos\.open\(|CDLL\(None\)|^\s*import (fcntl|pwd|resource|termios)": "",
}
LINUX_ONLY = ("mesh/bench/", "mesh/testing/", "reader/board/")


@pytest.fixture(scope="module")
def sources():
    paths = (path for package in ("mesh", "reader", "gateway") for path in (TREE / package).rglob("*.py"))
    return {path.relative_to(TREE).as_posix(): path.read_text("utf-8") for path in paths}


@pytest.mark.parametrize(("call", "home"), HOMES.items())
def test_call_is_made_only_in_its_module(sources, call, home):
    users = {name for name, text in sources.items() if re.search(call, text, re.MULTILINE)}
    assert users
    assert {name for name in users if not name.startswith((f"mesh/shell/system/{home}", *LINUX_ONLY))} == set()
