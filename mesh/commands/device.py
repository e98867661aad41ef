"""`tapmesh device`: what is done on the device itself: make keys, take the authority's answer, take newer starters."""

from __future__ import annotations

from pathlib import Path

import click

from mesh.commands.history import history_command
from mesh.commands.output import echo, exit_on_error
from mesh.commands.quarantine import set_aside
from mesh.commands.settings import settings_command
from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import plain_name
from mesh.core.enrolment import parse_bootstrap_bundle
from mesh.limits import ENROLMENT_BYTES_MAX
from mesh.shell.identity.enrolment import REQUEST_FILE, make_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.identity.pkcs11_uri import parse_token_uri
from mesh.shell.office.venue import accept_response
from mesh.shell.service.bootstrap_import import submit_bootstrap
from mesh.shell.service.device_directory import DeviceDirectory
from mesh.shell.storage.bootstrap import import_bootstrap
from mesh.shell.system.files import read_file
from mesh.shell.system.lock import StoreInUse

DIRECTORY = DeviceDirectory()
FILE = click.Path(path_type=Path, dir_okay=False)
SIGNER = click.option(
    "--signer",
    metavar="PKCS11-URI",
    help="Make the key that signs sales inside a token, for example "
    "'pkcs11:token=bar-a?module-path=/usr/lib/softhsm/libsofthsm2.so&pin-source=/etc/tapmesh/pin'.",
)


@click.group()
def device() -> None:
    """Make this device a member of a venue by files: request, accept, load. With a code: 'tapmesh join'."""


device.add_command(set_aside)
device.add_command(settings_command)
device.add_command(history_command)


@device.command()
@click.option(
    "--dir", "directory", type=DIRECTORY, required=True, help="New directory for this device's keys and data."
)
@click.option("--name", required=True, help="What people call the device, for example 'Bar A'.")
@SIGNER
def request(directory: Path, name: str, signer: str | None) -> None:
    """Make this device's keys, and a request for the venue's authority to sign.

    The private keys stay in the directory; with --signer the one that signs sales is made in the token and cannot be
    read from it. Carry the request to the authority; it is no secret.
    """
    with exit_on_error():
        made = make_device(directory, plain_name(name), token=None if signer is None else parse_token_uri(signer))
    echo(f"{made.name!r} has keys of its own: fingerprint {made.fingerprint}")
    echo(f"Carry {directory / REQUEST_FILE} to the authority; both sides compare that fingerprint.")


@device.command()
@click.argument("answer", type=FILE)
@click.option("--dir", "directory", type=DIRECTORY, required=True, help="The device's directory.")
def accept(answer: Path, directory: Path) -> None:
    """Take the authority's ANSWER and become a member of its venue.

    Compare the venue's fingerprint with the one the authority shows: who gives the answer chooses the venue.
    """
    with exit_on_error():
        data = read_file(answer, bytes_max=ENROLMENT_BYTES_MAX, meaning="an authority's answer")
        accepted, entries = accept_response(directory, data)
    echo(f"Enrolled: {describe_device(accepted.certificate)}")
    echo(f"Venue fingerprint {accepted.root.fingerprint}; {entries} entries of the venue are here before doors.")


@device.command()
@click.argument("starter", type=FILE)
@click.option("--dir", "directory", type=DIRECTORY, required=True, help="The device's directory.")
def load(starter: Path, directory: Path) -> None:
    """Take a newer STARTER: limits, revocations, and the devices enrolled since this one was.

    A device that runs goes on selling and takes it at once; its neighbours hear of it.
    """
    with exit_on_error():
        data = read_file(starter, bytes_max=ENROLMENT_BYTES_MAX, meaning="a starter")
        identity, runs = load_identity(directory), parse_bootstrap_bundle(data)
        try:
            entries = import_bootstrap(identity, runs)
        except StoreInUse:
            entries = submit_bootstrap(directory, data)
    echo(f"{entries} new entries." if entries else "Nothing new: this device has all of it.")


@device.command()
@click.option("--dir", "directory", type=DIRECTORY, required=True, help="The device's directory.")
def show(directory: Path) -> None:
    """Show who this device is."""
    with exit_on_error():
        identity = load_identity(directory)
    echo(describe_device(identity.certificate))
    echo(f"Venue fingerprint {identity.root.fingerprint}")


def describe_device(certificate: DeviceCertificate) -> str:
    """One line about a device, for people."""
    roles = ", ".join(sorted(role.value for role in certificate.roles)) or "no role"
    return f"{certificate.name!r} ({roles}), fingerprint {certificate.fingerprint}"
