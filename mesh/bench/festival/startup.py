"""Measures what a device with a full store costs to start, and to inspect while it is stopped."""

import compileall
import shutil
from dataclasses import asdict
from pathlib import Path
from typing import Final

import mesh
from mesh.bench.festival.layout import DeviceName, FestivalDirectory, Sample
from mesh.bench.festival.programs import InvalidMeasurement, open_programs, run_command
from mesh.bench.festival.stores import append_tail
from mesh.bench.festival.table import Figures
from mesh.commands.status import EXIT_NOT_RUNNING
from mesh.shell.storage.checkpoint_file import CHECKPOINT_FILE
from reader.wristbands.authorisation import DeclineReason

_UPGRADED_VERSION: Final = "999.0"


async def ensure_checkpoint(directory: FestivalDirectory, name: DeviceName) -> None:
    """Open a device once, so that it builds a checkpoint unless it has a usable one."""
    async with open_programs(directory) as programs:
        node = await programs.node(name)
        await node.first("ready")
        await node.quit()


async def measure_first_start(directory: FestivalDirectory) -> Figures:
    """Start the reader without a checkpoint, until it is ready to sell. It leaves a new checkpoint."""
    for file in directory.device(DeviceName.BAR).glob(f"{CHECKPOINT_FILE}*"):
        file.unlink()
    async with open_programs(directory) as programs:
        reader = await programs.reader(DeviceName.BAR)
        entries = (await reader.first("ready"))["entries"]
        usage = reader.usage()
        await reader.child.kill()  # A clean exit would append to the stores.
    return {**asdict(usage), "entries": entries}


async def measure_restart(directory: FestivalDirectory) -> Figures:
    """Kill a selling reader, and restart it until it has declined two kinds of clone and made a sale."""
    async with open_programs(directory) as programs:
        reader = await programs.reader(DeviceName.BAR)
        await reader.require_sale(directory.wristband(Sample.VALID, 0))
        await reader.child.kill()
        append_tail(directory.tail, directory.device(DeviceName.BAR))

        reader = await programs.reader(DeviceName.BAR)
        await reader.require_decline(directory.wristband(Sample.STALE, 0), DeclineReason.OLDER_STATE.value)
        await reader.require_decline(directory.wristband(Sample.DOUBLE_SPENT, 0), DeclineReason.HELD.value)
        await reader.require_sale(directory.wristband(Sample.VALID, 1))
        return asdict(reader.usage())


async def measure_upgrade(directory: FestivalDirectory) -> Figures:
    """Start the reader from a copy of the source with another version and changed comments, until it has sold."""
    source = directory.path / "upgrade"
    package = shutil.copytree(Path(mesh.__file__).parent, source / "mesh")
    for module in package.glob("*/__init__.py"):
        module.write_bytes(module.read_bytes() + b"# Changed by the upgrade.\n")
    (package / "version.py").write_text(f"VERSION = {_UPGRADED_VERSION!r}\n", encoding="ascii")
    compileall.compile_dir(package, quiet=2)  # An installer does this too.
    async with open_programs(directory, source) as programs:
        version = await programs.group.start("version", "--version")
        if _UPGRADED_VERSION not in (await version.expect("text", to="print its version")).fields["text"]:
            raise InvalidMeasurement("the programs do not run the upgraded source")
        reader = await programs.reader(DeviceName.BAR)
        await reader.require_decline(directory.wristband(Sample.DOUBLE_SPENT, 0), DeclineReason.HELD.value)
        await reader.require_sale(directory.wristband(Sample.VALID, 0))
        return asdict(reader.usage())


async def measure_gateway_start(directory: FestivalDirectory) -> Figures:
    """Start the gateway, until the settlement service has stored the tail."""
    append_tail(directory.tail, directory.device(DeviceName.GATEWAY))
    async with open_programs(directory) as programs:
        gateway = await programs.gateway(await programs.settlement())
        await gateway.until(lambda line: line.event == "forwarded" and line.fields["remaining"] == 0, "its upload")
        usage = gateway.usage()
    stored = sum(line.fields["stored"] for line in gateway.child.output if line.event == "forwarded")
    return {**asdict(usage), "entries_forwarded": stored}


def measure_inspection(directory: FestivalDirectory) -> Figures:
    """Run `status` and `doctor` on a reader that was killed."""
    bar = directory.device(DeviceName.BAR)
    append_tail(directory.tail, bar)
    status_usage, status = run_command("status", str(bar), "--json")
    if status.returncode != EXIT_NOT_RUNNING:
        raise InvalidMeasurement(f"'status' failed: {status.stderr}")
    doctor_usage, doctor = run_command("doctor", "--dir", str(bar), "--device", "none", "--no-network")
    if doctor.returncode != 0:
        raise InvalidMeasurement(f"'doctor' finds the reader not ready: {doctor.stdout}{doctor.stderr}")
    return {"status_cpu_s": status_usage.cpu_s, "doctor_cpu_s": doctor_usage.cpu_s}
