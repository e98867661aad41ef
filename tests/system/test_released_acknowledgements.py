"""Offline limits renew on released and new readers while a venue changes between acknowledgement formats."""

import json

import pytest

from mesh.core.kinds import Kind
from tests.support.devices.stored_logs import inspect_directory
from tests.support.processes.deployment import LISTEN, create_office, enrol
from tests.support.processes.event import Event
from tests.support.processes.programs import eventually
from tests.support.releases import EARLY_RELEASES, unpack

WITHOUT_BATCHES = (*EARLY_RELEASES, "ecbf8007")


class Venue(Event):
    """Two bars and a gateway. A wristband may spend 20.00 that is not known to be settled."""

    def create(self):
        office = create_office(self.directory / "office", zone="field")
        self.run("venue", "limits", "--venue", office, "--ceiling", "20")
        for name, *roles in (("settlement",) * 2, ("gateway",) * 2, ("bar", "reader", "till"), ("other", "reader")):
            enrol(office, name, *roles)
        self.run("wristband", "new", self.directory / "guest")
        self.service_address = "127.0.0.1:0"

    def start_as(self, tree, command, device, *options):
        current, self.tree = self.tree, tree or self.tree
        try:
            return self.start(command, device, *options)
        finally:
            self.tree = current

    def start_service(self, tree=None):
        self.service, ready = self.start_as(tree, "settlement", "settlement", "--listen", self.service_address)
        self.service_address = ready["address"].removeprefix("https://")

    def start_gateway(self):
        upstream = f"--upstream=https://{self.service_address}"
        self.gateway, ready = self.start("gateway", "gateway", "--no-mdns", *LISTEN, upstream)
        self.peer = f"--peer=127.0.0.1:{ready['port']}"

    def start_bar(self, name, tree=None):
        device = f"--device=udp:127.0.0.1:{self.nfc_port}"
        self.bar, _ = self.start_as(tree, "reader", name, "--no-mdns", *LISTEN, self.peer, device)

    def status(self, device):
        return json.loads(self.run("status", self.directory / device, "--json"))

    def format_warning(self):
        warnings = self.status("gateway")["warnings"]
        return " ".join(warning["text"] for warning in warnings if warning["code"] == "acknowledgements")

    def published(self, kind):
        stores = inspect_directory(self.directory / "gateway")
        return sum(seen.entry.kind == kind for log in stores.logs() for seen in stores.entries(log))

    def wait_until_settled(self, bar="bar"):
        def is_settled():
            logs = self.status(bar)["own"]["logs"]
            return all(log["receipt_seq"] == log["head_seq"] for log in logs if log["lane"] == "MONEY")

        eventually(is_settled)

    def wait_until_bar_has_everything(self):
        eventually(lambda: len({one.request("status", "status")["entries"] for one in (self.bar, self.gateway)}) == 1)


@pytest.mark.full
@pytest.mark.parametrize("release", WITHOUT_BATCHES)
def test_released_reader_that_joins_late_renews_limits_and_batches_resume_after_its_upgrade(tmp_path, release):
    released = unpack(release, tmp_path / release)
    with Venue(tmp_path) as venue:
        venue.create()
        venue.start_service()
        venue.start_gateway()
        venue.start_bar("bar")
        venue.tap("topup 100", "guest")
        venue.tap("sale 15", "guest")
        venue.wait_until_settled()
        venue.bar.kill()
        assert venue.published(Kind.ACK_BATCH) and not venue.published(Kind.RECEIPT)

        venue.service.kill()  # No online check can pass, so only an acknowledgement allows another 15.00.
        venue.start_bar("other", released)
        eventually(lambda: venue.published(Kind.RECEIPT) and "'other'" in venue.format_warning())
        venue.wait_until_bar_has_everything()
        assert venue.tap("sale 15", "guest") == 7000
        venue.bar.kill()

        venue.start_bar("other")
        eventually(lambda: not venue.format_warning())
        individual = venue.published(Kind.RECEIPT)
        venue.start_service()
        venue.wait_until_settled("other")
        venue.service.kill()
        assert venue.tap("sale 15", "guest") == 5500
        assert venue.published(Kind.RECEIPT) == individual
        venue.bar.kill()

        venue.start_bar("bar", released)  # A downgrade shows with the reader's first log.
        venue.wait_until_bar_has_everything()
        venue.tap("topup 1", "guest")
        eventually(lambda: "'bar'" in venue.format_warning() and venue.published(Kind.RECEIPT) > individual)


@pytest.mark.full
@pytest.mark.parametrize("release", WITHOUT_BATCHES)
def test_released_service_renews_limits_and_batches_begin_after_its_upgrade(tmp_path, release):
    with Venue(tmp_path) as venue:
        venue.create()
        venue.start_service(unpack(release, tmp_path / release))
        venue.start_gateway()
        venue.start_bar("bar")
        venue.tap("topup 100", "guest")
        venue.tap("sale 15", "guest")
        venue.wait_until_settled()
        assert "settlement service runs an older version" in venue.format_warning()
        venue.service.kill()
        assert venue.tap("sale 15", "guest") == 7000
        assert not venue.published(Kind.ACK_BATCH)

        venue.start_service()
        venue.wait_until_settled()
        assert venue.published(Kind.ACK_BATCH) and not venue.format_warning()
