"""The `tapmesh doctor` check that a device's programs would start.

It parses each program's real command, with the device's settings, and runs the program's own validation
(:mod:`mesh.payments.service.preflight`).
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import click
from click.core import ParameterSource

from mesh.commands.settings import with_settings
from mesh.core.kinds import Role
from mesh.errors import LocalError, StorageError, TapmeshError
from mesh.payments.doctor import ports, processes
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity
from mesh.payments.service.preflight import Port, Preflight, load_preflight
from mesh.payments.service.settings import BY_PARAMETER, SettingValue
from mesh.redaction import redact
from mesh.shell.system.garbage_collector import importing_without_collection
from mesh.shell.system.lock import read_lock_owner

_NAME: Final = "program"
_FISCAL_DIRECTORY: Final = "fiscal"
_DASHBOARD_TOKEN: Final = "dashboard.token"
_DEVICE_PROGRAMS: Final = ("reader", "gateway", "courier", "settlement", "node")
"""These lock the device directory, so only one of them can run."""
_PROGRAMS: Final = (*_DEVICE_PROGRAMS, "fiscal", "dashboard", "guest-page")


@dataclass(frozen=True, slots=True)
class Invocation:
    """A program's command line. `process` is the id of the running process that it was read from."""

    program: str
    arguments: Sequence[str] = ()
    process: str | None = None
    is_optional: bool = False

    @property
    def words(self) -> list[str]:
        return [self.program] if self.program == "dashboard" else [self.program, "run"]

    @property
    def needs_device(self) -> bool:
        return self.program != "guest-page"

    def __str__(self) -> str:
        return f"'tapmesh {' '.join(self.words)}'"


@dataclass(slots=True)
class ProgramReport:
    diagnoses: list[Diagnosis] = field(default_factory=list)
    ports: list[Port] = field(default_factory=list)
    flags: dict[str, SettingValue] = field(default_factory=dict)
    """The settings that the command line overrides."""


def parse_invocation(words: Sequence[str]) -> Invocation:
    """Parse what the user typed after `tapmesh`. The word `run` is optional."""
    program, *arguments = words[1:] if words[0] == "tapmesh" and words[1:] else words
    if program not in _PROGRAMS:
        raise click.UsageError(f"unknown program {program!r}. Choose from: {', '.join(_PROGRAMS)}")
    return Invocation(program, arguments[1:] if arguments[:1] == ["run"] else arguments)


def select_programs(device: ExaminedDevice) -> list[Invocation]:
    """Return the running program or else those of the device's roles, and the optional ones that were used here."""
    by_role = {
        "reader": device.has_role(Role.READER, Role.TILL),
        "gateway": device.has_role(Role.GATEWAY),
        "courier": device.has_role(Role.COURIER),
        "settlement": not device.is_in_mesh,
    }
    running = _running_invocation(device.running, _DEVICE_PROGRAMS)
    selected = [running] if running else [Invocation(name) for name in by_role if by_role[name]] or [Invocation("node")]
    if (fiscal := device.directory / _FISCAL_DIRECTORY).exists():
        agent = _running_invocation(read_lock_owner(fiscal), ["fiscal"])
        selected.append(agent or Invocation("fiscal", is_optional=True))
    if (device.directory / _DASHBOARD_TOKEN).exists():  # Its address is not a setting, and so is unknown.
        selected.append(Invocation("dashboard", ["--listen", "127.0.0.1:0"]))
    return selected


def _running_invocation(process: str | None, programs: Sequence[str]) -> Invocation | None:
    words = [] if process is None else processes.command_line(process)
    for index, word in enumerate(words):
        if word in programs and words[index + 1 : index + 2] == ["run"]:
            return Invocation(word, words[index + 2 :], process)
    return None


def check_programs(device: ExaminedDevice, invocations: Sequence[Invocation]) -> ProgramReport:
    report, by_setting = ProgramReport(), dict[str, Port]()
    for invocation in invocations:
        one = _check_program(device, invocation)
        report.diagnoses += one.diagnoses
        report.flags |= one.flags
        for port in one.ports:  # Programs that share a setting are alternatives.
            by_setting.setdefault(port.setting, port)
    report.ports = list(by_setting.values())
    report.diagnoses += ports.check_conflicts(report.ports)
    return report


