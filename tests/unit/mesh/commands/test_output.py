"""Error messages are wrapped for people, and stay searchable in logs."""

import sys

import click
import pytest

from mesh.commands.output import exit_on_error
from mesh.errors import LocalError


@pytest.mark.parametrize(("is_terminal", "lines"), [(True, 3), (False, 1)])
def test_long_error_is_wrapped_only_on_a_terminal(is_terminal, lines, capsys, monkeypatch):
    monkeypatch.setattr(sys.stderr, "isatty", lambda: is_terminal)
    with pytest.raises(click.exceptions.Exit), exit_on_error():
        raise LocalError("word " * 50)
    printed = capsys.readouterr().err
    assert (printed.count("\n"), printed.count("word")) == (lines, 50)
