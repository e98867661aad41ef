"""Where an earlier release listed a deposit return without its goods (spec/journal.md, "Interrupted returns")."""

from gateway.settlement.journal.lost_devices import may_be_traders
from gateway.settlement.reports.sellers import Sellers
from mesh.core.certificate import DeviceCertificate
from mesh.core.kinds import Operation
from mesh.payments.formats.tap_labels import ALLOWANCE
from mesh.payments.views.device_views import DeviceViews
from mesh.payments.views.unfinished_top_ups import unfinished_top_ups


def find_interrupted_returns(views: DeviceViews, sellers: Sellers) -> list[DeviceCertificate]:
    """Return traders' registers that have listed such a refund and never ended it, by name."""
    catalogue = views.catalogue.current()
    if catalogue is None or not catalogue.deposits:
        return []
    registers = {
        listed.till.serial: listed.till
        for listed in unfinished_top_ups(views, with_posted=True)
        if listed.tap.operation is Operation.REFUND
        and listed.deposits_minor is None
        and not listed.tap.tap_id.startswith(ALLOWANCE)
    }
    traders = (device for device in registers.values() if may_be_traders(device, sellers))
    return sorted(traders, key=lambda device: (device.name, device.serial))
