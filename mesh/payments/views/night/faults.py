"""The warnings about devices that cannot do their job: faults that they report, and quotas (docs/spec/health.md)."""

import shlex
from collections.abc import Iterator, Sequence
from typing import Final, Protocol

from msgspec import Struct

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING, Lane
from mesh.core.quota import Quotas, Usage
from mesh.limits import QUOTA_STOP_SHARE, QUOTA_WARN_SHARE
from mesh.payments.entries.health import Fault, FaultCode
from mesh.payments.remedies import Publish, advise
from mesh.payments.views.night.holdings import Holdings
from mesh.payments.views.night.presence import LiveStatus, PresenceSection
from mesh.payments.views.night.remedies import about_observer
from mesh.payments.views.night.report import Problem, Severity
from mesh.payments.views.night.wording import Wording

QUOTA: Final = "quota"
FAULT_CODES: Final = frozenset({*FaultCode, QUOTA})
"""The codes of the problems that this module finds."""
_SPACE_CODES: Final = frozenset({FaultCode.DISK_FULL, FaultCode.DISK_LOW})
_LEDGER_CODES: Final = frozenset({"ledger", "trust"})


class StoredHoldings(Holdings, Protocol):
    """The logs of a device or ledger, which counts their sizes too."""

    @property
    def quotas(self) -> Quotas: ...

    def is_verified(self, log_id: bytes) -> bool:
        """Return True if the holder has checked every signature in a log, and found all valid."""
        ...


class LocalState(Struct, frozen=True):
    """What the observer knows besides its entries and its program's status. An archive has none of it."""

    quotas: Sequence[Usage] = ()
    """The usage of every device, as counted by the observer. A device over its quota cannot report that itself."""
    directory: str = ""
    disk: Sequence[Fault] | None = None
    """The faults of the observer's free space, measured just now."""
    is_metered: bool = False
    """The setting `metered` in a stopped observer's files."""


def fault_problems(
    holdings: Holdings, section: PresenceSection, live: LiveStatus | None, local: LocalState, wording: Wording
) -> Iterator[Problem]:
    """Yield the warnings about all devices in use, including the observer."""
    own = holdings.certificate
    yield from _own_problems(holdings, live, local, wording)
    for device in section.in_use:
        if device.serial != own.serial and (reported := holdings.views.health.of(device.serial)) is not None:
            presence, offset_ms = section.devices[device.serial], section.clock_offsets_ms[device.serial]
            heard_ms = None if presence.is_active else presence.heard_ms
            age = "" if heard_ms is None else f" Last contact: {wording.clock(heard_ms)}."
            for fault in reported.faults:
                text, remedy = _describe(device, fault, reported.directory, offset_ms, wording)
                # A new revision may mean that the fault cleared unseen. But free space changes all the time.
                occurrence = "" if fault.code in _SPACE_CODES else f"{reported.revision} {fault.detail}"
                yield Problem(fault.code, Severity.WARNING, device.name, text + age, remedy, occurrence=occurrence)
    serials = {device.serial for device in section.in_use}
    for usage in local.quotas:
        if usage.device.serial in serials and (described := _describe_quota(usage)) is not None:
            stage = "exceeded" if usage.is_exceeded else "stopped" if usage.share >= QUOTA_STOP_SHARE else "low"
            yield Problem(QUOTA, Severity.WARNING, usage.device.name, *described, None, f"{usage.lane.name} {stage}")


def _own_problems(
    holdings: Holdings, live: LiveStatus | None, local: LocalState, wording: Wording
) -> Iterator[Problem]:
    """The observer's program and its disk are more current than its last entry."""
    own, status = holdings.certificate, live or {}
    reported = holdings.views.health.of(own.serial)
    faults, directory = ((), "") if reported is None else (reported.faults, reported.directory)
    if "faults" in status:
        faults = tuple(Fault(one["code"], one["amount"], one["detail"]) for one in status["faults"])
    if local.disk is not None:
        faults = (*(fault for fault in faults if fault.code not in _SPACE_CODES), *local.disk)
    for fault in faults:
        text, remedy = _describe(own, fault, local.directory or directory, 0, wording)
        yield Problem(fault.code, Severity.WARNING, own.name, about_observer(own, text), remedy)
    for warning in status.get("warnings", ()):
        if warning["blocking"] and warning["code"] in _LEDGER_CODES:
            remedy = _run_there(own, "status", local.directory)
            text = about_observer(own, f"{own.name}: {warning['text']}.")
            yield Problem(warning["code"], Severity.WARNING, own.name, text, remedy)


def _run_there(device: DeviceCertificate, command: str, directory: str) -> str:
    option = f" --dir {shlex.quote(directory)}" if directory else ""
    return f"For details, run on {device.name}: tapmesh {command}{option}"


