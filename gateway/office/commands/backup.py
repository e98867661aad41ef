"""`tapmesh venue backup`, `recovery-key` and `restore`. They import late, so that other commands start quickly."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from shlex import quote

import click

from mesh.commands.options import DIRECTORY, FILE, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.errors import LocalError
from mesh.office.hosted import LEDGER_DIRECTORY, keeps_ledger
from mesh.office.location import is_stall_directory, remember_venue, stall_of
from mesh.shell.system.files import open_file, write_new_file
from mesh.shell.system.interrupts import interrupt_on_stop


@click.command("backup")
@click.argument("file", type=click.Path(path_type=Path))
@venue_option
@click.option("--ledger-dir", type=DIRECTORY, help="The ledger's device directory [default: search this computer].")
@click.option("--no-ledger", is_flag=True, help="Leave out the ledger, if it runs on another computer.")
def backup_command(file: Path, venue: Path, ledger_dir: Path | None, *, no_ledger: bool) -> None:
    """Back up the office, its claims and the ledger to the new file FILE. Works while they run.

    For a stall, give its directory with --venue. The file is encrypted, and only the recovery key opens it. Until you
    have confirmed that key with 'tapmesh venue recovery-key', this command writes the file but fails.
    """
    from gateway.office import backup, backup_status  # noqa: PLC0415

    if ledger_dir and no_ledger:
        raise click.UsageError("give either --ledger-dir or --no-ledger")
    ledger = None if no_ledger else backup.find_ledger_directory(venue, ledger_dir)
    with interrupt_on_stop():
        backup.save_backup(venue, ledger, file)
    if not backup_status.is_sheet_confirmed(venue):
        raise LocalError(
            f"{file} was written, but does not count as a backup yet: only the recovery key opens it, and you have not "
            f"confirmed that you have that on paper. Run: {_key_command(venue)}"
        )
    if stall_of(venue):
        echo("Backed up the stall with its sales.")
    else:
        contents = "but no ledger" if ledger is None else f"and the ledger in {ledger}"
        echo(f"Backed up the office with its claims, {contents}.")
    echo("The file is encrypted. Keep it away from this computer, and apart from the sheet with the recovery key.")


@click.command("recovery-key")
@venue_option
@click.option("--out", type=FILE, help="Write the sheet to this new HTML file, to print it from a browser.")
@click.option("--confirm", "part", metavar="END", help="Confirm the sheet with the last 10 characters of its key.")
def recovery_key_command(venue: Path, out: Path | None, part: str | None) -> None:
    """Print the sheet with the key that opens the event's backups, as text and as a QR code.

    The key never changes. No backup counts until you have the sheet on paper, and have confirmed it.
    """
    from gateway.office.backup_status import confirm_sheet, is_sheet_confirmed  # noqa: PLC0415
    from gateway.office.recovery_key import PART_CHARS  # noqa: PLC0415
    from gateway.office.recovery_sheet import read_sheet  # noqa: PLC0415
    from mesh.web.templates import render_template  # noqa: PLC0415

    if out is not None:
        page = render_template("gateway.office", "recovery_file.html", sheet=read_sheet(venue))
        write_new_file(out, page.encode(), private=True)
        echo(f"Wrote the sheet to {out}. Print it from a browser, and then delete the file.")
    elif part is None:
        echo_lines(read_sheet(venue).lines())
    if part is not None:
        confirm_sheet(venue, part)
        echo("The recovery key's sheet is confirmed. Keep it apart from this computer and from the backups.")
    elif not is_sheet_confirmed(venue):
        first = "" if out else "Write the key down, or add --out sheet.html for a page to print. "
        echo(f"\n{first}Then confirm it with its last {PART_CHARS} characters, read from the paper:")
        echo(f"  {_key_command(venue)} --confirm END")


@click.command("restore")
@click.argument("file", type=FILE)
@click.argument("directory", type=DIRECTORY, default="event")
@click.option("--key", help="The recovery key. Other users of this computer can see it here [default: ask for it].")
def restore_command(file: Path, directory: Path, key: str | None) -> None:
    """Restore an event or a stall from the backup FILE, into the new directory DIRECTORY [default: event].

    It asks for the recovery key on the event's printed sheet. A backup from release 0.7 or earlier needs none.
    """
    from gateway.office.restore import describe_restore, restore_event  # noqa: PLC0415

    with interrupt_on_stop(), open_file(file, meaning="the backup") as backup:
        restore_event(backup, directory, partial(_ask_for_key, key), allows_stall=True)
    remember_venue(directory)
    echo_lines(describe_restore(directory))
    echo_lines(_next_steps(directory))


def _ask_for_key(given: str | None) -> str:
    if given is not None:
        return given
    with suppress(click.Abort):
        return str(click.prompt("Recovery key", err=True))
    return ""


def _next_steps(directory: Path) -> Iterator[str]:
    if is_stall_directory(directory):
        yield f"Next: tapmesh stall open {quote(str(directory))}"
        return
    yield f"Next, on the devices' network: tapmesh office --venue {quote(str(directory))}"
    if keeps_ledger(directory):
        yield f"Its ledger is in {directory / LEDGER_DIRECTORY}, and stays off until you resume it on Overview."


def _key_command(venue: Path) -> str:
    return f"tapmesh venue recovery-key --venue {quote(str(venue))}"