def _check_program(device: ExaminedDevice, invocation: Invocation) -> ProgramReport:
    report, facts = ProgramReport(), {"program": invocation.program}
    try:
        with importing_without_collection():
            preflight = load_preflight(invocation.program)
        if invocation.is_optional and not preflight.is_set_up(device.directory):
            return report
        _require_free_directory(device, invocation)
        _run_preflight(preflight, invocation, device.directory, report)
    except (TapmeshError, click.UsageError, OSError) as error:
        reason = redact(error.format_message()) if isinstance(error, click.UsageError) else str(error)
        text, is_storage = f"{invocation} will not start: {reason}", isinstance(error, StorageError)
        report.diagnoses.append(Diagnosis(_NAME, Severity.BAD, text, _locate_setting(device, error), facts, is_storage))
        return report
    options = " and the options of the running process" if invocation.process and report.flags else ""
    report.diagnoses.append(Diagnosis(_NAME, Severity.GOOD, f"{invocation} accepts the settings{options}", facts=facts))
    for port in report.ports:
        report.diagnoses += ports.check_port(port, partial(_is_own_port, device.directory, invocation))
    return report


def _require_free_directory(device: ExaminedDevice, invocation: Invocation) -> None:
    running = _running_invocation(device.running, _DEVICE_PROGRAMS)
    if running and invocation.program in _DEVICE_PROGRAMS and running.program != invocation.program:
        raise LocalError(f"{running} is using this device, as process {running.process}. Stop it first")


def _run_preflight(preflight: Preflight, invocation: Invocation, directory: Path, report: ProgramReport) -> None:
    """Fill in the report's flags and ports. Relative paths of a running process are relative to its directory."""
    cwd = None if invocation.process is None else processes.working_directory(invocation.process)
    directory = directory if cwd is None else directory.absolute()
    arguments = [*invocation.arguments, "--dir", str(directory)]
    with _working_in(cwd):
        context = with_settings(preflight.command).make_context(" ".join(invocation.words), arguments)
        if invocation.program in _DEVICE_PROGRAMS:
            report.flags = dict(_flags(context))
        for name, validate in preflight.validators.items():
            if context.params.get(name) is not None:
                validate(context.params[name], directory)
        report.ports = preflight.check(context.params)


@contextmanager
def _working_in(directory: Path | None) -> Iterator[None]:
    """Change directory where that is permitted. Under `sudo -u`, the caller's own is often not."""
    previous = None
    if directory is not None:
        with suppress(OSError):
            previous = Path.cwd()
            os.chdir(directory)
    try:
        yield
    finally:
        if previous is not None:
            with suppress(OSError):
                os.chdir(previous)


def _flags(context: click.Context) -> Iterator[tuple[str, SettingValue]]:
    for name, value in context.params.items():
        if name in BY_PARAMETER and context.get_parameter_source(name) is ParameterSource.COMMANDLINE:
            is_list = type(value) is tuple
            text = value if isinstance(value, bool) else list(map(str, value)) if is_list else str(value)
            yield BY_PARAMETER[name].key, text


def _locate_setting(device: ExaminedDevice, error: Exception) -> str | None:
    """Click's errors name an option. Say where its value came from."""
    if not isinstance(error, click.BadParameter) or error.param is None or error.ctx is None:
        return None
    spec, source = BY_PARAMETER.get(error.param.name or ""), error.ctx.get_parameter_source(error.param.name or "")
    if spec is None or source is ParameterSource.COMMANDLINE:
        return None
    return f"correct '{spec.key}'; 'tapmesh device settings --dir {device.directory}' shows where it is set"


def _is_own_port(directory: Path, invocation: Invocation, listeners: list[str]) -> bool:
    """Return True if the program is running and holds the port. The lock is read again: it may just have started."""
    if invocation.program in {*_DEVICE_PROGRAMS, "fiscal"}:
        owner = read_lock_owner(directory / _FISCAL_DIRECTORY if invocation.program == "fiscal" else directory)
        return owner is not None and (owner in listeners or not processes.open_files(owner))
    return any(_serves(process, invocation.program, directory.resolve()) for process in listeners)


def _serves(process: str, program: str, directory: Path) -> bool:
    words, cwd = processes.command_line(process), processes.working_directory(process) or Path("/")
    return program in words and any((cwd / word.removeprefix("--dir=")).resolve() == directory for word in words)
