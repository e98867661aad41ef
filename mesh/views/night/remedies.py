"""The commands that the night report prints. Each runs as printed, on the machine that it names."""

from __future__ import annotations

import shlex
from collections import Counter
from collections.abc import Container, Iterable
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import folded_name, plain_name

LOAD_REVOKED: Final = "load its directory at the office with 'tapmesh device load', and move its cutoff"


class Remedies:
    """Each command ends its sentence, so that it can be copied.

    `devices` are all that the observer knows, and `former` has the serials of the retired and revoked ones. `observer`
    and `directory` are its name and its absolute path. An archive has no directory.
    """

    def __init__(
        self, devices: Iterable[DeviceCertificate], former: Container[int] = (), observer: str = "", directory: str = ""
    ) -> None:
        self._names = Counter(folded_name(device.name) for device in devices)
        self._former, self._observer, self._directory = former, observer, directory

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

    def revoke(self, device: DeviceCertificate) -> str:
        return _at_office("venue", "revoke", device.fingerprint)

    def publish(self) -> str:
        return _at_office("venue", "publish")

    def show(self, night: int) -> str:
        return self._at_observer("night", *_night_option(night)) or f"read the report of night {night}"

    def show_case(self, wristband: str) -> str:
        return self._at_observer("cases", "show", wristband) or _at_office("cases", "show", wristband)

    def _at_observer(self, *words: str) -> str:
        """The observer is named, because a dashboard is read on other machines."""
        command = shlex.join(["tapmesh", *words, "--dir", self._directory])
        return f"run on {self._observer}: {command}" if self._directory else ""

    def _argument(self, device: DeviceCertificate) -> str:
        """Return the fingerprint if a replacement may have taken the name, or if that would not survive copying."""
        name = device.name
        is_plain = not name.startswith("-") and name == " ".join(plain_name(name).split())
        is_unique = not self._is_ambiguous(device) and device.serial not in self._former
        return name if is_plain and is_unique else device.fingerprint

    def _is_ambiguous(self, device: DeviceCertificate) -> bool:
        return self._names[folded_name(device.name)] > 1


def _night_option(night: int | None) -> tuple[str, ...]:
    return () if night is None else ("--night", str(night))


def _at_office(*words: str) -> str:
    return f"run at the office: {shlex.join(['tapmesh', *words])}"
