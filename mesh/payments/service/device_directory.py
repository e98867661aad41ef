"""The click parameter type for a device directory."""

import os
from pathlib import Path

import click

from mesh.shell.system.process import user_id, user_name


class DeviceDirectory(click.Path[Path]):
    """A `click.Path` that reports an unreadable directory's owner and the `chown` command that fixes it.

    The usual cause is a device that joined as root but runs as the user tapmesh.
    """

    def __init__(self) -> None:
        super().__init__(path_type=Path, file_okay=False, readable=False)

    def convert(self, value: str | os.PathLike[str], param: click.Parameter | None, ctx: click.Context | None) -> Path:
        directory = super().convert(value, param, ctx)
        try:
            owner = user_name(directory.stat().st_uid)
        except OSError:
            return directory  # The command itself reports a missing directory.
        if not os.access(directory, os.R_OK | os.X_OK):
            user = user_name(user_id())
            self.fail(
                f"{directory} belongs to {owner}, but this command runs as {user}. Run it as {owner}, or change the "
                f"owner: 'sudo chown -R {user} {directory}'. Nothing was changed",
                param,
                ctx,
            )
        return directory
