"""`tapmesh fiscal setup` and `tapmesh fiscal probe`: the commands that configure the fiscal agent."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from gateway.fiscal import service
from gateway.fiscal.client import Answer, parse_api_address
from gateway.fiscal.company import EXAMPLE, Company, read_company
from gateway.fiscal.exclusion import run_exclusively
from gateway.fiscal.outbox import FiscalOutbox, NotSetUp, open_outbox
from gateway.fiscal.probe import PROBED_SETTINGS, run_probes
from gateway.fiscal.probe_requests import ProbeSession
from gateway.fiscal.resources import ApiError
from gateway.fiscal.settings import read_settings
from gateway.fiscal.setup import SIREN, Setup, key_path, read_key
from mesh.commands.options import FILE
from mesh.commands.output import echo
from mesh.core.certificate import VenueRoot
from mesh.errors import LocalError
from mesh.shell.identity.keys import load_identity
from mesh.shell.system.files import read_file, write_new_file

directory_option = click.option(
    "--dir",
    "directory",
    type=click.Path(path_type=Path, file_okay=False),
    required=True,
    help="The settlement service's directory. Its ledger is only read.",
)
_PROBE_REGISTER: Final = "tapmesh probe"
"""Register name of the probe's temporary system."""
_COMPANY_BYTES_MAX: Final = 256 * 1024


def _print_example(context: click.Context, _parameter: click.Parameter, value: bool) -> None:
    if value:
        click.echo(EXAMPLE, nl=False)
        context.exit()


@click.command()
@click.argument("company", type=FILE)
@directory_option
@click.option("--api", help="The fiscal API's address, https://HOST. Test and live hosts share no data.")
@click.option("--key", type=FILE, help="File (mode 600) with the account's API key and secret on two lines.")
@click.option(
    "--example",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_print_example,
    help="Print an example COMPANY file.",
)
def setup(company: Path, directory: Path, api: str | None, key: Path | None) -> None:
    """Register the company in the file COMPANY with the fiscal API, with one system per register.

    Safe to run again after a failure or with a changed file: existing resources are reused and updated.
    """
    parsed = _validate(company, directory, api, key)
    root = load_identity(directory).root
    provisioner = Setup(root.venue_id, echo)
    with open_outbox(directory) as outbox:
        address = api or outbox.fact(service.API)
        if address is None:
            raise LocalError("the fiscal API's address is required: --api https://HOST. Nothing was sent")
        _require_same_account(outbox, address, parsed.siren)
        _store_configuration(outbox, parsed)
        work = partial(_set_up, parsed, outbox, provisioner, directory, address, key)
        try:
            run_exclusively(directory, root, outbox, work)
        except ApiError as error:
            raise ApiError(f"{error}. Completed steps are kept: run this again") from error
    echo("Everything is set up. 'tapmesh fiscal run' sends the sales")


def _validate(company: Path, directory: Path, api: str | None, key: Path | None) -> Company:
    """Parse the company file and check the options, or print every problem and raise :class:`LocalError`."""
    problems: list[str] = []

    @contextmanager
    def collecting() -> Iterator[None]:
        try:
            yield
        except LocalError as error:
            problems.append(str(error))

    with collecting():
        parsed = read_company(read_file(company, bytes_max=_COMPANY_BYTES_MAX, meaning="the company file"))
    with collecting():
        if api:
            parse_api_address(api)
    with collecting():
        if key is None and not key_path(directory).exists():
            raise LocalError("the first setup requires the account's API key: --key FILE")
        read_key(key or key_path(directory))
    if problems:
        click.echo("\n".join(problems), err=True)
        raise LocalError("correct the problems above; nothing was sent. See 'tapmesh fiscal setup --example'")
    return parsed


def _require_same_account(outbox: FiscalOutbox, address: str, siren: str) -> None:
    for known, given in ((outbox.fact(service.API), address), (outbox.fact(SIREN), siren)):
        if known not in {None, given} and outbox.systems():
            raise LocalError(
                f"the existing systems belong to {known}, not to {given}. Move the directory 'fiscal' away to start "
                "afresh; nothing was sent"
            )


def _store_configuration(outbox: FiscalOutbox, company: Company) -> None:
    """Store the time zone and the settings. The probe's results remain unless the company file overrides them."""
    stored = service.load_settings(outbox).as_strings()
    settings = read_settings({**{name: stored[name] for name in PROBED_SETTINGS}, **company.settings}).as_strings()
    for name, value in sorted(settings.items() - stored.items()):
        echo(f"changed: setting {name} from {stored[name]!r} to {value!r}")
    outbox.keep_fact(service.SETTINGS, json.dumps(settings))
    outbox.keep_fact(service.ZONE, company.time_zone)


async def _set_up(
    company: Company, outbox: FiscalOutbox, provisioner: Setup, directory: Path, address: str, key: Path | None
) -> None:
    unit_key = key_path(directory)
    if key is not None:
        account = service.make_client_factory(outbox, address, key).client()
        if _is_unauthorised(await account.sign_in()):
            raise ApiError(f"{address} does not accept the key in {key}. Test and live keys are not interchangeable")
        if unit_key.exists() and _is_unauthorised(
            await service.make_client_factory(outbox, address, unit_key).client().sign_in()
        ):
            unit_key.unlink()  # It was revoked, or belongs to the host of an earlier attempt.
        await provisioner.ensure_unit(account, company, outbox, directory)
    outbox.keep_fact(service.API, address)
    await provisioner.provision(service.load_client_factory(outbox, directory).client(), company, outbox)


def _is_unauthorised(response: object) -> bool:
    return isinstance(response, Answer) and response.status == 401


@click.command()
@directory_option
@click.option("--answers", type=FILE, required=True, help="Write all requests and responses to this new file.")
def probe(directory: Path, answers: Path) -> None:
    """Detect undocumented API behaviour on a TEST account, and save the matching settings.

    Creates a temporary system and sends fewer than a hundred small records. Never use a live account: the records would
    stay in its journal permanently.
    """
    root = load_identity(directory).root
    with open_outbox(directory) as outbox:
        address, systems = outbox.fact(service.API), outbox.systems()
        if address is None or not systems:
            raise NotSetUp("the fiscal agent is not set up: run 'tapmesh fiscal setup' first")
        if parse_api_address(address).host.startswith("live"):
            raise LocalError(f"{address} is a live account: test records would stay in its journal permanently")
        write_new_file(answers, b"")
        location = outbox.fact(f"location of {systems[0].register}") or ""
        run_exclusively(directory, root, outbox, partial(_probe, outbox, directory, root, location, answers))
    echo(f"The agent uses these settings from its next start. All requests and responses are in {answers}")


async def _probe(outbox: FiscalOutbox, directory: Path, root: VenueRoot, location: str, answers: Path) -> None:
    provisioner, clients = Setup(root.venue_id, echo), service.load_client_factory(outbox, directory)
    client = clients.client()
    system = await provisioner.ensure_system(client, _PROBE_REGISTER, location, 0)
    try:
        config = service.load_register_config(outbox, system, root)
        session = ProbeSession(client, system.id, config, answers, clients.throttle.now_ms)
        async for question, answer in run_probes(session):
            echo(f"{question}\n    {answer}")
            outbox.keep_fact(service.SETTINGS, json.dumps(session.settings.as_strings()))
    finally:
        with trio.CancelScope(shield=True):
            await provisioner.decommission(client, system.id)
