"""The remedies of the night report. Each command runs as printed, on the machine that it names."""

import re
from collections import Counter
from collections.abc import Container, Iterable
from typing import Final

from mesh.core.certificate import DeviceCertificate
from mesh.core.device_name import folded_name, plain_name
from mesh.core.kinds import Role
from mesh.messages import capitalise
from mesh.payments.remedies import (
    CloseFor,
    Remedy,
    SettleDoubts,
    ShowCase,
    ShowNight,
    WriteOff,
    WriteOffPermanently,
    advise,
    option,
)

LOAD_REVOKED: Final = "load its directory at the office with 'tapmesh device load', and move its cutoff"


class Remedies:
    """Each command ends its sentence, so that it can be copied.

    `devices` are all that the observer knows, and `former` has the serials of the retired and revoked ones. `observer`
    and `directory` are its name and its absolute path. An archive has no directory. `last_night` is known once the
    event has ended.
    """

    def __init__(
        self,
        devices: Iterable[DeviceCertificate],
        former: Container[int] = (),
        observer: str = "",
        directory: str = "",
        last_night: int | None = None,
    ) -> None:
        self._names = Counter(folded_name(device.name) for device in devices)
        self._former, self._observer, self._directory = former, observer, directory
        self._last_night = last_night

    def label(self, device: DeviceCertificate) -> str:
        """Return a device's name, with its fingerprint if another has the same."""
        return f"{device.name} ({device.fingerprint})" if self._is_ambiguous(device) else device.name

    def write_off(self, devices: Iterable[DeviceCertificate], night: int | None) -> str:
        """Without a night, the devices are written off for good."""
        remedy = (WriteOffPermanently if night is None else WriteOff)(*map(self._argument, devices), night=night)
        return at_office(remedy, "write them off" if len(remedy.subjects) > 1 else None)

    def close_for(self, device: DeviceCertificate, night: int) -> str:
        return at_office(CloseFor(self._argument(device), night=night))

    def show(self, night: int) -> str:
        is_corrections = self._last_night is not None and night > self._last_night
        remedy = ShowNight(night=night)
        words = "read the Corrections report" if is_corrections else f"read the report of night {night}"
        return self._at_observer(remedy, words) or remedy.phrase(words, f"{words}.")

    def show_case(self, wristband: str) -> str:
        return self._at_observer(ShowCase(wristband), ShowCase.action) or at_office(ShowCase(wristband))

    def _at_observer(self, remedy: Remedy, page: str) -> str:
        """The observer is named, because a dashboard is read on other machines."""
        return self._directory and remedy.phrase(f"run on {self._observer}: {{}}", f"{page}.", dir=self._directory)

    def _argument(self, device: DeviceCertificate) -> str:
        """Return the fingerprint if a replacement may have taken the name, or if that would not survive copying."""
        name = device.name
        is_plain = not name.startswith("-") and name == " ".join(plain_name(name).split())
        is_unique = not self._is_ambiguous(device) and device.serial not in self._former
        return name if is_plain and is_unique else device.fingerprint

    def _is_ambiguous(self, device: DeviceCertificate) -> bool:
        return self._names[folded_name(device.name)] > 1


def about_observer(observer: DeviceCertificate, text: str) -> str:
    """Let the office's pages say "this office" for its own device, whose name its user has never chosen."""
    if observer.roles != {Role.MANAGER}:
        return text
    return option(text, capitalise(re.sub(rf"(?<!\w){re.escape(observer.name)}(?!\w)", "this office", text, count=1)))


def at_office(remedy: Remedy, page: str | None = None) -> str:
    """Return the end of a sentence that recommends `remedy`."""
    return remedy.phrase("run at the office: {}", f"{page or remedy.action}.")


SETTLE_LATER: Final = advise("Once the event has ended, ", at_office(SettleDoubts()))
