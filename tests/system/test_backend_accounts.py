"""One gateway delivers to two example receivers, of which one asks for bank payouts and adjustments."""

import pytest

from mesh.core.kinds import Kind, Lane
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from tests.support.backends.example_receiver import BAR, Bar, shop
from tests.support.backends.gateway import gateway, secret_of
from tests.support.processes.nodes import own_venue
from tests.support.processes.programs import eventually


@pytest.mark.full
def test_only_the_backend_that_opts_in_gets_an_adjustment(tmp_path):
    bar = Bar(own_venue(), tmp_path)
    bar.open_event()
    bar.sell(1, 3)
    serial, secret = bar.device.certificate.serial, secret_of(bar.directory)
    correction = ManagerAdjustment(reason=Reason.CORRECTION, subject=bytes(16), serial=serial, sales_minor=30)
    bar.append((Kind.MANAGER_ADJUSTMENT, correction.encode()), lane=Lane.CONTROL)
    (tmp_path / "plain").mkdir()
    with shop(tmp_path, secret) as full, shop(tmp_path / "plain", secret) as plain:
        full.open()
        plain.open()
        with gateway(bar, f"accounts+{full.address}", plain.address):
            for backend, sales_minor in ((full, 230), (plain, 200)):
                wait_for_sales(backend, sales_minor)
        assert plain.accounts().keys() == {"cash", "sales"}


def wait_for_sales(backend, sales_minor):
    eventually(backend.requests)  # Its tables exist from then on.
    eventually(lambda: backend.sums_of_the_page()[:2] == [{BAR: sales_minor}, {BAR: 10_000}])
