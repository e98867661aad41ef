"""`tapmesh venue revoke`, `retire` and `rotate-bundle-key`: take devices out of service.

A revocation has a cutoff (`--cut`): the last entry that stays valid in each of the device's logs.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.device import describe_device
from mesh.commands.options import FILE, venue_option
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import print_registry_update, read_config, sync_registry
from mesh.core.enrolment import encode_bootstrap_bundle
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES
from mesh.core.kinds import SELLING, Operation
from mesh.entries.transaction import Transaction
from mesh.limits import ENTRY_SEQ_MAX
from mesh.shell.devices.key_distribution import KeyRotation
from mesh.shell.office.revoke import (
    CutoffPosition,
    CutoffPreset,
    CutoffRequest,
    RevocationResult,
    retire,
    revoke,
    rotate_bundle_key,
)
from mesh.shell.office.venue import NoDocument, build_bootstrap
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
            self.fail(
                f"{value!r} is not a cutoff: use held, none, or LOG:SEQ as 'tapmesh log ls' shows them", param, ctx
            )
        return CutoffPosition(match[1], int(match[2]), match[3] or "")


@click.command("revoke")
@click.argument("name")
@venue_option
@click.option(
    "--cut",
    "cuts",
    type=_CutoffType(),
    multiple=True,
    help="Entries that stay valid: 'held' (all that the office has now; the default for a first revocation), 'none', "
    "or log LOG up to entry SEQ (repeat for several logs).",
)
@click.option("--out", type=FILE, help="Also write a bootstrap bundle for 'tapmesh device load'.")
def revoke_command(name: str, venue: Path, cuts: tuple[CutoffPreset | CutoffPosition, ...], out: Path | None) -> None:
    """Revoke a device, or change the cutoff of an earlier revocation.

    NAME is the device's name or fingerprint. Distribute the revocation with 'tapmesh venue publish' or --out; peers
    then disconnect the device. Its name becomes available for a replacement.

    The device's sales are kept and its bar is paid, but sales after the cutoff debit no wristband. For a stolen device,
    give a --cut from before the theft. Otherwise the thief's entries stay valid and vouch for forged balances.

    \b
    Examples:
      tapmesh venue revoke "Bar A" --venue ./event --out bar-a-is-out.starter
      tapmesh venue revoke "Bar A" --venue ./event --cut 5e1fa0c2:118
    """
    with exit_on_error():
        if out is not None:
            require_absent(out)
        result = trio.run(partial(revoke, venue, name, _combine_cutoffs(cuts)))
        money = _amount_formatter(venue)
        if out is not None:
            write_new_file(out, encode_bootstrap_bundle(trio.run(build_bootstrap, venue)), private=True)
    print_registry_update(result.recovery)
    _print_revocation(result, money)
    if out is not None:
        echo(f"Written to {out}: import it on any device with 'tapmesh device load', and it spreads from there.")
    echo(f"Not published yet. Run: tapmesh venue publish --venue {venue}")


@click.command("retire")
@click.argument("name")
@venue_option
def retire_command(name: str, venue: Path) -> None:
    """Retire a broken device so that a replacement can use its name.

    Use this only if you still have the device's disk. Its taps and wristband records stay valid, so lost sales can be
    reconstructed from wristbands. If anyone else may have the disk, use 'tapmesh venue revoke', which also frees the
    name.

    \b
    Example:
      tapmesh venue retire "Bar B" --venue ./event
    """
    with exit_on_error():
        sync_registry(venue)
        certificate, is_new = retire(venue, name)
    echo(
        f"{'Retired' if is_new else 'Already retired'}: {describe_device(certificate)}. Its name can be reused; its "
        "join code is void."
    )
    echo(f"Next: tapmesh venue enrol --from readers.csv --venue {venue}, with {certificate.name!r} still on the list.")
    if certificate.roles & SELLING:
        echo(f"If it has not closed its night: tapmesh night write-off '{certificate.fingerprint}' --venue {venue}")
    echo(f"If the old device reappears, revoke it by fingerprint: tapmesh venue revoke '{certificate.fingerprint}'.")


@click.command("rotate-bundle-key")
@venue_option
def rotate_command(venue: Path) -> None:
    """Rotate the key that encrypts courier bundles.

    Every active device except couriers receives the new key, and old bundles stay readable. Revoking a device rotates
    the key automatically.
    """
    with exit_on_error():
        rotated = trio.run(rotate_bundle_key, venue)
    _print_rotation(rotated)


def _combine_cutoffs(cutoffs: Sequence[CutoffPreset | CutoffPosition]) -> CutoffRequest:
    keywords = [cutoff for cutoff in cutoffs if isinstance(cutoff, CutoffPreset)]
    positions = [cutoff for cutoff in cutoffs if isinstance(cutoff, CutoffPosition)]
    if keywords and len(cutoffs) > 1:
        raise click.UsageError("'held' and 'none' cannot be combined with another --cut; nothing was signed")
    return keywords[0] if keywords else positions or None


def _amount_formatter(venue: Path) -> Callable[[int], str]:
    """Return an amount formatter. Falls back to minor units: a broken configuration must not block a revocation."""
    try:
        return read_config(venue).currency.format
    except NoDocument:
        return lambda minor: f"{minor} minor units"


def _print_revocation(result: RevocationResult, money: Callable[[int], str]) -> None:
    statement = result.statement
    if not result.is_new:
        change = "Nothing was changed" if result.rotated is None else "The bundle key still had to be rotated"
        echo(f"{describe_device(result.device)} was already revoked, by statement {statement.number}. {change}.")
        if result.rotated is not None:
            _print_rotation(result.rotated)
        return
    echo(f"Revoked: {describe_device(result.device)}, by statement {statement.number}.")
    for log_id, position in sorted(statement.cut.items()):
        echo(f"  counts: log {log_id.hex()} up to entry {position.seq} ({position.id.hex()[:16]})")
    if not statement.cut:
        echo("  nothing of it counts. If the office simply has not received its entries yet, sync the manager's")
        echo(f"  device with the others; then 'tapmesh venue revoke {result.device.name!r} --cut held' accepts them.")
    if result.left_out:
        echo(f"  {result.left_out} logs did not fit into the cutoff: none of their entries are valid.")
    for text, transactions in (("no longer count", result.invalidated), ("count again", result.reinstated)):
        if transactions:
            echo(f"  {_summarise_transactions(transactions, money)} {text}, among the transactions known here.")
    if not (result.invalidated or result.reinstated):
        echo("  No transaction that this office knows of is affected.")
    echo("Sales after the cutoff are kept: the bar is paid from suspense, and no wristband is debited.")
    if result.rotated is not None:
        _print_rotation(result.rotated)


def _summarise_transactions(transactions: Sequence[Transaction], money: Callable[[int], str]) -> str:
    sums: dict[int, list[int]] = {}
    for transaction in transactions:
        sums.setdefault(transaction.operation, []).append(transaction.amount_minor)
    parts = [
        f"{len(amounts)} x {Operation(operation).name.lower().replace('_', '-')} ({money(sum(amounts))})"
        for operation, amounts in sorted(sums.items())
    ]
    return ", ".join(parts)


def _print_rotation(rotated: KeyRotation) -> None:
    recipients = ", ".join(rotated.holders) or "nobody"
    echo(f"Bundle key: generation {rotated.name.generation} ({rotated.name.key_id.hex()}), for {recipients}.")
    for name in rotated.left_out:
        echo(f"  {name!r} cannot receive the key: its certificate's link key is unusable. Enrol it again.")
