"""`tapmesh night write-off`, `close-for` and `end-event`: a manager's decisions about nights."""

from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from gateway.office.commands.adjust import preview_options, review_plan
from gateway.office.commands.publish import decide_and_publish, network_options
from gateway.office.text.adjustments import signed_text
from gateway.office.text.office_warnings import name_lines
from mesh.commands.options import venue_option
from mesh.commands.output import echo, echo_lines
from mesh.commands.unpublished import office_command
from mesh.office.adjustments.missing_taps import sign_off_and_post
from mesh.office.manager import as_manager
from mesh.office.revoke import resolve_devices
from mesh.office.sign_off import SignedOff, check_reason, end_event, resume_event
from mesh.payments.entries.night_mark import SignOffType
from mesh.shell.identity.authority import AUTHORITY_DIRECTORY, open_authority

_NAMES: Final = click.argument("name", metavar="NAME...", nargs=-1, required=True)
_REASON: Final = click.option("--reason", default="", help="Reason to record in the report and the archive.")
_NIGHT: Final = click.IntRange(1)


@click.command("write-off")
@_NAMES
@venue_option
@_REASON
@click.option("--night", type=_NIGHT, help="Only for this night, e.g. for an unused reader [default: permanently].")
@click.option("--tonight", is_flag=True, help="Only for the first night that is waiting for the device.")
@preview_options
@network_options
def write_off(
    name: tuple[str, ...],
    venue: Path,
    reason: str,
    night: int | None,
    *,
    tonight: bool,
    dry_run: bool,
    yes: bool,
    **network: Any,
) -> None:
    """Stop waiting for devices that are lost or unused.

    NAME is a device's name or fingerprint. Taps that only wristbands show are previewed and posted. Sales that still
    arrive replace those adjustments, and the night then waits again. If someone else may have the device, first run
    'tapmesh venue revoke'.

    \b
    Examples:
      tapmesh night write-off "Bar B" --reason "fell into the lake" --venue ./event
      tapmesh night write-off "Spare 1" "Spare 2" --night 1 --venue ./event
    """
    if tonight and night is not None:
        raise click.UsageError("pass either --night or --tonight; nothing was changed")
    sign_off_type = SignOffType.WRITTEN_OFF if tonight or night else SignOffType.LOST
    check_reason(reason)
    decide_and_publish(
        venue, network, partial(_sign_off, venue, name, sign_off_type, night, reason, dry_run=dry_run, yes=yes)
    )


@click.command("close-for")
@_NAMES
@venue_option
@click.option("--night", type=_NIGHT, required=True, help="The night to close.")
@_REASON
@network_options
def close_for(name: tuple[str, ...], venue: Path, night: int, reason: str, **network: Any) -> None:
    """Close one night for readers that cannot close it themselves.

    NAME is a device's name or fingerprint. First make sure that it has stopped selling and has synced. Unlike a
    write-off, this still waits for all its known entries. If further sales arrive, the night waits again.

    \b
    Example:
      tapmesh night close-for "Bar B" --night 1 --venue ./event
    """
    check_reason(reason)
    decide_and_publish(venue, network, partial(_sign_off, venue, name, SignOffType.CLOSED, night, reason))


@click.command("end-event")
@venue_option
@click.option("--night", type=_NIGHT, help="The event's last night [default: the current one].")
@click.option("--undo", is_flag=True, help="Resume the event: corrections become ordinary nights again.")
@network_options
def end_event_command(venue: Path, night: int | None, *, undo: bool, **network: Any) -> None:
    """End the event, so that late sales and payouts do not start another night.

    The last night must still be closed at every bar. Later sales and payouts appear as corrections, which nobody has
    to close.

    \b
    Example:
      tapmesh night end-event --night 2 --venue ./event
    """
    decide_and_publish(venue, network, partial(_resume if undo else _end, venue, night))


def _sign_off(
    venue: Path,
    names: Sequence[str],
    sign_off_type: SignOffType,
    night: int | None,
    reason: str,
    *,
    dry_run: bool = False,
    yes: bool = False,
) -> bool:
    devices = resolve_devices(open_authority(venue / AUTHORITY_DIRECTORY), venue, names)
    results, plan = sign_off_and_post(
        venue, devices, sign_off_type, night, reason, lambda _, plan: review_plan(plan, dry_run=dry_run, yes=yes)
    )
    echo_lines(line for result in results for line in _sign_off_lines(result))
    if plan.adjustments:
        echo(signed_text(plan))
    return bool(plan.adjustments) or any(result.is_new for result in results)


def _sign_off_lines(result: SignedOff) -> Iterator[str]:
    name, verb, night = result.label, "is" if result.is_new else "was already", result.decision.night
    match result.decision.type:
        case SignOffType.CLOSED:
            yield f"{name} {verb} closed for night {night}."
        case SignOffType.WRITTEN_OFF:
            yield f"{name} {verb} written off for night {night}."
        case _:
            yield f"{name} {verb} written off permanently."
    if result.missing_entries:
        yield f"  The night still waits for its entries that have not synced to the office: {result.missing_entries:,}."


def _end(venue: Path, night: int | None) -> bool:
    end = as_manager(venue, partial(end_event, night=night))
    verb = "ends" if end.is_new else "had already ended"
    lines = [f"The event {verb} with night {end.last_night}. Later sales and payouts appear as corrections."]
    if end.corrections:
        lines.append("These devices have recorded corrections, and do not need to close again:")
        lines += name_lines(device.name for device in end.corrections)
        lines.append(f"If the event is still going on, run: {office_command(venue, 'night', 'end-event', '--undo')}")
    echo_lines(lines)
    return end.is_new


def _resume(venue: Path, night: int | None) -> bool:
    if is_new := as_manager(venue, partial(resume_event, night=night)).is_new:
        echo("The event has resumed. Any corrections are ordinary nights again, which bars must close.")
    else:
        echo("The event has not been ended, so there is nothing to undo.")
    return is_new
