"""`tapmesh gateway`: run a mesh node that forwards to settlement services and backends."""

import json
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from typing import Final

import click
import trio

from gateway.backends.cursors import rewind_cursors
from gateway.backends.dead_letters import read_dead_letters
from gateway.backends.local_ledger import local_ledger_files
from gateway.backends.progress import read_clocks
from gateway.backends.retry_request import request_retry
from gateway.backends.secret import format_secret, read_secrets
from gateway.forwarding.plan import GatewayPlan, plan_gateway
from gateway.forwarding.service import forward, report_status
from gateway.phone_uplink.service import DEFAULT_ENDPOINT, serve_phone_uplink
from gateway.settlement.options import ledger_options
from gateway.upstreams.addresses import AnyAddress, display_name, parse_upstreams
from gateway.upstreams.settlement import BadUpstream, SettlementAddress
from mesh.commands.output import echo
from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.payments.formats.ledger_address import LEDGER_PORT
from mesh.payments.service.device_directory import DeviceDirectory
from mesh.payments.service.program import EndpointType, Program, ProgramOptions, device_options, run_program
from mesh.payments.service.status_socket import live_status
from mesh.shell.identity.keys import load_identity, read_device_certificates
from mesh.shell.net.network import Endpoint
from mesh.values import replace

SINCE_FORMATS: Final = ("%Y-%m-%d %H:%M", "%Y-%m-%dT%H:%M", "%Y-%m-%d %H:%M%z", "%Y-%m-%dT%H:%M%z")
EARLIEST_ZONE: Final = timezone(timedelta(hours=14))


@click.group()
def gateway() -> None:
    """Forward sales and other entries to the settlement service and to backends."""


@gateway.command()
@device_options
@click.option(
    "--ledger-listen",
    type=EndpointType(),
    help=f"Address of this device's own ledger, if it has one [default: port {LEDGER_PORT}, on the host of --listen].",
)
@click.option(
    "--phone-uplink-listen",
    type=EndpointType(),
    help=f"Address for the reverse proxy through which phones deliver, if that is on [default: {DEFAULT_ENDPOINT}].",
)
@ledger_options
def run(
    options: ProgramOptions,
    ledger_listen: Endpoint | None,
    phone_uplink_listen: Endpoint | None,
    shop_port: int | None,
    after_restore: bool,
) -> None:
    """Run the gateway until stopped. You can type: status, resend, quit.

    Unless --upstream names a settlement service, a device that also has the role settlement runs the ledger itself. Any
    other gateway takes the ledger's address from the venue configuration, or else finds it on the local network.
    It stands by while a better-ranked gateway of its site has a working uplink.
    """
    plan = plan_gateway(options, read_device_certificates(options.directory)[1].roles, ledger_listen)
    if after_restore and plan.ledger is None:
        raise LocalError("this gateway runs no ledger; nothing was started. Pass --after-restore to the one that does")

    async def body(program: Program) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(serve_phone_uplink, program, phone_uplink_listen or DEFAULT_ENDPOINT)
            await _run_gateway(plan, shop_port, after_restore, program)
            nursery.cancel_scope.cancel()

    # Disable background forwarding: this command runs the upstreams itself, to serve `status` and `resend`.
    run_program(replace(options, program="gateway", upstreams=()), body, role=Role.GATEWAY, emit_ready=False)


async def _run_gateway(plan: GatewayPlan, shop_port: int | None, after_restore: bool, program: Program) -> None:
    if plan.ledger is None:
        if Role.SETTLEMENT in program.device.certificate.roles:
            text = "this device runs no ledger of its own, because its upstream setting names a settlement service"
            program.emit("note", text, text=text)
        program.emit_ready()
        await _serve_commands(program, plan.upstreams)
        return
    from gateway.own_ledger import run_own_ledger  # noqa: PLC0415  (other gateways need no ledger code)

    async with run_own_ledger(program, plan, shop_port, new_epoch=after_restore) as ledger:
        program.emit_ready(ledger=str(ledger))
        await _serve_commands(program, [ledger, *plan.upstreams])


