"""`tapmesh venue revoke` and `rotate-bundle-key`: the office takes a device out, and says what of it counts."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Final

import click
import trio

from mesh.commands.device import DIRECTORY, FILE, describe_device
from mesh.commands.output import echo, exit_on_error
from mesh.commands.publish import print_registry_update, sync_registry
from mesh.core.enrolment import encode_bootstrap_bundle
from mesh.core.entry import ID_BYTES, LOG_ID_BYTES
from mesh.core.kinds import Operation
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
from mesh.shell.office.venue import NoDocument, build_bootstrap, edit_document
from mesh.shell.system.files import require_absent, write_new_file
from mesh.views.config.automerge_document import ConfigEdit

_LOG_POSITION: Final = re.compile(
    rf"([0-9a-f]{{4,{2 * LOG_ID_BYTES}}}):([0-9]{{1,10}})(?::([0-9a-f]{{4,{2 * ID_BYTES}}}))?"
)
_VENUE = click.option("--venue", type=DIRECTORY, required=True, help="The directory that 'venue init' made.")


class _CutoffType(click.ParamType["CutoffPreset | CutoffPosition"]):
    name = "held|none|LOG:SEQ[:ID]"

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> CutoffPreset | CutoffPosition:
        if isinstance(value, CutoffPreset | CutoffPosition):
            return value
        text = str(value).lower()
        if text in {wish.value for wish in CutoffPreset}:
            return CutoffPreset(text)
        match = _LOG_POSITION.fullmatch(text)
        if match is None or int(match[2]) > ENTRY_SEQ_MAX:
            self.fail(f"{value!r} is no cut: write held, none, or LOG:SEQ as 'tapmesh log ls' shows them", param, ctx)
        return CutoffPosition(match[1], int(match[2]), match[3] or "")


@click.command("revoke")
@click.argument("name")
@_VENUE
@click.option(
    "--cut",
    "cuts",
    type=_CutoffType(),
    multiple=True,
    help="What of the device still counts: everything held here now [default the first time], nothing, or its log LOG "
    "up to entry SEQ; repeatable for several logs.",
)
@click.option("--out", type=FILE, help="New file that any device can take with 'tapmesh device load'.")
def revoke_command(name: str, venue: Path, cuts: tuple[CutoffPreset | CutoffPosition, ...], out: Path | None) -> None:
    """End the venue's trust in the device NAME, or say anew what of it counts. A fingerprint will do for NAME.

    Its links close wherever this is heard. What it sold stays, and its bar is paid; outside the cut no wristband is
    debited. Devices hear of it from 'tapmesh venue publish', or from the file of --out ('tapmesh device load'). Its
    name is free for the device that takes its place. For a stolen device give a --cut from before the theft: what
    the thief signed since would count, and vouch for balances that he made up.

    \b
      tapmesh venue revoke "Bar A" --venue ./event --out bar-a-is-out.starter
      tapmesh venue revoke "Bar A" --venue ./event --cut 5e1fa0c2:118      what it sold until then counts after all
    """
    with exit_on_error():
        if out is not None:
            require_absent(out)
        outcome = trio.run(partial(revoke, venue, name, _combine_cutoffs(cuts)))
        amount = _amount_formatter(venue)
        if out is not None:
            write_new_file(out, encode_bootstrap_bundle(trio.run(build_bootstrap, venue)), private=True)
    print_registry_update(outcome.recovery)
    _print_revocation(outcome, amount)
    if out is not None:
        echo(f"Written to {out}: hand it to any device ('tapmesh device load'), it passes the statement on.")
    echo(f"The devices do not know of it yet. Tell them: tapmesh venue publish --venue {venue}")


@click.command("retire")
@click.argument("name")
@_VENUE
def retire_command(name: str, venue: Path) -> None:
    """Free the name of a device that is gone for good, for the one that takes its place.

    For a device whose disk nobody else can have: dead, and in your hands. Its taps and the wristbands it wrote go on
    counting, so wristbands bring back what it lost. If somebody else may have the disk: 'tapmesh venue revoke', which
    frees the name as well.

    \b
      tapmesh venue retire "Bar B" --venue ./event
    """
    with exit_on_error():
        sync_registry(venue)
        certificate, is_new = retire(venue, name)
    echo(
        f"{'Retired' if is_new else 'Was retired already'}: {describe_device(certificate)}. Its name is free, its code void."
    )
    echo(f"Next: tapmesh venue enrol --from readers.csv --venue {venue}, with {certificate.name!r} still on the list.")
    echo(f"If it ever turns up: another has the name, so say tapmesh venue revoke '{certificate.fingerprint}'.")


@click.command("rotate-bundle-key")
@_VENUE
def rotate_command(venue: Path) -> None:
    """Give the venue a new key for courier bundles.

    Every live device but couriers can open it, and old bundles stay readable. Revoking a device does this by itself.
    """
    with exit_on_error():
        rotated = trio.run(rotate_bundle_key, venue)
    _print_rotation(rotated)


def _combine_cutoffs(cuts: Sequence[CutoffPreset | CutoffPosition]) -> CutoffRequest:
    wishes = [cut for cut in cuts if isinstance(cut, CutoffPreset)]
    places = [cut for cut in cuts if isinstance(cut, CutoffPosition)]
    if wishes and len(cuts) > 1:
        raise click.UsageError("'held' and 'none' stand alone; nothing was signed")
    return wishes[0] if wishes else places or None


def _amount_formatter(venue: Path) -> Callable[[int], str]:
    """In the venue's currency, or in minor units where its document cannot be read: no reason to revoke nobody."""
    try:
        return trio.run(edit_document, venue, ConfigEdit()).currency.format
    except NoDocument:
        return lambda amount: f"{amount} minor units"


