"""`tapmesh venue backup`."""

from pathlib import Path

import click

from mesh.commands.options import DIRECTORY, venue_option
from mesh.commands.output import echo_lines


@click.command("backup")
@click.argument("file", type=click.Path(path_type=Path))
@venue_option
@click.option("--ledger-dir", type=DIRECTORY, help="The ledger's device directory [default: search this computer].")
@click.option("--no-ledger", is_flag=True, help="Leave out the ledger, if it runs on another computer.")
def backup_command(file: Path, venue: Path, ledger_dir: Path | None, *, no_ledger: bool) -> None:
    """Back up the office, its claims and the ledger to the new file FILE. Works while they run.

    To restore, start 'tapmesh office' where there is no event, and choose FILE on its first page. Without a browser,
    'tar -xzf FILE' in an empty directory gives the event directory ./event, and a separate ledger's ./ledger.
    """
    from gateway.office import backup, backup_status  # noqa: PLC0415 - other commands start without the ledger

    if ledger_dir and no_ledger:
        raise click.UsageError("give either --ledger-dir or --no-ledger")
    ledger = None if no_ledger else backup.find_ledger_directory(venue, ledger_dir)
    versions = backup.write_full_backup(venue, ledger, file)
    backup_status.record_backup(venue, versions)  # The operator chose its place, so nothing is left to confirm.
    echo_lines(backup.describe_backup(ledger))
