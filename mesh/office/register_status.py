"""What the office knows of each register: whether it follows the office's choices, and has the latest ones."""

from collections.abc import Iterable
from dataclasses import dataclass

from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import SELLING
from mesh.payments.entries.wristband_record import key_id
from mesh.payments.views.config.own_settings import ALL_OWN_SETTINGS, OwnSettings
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.monitoring.heartbeats import LogHeartbeats
from mesh.payments.views.monitoring.urgent_updates import UpdateType
from mesh.payments.views.night.liveness import newest_by_device
from mesh.payments.views.night.undelivered import is_in_service
from mesh.payments.views.workplaces import bars_in_night


@dataclass(frozen=True, slots=True)
class RegisterStatus:
    device: DeviceCertificate
    own: OwnSettings | None
    """As its latest process stated them, if it did."""
    has_configuration: bool
    """True if it is confirmed to store the current venue configuration."""
    bar: str
    """The bar that its own log states; empty for none."""

    @property
    def is_current(self) -> bool:
        return self.own is not None and self.has_configuration


def read_register_status(views: DeviceViews, devices: Iterable[DeviceCertificate]) -> list[RegisterStatus]:
    """Return the status of the registers in service among `devices`."""
    registers = {key_id(each.log_key): each for each in devices if each.roles & SELLING and is_in_service(views, each)}
    update_ids = {update.id for update in views.list_updates.current() if update.type is UpdateType.SETTINGS}
    lacking = views.confirmations.unconfirmed(update_ids, registers)
    processes = newest_by_device(views.heartbeats.logs())
    statuses = []
    for key, register in registers.items():
        process = processes.get(register.serial)
        own = None if process is None else _stated_settings(views, process)
        bar = bars_in_night(views, register)[-1]
        statuses.append(RegisterStatus(register, own, key not in lacking, bar))
    return statuses


def _stated_settings(views: DeviceViews, process: LogHeartbeats) -> OwnSettings | None:
    for own in ALL_OWN_SETTINGS:
        if views.confirmations.has_confirmed(process.device, own.confirmation_id(process.log_id)):
            return own
    return None