def _print_revocation(outcome: RevocationResult, amount: Callable[[int], str]) -> None:
    statement = outcome.statement
    if not outcome.is_new:
        change = "Nothing was changed" if outcome.rotated is None else "The bundle key still had to be rotated"
        echo(f"{describe_device(outcome.device)} was revoked already, by statement {statement.number}. {change}.")
        if outcome.rotated is not None:
            _print_rotation(outcome.rotated)
        return
    echo(f"Revoked: {describe_device(outcome.device)}, by statement {statement.number}.")
    for log_id, place in sorted(statement.cut.items()):
        echo(f"  counts: log {log_id.hex()} up to entry {place.seq} ({place.id.hex()[:16]})")
    if not statement.cut:
        echo("  nothing of it counts. If that is only because this office held none of its entries: let the manager's")
        echo(f"  device meet the others, then 'tapmesh venue revoke {outcome.device.name!r} --cut held' counts them.")
    if outcome.left_out:
        echo(f"  {outcome.left_out} logs found no room in the cut: nothing of them counts.")
    for text, facts in (("no longer count", outcome.invalidated), ("count again", outcome.reinstated)):
        if facts:
            echo(f"  {_summarise_transactions(facts, amount)} {text}, of what this office holds.")
    if not (outcome.invalidated or outcome.reinstated):
        echo("  In money nothing changes, of what this office holds.")
    echo("Whatever it sold outside that is kept, its bar is paid from suspense, and no wristband is debited.")
    if outcome.rotated is not None:
        _print_rotation(outcome.rotated)


def _summarise_transactions(facts: Sequence[Transaction], amount: Callable[[int], str]) -> str:
    sums: dict[int, list[int]] = {}
    for fact in facts:
        sums.setdefault(fact.operation, []).append(fact.amount_minor)
    parts = [
        f"{len(amounts)} x {Operation(operation).name.lower().replace('_', '-')} ({amount(sum(amounts))})"
        for operation, amounts in sorted(sums.items())
    ]
    return ", ".join(parts)


def _print_rotation(rotated: KeyRotation) -> None:
    holders = ", ".join(rotated.holders) or "nobody"
    echo(f"Bundle key: generation {rotated.name.generation} ({rotated.name.key_id.hex()}), for {holders}.")
    for name in rotated.left_out:
        echo(f"  {name!r} cannot be given it: its certificate's link key is not usable. Enrol it anew.")
