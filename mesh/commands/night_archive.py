"""`tapmesh night close` and `tapmesh night verify`: write and check the signed archive of a night."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import asdict
from pathlib import Path

import click

from mesh.commands.inspection import format_time, print_json, resolve_device_directory
from mesh.commands.night_text import night_lines
from mesh.commands.options import FILE
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.commands.progress import progress_bar
from mesh.core.certificate import parse_venue_root
from mesh.entries.night import NIGHT_ENDERS
from mesh.shell.archive.archive import CheckedArchive, NightIncomplete, missing_lines, verify_archive, write_archive
from mesh.shell.identity.keys import load_identity, read_certificate
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.shell.service.night import live_status, open_holdings
from mesh.shell.service.night_end import end_night
from mesh.shell.service.notice_text import unix_ms
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from mesh.views.night.assemble import night_report
from mesh.views.night.holdings import Holdings
from mesh.views.night.nights import find_nights
from mesh.views.night.report import NightReport


@click.command()
@click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False)
@click.option("--dir", "directory", type=click.Path(path_type=Path), help="Device directory; same as DIR.")
@click.option("--out", type=FILE, help="File to create [default: night-N.zip, or night-N-incomplete.zip].")
@click.option("--night", "number", type=click.IntRange(1), help="Number of the night [default: the next to close].")
@click.option("--incomplete", is_flag=True, help="Archive the night although something is missing, and list that.")
def close(place: Path | None, directory: Path | None, out: Path | None, number: int | None, incomplete: bool) -> None:
    """Write one signed archive of the night, and tell the remaining readers to close.

    DIR belongs to a gateway, a manager or the settlement service, whose program may be running. The archive is a ZIP
    file with the report and all entries so far, but no keys. If missing entries arrive later, close the night again.

    \b
    Examples:
      tapmesh night close /var/lib/tapmesh/gateway --out friday.zip
      tapmesh night close --dir ./gateway --incomplete
      tapmesh night close --dir ./gateway --night 1
    """
    with exit_on_error():
        path = resolve_device_directory(place, directory)
        if (path / MANAGER_DIRECTORY).is_dir():
            path /= MANAGER_DIRECTORY
        identity, live = load_identity(path), live_status(path)
        with open_holdings(path) as holdings:
            freeze_loaded_objects()
            report = night_report(holdings, unix_ms(), live, number or _next_to_close(holdings))
            out = out or Path(f"night-{report.night}{'' if report.is_complete else '-incomplete'}.zip")
            with _listing_what_is_missing(), progress_bar("archiving") as on_progress:
                checked = write_archive(
                    out,
                    identity,
                    holdings,
                    report,
                    night_lines,
                    allow_incomplete=incomplete,
                    live=live,
                    on_progress=on_progress,
                )
            echo_lines(_written_lines(out, checked))
            is_published = end_night(path, holdings, report)
    if report.is_complete:
        return
    if not is_published:
        echo("The settlement service cannot tell readers to close. For that, close the night on a gateway.")
    elif live is None:
        echo("Readers that are still open will close when this device next connects to them.")
    else:
        echo("Readers that are still open close as soon as they hear of this.")


@contextmanager
def _listing_what_is_missing() -> Iterator[None]:
    try:
        yield
    except NightIncomplete as refusal:
        for line in _missing_section(refusal.report):
            click.echo(line, err=True)
        raise


def _next_to_close(holdings: Holdings) -> int | None:
    """Return the first night that has not been ended, or None for the current one."""
    if not holdings.certificate.roles & NIGHT_ENDERS:  # Its closes end no night, so it would always choose the first.
        return None
    return next((night.number for night in find_nights(holdings.views) if not night.is_ended), None)


def _written_lines(path: Path, checked: CheckedArchive) -> Iterator[str]:
    report = checked.report
    yield f"Wrote {path}: {_contents(checked)}, signed by {checked.signer.name}."
    if report.is_complete:
        yield f"Night {report.night} is complete."
    else:
        yield from _missing_section(report)
        yield f"When more has arrived, run this again with --night {report.night}."
    yield from _untrusted_lines(checked)


@click.command()
@click.argument("file", type=FILE)
@click.option("--root", "root_file", type=FILE, required=True, help="The venue's certificate: 'tapmesh venue root'.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def verify(file: Path, root_file: Path, as_json: bool) -> None:
    """Verify an archive with only the venue's certificate.

    Checks the signer, every byte of the file, and every signature and hash link. The report is computed again from the
    entries, and must agree with the archived one.

    Exit code: 0 if the archive is valid, even for an incomplete night; 3 if it is not; 2 or 4 on error.

    \b
    Example:
      tapmesh night verify night-1.zip --root venue.pem
    """
    with exit_on_error():
        root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
        freeze_loaded_objects()
        with progress_bar("verifying", enabled=not as_json) as on_progress:
            checked = verify_archive(file, root, on_progress)
    signer, report = checked.signer, checked.report
    if as_json:
        summary = {"signer": signer.name, "serial": str(signer.serial), "missing": list(missing_lines(report))}
        print_json({**asdict(checked), **summary, "is_complete": report.is_complete})
        return
    when = format_time(report.unix_ms, "%Y-%m-%d %H:%M", zone=None)
    echo(f"{file} is valid: {_contents(checked)}, signed by {signer.name} ({signer.fingerprint}) on {when}.")
    echo_lines(() if report.is_complete else _missing_section(report))
    echo_lines(_untrusted_lines(checked))
    echo_lines(("", *night_lines(report)))


def _contents(checked: CheckedArchive) -> str:
    return f"{checked.entries:,} entries of {checked.logs:,} logs"


def _missing_section(report: NightReport) -> Iterator[str]:
    yield f"Night {report.night} is INCOMPLETE:"
    yield from (f"  {line}" for line in missing_lines(report))


def _untrusted_lines(checked: CheckedArchive) -> Iterator[str]:
    for name in checked.untrusted:
        yield f"Warning: a log of {name} has a fork or a bad signature, and is untrusted from there on."
