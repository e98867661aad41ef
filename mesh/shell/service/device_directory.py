"""The option for a device's directory."""

from __future__ import annotations

import os
import pwd
from pathlib import Path

import click


class DeviceDirectory(click.Path[Path]):
    """Like `click.Path`; one that this user may not read is told with whose it is, and the command that changes that.

    A device that joined as root and runs as the user tapmesh is the usual case.
    """

    def __init__(self) -> None:
        super().__init__(path_type=Path, file_okay=False, readable=False)

    def convert(self, value: str | os.PathLike[str], param: click.Parameter | None, ctx: click.Context | None) -> Path:
        directory = super().convert(value, param, ctx)
        try:
            owner = _user_name(directory.stat().st_uid)
        except OSError:
            return directory  # not there, as far as this user can see: the command says what that means to it
        if not os.access(directory, os.R_OK | os.X_OK):
            user = _user_name(os.geteuid())
            self.fail(
                f"{directory} belongs to {owner}, and this command runs as {user}. Run it as {owner}, or hand the "
                f"device over: 'sudo chown -R {user} {directory}'. Nothing was changed",
                param,
                ctx,
            )
        return directory


def _user_name(number: int) -> str:
    try:
        return pwd.getpwuid(number).pw_name
    except KeyError:
        return str(number)
