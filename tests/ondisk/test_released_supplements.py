"""SUPPLEMENT and ADJUSTMENT entries that a ledger of 0.1 stored without knowing them count after an upgrade.

A newer register had a float of 100.00, and rounded a cash sale of 2.98 to 3.00. It topped up 20.00 by card, sold 6.50
to that wristband, voided a top-up of 9.00, and counted 103.00.
"""

import pytest

from tests.support.processes.deployment import ledger_report
from tests.support.processes.event import unpack_event


@pytest.mark.full
@pytest.mark.proves("C11")
@pytest.mark.parametrize("release", ["13490da", "68aeeda"])
def test_upgraded_ledger_reads_the_stored_supplements(tmp_path, release):
    unpack_event(f"{release}-supplements", tmp_path)
    ledger = ledger_report(tmp_path / "ledger")
    assert (ledger["accounts"]["venue_sales"], ledger["accounts"]["card_liability"]) == (-650, -1350)
    assert ledger["balanced"] and not ledger["set_aside"]
    ((shift,),) = (cash["shifts"] for cash in ledger["cash"])
    assert (shift["expected_minor"], shift["ties_out"]) == (10_300, True)
