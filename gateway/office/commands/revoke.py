"""`tapmesh venue revoke`, `found`, `retire` and `rotate-bundle-key`: take devices out of service.

A revocation has a cutoff (`--cut`): the moment in the device's history up to which its entries stay valid.
"""

import re
from collections.abc import Sequence
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from gateway.office.commands.publish import print_registry_update
from gateway.office.text.keys import key_warnings
from gateway.office.text.revoke import found_lines, preview_lines, timeline_lines
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, echo_lines, is_declined
from mesh.commands.unpublished import report_unpublished
from mesh.core.certificate import DeviceCertificate
from mesh.core.enrolment import encode_bootstrap_bundle
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES
from mesh.core.kinds import SELLING, Role
from mesh.errors import LocalError
from mesh.limits import ENTRY_SEQ_MAX
from mesh.office.cutoff.plan import CutoffPosition, CutoffPreset, CutoffRequest
from mesh.office.devices import mark_found, retire
from mesh.office.revoke import (
    RevocationPreview,
    RevocationResult,
    preview_revocation,
    read_device_record,
    require_payouts_covered,
    revoke,
    rotate_bundle_key,
)
from mesh.office.venue import build_bootstrap
from mesh.payments.formatting.labels import describe_device
from mesh.payments.remedies import Revoke, WriteOffPermanently
from mesh.payments.running.key_distribution import KeyRotation
from mesh.shell.system.files import require_absent, write_new_file

_LOG_POSITION: Final = re.compile(
    rf"([0-9a-f]{{4,{2 * LOG_ID_BYTES}}}):([0-9]{{1,10}})(?::([0-9a-f]{{4,{2 * ID_BYTES}}}))?"
)


class _CutoffType(click.ParamType["CutoffPreset | CutoffPosition"]):
    name = "held|none|LOG:SEQ[:ID]"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> CutoffPreset | CutoffPosition:
        if isinstance(value, CutoffPreset | CutoffPosition):
            return value
        text = str(value).lower()
        if text in {keyword.value for keyword in CutoffPreset}:
            return CutoffPreset(text)
        match = _LOG_POSITION.fullmatch(text)
        if match is None or int(match[2]) > ENTRY_SEQ_MAX:
            self.fail(f"{value!r} is not a cutoff: use held, none, or LOG:SEQ as --list shows it", param, ctx)
        return CutoffPosition(match[1], int(match[2]), match[3] or "")


