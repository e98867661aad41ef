"""`tapmesh wristband`: emulated wristbands for demos and for testing clone and rollback detection.

Keep imports light: every emulated tap starts this command.
"""

import json
from contextlib import suppress
from pathlib import Path

import click

from mesh.values import replace
from reader.chips.hidden_state import FACTORY_STATE
from reader.chips.image import BadImage, blank_image, load_image, newest_seq, save_image, slot_records
from reader.chips.timing import LAYOUTS, Chip, whole_tap
from reader.cli_office import personalise, reset


@click.group()
def wristband() -> None:
    """Personalise and reset NFC wristbands, or emulate, clone and roll them back."""


wristband.add_command(personalise)
wristband.add_command(reset)


_IMAGE = click.Path(path_type=Path, dir_okay=False)
_CHIP = click.option(
    "--chip",
    type=click.Choice([chip.value for chip in Chip]),
    default=Chip.ISO_DEP.value,
    show_default=True,
    help="Chip type of a new wristband.",
)
_WITH_KEYS = click.option("--with-keys", is_flag=True, help="Act as a thief who has a keyed wristband's keys.")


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
@click.option(
    "--tear-after",
    type=click.IntRange(0, 106),
    help="Interrupt a write after this many bytes. An ntag424 then keeps all of that write or none.",
)
@click.option(
    "--tear-at-command", type=click.IntRange(1), help="Execute this many commands, and leave before the last response."
)
@click.option("--no-waiting", is_flag=True, help="Respond immediately, without emulating chip timing.")
@click.option("--json", "as_json", is_flag=True, help="Print events as JSON lines.")
def run(  # noqa: PLR0913 - one parameter per option
    *,
    port: int,
    image: Path,
    serial: str | None,
    chip: str,
    block_ms: float | None,
    tear_after: int | None,
    tear_at_command: int | None,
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
    if not image.exists():
        save_image(image, blank_image(_parse_serial(serial), Chip(chip)))
    emulator = Emulator(image, port, pace, tear_after, report, tear_at_command)
    report("ready", 0)
    with suppress(PulledAway, KeyboardInterrupt):
        emulator.run()


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--serial", help="Serial number, 16 hex digits [default: random].")
@_CHIP
def new(file: Path, serial: str | None, chip: str) -> None:
    """Create a blank wristband image."""
    if file.exists():
        raise BadImage(f"{file} already exists: choose another file for the new wristband")
    save_image(file, blank_image(_parse_serial(serial), Chip(chip)))


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--as-phone", is_flag=True, help="Fail unless a phone could read the records.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def show(file: Path, as_phone: bool, as_json: bool) -> None:
    """Show the records in a wristband image.

    Signatures and MACs are not verified. Amounts are in minor currency units. This looks inside the emulated chip,
    so it also shows the records of a keyed wristband, which a phone cannot read.
    """
    image = load_image(file)
    if as_phone:
        from reader.chips.phone import require_readable  # noqa: PLC0415 - nfcpy is slow to import

        require_readable(image)
    slots = [
        None
        if record is None
        else {
            "seq": record.seq,
            "balance_minor": record.balance,
            "offline_spent_minor": record.offline_spent,
            "card": None if image.chip in LAYOUTS or image.is_keyed else record.card.hex(),
            "reader": record.reader.hex(),
            "parent": record.parent.hex(),
        }
        for record in slot_records(image.memory, is_keyed=image.is_keyed)
    ]
    history = sorted({newest_seq(memory, is_keyed=image.is_keyed) for memory in image.history})
    generation, failures = image.state.generation, sum(key.total_failures for key in image.state.keys)
    if as_json:
        data = {"chip": image.chip.value, "uid": image.uid.hex(), "serial": image.serial.hex(), "slots": slots}
        keys = {"key_generation": generation, "failed_authentications": failures}
        click.echo(json.dumps({**data, "history_seqs": history, **keys}))
        return
    click.echo(f"{image.chip.value}  uid {image.uid.hex()}  serial {image.serial.hex() or 'none'}")
    if image.is_keyed:
        click.echo(f"keyed, generation {generation}: a phone cannot read, roll back or erase it")
    if failures:
        click.echo(f"failed authentications: {failures}")
    for index, slot in enumerate(slots):
        fields = {} if slot is None else {name: value for name, value in slot.items() if value is not None}
        summary = "  ".join(f"{name} {value}" for name, value in fields.items()) or "empty or torn"
        click.echo(f"slot {index}: {summary}")
    condition = "with its keys, " if image.is_keyed else ""
    click.echo(
        f"{condition}can be rolled back to seq {', '.join(map(str, history)) or 'nothing: it was never written'}"
    )


@wristband.command()
@click.argument("source", type=_IMAGE)
@click.argument("target", type=_IMAGE)
@_WITH_KEYS
def clone(source: Path, target: Path, with_keys: bool) -> None:
    """Clone a wristband, including its uid and serial number.

    A keyed wristband's keys cannot be copied. Its clone is an unkeyed chip with the records that a sniffer would see.
    """
    image = load_image(source)
    loses_keys = image.is_keyed and not with_keys
    save_image(target, replace(image, state=FACTORY_STATE, history=()) if loses_keys else image)
    if loses_keys:
        click.echo(f"{source} is keyed: the clone has its uid and records, but not its keys.")


@wristband.command()
@click.argument("file", type=_IMAGE)
@click.option("--to", "seq", type=click.IntRange(0), required=True, help="Sequence number to restore.")
@_WITH_KEYS
def rollback(file: Path, seq: int, with_keys: bool) -> None:
    """Restore an earlier state of a wristband, simulating a rollback attack."""
    image = load_image(file)
    if image.is_keyed and not with_keys:
        raise BadImage(f"{file} is keyed, so a phone cannot roll it back: add --with-keys to simulate stolen keys")
    save_image(file, image.rolled_back(seq))


@wristband.command()
@click.argument("file", type=_IMAGE)
def erase(file: Path) -> None:
    """Erase a wristband's records as a phone would, without a key or password."""
    from reader.chips.phone import erased  # noqa: PLC0415 - nfcpy is slow to import

    save_image(file, erased(load_image(file)))


@wristband.command("times")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def times_command(as_json: bool) -> None:
    """Show each chip type's time per tap, computed from data sheets and a capture of a real NTAG 424 DNA.

    "keyed" is a keyed NTAG 424 DNA. Time spent in the reader, on disk and on screen is not included.
    """
    stages_by_tap = {}
    for chip in Chip:
        stages_by_tap[chip.value] = whole_tap(chip)
        if chip in LAYOUTS:
            stages_by_tap[f"{chip.value}, first tap"] = whole_tap(chip, is_first=True)
    stages_by_tap["keyed"] = whole_tap(Chip.NTAG424, is_keyed=True)
    stages_by_tap["keyed, rotating"] = whole_tap(Chip.NTAG424, is_keyed=True, rotates=True)
    stages_by_tap["keyed, first tap"] = whole_tap(Chip.NTAG424, is_keyed=True, is_first=True)
    taps = {
        name: {stage: round(cost.total_us / 1000, 1) for stage, cost in stages.items()}
        for name, stages in stages_by_tap.items()
    }
    if as_json:
        click.echo(json.dumps({name: {f"{stage}_ms": ms for stage, ms in tap.items()} for name, tap in taps.items()}))
        return
    for name, tap in taps.items():
        stages = "  ".join(f"{stage.replace('_', ' ')} {ms:5.1f}" for stage, ms in tap.items())
        click.echo(f"{name:<20}  {stages}  = {sum(tap.values()):5.1f} ms")


def _parse_serial(text: str | None) -> bytes | None:
    if text is None:
        return None
    try:
        return bytes.fromhex(text)
    except ValueError as error:
        raise BadImage(f"invalid serial '{text}': expected 16 hexadecimal digits") from error
