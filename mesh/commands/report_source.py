"""The source and the scope of a report: a device's directory, the ledger's, or an archive; the event or one night."""

import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import wraps
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import click

from mesh.commands.inspection import resolve_device_directory
from mesh.core.certificate import parse_venue_root
from mesh.errors import LocalError
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.scope import CORRECTIONS, NightChoice
from mesh.shell.identity.keys import read_certificate

if TYPE_CHECKING:
    from mesh.payments.archive.archive import OpenArchive

_ARCHIVE_SUFFIX: Final = ".zip"


class NightType(click.ParamType):  # type: ignore[type-arg]
    name = f"N|{CORRECTIONS}"

    def get_metavar(self, param: click.Parameter, ctx: click.Context | None = None) -> str:
        return self.name

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> NightChoice:
        text = str(value).strip().lower()
        if text == CORRECTIONS:
            return CORRECTIONS
        if not (text.isdecimal() and len(text) < 10 and int(text)):
            self.fail(f"{value!r} is not a night: give a number from 1, or '{CORRECTIONS}'.", param, ctx)
        return int(text)


class ReportRequest(NamedTuple):
    path: Path
    """An existing directory, or else an archive."""
    root_file: Path | None
    night: NightChoice | None
    venue: Path | None = None
    """The event directory, if one was given. `path` is then its manager's."""


def source_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add SOURCE, `--dir`, `--root` and `--night`, and pass them as the argument `request`."""

    @click.argument("place", type=click.Path(path_type=Path), metavar="[SOURCE]", required=False)
    @click.option("--dir", "directory", type=click.Path(path_type=Path), help="Same as SOURCE.")
    @click.option(
        "--root",
        "root_file",
        type=click.Path(path_type=Path, dir_okay=False),
        help="Verify an archive against the venue's certificate (from 'tapmesh venue root').",
    )
    @click.option(
        "--night", type=NightType(), help="Show only this night, or the corrections after the end of the event."
    )
    @wraps(command)
    def with_request(
        place: Path | None, directory: Path | None, root_file: Path | None, night: NightChoice | None, **others: object
    ) -> None:
        given = place or directory
        path = _resolve_source(place, directory, root_file)
        request = ReportRequest(path, root_file, night, venue=None if path == given else given)
        command(request=request, **others)

    return with_request


def _resolve_source(place: Path | None, directory: Path | None, root_file: Path | None) -> Path:
    """Return an existing directory or file, or raise `LocalError`."""
    path = place or directory
    if path is not None and os.path.isfile(path):  # noqa: PTH113  (`Path.is_file` raises if access is denied)
        return path
    if path is not None and path.suffix == _ARCHIVE_SUFFIX and not os.path.lexists(path):
        raise LocalError(f"the archive {path} does not exist")
    path = resolve_device_directory(place, directory)
    if root_file is not None:
        raise click.UsageError("--root applies only to an archive: a directory has its own copy of the certificate.")
    return path


@contextmanager
def open_source(request: ReportRequest) -> Iterator[Holdings]:
    """Open the logs of an archive, after verifying it, or those of a directory."""
    if request.path.is_file():
        with open_verified_archive(request) as archive:
            yield archive.holdings
    else:
        from mesh.payments.service.night import open_holdings  # noqa: PLC0415 - a register's own report needs no trio

        with open_holdings(request.path) as holdings:
            yield holdings


@contextmanager
def open_verified_archive(request: ReportRequest) -> Iterator[OpenArchive]:
    """Verify an archive, and say on standard error who signed it and whether its venue was confirmed."""
    # These imports would take a tenth of the time that `tapmesh night` has.
    from mesh.payments.archive.archive import open_archive, read_stated_root  # noqa: PLC0415

    path, root_file, *_ = request
    if root_file is None:
        root = read_stated_root(path)
    else:
        root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
    with open_archive(path, root) as archive:
        when = format_local_minute(archive.manifest.unix_ms)
        click.echo(f"Note: {path} was archived by {archive.checked.signer.name} on {when}.", err=True)
        if root_file is None:
            click.echo(
                f"Warning: the archive's origin is not verified: it was only checked against its own certificate "
                f"({root.fingerprint}). Add --root with the venue's certificate.",
                err=True,
            )
        yield archive
