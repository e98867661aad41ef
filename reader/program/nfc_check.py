"""The NFC reader check of `tapmesh doctor`."""

from __future__ import annotations

from contextlib import closing

from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity, from_error
from mesh.payments.doctor.device import check_running
from reader.chips.profile import NoReaderDevice

DEVICE_DEFAULT = "usb"


def nfc_device(examined: ExaminedDevice) -> list[Diagnosis]:
    """Check that the NFC reader can be opened, unless a running reader process is using it."""
    if not examined.has_role(Role.READER, Role.TILL):
        return []
    settings = examined.settings
    configured = None if isinstance(settings, LocalError) else settings.text("device")
    path = examined.device_path or configured or DEVICE_DEFAULT
    details = {"device": path}
    if examined.running is not None:
        if any(reported.name == "nfc" for reported in check_running(examined)):
            return []
        return [Diagnosis("nfc", Severity.GOOD, f"in use by process {examined.running}", facts=details)]
    # Imported late: nfcpy is slow to import, and most devices have no NFC reader.
    from reader.chips.radio import NO_DEVICE, open_hardware  # noqa: PLC0415

    if path == NO_DEVICE:
        return [Diagnosis("nfc", Severity.GOOD, "disabled: this register takes cash and cards only", facts=details)]
    try:
        with closing(open_hardware(path)) as antenna:
            model, warnings = antenna.model, antenna.warnings
    except NoReaderDevice as error:
        return [from_error("nfc", error)]
    if path.startswith("udp"):
        text = f"{path} is for emulated wristbands: use it for testing only"
        return [Diagnosis("nfc", Severity.REMARK, text, 'plug the NFC reader in, and set device = "usb"', details)]
    details["model"] = model
    remarks = [Diagnosis("nfc", Severity.REMARK, f"{model}: {text}", remedy, details) for text, remedy in warnings]
    return remarks or [Diagnosis("nfc", Severity.GOOD, f"{path} answers: {model}", facts=details)]
