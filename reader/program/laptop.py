"""Enrol a laptop as a register the first time that it is given a join code."""

import hashlib
from functools import partial
from pathlib import Path
from typing import Final

import click

from mesh.commands.running import run_interruptible
from mesh.core.join_code import JoinCode
from mesh.payments.formatting.labels import describe_device
from mesh.payments.join.client import join_venue
from mesh.payments.service.settings import state_directory
from mesh.shell.net.network import Endpoint
from mesh.shell.system.files import explain_write_errors, write_new_file

_DIGEST_CHARS: Final = 16


def enrol_once(code: JoinCode, directory: Path | None, at: Endpoint | None, interface: str | None) -> Path:
    """Return the directory of the register that `code` enrols. The office is needed only until joining completes.

    Each code has its own default directory, so next year's code never starts this year's register.
    """
    digest = hashlib.sha256(code.pin + code.secret).hexdigest()[:_DIGEST_CHARS]
    if directory is None:
        directory = state_directory() / "registers" / digest
        with explain_write_errors(directory.parent):
            directory.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    # A certificate is no proof: it is stored before the venue configuration, and it may be another event's.
    completed = directory / f"joined-{digest}"
    if not completed.exists():
        report = partial(click.echo, err=True)
        join = partial(join_venue, code, directory, at=at, interface=interface, report=report, must_sell=True)
        joined = run_interruptible(join)
        write_new_file(completed, b"", private=True)
        report(f"Joined: {describe_device(joined.certificate)}")
    return directory
