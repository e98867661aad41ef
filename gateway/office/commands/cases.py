"""`tapmesh cases`: find wristbands, and list, show, export, verify and resolve double spends."""

from collections.abc import Callable, Iterable
from functools import partial
from pathlib import Path
from typing import Any, Final

import click
import trio
from click.core import ParameterSource

from gateway.office.commands.publish import (
    NOT_FETCHED,
    Publication,
    act_and_publish,
    decide_and_publish,
    fetch_entries,
    network_options,
    report_publication,
    sync_with_devices,
)
from gateway.office.text import cases as cases_text
from gateway.office.text.cases_find import find_by_number, find_by_top_up, read_history
from gateway.office.text.cases_json import (
    Fields,
    cases_document,
    proof_fields,
    recorded_fields,
    show_document,
    top_up_credit_fields,
)
from gateway.office.text.charges import charge_fields, charge_lines
from mesh.commands.default_venue import default_venue
from mesh.commands.inspection import print_json, resolve_device_directory
from mesh.commands.options import DIRECTORY, FILE, json_option, option_group, venue_option
from mesh.commands.output import echo, echo_lines
from mesh.core.certificate import parse_venue_root
from mesh.errors import LocalError, PeerError
from mesh.limits import DOUBLE_SPEND_BYTES_MAX
from mesh.office.blocks import block_wristband, find_delivery, unblock_wristband
from mesh.office.cases import record_charge, record_decision, record_top_up_credit
from mesh.office.location import is_venue, remember_venue
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.running.device import Device
from mesh.payments.service.cases import open_cases
from mesh.payments.views.reports.top_up_search import MATCHES_SHOWN, WITHIN_MINUTES, TopUpQuery, parse_moment
from mesh.payments.views.wristbands.cases import find_cases, prove_case, select_case
from mesh.payments.views.wristbands.evidence import InvalidProof, verify_proof
from mesh.payments.views.wristbands.number import find_wristband
from mesh.shell.identity.keys import read_certificate
from mesh.shell.system.files import read_file, write_new_file
from mesh.shell.system.lock import StoreInUse

_ACTIONS: Final = {"unblock": CaseAction.UNBLOCK, "credit": CaseAction.CREDIT, "write-off": CaseAction.WRITE_OFF}
_directory_options: Final = option_group(
    click.option("--dir", "directory", type=DIRECTORY, help="Directory of a device or of the settlement service."),
    click.option("--venue", type=DIRECTORY, help="Event directory [default: found here, or the last one used]."),
)
_source_options: Final = option_group(
    click.argument("place", type=DIRECTORY, metavar="[DIR]", required=False), _directory_options
)


def _source_directory(place: Path | None, directory: Path | None, venue: Path | None, **network: Any) -> Path:
    """Return the device directory to read. An event directory stands for its manager device.

    With `network` options, the office first syncs, unless its directory was given as a device's.
    """
    if click.get_current_context().get_parameter_source("venue") is ParameterSource.COMMANDLINE:
        directory = None  # It takes precedence over a device directory from the environment.
    if place is None and directory is None:
        directory = venue or default_venue()
        if network and is_venue(directory):
            remember_venue(directory)
            _fetch_if_possible(directory, **network)
    return resolve_device_directory(place, directory)


def _fetch_if_possible(venue: Path, **network: Any) -> None:
    try:
        problem = None if fetch_entries(venue, **network).reached else "No device was reached"
    except StoreInUse:
        problem = "Another command is using the event directory"
    if problem is not None:
        click.echo(f"{problem}, so this may be out of date.", err=True)


def _print(document: Fields, to_lines: Callable[[Fields], Iterable[str]], *, as_json: bool) -> None:
    if as_json:
        print_json(document)
    else:
        echo_lines(to_lines(document))


@click.group()
def cases() -> None:
    """Find a wristband; inspect and resolve double spends.

    A case is a double spend: the same balance was spent more than once, usually with a cloned wristband. The taps of
    each copy form a branch. CASE is a case id, the start of one, or a wristband number.
    """


@cases.command("list")
@_source_options
@click.option("--open", "only_open", is_flag=True, help="Leave out resolved cases.")
@network_options
@json_option
def list_cases(*, only_open: bool, as_json: bool, **location: Any) -> None:
    """List the known double spends, open ones first.

    Reads any device or the ledger, running or stopped. At the office, 'list', 'show' and 'history' first fetch updates
    from the devices; to skip that, pass the event directory as DIR.
    """
    with open_cases(_source_directory(**location)) as source:
        found = [case for case in find_cases(source) if case.resolution is None or not only_open]
        document = cases_document(source, found)
    _print(document, partial(cases_text.list_lines, only_open=only_open), as_json=as_json)


