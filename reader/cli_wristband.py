"""`tapmesh wristband`: emulated wristbands for demos and for testing clone and rollback detection.

Keep imports light: every emulated tap starts this command.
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
    """Create, emulate, clone and roll back NFC wristbands."""


_IMAGE = click.Path(path_type=Path, dir_okay=False)
_CHIP = click.option(
    "--chip",
    type=click.Choice([chip.value for chip in Chip]),
    default=Chip.ISO_DEP.value,
    show_default=True,
    help="Chip type of a new wristband.",
)


@wristband.command()
@click.option("--port", type=click.IntRange(1, 65535), required=True, help="Loopback UDP port that the reader polls.")
@click.option("--image", type=_IMAGE, required=True, help="Wristband image file; created blank if missing.")
@click.option("--serial", help="Serial number of a new wristband, 16 hex digits [default: random].")
@_CHIP
@click.option(
    "--block-ms",
    type=click.FloatRange(0, 1000),
    help="Override the milliseconds to write one block (16 bytes on iso-dep and ntag424, else 4).",
)
@click.option("--tear-after", type=click.IntRange(0, 106), help="Interrupt a write after this many bytes.")
@click.option("--no-waiting", is_flag=True, help="Respond immediately, without emulating chip timing.")
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON lines.")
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
    """Present an emulated wristband to a reader until stopped."""
    # Imported late: nfcpy takes longer to import than the other subcommands take to run.
    from reader.chips.emulator import NO_WAITING, REAL_CHIP, Emulator, PulledAway  # noqa: PLC0415

    def report(event: str, count: int) -> None:
        data = {"event": event, "port": port, "bytes": count}
        click.echo(json.dumps(data) if as_json else f"{event.upper()} {count or ''}".rstrip())

    pace = NO_WAITING if no_waiting else REAL_CHIP
    if block_ms is not None:
        pace = replace(pace, block_us=block_ms * 1000)
    with exit_on_error():
        if not image.exists():
            save_image(image, blank_image(_parse_serial(serial), Chip(chip)))
        emulator = Emulator(image, port, pace, tear_after, report)
    report("ready", 0)
    with suppress(PulledAway, KeyboardInterrupt):
        emulator.run()


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--serial", help="Serial number, 16 hex digits [default: random].")
@_CHIP
def new(file: Path, serial: str | None, chip: str) -> None:
    """Create a blank wristband image."""
    with exit_on_error():
        if file.exists():
            raise BadImage(f"{file} already exists: choose another file for the new wristband")
        save_image(file, blank_image(_parse_serial(serial), Chip(chip)))


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def show(file: Path, as_json: bool) -> None:
    """Show the records in a wristband image.

    Signatures and MACs are not verified. Amounts are in minor currency units.
    """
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
        summary = "  ".join(f"{name} {value}" for name, value in fields.items()) or "empty or torn"
        click.echo(f"slot {index}: {summary}")
    click.echo(f"can be rolled back to seq {', '.join(map(str, history)) or 'nothing: it was never written'}")


@wristband.command()
@click.argument("source", type=_IMAGE)
@click.argument("target", type=_IMAGE)
def clone(source: Path, target: Path) -> None:
    """Clone a wristband, including its uid and serial number."""
    with exit_on_error():
        save_image(target, load_image(source))


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--to", "seq", type=click.IntRange(0), required=True, help="Sequence number to restore.")
def rollback(file: Path, seq: int) -> None:
    """Restore an earlier state of a wristband, simulating a rollback attack."""
    with exit_on_error():
        save_image(file, load_image(file).rolled_back(seq))


@wristband.command("times")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def times_command(as_json: bool) -> None:
    """Show each chip type's time per tap, computed from its data sheet.

    Time spent in the reader, on disk and on screen is not included.
    """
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
        raise BadImage(f"invalid serial '{text}': expected 16 hexadecimal digits") from error
