"""The office's text about keyed wristbands, for `tapmesh venue keys`, `show` and `revoke`."""

from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.text import format_count
from mesh.office.key_rollout import KeyHolder, KeyStatus, Readiness
from mesh.payments.formats.chip_keys import LAST_GENERATION
from mesh.payments.formatting.table import format_table
from mesh.payments.remedies import Caution, Retire, Revoke, RotateKey, advise, option
from mesh.payments.views.membership.chip_keys import KeySettings

_READINESS: Final = {
    Readiness.READY: "ready",
    Readiness.NOT_SENT: "keys not sent: publish; if this lasts, enrol it again",
    Readiness.UNCONFIRMED: "keys not confirmed",
}
_STILL_APPLIES: Final = "The offline limits and double-spend detection still apply."


def describe_setting(settings: KeySettings) -> str:
    if settings.is_on:
        return f"on; unkeyed chips are {'declined' if settings.keyed_only else 'accepted'}"
    return "off; wristbands that are already keyed keep paying" if settings.active else "off"


def setting_lines(status: KeyStatus) -> list[str]:
    settings = status.settings
    rows = [("Keyed wristbands", describe_setting(settings))]
    if settings.names:
        generation = f"{settings.active} of {LAST_GENERATION} is active" if settings.active else "none is active"
        if settings.distributed > settings.active:
            generation += f"; {settings.distributed} was sent"
        rows += [
            ("Personalised by", "the office" if settings.in_bulk else "tills, at the first top-up"),
            ("Key generation", generation),
            ("Rotations left", _rotations_left(status)),
        ]
    return format_table(rows)


def holder_lines(holders: Sequence[KeyHolder]) -> list[str]:
    rows = [(holder.device.name, holder.zone or "unknown", _READINESS[holder.readiness]) for holder in holders]
    return format_table([("Device", "Zone", "Status"), *rows]) if rows else []


def describe_waiting(status: KeyStatus, verdict: str) -> str:
    table = "".join(f"  {line}\n" for line in holder_lines(status.waiting))
    listed = (
        f"{one.device.name} ({one.zone or 'zone unknown'}): {_READINESS[one.readiness]}. " for one in status.waiting
    )
    return advise(
        f"{verdict}: waiting for {len(status.waiting)} of {format_count(len(status.holders), 'device')}.\n",
        option(table, "".join(listed)),
        advise("Start them, or send a courier there and back. Then ", option("repeat this command", "try again")),
        advise(".\nIf one may have been stolen, ", Revoke(), ". If it was destroyed, ", Retire(), "."),
    )


def key_warnings(status: KeyStatus, venue: Path) -> list[str]:
    """Return paragraphs on what revoked devices can still do with their wristband keys, and what to do about it."""
    settings, warnings = status.settings, list[str]()
    if status.stolen_tills:
        warnings.append(
            Caution(
                f"WARNING: all five wristband keys were sent to {_names(status.stolen_tills)} (revoked).\n"
                "  A thief can read, copy, roll back, erase or lock any keyed wristband within reach, until the event\n"
                f"  ends. No rotation prevents that. {_STILL_APPLIES}"
            )
        )
    if status.stolen_readers:
        risk = Caution(
            f"WARNING: key generation {settings.distributed} was sent to {_names(status.stolen_readers)} (revoked).\n"
            "  A thief can read, copy, roll back, erase or lock keyed wristbands within reach.\n  "
        )
        advice = f"All three rotations have been used. {_STILL_APPLIES}"
        if status.rotations_left:
            rotate = RotateKey().phrase("run:\n  {}", "rotate the key in Settings.", venue=venue)
            advice = advise(f"Rotations left: {_rotations_left(status)}. Revoke every missing device, then ", rotate)
        warnings.append(advise(risk, advice))
    elif settings.distributed > max(settings.active, 1):
        rotate = RotateKey().phrase("with: {}", "in Settings.", venue=venue)
        warnings.append(advise("A revoked reader's key works until the rotation is finished ", rotate))
    return warnings


def _rotations_left(status: KeyStatus) -> str:
    return f"{status.rotations_left} of {LAST_GENERATION - 1}"


def _names(devices: Iterable[DeviceCertificate]) -> str:
    return ", ".join(device.name for device in devices)
