"""The NFC reader check of `tapmesh doctor`."""

from contextlib import closing

from mesh.core.kinds import Role
from mesh.errors import LocalError
from mesh.payments.doctor.checks import Diagnosis, ExaminedDevice, Severity, from_error
from mesh.payments.doctor.device import check_running


def nfc_device(examined: ExaminedDevice) -> list[Diagnosis]:
    """Check that the NFC reader can be opened, unless a running reader process is using it."""
    if not examined.has_role(Role.READER, Role.TILL):
        return []
    settings = examined.settings
    if isinstance(settings, LocalError):
        path = examined.device_path
    else:
        path = examined.device_path or settings.text("device")
    details = {"device": path or "auto"}
    if examined.running is not None:
        if any(reported.name == "nfc" for reported in check_running(examined)):
            return []
        return [Diagnosis("nfc", Severity.GOOD, f"in use by process {examined.running}", facts=details)]
    # Imported late: nfcpy is slow to import, and most devices have no NFC reader.
    from reader.chips.radio import NO_DEVICE  # noqa: PLC0415
    from reader.program.detection import open_reader  # noqa: PLC0415

    if path == NO_DEVICE:
        return [Diagnosis("nfc", Severity.GOOD, "disabled: this register takes cash and cards only", facts=details)]
    try:
        path, antenna = open_reader(path, examined.directory)
    except LocalError as error:  # Also for invalid settings, which may name a printer that detection must avoid.
        return [from_error("nfc", error)]
    with closing(antenna):
        model, warnings = antenna.model, antenna.warnings
    details["device"] = path
    if path.startswith("udp"):
        text = f"{path} is for emulated wristbands: use it for testing only"
        return [Diagnosis("nfc", Severity.REMARK, text, "plug the NFC reader in, and remove that setting", details)]
    details["model"] = model
    remarks = [Diagnosis("nfc", Severity.REMARK, f"{model}: {text}", remedy, details) for text, remedy in warnings]
    return remarks or [Diagnosis("nfc", Severity.GOOD, f"{path} answers: {model}", facts=details)]
