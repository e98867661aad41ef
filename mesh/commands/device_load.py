"""`tapmesh device load`: import a bootstrap bundle, another device's entries, or a ledger's."""

import os
import shlex
from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path

import click

from mesh.commands.options import DIRECTORY
from mesh.commands.output import echo, echo_lines
from mesh.commands.running import run_interruptible
from mesh.commands.unpublished import office_command, report_unpublished
from mesh.core.enrolment import parse_bootstrap_bundle
from mesh.core.kinds import Role
from mesh.errors import LocalError, PeerError, TapmeshError
from mesh.limits import ENROLMENT_BYTES_MAX
from mesh.office.location import is_venue
from mesh.payments.formatting.labels import format_entries
from mesh.payments.service.bootstrap_import import submit_bootstrap
from mesh.payments.service.entry_loader import LoadResult, load_entries
from mesh.payments.storage.quarantine import QUARANTINED_NAME
from mesh.payments.storage.salvage import LEDGER_FILE, is_database
from mesh.payments.storage.stores import STORE_FILES, find_lost_entries, find_page_damage
from mesh.progress import show_step
from mesh.shell.identity.authority import MANAGER_DIRECTORY
from mesh.shell.identity.keys import Identity, load_identity, read_device_certificates
from mesh.shell.storage.bootstrap import import_bootstrap
from mesh.shell.storage.damage import MARKER_SUFFIX
from mesh.shell.system.files import read_file
from mesh.shell.system.garbage_collector import share_heap_between_threads
from mesh.shell.system.lock import StoreInUse


@click.command("load")
@click.argument("starter", metavar="SOURCE", type=click.Path(path_type=Path, readable=False))
@click.option(
    "--dir", "directory", type=DIRECTORY, required=True, help="Receiving device's directory, or the event directory."
)
def load_command(starter: Path, directory: Path) -> None:
    """Import the entries in SOURCE: a device's directory, a ledger backup or a bootstrap bundle.

    Every new entry is verified. SOURCE is never changed, and needs no keys. A running device keeps selling, and passes
    the entries on to its peers. If the command is interrupted, repeat it.

    A revoked device's entries stay untrusted until a manager moves its cutoff, so load those at the office. A bundle
    comes from 'tapmesh venue starter', and contains current limits, revocations and device certificates.
    """
    receiver = load_identity(_device_directory(directory))
    if os.path.isdir(starter) or is_database(starter):  # noqa: PTH112 - `Path.is_dir` raises without permission
        _load_files(_device_directory(starter), receiver)
    elif entries := _load_bundle(starter, receiver):
        echo(f"Imported {format_entries(entries, 'new')}.")
    else:
        echo("Nothing new: this device is up to date.")


def _device_directory(path: Path) -> Path:
    return path / MANAGER_DIRECTORY if os.path.isdir(path / MANAGER_DIRECTORY) else path  # noqa: PTH112


def _load_bundle(path: Path, receiver: Identity) -> int:
    data = read_file(path, bytes_max=ENROLMENT_BYTES_MAX, meaning="the bootstrap bundle or backup")
    try:
        batches = parse_bootstrap_bundle(data)
    except PeerError as error:
        raise PeerError(
            f"{path} is not a device's directory, a ledger backup or a bootstrap bundle ({error}). Nothing was changed"
        ) from error
    try:
        return import_bootstrap(receiver, batches)
    except StoreInUse:
        return submit_bootstrap(receiver.directory, data)


def _find_files(source: Path) -> list[Path]:
    """Return the source's files with entries. They include a store that is known to have existed, but is missing."""
    if not source.is_dir():
        return [source]
    try:
        names = {path.name.removesuffix("-wal").removesuffix(MARKER_SUFFIX) for path in source.iterdir()}
    except OSError as error:
        raise LocalError(f"cannot read {source}: {error.strerror}. Load a copy that this user can read") from error
    found = sorted(name for name in names if name in {*STORE_FILES, LEDGER_FILE} or QUARANTINED_NAME.fullmatch(name))
    if not found:
        raise LocalError(
            f"{source} has no {', '.join(STORE_FILES)} or {LEDGER_FILE}; nothing was changed. Pass a device's "
            "directory, or a file from 'tapmesh settlement backup'"
        )
    with suppress(TapmeshError):  # The source needs no certificate.
        if LEDGER_FILE not in found and Role.SETTLEMENT in read_device_certificates(source)[1].roles:
            echo(f"{source} has no ledger file. For one on PostgreSQL, load a file from 'tapmesh settlement backup'.")
    return [source / name for name in found]


def _load_files(source: Path, receiver: Identity) -> None:
    files = _find_files(source)
    if receiver.certificate.roles == {Role.SETTLEMENT}:
        raise LocalError(
            "a ledger accepts entries only by upload; nothing was changed. Pass a gateway's directory or the office's "
            "event directory with --dir, and the entries reach the ledger from there"
        )
    directory = receiver.directory.resolve()
    files = [path for path in files if path.resolve() not in {directory / name for name in STORE_FILES}]
    share_heap_between_threads()
    with show_step("Loading entries") as update:
        result = run_interruptible(partial(load_entries, files, directory, receiver.root, update))
    venue = directory.parent if directory.name == MANAGER_DIRECTORY and is_venue(directory.parent) else None
    echo(f"Imported {format_entries(result.new, 'new')}." if result.new else "Nothing new was imported.")
    echo_lines(_cutoff_advice(result, venue))
    if result.new and venue is not None:
        report_unpublished(venue, subject="entries")
    damage = {text for path in files for text in find_page_damage(path)} - result.problems
    echo_lines(f"Warning: {text}" for text in sorted(damage))
    result.problems.update(find_lost_entries(source))
    if failures := list(result.describe_failures()):
        raise PeerError(f"not everything was loaded. {'. '.join(failures)}. Keep the source, which was not changed")


def _cutoff_advice(result: LoadResult, venue: Path | None) -> Iterator[str]:
    for device, count in result.untrusted.items():
        words = ("venue", "revoke", device.fingerprint, "--cut", "held")
        yield f"{device.name!r} is revoked, and has {format_entries(count, 'untrusted')} after its cutoff."
        if venue is None:
            yield "  Load the same source at the office: peers accept only a limited amount of untrusted entries."
        command = f"tapmesh {shlex.join(words)}" if venue is None else office_command(venue, *words)
        yield "  If it was stolen, see 'tapmesh venue revoke --help' to choose a cutoff before the theft."
        yield f"  Otherwise make them count, at the office: {command}"