async def _serve_commands(program: Program, addresses: list[AnyAddress]) -> None:
    async with forward(program, addresses) as upstreams:
        async for line in program.typed:
            match line.split():
                case ["status"]:
                    await report_status(program, upstreams)
                case ["resend"]:
                    await upstreams.resend()
                case ["quit"]:
                    return
                case _:
                    text = f"unknown command {line!r}; commands: status, resend, quit"
                    program.emit("unknown", text, command=line)


@gateway.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The device's directory.")
def secret(directory: Path) -> None:
    """Show the secret that webhook receivers use to verify this device's requests.

    The secret is stored in DIR/webhook-secret. To rotate it, list the old and the new secret on separate lines:
    requests are signed with both.
    """
    load_identity(directory)  # Fails unless this is a device directory.
    for key in read_secrets(directory):
        echo(format_secret(key))


@gateway.command("dead-letters")
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The device's directory.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per tap or sale.")
def dead_letters(directory: Path, as_json: bool) -> None:
    """List the taps and sales that could not be delivered to a backend, with payloads and responses.

    The device retries them while its program runs. They are removed from the list once delivered.
    """
    load_identity(directory)
    letters = [letter for path in local_ledger_files(directory) for letter in read_dead_letters(path)]
    for letter in letters:
        echo(json.dumps(letter.fields(), ensure_ascii=False) if as_json else str(letter))
    if not letters and not as_json:
        echo("No dead letters: no backend is rejecting any tap or sale.")


@gateway.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The device's directory.")
@click.option("--upstream", "upstreams", multiple=True, help="Resend to this backend; repeatable [default: all].")
@click.option(
    "--since",
    type=click.DateTime(SINCE_FORMATS),
    metavar="'DATE HH:MM[+HH:MM]'",
    help="Resend at least the events delivered since this time. Without a UTC offset, the earliest time zone is "
    "assumed [default: all].",
)
def resend(directory: Path, upstreams: tuple[str, ...], since: datetime | None) -> None:
    """Resend taps and sales to backends, for example after a backend was restored from a backup.

    Resending is idempotent, and works while the device is running. To resend to a settlement service, type
    'resend' in the running gateway instead.
    """
    addresses = parse_upstreams(upstreams)
    if services := [str(address) for address in addresses if isinstance(address, SettlementAddress)]:
        raise BadUpstream(f"{services[0]} is a settlement service: type 'resend' in the running gateway")
    since_s, scope = (0.0, "everything") if since is None else _resend_start(since)
    names = [display_name(address.key) for address in addresses if not isinstance(address, SettlementAddress)]
    for backend in rewind_cursors(local_ledger_files(directory), names, since_s):
        echo(f"{scope} will be resent to {backend} while this device is running")
    request_retry(directory)


@gateway.command()
@click.option("--dir", "directory", type=DeviceDirectory(), required=True, help="The device's directory.")
def retry(directory: Path) -> None:
    """Retry this device's failed deliveries and dead letters now, without waiting for their pauses to end."""
    load_identity(directory)
    if not any(path.exists() for path in local_ledger_files(directory)):
        raise LocalError(f"the device in {directory} has no backend. Run this on the device that delivers")
    request_retry(directory)
    if live_status(directory) is None:
        echo("This device's program is not running, or does not respond. It retries when it starts.")
    else:
        echo("Retrying now. 'tapmesh status' shows the result.")


def _resend_start(since: datetime) -> tuple[float, str]:
    """Return the earliest Unix time that `since` may mean, and its description. Refuse a time in the future."""
    now = datetime.fromtimestamp(read_clocks().unix_s, UTC).astimezone()
    if (since if since.tzinfo else since.replace(tzinfo=now.tzinfo)) > now:
        raise LocalError(
            f"{since:%Y-%m-%d %H:%M%z} is in the future: this machine's clock shows {now:%Y-%m-%d %H:%M%z}. Nothing "
            "was changed. Check the time and its UTC offset, or leave out --since to resend everything"
        )
    earliest = since if since.tzinfo else since.replace(tzinfo=EARLIEST_ZONE)
    clock = f"this machine's clock shows {now:%Y-%m-%d %H:%M%z}; if that is slow, leave out --since"
    return earliest.timestamp(), f"at least the events since {since:%Y-%m-%d %H:%M%z} ({clock})"
