"""Runs a command on a pseudo-terminal."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from mesh.cli import main


def on_terminal(command, typed, streams=("stdin", "stdout")):
    """Run a command with `streams` on a pseudo-terminal. Return its exit status and the terminal's output."""
    controller, terminal = os.openpty()
    with ExitStack() as stack:
        stack.callback(os.close, controller)
        os.write(controller, typed.encode())
        # A progress bar would otherwise fill the terminal's buffer, and block the command.
        output = stack.enter_context(ThreadPoolExecutor()).submit(_read_to_end, controller)
        with (
            pytest.MonkeyPatch.context() as patch,
            os.fdopen(terminal, closefd=False) as keys,
            os.fdopen(terminal, "w") as screen,
        ):
            for name in streams:
                patch.setattr(sys, name, keys if name == "stdin" else screen)
            try:
                status = main(command.split(), standalone_mode=False) or 0
            finally:
                screen.write("<end>")
    return status, output.result()


def _read_to_end(controller):
    output = b""
    while not output.endswith(b"<end>"):
        output += os.read(controller, 4096)
    return output.decode()
