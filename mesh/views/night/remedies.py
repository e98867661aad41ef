"""The commands that the night report prints. Each runs as printed, on the machine that it names."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Iterable

from mesh.core.certificate import DeviceCertificate


class Remedies:
    """Each command ends its sentence, so that it can be copied. `devices` are all that the observer knows."""

    def __init__(self, devices: Iterable[DeviceCertificate]) -> None:
        self._names = Counter(device.name.casefold() for device in devices)

    def label(self, device: DeviceCertificate) -> str:
        """Return a device's name, with its fingerprint if another has the same."""
        return f"{device.name} ({device.fingerprint})" if self._is_ambiguous(device) else device.name

    def write_off(self, devices: Iterable[DeviceCertificate], night: int | None) -> str:
        """Without a night, the devices are written off for good."""
        return _at_office("night", "write-off", *map(self._argument, devices), *_night_option(night))

    def close_for(self, device: DeviceCertificate, night: int) -> str:
        return _at_office("night", "close-for", self._argument(device), *_night_option(night))

    def end_event(self, night: int) -> str:
        return _at_office("night", "end-event", *_night_option(night))

    def publish(self) -> str:
        return _at_office("venue", "publish")

    def show(self, night: int) -> str:
        return f"run here: {shlex.join(['tapmesh', 'night', *_night_option(night)])}"

    def _argument(self, device: DeviceCertificate) -> str:
        return device.fingerprint if self._is_ambiguous(device) else device.name

    def _is_ambiguous(self, device: DeviceCertificate) -> bool:
        return self._names[device.name.casefold()] > 1


def _night_option(night: int | None) -> tuple[str, ...]:
    return () if night is None else ("--night", str(night))


def _at_office(*words: str) -> str:
    return f"run at the office: {shlex.join(['tapmesh', *words])}"
