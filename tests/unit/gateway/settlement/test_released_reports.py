"""Reports that releases offered as methods of `SqliteLedger`. They resolve dynamically, so no record lists them."""

from contextlib import closing

from gateway.settlement.sqlite_store import SqliteLedger
from tests.support.histories.clone_case import VENUE

RELEASED = """
    author bars_behind beyond_caps borne_by_venue card cards cases cash_by_till cashier_names catalogue conflicts
    contested_logs count_double_spent credited_top_ups entries_of finality holdings left_on_wristbands losses
    missing_sales missing_taps named_devices open_bars overview owed_to_guests paid_before_reissue posted_by_device
    revoked_logs set_aside shifts sold_by_device stock takings tap_times unposted_changes untrusted_top_ups
    vouchers_used_twice wristband_balances
""".split()


def test_released_reports_remain_although_some_have_no_caller(tmp_path):
    with closing(SqliteLedger(tmp_path / "ledger.db", VENUE.root)) as ledger:
        assert [name for name in RELEASED if not hasattr(ledger, name)] == []
        assert (ledger.tap_times(), ledger.cash_by_till(), ledger.sold_by_device()) == ({}, [], [])