def _describe(  # noqa: PLR0911  (one for each code)
    device: DeviceCertificate, fault: Fault, directory: str, offset_ms: int, wording: Wording
) -> tuple[str, str]:
    """Return a fault's text and remedy. `offset_ms` is how far the device's clock is ahead of the observer's."""
    name, amount, sells = device.name, fault.amount, bool(device.roles & SELLING)
    status = _run_there(device, "status", directory)
    reconnect = f"Connect {name}, or send a courier there and back, and check that the fiscal agent is running."
    match fault.code:
        case FaultCode.DEAD_LETTERS:
            rejected = "1 tap or sale" if amount == 1 else f"{amount:,} taps or sales"
            text = f"The backend {fault.detail} has rejected {rejected} from {name}, which keeps retrying."
            return text, f"Fix the backend. {_run_there(device, 'gateway dead-letters', directory)}"
        case FaultCode.BACKEND_DOWN:
            text = f"{name} cannot deliver to the backend {fault.detail}. Taps and sales are queued until it can."
            return text, f"Check the backend and the connection to it. {status}"
        case FaultCode.BACKEND_WARNING:
            return f"The backend {fault.detail} may not have stored everything that {name} delivered.", status
        case FaultCode.DISK_FULL:
            effect = "It cannot take orders" if sells else "It will stop if a write fails"
            return f"The disk of {name} is full ({amount:,} MiB free). {effect}.", _free_space(name)
        case FaultCode.DISK_LOW:
            return f"The disk of {name} is almost full ({amount:,} MiB free).", _free_space(name)
        case FaultCode.DISK_SLOW:
            text = f"The disk of {name} is too slow{', so it cannot take orders' if sells else ''}."
            return text, f"If this lasts, the disk is failing: replace {name}, and keep its storage."
        case FaultCode.FISCAL_DEADLINE if amount - offset_ms > wording.now_ms:
            deadline = wording.clock(amount - offset_ms)
            return f"{name} stops taking orders at {deadline} unless its sales reach the fiscal API.", reconnect
        case FaultCode.FISCAL_DEADLINE | FaultCode.FISCAL_EXPIRED:
            return f"{name} cannot take orders: its sales have missed the deadline for the fiscal API.", reconnect
        case FaultCode.FISCAL_STOPPED:
            text = f"The fiscal agent has stopped sending the sales of {name}."
            return text, "For the cause, run 'tapmesh fiscal status' on the settlement service's machine."
        case FaultCode.KEY_MISSING:
            text = f"{name} lacks a wristband key, so it declines some wristbands."
            sync = Publish().phrase("Run '{}' at the office", "Sync with the devices")
            return text, advise(sync, f", then connect {name} or send a courier there.")
        case FaultCode.NFC_READER_LOST:
            text = f"The NFC reader of {name} is disconnected, so it cannot take wristbands. Other payments still work."
            return text, f"Check its cable. {status}"
        case FaultCode.NO_LEDGER:
            text = f"{name} has found no ledger, so it cannot upload sales. They stay queued."
            return text, "Start the settlement service on its network, or enter the ledger's address in the office."
        case FaultCode.NOT_SETTLING:
            text = f"{name} reaches a ledger, but sales do not count as settled, so offline limits do not renew."
            remedy = "If the ledger was restored on two computers, stop one of them for good, and restart the other."
            return text, f"{remedy} If it was replaced, revoke the old one. {status}"
        case _:
            return f"{name} reports a fault that this version of tapmesh does not know: {fault.code}.", status


def _free_space(name: str) -> str:
    return f"Free some space on {name}. Do not delete anything in its device directory."


def _describe_quota(usage: Usage) -> tuple[str, str] | None:
    name, share, is_telemetry = usage.device.name, usage.share, usage.lane is Lane.TELEMETRY
    if share < (QUOTA_STOP_SHARE if is_telemetry else QUOTA_WARN_SHARE):
        return None
    state = "is over" if usage.is_exceeded else f"has used {int(100 * share)}% of"
    text = f"{name} {state} its quota ({usage.figures()})."
    if is_telemetry:
        text += " It sends no heartbeats" + (", and cannot report faults." if usage.is_exceeded else ".")
    elif usage.is_exceeded:
        text += " Other devices reject its new entries."
        return text, f"Stop {name} and keep its directory. Then revoke it at the office, and enrol a replacement."
    elif usage.lane is Lane.MONEY:
        has_stopped = share >= QUOTA_STOP_SHARE
        text += " It cannot take orders." if has_stopped else f" It stops selling at {QUOTA_STOP_SHARE:.0%}."
    return text, f"Avoid restarting {name}. For a new quota, let it sync, retire it, and enrol it in a new directory."
