"""The reader's unit may open a receipt printer or a serial adapter, even one whose driver loads later."""

import re

from tests.support.paths import TREE

# From the kernel's Documentation/admin-guide/devices.txt and Debian's udev rules: the major number and the group.
DEVICES = {
    "/dev/usb/lp0": (180, "lp"),
    "/dev/lp0": (6, "lp"),
    "/dev/ttyUSB0": (188, "dialout"),
    "/dev/ttyACM0": (166, "dialout"),
}


def test_devices_are_allowed_by_number_and_group():
    unit = (TREE / "packaging/systemd/tapmesh-reader@.service").read_text("utf-8")
    groups = re.search(r"^SupplementaryGroups=(.*)", unit, re.MULTILINE)[1].split()
    for path, (major, group) in DEVICES.items():
        assert f"\nDeviceAllow=char-{major} rw\n" in unit and group in groups, path