@cases.command()
@click.argument("name", metavar="CASE")
@_source_options
@network_options
@json_option
def show(name: str, *, as_json: bool, **location: Any) -> None:
    """Show a case's branches side by side, with bars, times and the amount at risk.

    A wristband's number shows all of its cases. Times are by each reader's clock, in this machine's time zone.
    """
    with open_cases(_source_directory(**location)) as source:
        document = show_document(source, name)
    _print(document, cases_text.show_lines, as_json=as_json)


@cases.command()
@click.argument("number", metavar="WRISTBAND")
@_source_options
@network_options
@json_option
def history(number: str, *, as_json: bool, **location: Any) -> None:
    """Show a wristband's balance, what a payout would pay, and its taps, with their ids for 'cases resolve --from'."""
    document = read_history(_source_directory(**location), number)
    _print(document, cases_text.history_lines, as_json=as_json)


@cases.command()
@click.argument("number", metavar="[WRISTBAND]", required=False)
@click.option("--till", metavar="NAME", help="The till that took the top-up.")
@click.option("--amount", help="The amount of the top-up, for example 50.")
@click.option("--at", metavar="TIME", help="Local time of the top-up: 21:14 on any day, or '2031-07-04 21:14'.")
@click.option(
    "--within",
    type=click.IntRange(min=1),
    default=WITHIN_MINUTES,
    show_default=True,
    metavar="MINUTES",
    help="Search this many minutes before and after --at.",
)
@click.option("--limit", type=click.IntRange(min=1), default=MATCHES_SHOWN, show_default=True, help="Maximum results.")
@_directory_options
@network_options
@json_option
def find(
    number: str | None,
    till: str | None,
    amount: str | None,
    at: str | None,
    within: int,
    limit: int,
    *,
    as_json: bool,
    **location: Any,
) -> None:
    """Find a wristband by its number or by a top-up, and show its history.

    Top-ups are listed closest to --at first, or else newest first. If all belong to one wristband, its history follows.

    \b
    Examples:
      tapmesh cases find 3f9a-77c2
      tapmesh cases find --till Entrance --amount 50 --at 21:14
    """
    if (number is None) == ({till, amount, at} == {None}):
        raise LocalError("give either a wristband's number, or at least one of --till, --amount and --at")
    query = TopUpQuery(till, at=None if at is None else parse_moment(at, "--at"), within_minutes=within)
    directory = _source_directory(None, **location)
    document = find_by_top_up(directory, query, amount, limit) if number is None else find_by_number(directory, number)
    _print(document, cases_text.search_lines, as_json=as_json)


@cases.command()
@click.argument("name", metavar="CASE")
@_source_options
@click.option("--out", type=FILE, help="Output file; must not exist yet [default: case-ID.cbor].")
@json_option
def export(name: str, out: Path | None, *, as_json: bool, **location: Any) -> None:
    """Write a case's proof, which anyone can verify with the venue's certificate."""
    with open_cases(_source_directory(**location)) as source:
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
@json_option
def verify(file: Path, root_file: Path, *, as_json: bool) -> None:
    """Verify an exported proof, using nothing but the venue's certificate.

    Exit code: 0 if FILE proves a double spend, 3 if it does not, 2 if a file cannot be read.
    """
    root = parse_venue_root(read_certificate(root_file, "the venue's root certificate"))
    data = read_file(file, bytes_max=DOUBLE_SPEND_BYTES_MAX, meaning="a double-spend proof")
    try:
        fields = proof_fields(verify_proof(data, root))
    except PeerError as error:
        if as_json:
            print_json({"valid": False, "reason": str(error)})
        raise InvalidProof(f"{file} does not prove a double spend: {error}") from error
    _print({"valid": True, **fields}, cases_text.proof_lines, as_json=as_json)


