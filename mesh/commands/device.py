"""`tapmesh device`: file-based enrolment and maintenance, run on the device itself."""

import sys
from pathlib import Path

import click

from mesh.commands.device_load import load_command
from mesh.commands.history import history_command
from mesh.commands.options import DIRECTORY, FILE, dir_option, existing_dir_option, signer_option
from mesh.commands.output import echo
from mesh.commands.settings import settings_command
from mesh.core.certificate import parse_venue_root
from mesh.core.device_name import plain_name
from mesh.core.text import format_count
from mesh.limits import ENROLMENT_BYTES_MAX
from mesh.office.venue import accept_response
from mesh.payments.formatting.labels import describe_device, format_entries
from mesh.payments.running import clock
from mesh.payments.storage.quarantine import quarantine_replica
from mesh.shell.identity.enrolment import REQUEST_FILE, make_device
from mesh.shell.identity.keys import ROOT_FILE, load_identity, read_certificate
from mesh.shell.identity.pkcs11_uri import parse_token_uri
from mesh.shell.system.clock import is_kernel_synchronised, set_system_clock
from mesh.shell.system.files import read_file
from mesh.shell.system.runtime import SYSTEM_RUNTIME


@click.group()
def device() -> None:
    """Enrol this device by file, load entries, inspect it or repair its store.

    To enrol over the network with a join code, use 'tapmesh join'.
    """


device.add_command(settings_command)
device.add_command(history_command)
device.add_command(load_command)


@device.command()
@click.option(
    "--dir", "directory", type=DIRECTORY, required=True, help="New directory for this device's keys and data."
)
@click.option("--name", required=True, help="Device name, for example 'Bar A'.")
@signer_option
def request(directory: Path, name: str, signer: str | None) -> None:
    """Generate this device's keys and an enrolment request.

    Private keys never leave the device directory, or the token if --signer is given. The request is not secret. Take it
    to the venue office and pass it to 'tapmesh venue enrol --request'.
    """
    enrolment_request = make_device(
        directory, plain_name(name), token=None if signer is None else parse_token_uri(signer)
    )
    echo(f"Generated keys for {enrolment_request.name!r}: fingerprint {enrolment_request.fingerprint}")
    echo(f"Take {directory / REQUEST_FILE} to the venue office, and check that it shows the same fingerprint.")


@device.command()
@click.argument("answer", type=FILE)
@dir_option
def accept(answer: Path, directory: Path) -> None:
    """Complete enrolment with the office's response file ANSWER.

    Compare the printed venue fingerprint with the office's: this file decides which venue the device trusts.
    """
    data = read_file(answer, bytes_max=ENROLMENT_BYTES_MAX, meaning="the enrolment response")
    accepted, entries = accept_response(directory, data)
    echo(f"Enrolled: {describe_device(accepted.certificate)}")
    echo(f"Venue fingerprint {accepted.root.fingerprint}; imported {format_entries(entries)}.")


@device.command()
@dir_option
def show(directory: Path) -> None:
    """Show this device's name, roles and fingerprints."""
    identity = load_identity(directory)
    echo(describe_device(identity.certificate))
    echo(f"Venue fingerprint {identity.root.fingerprint}")


@device.command("set-clock", hidden=True)
def set_clock() -> None:
    """Answer one request from tapmesh-clock.socket on standard input."""
    request = sys.stdin.buffer.readline(clock.LINE_BYTES_MAX)
    echo(clock.answer_request(request, SYSTEM_RUNTIME, is_kernel_synchronised(), set_system_clock))


@device.command("set-aside")
@existing_dir_option
def set_aside(directory: Path) -> None:
    """Quarantine a damaged replica.db and salvage its readable entries.

    The damaged file is renamed, never deleted. An intact file is left alone, as is own.db, which stores this device's
    own sales.
    """
    root = parse_venue_root(read_certificate(directory / ROOT_FILE, "the venue's root certificate"))
    result = quarantine_replica(directory, root)
    entries, logs = format_count(result.salvaged_entries, "entry", "entries"), format_count(result.salvaged_logs, "log")
    echo(f"Recovered {entries} of {logs} into a new replica.db. Other devices will send the rest.")
    echo("Restart this device to resume selling.")
    echo(f"The damaged file is now {result.path.name}.")
    echo("Keep it until the event is settled: it may hold the only copy of a lost device's sales.")
