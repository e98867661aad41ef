"""Record 0.2a's archive of a night that it inferred from a restart: `python -m tests.ondisk.make_inferred_nights`.

No later version has that night. The result, `events/73e99c44-inferred.tar.gz`, is committed. Never regenerate it.
"""

import os
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.ondisk.make_event import CASHIER_PIN
from tests.ondisk.make_issued_files import archive_night, save_issued
from tests.support.processes.deployment import stop
from tests.support.processes.event import Event, unpack_event
from tests.support.releases import unpack


def record(scratch):
    (directory := scratch / "event").mkdir()
    unpack_event("73e99c44", directory)
    tree = unpack("73e99c44", scratch / "source")
    for _ in range(2):
        with Event(directory, tree) as event:
            event.open()
            event.type(f"sign in {CASHIER_PIN}", "signed_in")
            event.tap("order beer", "ntag213")
            event.wait_until_settled()
            stop(event.bar)
    archive_night(event, scratch / "issued", night=2)
    save_issued(scratch / "issued", "73e99c44-inferred")


if __name__ == "__main__":
    os.environ["TZ"] = "UTC"
    with TemporaryDirectory() as temporary:
        record(Path(temporary))
