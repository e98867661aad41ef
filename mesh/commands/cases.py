"""`tapmesh cases`: list, show, export, verify and resolve double spends."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands import cases_text
from mesh.commands.cases_json import cases_document, proof_fields
from mesh.commands.inspection import print_json, resolve_device_directory
from mesh.commands.options import DIRECTORY, FILE, venue_option
from mesh.commands.output import echo, echo_lines, exit_on_error
from mesh.commands.publish import fetch_from_devices, network_options, publishing_advice, read_config, try_publish
from mesh.core.certificate import parse_venue_root
from mesh.entries.case_decision import CaseAction
from mesh.errors import LocalError, PeerError
from mesh.limits import DOUBLE_SPEND_BYTES_MAX
from mesh.shell.identity.keys import read_certificate
from mesh.shell.net.network import Endpoint
from mesh.shell.office.authority import MANAGER_DIRECTORY
from mesh.shell.office.cases import devices_with_older_rules, record_decision
from mesh.shell.service.cases import open_cases
from mesh.shell.system.files import read_file, write_new_file
from mesh.views.wristbands.cases import find_cases, match_cases, prove_case, select_case
from mesh.views.wristbands.evidence import InvalidProof, verify_proof
from mesh.views.wristbands.resolution import require_decision_rules

_ACTIONS: Final = {"unblock": CaseAction.UNBLOCK, "credit": CaseAction.CREDIT, "write-off": CaseAction.WRITE_OFF}
_JSON: Final = click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")


def _source_options(command: Callable[..., None]) -> Callable[..., None]:
    for option in (
        click.option("--venue", type=DIRECTORY, help="Event directory, to read what the office holds."),
        click.option("--dir", "directory", type=DIRECTORY, help="Directory of a device or of the settlement service."),
    ):
        command = option(command)
    return command


def _source_directory(directory: Path | None, venue: Path | None, place: Path | None = None) -> Path:
    """Return the device directory to read. An event directory stands for its manager device."""
    source = click.get_current_context().get_parameter_source
    is_typed = {name: source(name) is click.core.ParameterSource.COMMANDLINE for name in ("directory", "venue")}
    if is_typed["venue"] and (is_typed["directory"] or place is not None):
        raise LocalError("give either a device directory or --venue, not both")
    if venue is not None and (is_typed["venue"] or (directory is None and place is None)):
        return venue / MANAGER_DIRECTORY
    if (given := place or directory) is not None and (given / MANAGER_DIRECTORY).is_dir():
        return given / MANAGER_DIRECTORY
    return resolve_device_directory(place, directory)


@click.group()
def cases() -> None:
    """Inspect, prove and resolve double spends.

    A case is a wristband record that was spent more than once. Name it by its id, by a prefix of the id, or by the
    wristband's number.
    """


@cases.command("list")
@click.argument("place", type=click.Path(path_type=Path), metavar="[DIR]", required=False)
@_source_options
@click.option("--open", "only_open", is_flag=True, help="Leave out resolved cases.")
@_JSON
def list_cases(
    place: Path | None, directory: Path | None, venue: Path | None, *, only_open: bool, as_json: bool
) -> None:
    """List the known double spends, open ones first.

    Read-only. It works on any device and on the ledger, running or stopped.
    """
    with exit_on_error(), open_cases(_source_directory(directory, venue, place)) as source:
        found = [case for case in find_cases(source) if case.resolution is None or not only_open]
        document = cases_document(source, found)
    if as_json:
        print_json(document)
    else:
        echo_lines(cases_text.list_lines(document, only_open=only_open))


@cases.command()
@click.argument("name", metavar="CASE")
@_source_options
@_JSON
def show(name: str, directory: Path | None, venue: Path | None, *, as_json: bool) -> None:
    """Show a case's branches side by side, with bars, times and the amount at risk.

    A wristband's number shows all of its cases. Times are by each reader's clock, in this machine's time zone.
    """
    with exit_on_error(), open_cases(_source_directory(directory, venue)) as source:
        document = cases_document(source, match_cases(name, find_cases(source)))
    if as_json:
        print_json(document)
    else:
        echo_lines(cases_text.show_lines(document))


@cases.command()
@click.argument("name", metavar="CASE")
@_source_options
@click.option("--out", type=FILE, help="Output file; must not exist yet [default: case-ID.cbor].")
@_JSON
def export(name: str, directory: Path | None, venue: Path | None, out: Path | None, *, as_json: bool) -> None:
    """Write a case's proof, which anyone can verify with the venue's certificate."""
    with exit_on_error():
        with open_cases(_source_directory(directory, venue)) as source:
            case = select_case(name, find_cases(source))
            proof = prove_case(case, source.root)
        path = out or Path(f"case-{case.id}.cbor")
        write_new_file(path, proof.data)
    if as_json:
        print_json({"file": str(path), **proof_fields(proof)})
        return
    echo(f"Wrote the proof of case {case.id} to {path}, with {len(proof.taps)} of its {len(case.branches)} branches.")
    echo(f"To verify it: tapmesh cases verify {path} --root venue.pem")


@cases.command()
@click.argument("file", type=FILE)
@click.option("--root", "root_file", type=FILE, required=True, help="The venue's root certificate, venue.pem.")
@_JSON
def verify(file: Path, root_file: Path, *, as_json: bool) -> None:
    """Verify an exported proof, using nothing but the venue's certificate.

    Exit code: 0 if FILE proves a double spend, 3 if it does not, 2 if a file cannot be read.
    """
    with exit_on_error():
        root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
        data = read_file(file, bytes_max=DOUBLE_SPEND_BYTES_MAX, meaning="a double-spend proof")
        try:
            fields = proof_fields(verify_proof(data, root))
        except PeerError as error:
            if as_json:
                print_json({"valid": False, "reason": str(error)})
            raise InvalidProof(f"{file} does not prove a double spend: {error}") from error
    if as_json:
        print_json({"valid": True, **fields})
    else:
        echo_lines(cases_text.proof_lines(fields))


@cases.command()
@click.argument("name", metavar="CASE")
@click.argument("action", type=click.Choice(list(_ACTIONS), case_sensitive=False))
@venue_option
@click.option("--keep", metavar="BRANCH", help="The guest's own branch: its name in 'cases show', or its first bar.")
@network_options
def resolve(
    name: str,
    action: str,
    venue: Path,
    keep: str | None,
    peers: tuple[Endpoint, ...],
    interface: str | None,
    *,
    mdns: bool,
) -> None:
    """Sign a manager's decision about a case, and publish it.

    The office first fetches new entries from the devices that it can reach. A later decision replaces an earlier one,
    unless that would pay the same money twice. Credits are limited by 'tapmesh venue limits --copy-cap'.

    \b
    unblock    The branch --keep pays again, and the venue bears the other
               branches' spending. The other copies stay declined.
    credit     The venue credits the spending of all branches except --keep.
               The wristband stays blocked, and a till reissues its account.
    write-off  Nothing is credited, and the wristband stays blocked.
               An overdraft remains the venue's loss.

    \b
    Examples:
      tapmesh cases resolve 3f9a-77c2 unblock --keep 'Bar A' --venue ./event
      tapmesh cases resolve 3f9a-77c2 credit --keep 5d1e90 --venue ./event
      tapmesh cases resolve 3f9a-77c2 write-off --venue ./event
    """
    with exit_on_error():
        if keep is not None and action == "write-off":
            raise LocalError("a write-off keeps no branch: leave out --keep. Nothing was changed")
        require_decision_rules(read_config(venue))
        is_connected = fetch_from_devices(venue, peers, interface, mdns=mdns)
        if not is_connected:
            echo("No device was reached, so this decision is based on the entries that the office already holds.")
        case, draft = trio.run(partial(record_decision, venue, name, _ACTIONS[action], keep))
        echo_lines(cases_text.decision_lines(case, draft, read_config(venue).currency))
        if outdated := trio.run(devices_with_older_rules, venue):
            echo(f"WARNING: these devices ignore decisions until they are updated: {', '.join(outdated)}")
        if_unreached = "The decision has not reached any device yet"
        if not is_connected:
            echo(publishing_advice(venue, if_unreached))
        elif draft.is_new:
            try_publish(venue, peers, interface, mdns=mdns, subject="decision", if_unreached=if_unreached)