@cases.command()
@click.argument("name", metavar="CASE")
@click.argument("action", type=click.Choice([*_ACTIONS, "charge"], case_sensitive=False))
@venue_option
@click.option("--keep", metavar="BRANCH", help="The guest's own branch: its id in 'cases show', or its first bar.")
@click.option("--from", "first", metavar="TAP", help="The first tap that was not the guest's: see 'cases history'.")
@click.option("--to", "last", metavar="TAP", help="The last disputed tap, if the guest got the wristband back.")
@click.option("--amount", help="The total to charge; 0 withdraws a charge [default: as 'cases show' suggests].")
@network_options
@json_option
def resolve(
    name: str,
    action: str,
    venue: Path,
    keep: str | None,
    first: str | None,
    last: str | None,
    amount: str | None,
    *,
    as_json: bool,
    **network: Any,
) -> None:
    """Resolve a case, and publish the decision to the devices.

    The office first fetches updates from the devices that it can reach. A later decision replaces an earlier one,
    unless that would pay the same money twice. Credits are limited by 'tapmesh venue limits --copy-cap'.

    \b
    unblock    The copy named by --keep can pay again. The venue reimburses
               what the other copies spent, and they stay blocked.
    credit     The venue reimburses what all copies except --keep spent. The
               wristband stays blocked: reissue it at a till.
    write-off  Nothing is reimbursed, and the wristband stays blocked.
               A negative balance is the venue's loss.
    charge     The guest's new wristband pays for what the old one spent
               before it was replaced.

    'credit' also works without a double spend, for example if someone used a lost wristband. Give the first tap that
    was not the guest's with --from, or the guest's last tap (or its bar) with --keep.

    \b
    Examples:
      tapmesh cases resolve 3f9a-77c2 unblock --keep 'Bar A' --venue ./event
      tapmesh cases resolve 3f9a-77c2 credit --keep 5d1e90 --venue ./event
      tapmesh cases resolve 3f9a-77c2 credit --from 25046c --venue ./event
      tapmesh cases resolve 3f9a-77c2 write-off --venue ./event
      tapmesh cases resolve 3f9a-77c2 charge --venue ./event
    """
    if action in {"write-off", "charge"} and (keep, first) != (None, None):
        raise LocalError(f"{action} cannot be combined with --keep or --from. Nothing was changed")
    if last is not None and first is None:
        raise LocalError("--to needs --from. Nothing was changed")
    if action == "charge":
        decide_and_publish(venue, network, partial(_charge, venue, name, amount, as_json=as_json))
        return
    if amount is not None:
        raise LocalError("--amount is only for charge. Nothing was changed")
    publication = fetch_entries(venue, **network)
    recorded = trio.run(partial(record_decision, venue, name, _ACTIONS[action], keep, first, last))
    if not as_json:
        echo_lines(cases_text.decision_lines(recorded, is_informed=bool(publication.reached)))
    if publication.reached and recorded.draft.is_new:
        publication = sync_with_devices(venue, **network, quiet=True)
    _report(venue, publication, recorded_fields(recorded, publication.reached) if as_json else None)


def _charge(venue: Path, name: str, amount: str | None, *, as_json: bool) -> bool:
    charge = trio.run(record_charge, venue, name, amount)
    if as_json:
        print_json({"action": "charge", "is_new": bool(charge.adjustments), **charge_fields(charge)})
    else:
        echo_lines(charge_lines(charge))
    return bool(charge.adjustments)


@cases.command("credit-top-up")
@click.argument("number", metavar="WRISTBAND")
@click.argument("amount")
@click.option("--till", required=True, metavar="NAME", help="The retired or revoked till that took the money.")
@click.option(
    "--count",
    type=click.IntRange(min=0),
    default=1,
    show_default=True,
    help="The number of such top-ups that are missing; 0 withdraws the credit.",
)
@venue_option
@network_options
@json_option
def credit_top_up(
    number: str, amount: str, till: str, count: int, venue: Path, *, as_json: bool, **network: Any
) -> None:
    """Credit a top-up that is missing because its till was lost or revoked.

    Repeating the command credits nothing more. If the original top-up syncs or becomes valid again, it replaces the
    credit.

    \b
    Example:
      tapmesh cases credit-top-up 3f9a-77c2 50.00 --till Entrance --venue ./event
    """
    publication = fetch_entries(venue, **network)
    recorded = trio.run(partial(record_top_up_credit, venue, number, amount, till, count))
    if not as_json:
        echo_lines(cases_text.top_up_credit_lines(recorded, is_informed=bool(publication.reached)))
    if publication.reached and recorded.is_new:
        publication = sync_with_devices(venue, **network, quiet=True)
    _report(venue, publication, top_up_credit_fields(recorded, publication.reached) if as_json else None)


@cases.command()
@click.argument("number")
@click.option("--undo", is_flag=True, help="Unblock it, because its owner has it again.")
@venue_option
@network_options
def block(number: str, venue: Path, *, undo: bool, **network: Any) -> None:
    """Block a lost wristband. Its owner keeps the balance.

    The wristband's page in the office shows which registers have the block, and the PIN that its owner needs for a
    replacement.
    """

    async def act(manager: Device) -> None:
        echo(await (unblock_wristband if undo else block_wristband)(manager, number))

    def find_unconfirmed(manager: Device) -> list[str]:
        return find_delivery(manager.views, find_wristband(number, manager.cards.known_cards())).unconfirmed

    act_and_publish(venue, network, act, if_unfetched=NOT_FETCHED, find_unconfirmed=find_unconfirmed)


def _report(venue: Path, publication: Publication, document: Fields | None) -> None:
    if document is not None:
        print_json(document)
    report_publication(venue, publication, "No device was reached, so the decision may not be published yet")
