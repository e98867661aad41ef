"""`tapmesh night close` and `tapmesh night verify`: write and check the signed archive of a night."""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import click

from mesh.commands.inspection import print_json, resolve_device_directory
from mesh.commands.options import FILE, json_option
from mesh.commands.output import echo, echo_lines
from mesh.core.certificate import parse_venue_root
from mesh.payments.archive.archive import CheckedArchive, NightIncomplete, missing_lines, verify_archive
from mesh.payments.entries.night import NIGHT_ENDERS
from mesh.payments.formatting.labels import format_local_minute
from mesh.payments.formatting.night import night_lines, night_title
from mesh.payments.service.night import open_holdings
from mesh.payments.service.night_archive import archive_night, unused_archive_path
from mesh.payments.views.night.division import Night
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.nights import current_night, find_nights
from mesh.payments.views.night.remedies import Remedies
from mesh.payments.views.night.report import NightReport
from mesh.payments.views.night.report_json import report_fields
from mesh.shell.identity.keys import read_certificate
from mesh.shell.system.files import AlreadyExists
from mesh.shell.system.garbage_collector import freeze_loaded_objects


@click.command()
@click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False)
@click.option("--dir", "directory", type=click.Path(path_type=Path), help="Device directory; same as DIR.")
@click.option("--out", type=FILE, help="File to create [default: night-N.zip, or night-N-incomplete.zip].")
@click.option(
    "--night", "number", type=click.IntRange(1), help="Number of the night [default: the first not archived]."
)
@click.option(
    "--incomplete", is_flag=True, help="Archive the night even if it is incomplete, and list what is missing."
)
def close(place: Path | None, directory: Path | None, out: Path | None, number: int | None, incomplete: bool) -> None:
    """Write a signed archive of a night, and make all readers close it.

    DIR belongs to a gateway, a manager or the settlement service, whose program may be running. The archive is a ZIP
    file with the report and all entries so far, but no keys. If missing entries arrive later, close the night again.
    After the event, archive the last night once more, with the payouts: its default name then gets a version number.

    The settlement service keeps no record of its archives and cannot notify readers, so its default is the current
    night. To archive the corrections made after an event, give the last night's number plus one.

    \b
    Examples:
      tapmesh night close /var/lib/tapmesh/gateway --out friday.zip
      tapmesh night close --dir ./gateway --incomplete
      tapmesh night close --dir ./gateway --night 1
    """
    path = resolve_device_directory(place, directory)
    with open_holdings(path) as holdings:
        freeze_loaded_objects()
        number = number or _choose_night(holdings, find_nights(holdings.views))
        has_ended = holdings.views.closes.last_night() is not None

        def choose_path(name: str) -> Path:
            if out is not None:
                return out
            # Every event archives its last night again. Before that, a repeated name may mean the wrong night.
            return unused_archive_path(Path(), name) if has_ended else Path(name)

        try:
            archived = archive_night(path, holdings, number, choose_path, night_lines, allow_incomplete=incomplete)
        except AlreadyExists:
            click.echo("To archive the night again, name a new file with --out.", err=True)
            raise
        except NightIncomplete as refusal:
            report = refusal.report
            show = Remedies((), (), report.observer.name, str(path.absolute())).show(report.night)
            for line in (*_missing_section(report), f"For next steps, {show}"):
                click.echo(line, err=True)
            raise
    night = archived.night
    echo_lines(_written_lines(archived.path, archived.checked, night))
    if not archived.is_published:
        echo("Readers have not been notified. To make them close the night, also run this on a gateway.")
    elif not night.is_corrections:
        echo(f"Readers that are still in night {night.number} will close it when they next sync.")
        if not has_ended:
            echo("The next night begins when staff type 'open' or 'float' at a bar.")
        if not archived.is_running:
            echo("This device must sync first: start it, or at the office run 'tapmesh venue publish'.")


def _choose_night(holdings: Holdings, nights: Sequence[Night]) -> int:
    """Return the night to archive by default, and warn of any other that the operator may have meant."""
    current = current_night(nights)
    if holdings.certificate.roles & NIGHT_ENDERS:
        chosen = next((night for night in nights if not night.is_ended), nights[-1])
    else:  # Its archives end no night, so it would always choose the first.
        chosen = current
    notes = []
    if chosen is not current:
        notes.append(f"WARNING: archiving {_title(chosen)}, although 'tapmesh night' shows night {current.number}.")
    others = (night for night in nights if night is not chosen and not night.is_ended)
    notes += [f"To archive {_title(night)}, use --night {night.number}." for night in others]
    for note in notes:
        click.echo(note, err=True)
    return chosen.number


def _title(night: Night) -> str:
    return night_title(night.number, is_corrections=night.is_corrections)


def _written_lines(path: Path, checked: CheckedArchive, night: Night) -> Iterator[str]:
    report = checked.report
    yield f"Wrote {path}: {_contents(checked)}, signed by {checked.signer.name}."
    if report.is_complete:
        yield "All corrections so far are settled." if night.is_corrections else f"Night {report.night} is complete."
    else:
        yield from _missing_section(report)
        yield f"When the missing data has synced, run this again with --night {report.night}."
    yield from _untrusted_lines(checked)


@click.command()
@click.argument("file", type=FILE)
@click.option(
    "--root", "root_file", type=FILE, required=True, help="The venue's certificate (from 'tapmesh venue root')."
)
@json_option
def verify(file: Path, root_file: Path, as_json: bool) -> None:
    """Verify an archive with only the venue's certificate.

    Checks the signer, every byte of the file, and every signature and hash link. The report is computed again from the
    entries, and must agree with the archived one.

    Exit code: 0 if the archive is valid, even for an incomplete night; 3 if it is not; 2 or 4 on error.

    \b
    Example:
      tapmesh night verify night-1.zip --root venue.pem
    """
    root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
    freeze_loaded_objects()
    checked = verify_archive(file, root)
    signer, report = checked.signer, checked.report
    if as_json:
        print_json(_verification_fields(checked))
        return
    when = format_local_minute(report.unix_ms)
    echo(f"{file} is valid: {_contents(checked)}, signed by {signer.name} ({signer.fingerprint}) on {when}.")
    echo_lines(() if report.is_complete else _missing_section(report))
    echo_lines(_untrusted_lines(checked))
    echo_lines(("", *night_lines(report)))


def _verification_fields(checked: CheckedArchive) -> dict[str, Any]:
    return {
        "signer": checked.signer.name,
        "report": report_fields(checked.report),
        "logs": checked.logs,
        "entries": checked.entries,
        "withheld": checked.withheld,
        "untrusted": checked.untrusted,
        "serial": str(checked.signer.serial),
        "missing": list(missing_lines(checked.report)),
        "is_complete": checked.report.is_complete,
    }


def _contents(checked: CheckedArchive) -> str:
    return f"{checked.entries:,} entries in {checked.logs:,} logs"


def _missing_section(report: NightReport) -> Iterator[str]:
    yield f"Night {report.night} is INCOMPLETE:"
    yield from (f"  {line}" for line in missing_lines(report))


def _untrusted_lines(checked: CheckedArchive) -> Iterator[str]:
    for name in checked.untrusted:
        yield f"Warning: a log of {name} has a fork or an invalid signature. Its later entries are untrusted."