@click.command("revoke")
@click.argument("name")
@venue_option
@click.option(
    "--cut",
    "cuts",
    type=_CutoffType(),
    multiple=True,
    help="Cutoff: which of the device's entries stay valid. 'held' (all that the office has now; the default for a "
    "first revocation), 'none', or LOG:SEQ (everything up to that entry; repeatable).",
)
@click.option("--list", "list_entries", is_flag=True, help="List the device's entries with their LOG:SEQ, and exit.")
@click.option(
    "--around",
    type=click.DateTime(["%Y-%m-%d %H:%M", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M"]),
    metavar="'YYYY-MM-DD HH:MM'",
    help="Like --list, but only the entries near this local time.",
)
@click.option(
    "--exclude-payouts",
    is_flag=True,
    help="Allow a cutoff before a manager's exported bank payouts, for example a thief's. Their amounts are withheld.",
)
@click.option("--dry-run", is_flag=True, help="Show the effect without signing anything.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation on a terminal.")
@click.option("--out", type=FILE, help="Also write a bootstrap bundle for 'tapmesh device load'.")
def revoke_command(  # noqa: PLR0913 - one parameter per option
    name: str,
    venue: Path,
    cuts: tuple[CutoffPreset | CutoffPosition, ...],
    around: datetime | None,
    out: Path | None,
    *,
    list_entries: bool,
    exclude_payouts: bool,
    dry_run: bool,
    yes: bool,
) -> None:
    """Revoke a device, or change the cutoff of an earlier revocation.

    NAME is the device's name or fingerprint. Run 'tapmesh venue publish' first, so that the office has the device's
    entries, and again afterwards (or use --out); peers then disconnect the device. Its name can be reused.

    Entries after the cutoff do not change any wristband's balance, but the bar is still paid for its sales. For a
    stolen device, find its last entry before the theft with --around, and pass that to --cut. Otherwise the thief's
    entries and forged balances stay valid. The effect is shown before anything is signed.

    If a revoked device is found, import its entries with 'tapmesh device load', move the cutoff, and run
    'tapmesh venue found'.

    \b
    Examples:
      tapmesh venue revoke "Bar A" --venue ./event --out bar-a-is-out.starter
      tapmesh venue revoke "Bar A" --venue ./event --around "2027-07-10 22:15"
      tapmesh venue revoke "Bar A" --venue ./event --cut 5e1fa0c2:118 --dry-run
    """
    request = _combine_cutoffs(cuts)
    if list_entries or around is not None:
        if cuts or out is not None:
            raise click.UsageError("--list and --around cannot be combined with --cut or --out; nothing was signed")
        around_ms = None if around is None else _unix_ms(around)
        echo_lines(timeline_lines(trio.run(read_device_record, venue, name), around_ms))
        return
    if out is not None:
        require_absent(out)
    if dry_run:
        preview = trio.run(preview_revocation, venue, name, request)
        echo_lines(preview_lines(preview))
        if not exclude_payouts:
            require_payouts_covered(preview)
        echo("Dry run: nothing was signed. To go ahead, repeat the command without --dry-run.")
        return
    review = partial(_review, is_confirmed=yes)
    result = trio.run(partial(revoke, venue, name, request, review=review, exclude_payouts=exclude_payouts))
    if out is not None:
        write_new_file(out, encode_bootstrap_bundle(trio.run(build_bootstrap, venue)), private=True)
    print_registry_update(result.recovery)
    _print_revocation(result)
    if out is not None:
        echo(f"Wrote {out}. Import it on any device with 'tapmesh device load'; that device passes it on.")
    report_unpublished(venue)
    if result.keys is not None:
        echo_lines(key_warnings(result.keys, venue))


@click.command("found")
@click.argument("name")
@venue_option
@click.option("--withdraw", is_flag=True, help="Mark the device as missing again.")
@click.option("--yes", is_flag=True, help="Do not ask for confirmation on a terminal.")
def found_command(name: str, venue: Path, *, withdraw: bool, yes: bool) -> None:
    """State that a revoked device is back, and that nobody else has its keys.

    Disconnected bars then accept top-ups that have not reached them, as before the revocation. The device stays
    revoked, and no balance changes. NAME is its name or fingerprint.

    \b
    Example:
      tapmesh venue found "Bar A" --venue ./event
    """
    state = "missing again" if withdraw else "found"

    def review(device: DeviceCertificate) -> None:
        echo_lines(found_lines(is_back=not withdraw))
        if not yes and is_declined(f"Mark {device.name} as {state}?"):
            raise LocalError("not confirmed, so nothing was signed")

    device = trio.run(partial(mark_found, venue, name, print_registry_update, is_back=not withdraw, review=review))
    echo(f"Marked as {state}: {describe_device(device)}.")
    report_unpublished(venue)


@click.command("retire")
@click.argument("name")
@venue_option
def retire_command(name: str, venue: Path) -> None:
    """Retire a broken device so that a replacement can use its name.

    Use this only if you still have the device's disk. Its taps and wristband records stay valid, so lost sales can be
    reconstructed from wristbands. If anyone else may have the disk, use 'tapmesh venue revoke', which also frees the
    name. The other devices learn of the retirement from 'tapmesh venue publish'.

    \b
    Example:
      tapmesh venue retire "Bar B" --venue ./event
    """
    certificate, is_new = trio.run(retire, venue, name, print_registry_update)
    echo(
        f"{'Retired' if is_new else 'Already retired'}: {describe_device(certificate)}. Its name can be reused; its "
        "join code no longer works."
    )
    report_unpublished(venue)
    if certificate.roles & SELLING:
        write_off = WriteOffPermanently(certificate.fingerprint).command(venue=venue)
        echo(f"A night cannot be completed until this device is written off. Run: {write_off}")
    echo(f"To enrol a replacement, keep {certificate.name!r} on your device list and repeat 'venue enrol --from'.")
    revoke = Revoke(certificate.fingerprint).command(venue=venue)
    if Role.SETTLEMENT in certificate.roles:
        echo(f"Bars wait for its ledger, so new sales do not count as settled until you run: {revoke}")
    else:
        echo("If its disk is still readable, recover its sales with 'tapmesh device load'.")
        echo(f"If anyone else may have its disk, run: {revoke}")


@click.command("rotate-bundle-key")
@venue_option
def rotate_command(venue: Path) -> None:
    """Replace the key that encrypts the data that couriers carry.

    Every active device except couriers receives the new key, and older data stays readable. Revoking a device replaces
    the key automatically.
    """
    _print_rotation(trio.run(rotate_bundle_key, venue))


def _combine_cutoffs(cutoffs: Sequence[CutoffPreset | CutoffPosition]) -> CutoffRequest:
    keywords = [cutoff for cutoff in cutoffs if isinstance(cutoff, CutoffPreset)]
    positions = [cutoff for cutoff in cutoffs if isinstance(cutoff, CutoffPosition)]
    if keywords and len(cutoffs) > 1:
        raise click.UsageError("'held' and 'none' cannot be combined with another --cut; nothing was signed")
    return keywords[0] if keywords else positions or None


def _unix_ms(local_time: datetime) -> int:
    try:
        return int(local_time.timestamp() * 1000)
    except (ValueError, OverflowError, OSError) as error:
        raise click.BadParameter(f"{local_time} is out of range", param_hint="--around") from error


def _review(preview: RevocationPreview, *, is_confirmed: bool) -> None:
    """Print the preview and, on a terminal, ask whether to sign."""
    echo_lines(preview_lines(preview))
    subject = "new cutoff" if preview.record.is_revoked else "revocation"
    if preview.is_new and not is_confirmed and is_declined(f"Sign this {subject}?"):
        raise LocalError(f"not confirmed, so this {subject} was not signed")


def _print_revocation(result: RevocationResult) -> None:
    device, number = describe_device(result.device), result.statement.number
    if result.is_new:
        echo(f"{'Cutoff changed' if result.was_revoked else 'Revoked'}: {device} (revocation {number}).")
    else:
        change = "Nothing was changed" if result.rotated is None else "The pending key rotation is now complete"
        echo(f"{device} was already revoked (revocation {number}). {change}.")
    if result.rotated is not None:
        _print_rotation(result.rotated)


def _print_rotation(rotated: KeyRotation) -> None:
    recipients = ", ".join(rotated.holders) or "nobody"
    echo(f"New key for courier data (generation {rotated.name.generation}), issued to {recipients}.")
    for name in rotated.left_out:
        echo(f"  {name!r} cannot receive the key: its certificate's link key is unusable. Enrol it again.")
