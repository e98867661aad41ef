"""`tapmesh wristband`: emulated wristbands, for trying things out and for attacking them.

Importing this module is cheap, because presenting a wristband means starting this command.
"""

from __future__ import annotations

import json
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import click

from mesh.commands.output import exit_on_error
from reader.chips.image import BadImage, blank_image, load_image, newest_seq, save_image, slot_records
from reader.chips.timing import LAYOUTS, Chip, whole_tap


@click.group()
def wristband() -> None:
    """Emulate an NFC wristband on this machine, of any chip that readers take; clone it, roll it back."""


_IMAGE = click.Path(path_type=Path, dir_okay=False)
_CHIP = click.option(
    "--chip",
    type=click.Choice([chip.value for chip in Chip]),
    default=Chip.ISO_DEP.value,
    show_default=True,
    help="What a wristband that is made now has inside.",
)


@wristband.command()
@click.option("--port", type=click.IntRange(1, 65535), required=True, help="UDP port of 127.0.0.1: the reader's.")
@click.option("--image", type=_IMAGE, required=True, help="The wristband's file; made, blank, if it is not there.")
@click.option("--serial", help="16 hexadecimal digits for a wristband that is made now; random if left out.")
@_CHIP
@click.option(
    "--block-ms",
    type=click.FloatRange(0, 1000),
    help="Milliseconds to program 16 bytes (iso-dep, ntag424) or 4, instead of the chip's own time.",
)
@click.option("--tear-after", type=click.IntRange(0, 106), help="Be pulled away after this many bytes of a write.")
@click.option("--no-waiting", is_flag=True, help="Answer as fast as this machine can, not as a chip does.")
@click.option("--json", "as_json", is_flag=True, help="Say what happens as JSON lines.")
def run(
    port: int,
    image: Path,
    serial: str | None,
    chip: str,
    block_ms: float | None,
    tear_after: int | None,
    no_waiting: bool,
    as_json: bool,
) -> None:
    """Hold a wristband to the reader at PORT until stopped."""
    # Here, because nfcpy takes longer to import than the other subcommands take to run.
    from reader.chips.emulator import NO_WAITING, REAL_CHIP, Emulator, PulledAway  # noqa: PLC0415

    def tell(event: str, count: int) -> None:
        data = {"event": event, "port": port, "bytes": count}
        click.echo(json.dumps(data) if as_json else f"{event.upper()} {count or ''}".rstrip())

    pace = NO_WAITING if no_waiting else REAL_CHIP
    if block_ms is not None:
        pace = replace(pace, block_us=block_ms * 1000)
    with exit_on_error():
        if not image.exists():
            save_image(image, blank_image(_parse_serial(serial), Chip(chip)))
        emulator = Emulator(image, port, pace, tear_after, tell)
    tell("ready", 0)
    with suppress(PulledAway, KeyboardInterrupt):
        emulator.run()


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--serial", help="16 hexadecimal digits; random if left out.")
@_CHIP
def new(file: Path, serial: str | None, chip: str) -> None:
    """Make a blank wristband."""
    with exit_on_error():
        if file.exists():
            raise BadImage(f"{file} is there already, and a wristband is not overwritten: choose another file")
        save_image(file, blank_image(_parse_serial(serial), Chip(chip)))


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--json", "as_json", is_flag=True, help="As one JSON object.")
def show(file: Path, as_json: bool) -> None:
    """Show what a wristband holds. Seals are not checked here: amounts are in the currency's minor unit."""
    with exit_on_error():
        image = load_image(file)
    slots = [
        None
        if record is None
        else {
            "seq": record.seq,
            "balance_minor": record.balance,
            "offline_spent_minor": record.offline_spent,
            "card": None if image.chip in LAYOUTS else record.card.hex(),
            "reader": record.reader.hex(),
            "parent": record.parent.hex(),
        }
        for record in slot_records(image.memory)
    ]
    history = sorted({newest_seq(memory) for memory in image.history})
    if as_json:
        data = {"chip": image.chip.value, "uid": image.uid.hex(), "serial": image.serial.hex(), "slots": slots}
        click.echo(json.dumps({**data, "history_seqs": history}))
        return
    click.echo(f"{image.chip.value}  uid {image.uid.hex()}  serial {image.serial.hex() or 'none'}")
    for index, slot in enumerate(slots):
        fields = {} if slot is None else {name: value for name, value in slot.items() if value is not None}
        words = "  ".join(f"{name} {value}" for name, value in fields.items()) or "empty or torn"
        click.echo(f"slot {index}: {words}")
    click.echo(f"can be rolled back to seq {', '.join(map(str, history)) or 'nothing: it was never written'}")


@wristband.command()
@click.argument("source", type=_IMAGE)
@click.argument("target", type=_IMAGE)
def clone(source: Path, target: Path) -> None:
    """Copy a wristband with its uid and serial, as a forger with blank chips does."""
    with exit_on_error():
        save_image(target, load_image(source))


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--to", "seq", type=click.IntRange(0), required=True, help="The seq that it is to show again.")
def rollback(file: Path, seq: int) -> None:
    """Put an earlier state back, as somebody with a dump of his own wristband does."""
    with exit_on_error():
        save_image(file, load_image(file).rolled_back(seq))


@wristband.command("times")
@click.option("--json", "as_json", is_flag=True, help="As one JSON object.")
def times_command(as_json: bool) -> None:
    """Show how long each kind of chip takes over a tap, by its data sheet: without reader, disk and screen."""
    taps = {
        f"{chip.value}{', first tap' if is_first else ''}": {
            stage: round(cost.total_us / 1000, 1) for stage, cost in whole_tap(chip, is_first=is_first).items()
        }
        for chip in Chip
        for is_first in ((False, True) if chip in LAYOUTS else (False,))
    }
    if as_json:
        click.echo(json.dumps({name: {f"{stage}_ms": ms for stage, ms in tap.items()} for name, tap in taps.items()}))
        return
    for name, tap in taps.items():
        stages = "  ".join(f"{stage.replace('_', ' ')} {ms:4.1f}" for stage, ms in tap.items())
        click.echo(f"{name:<20}  {stages}  = {sum(tap.values()):5.1f} ms")


def _parse_serial(text: str | None) -> bytes | None:
    if text is None:
        return None
    try:
        return bytes.fromhex(text)
    except ValueError as error:
        raise BadImage(f"'{text}' is not a serial: give 16 hexadecimal digits") from error
