"""An evening that 0.1b reported wrongly gives the correct totals today.

Receipt  Cashier  Lines                                           Payments
1        Anna     2 beers 10.00, 2 cups 4.00                      wristband 14.00
2        Anna     fries 4.40, tip 1.00                            cash 5.40
3        Anna     beer 5.00, cup 2.00                             voucher 7.00
4        Anna     fries 4.40                                      card 4.40
5        Bert     refund of the fries of 2                        cash -4.40
6        Bert     beer 5.00, water, cup 2.00, 6 cups back -12.00  wristband -5.00
7        Bert     refund of the beer and water of 6               wristband 5.00, cash -10.00
8        Bert     typed 60.00                                     cash 40.00 before Z 2, card 20.00 after it

Anna topped up 50.00 and 10.00. Bert topped up 20.00 and refunded 3.00 without a receipt, and has left the staff list.
"""

from contextlib import closing

import apsw
import pytest

from gateway.settlement.storage.database import DATABASE_FILE
from mesh.shell.storage.store import OWN_FILE, BatchStore, Durability
from tests.support.processes.event import Event, unpack_event


@pytest.fixture
def event(tmp_path):
    unpack_event("68aeeda-miscounted", tmp_path)
    with Event(tmp_path) as unpacked:
        yield unpacked


def signed_entries(event):
    """Return the entries in the bar's own store and in the ledger."""
    with closing(BatchStore(event.directory / "bar" / OWN_FILE, Durability.PROCESS, read_only=True)) as store:
        at_bar = {entry for log in store.logs() for batch in store.runs(log.log_id) for entry in batch}
    path = str(event.directory / "settlement" / DATABASE_FILE)
    with closing(apsw.Connection(path, flags=apsw.SQLITE_OPEN_READONLY)) as ledger:
        return at_bar, set(ledger.execute("SELECT * FROM entry"))


def amounts(fields, *names):
    return [fields[f"{name}_minor"] for name in names]


def test_register_report_has_the_correct_totals_and_its_z_reports_tie_out(event):
    first, second, third, fourth = days = event.report("report", "bar")

    assert [(day["z"], day["sold_minor"], day["ties_out"]) for day in days] == [
        (1, 2640, True),
        (2, -1000, True),
        (3, 6000, True),
        (None, 0, True),
    ]
    assert [[tuple(rate.values()) for rate in day["rates"]] for day in (first, second)] == [
        [(2000, 2100, 1750), (1000, 440, 400)],
        [(2000, -1000, -833), (1000, 0, 0)],
    ], "deposits are taxed, as on the receipts"
    assert amounts(first, "deposits", "tips", "refunds", "credits") == [600, 100, 440, 300]
    assert {name: (total["receipts"], total["minor"]) for name, total in first["cashiers"].items()} == {
        "Anna": (4, 3080),
        "Bert": (1, -440),
    }
    assert amounts(second["drawer"], "top_ups", "before_float", "opening_difference") == [2000, 2000, 0]
    # The second and third Z reports signed these differences, because the drawer was counted during receipt 8.
    assert [day["drawer"]["difference_minor"] for day in (first, second, third)] == [-1000, 4000, -4000]
    assert fourth["drawer"]["top_ups_minor"] == 1000


def test_office_reports_have_the_correct_totals_and_rewrite_no_entry(event, tmp_path):
    before, ledger = signed_entries(event), event.directory / "settlement"
    files = {name: tmp_path / f"{name}.csv" for name in ("csv", "products", "report")}

    (shown,) = event.report("settlement show", "settlement")
    text = event.run("settlement", "takings", "--dir", ledger, "--csv", files["csv"], "--products", files["products"])
    event.run("report", event.directory / "gateway", "--of", "Bar A", "--csv", files["report"])

    (sold,), (cash,) = shown["sold"], shown["cash"]
    assert amounts(sold, "owed", "vouchers") == [1400 - 300 - 500 + 500 + 700, 700]
    assert amounts(sold, "deposits_charged", "deposits_returned", "tips") == [800, 1200, 100]
    assert amounts(cash, "taken", "sales", "box") == [8000, 540 - 440 - 1000 + 4000, 11_100]
    assert [amounts(shift, "expected", "counted", "difference") for shift in cash["shifts"]] == [
        [15_100, 14_100, -1000],
        [15_100, 19_100, 4000],
        [23_100, 19_100, -4000],
        [20_100, None, None],
    ]
    assert all(shift["ties_out"] for shift in cash["shifts"])
    rows = {
        name: [row.split(",") for row in path.read_text("utf-8-sig").splitlines()[1:]] for name, path in files.items()
    }
    assert [rows["csv"][0].pop(), rows["csv"][0].pop()] == ["3.00", "76.40"], "new columns follow the released ones"
    assert {row.pop() for table in rows.values() for row in table} == {"waiting for Bar A"}, "it never closed"
    ((_, _, *takings),) = rows["csv"]
    assert takings == "5 19.00 8.00 18.00 80.00 0.00 31.00 24.40 7.00 8.00 12.00 1.00 0.00 0.00".split()
    assert {name: totals for name, *totals in rows["products"]} == {
        "Beer": ["3", "15.00", "12.50", "2.50"],
        "Cup": ["-2", "-4.00", "-3.33", "-0.67"],
        "Fries": ["1", "4.40", "4.00", "0.40"],
        "Water": ["0", "0.00", "0.00", "0.00"],
        "refunds without a receipt": ["0", "-3.00", "", ""],
        "tip": ["1", "1.00", "", ""],
        "typed amounts": ["1", "60.00", "", ""],
    }
    assert [sum(int(row[column].replace(".", "") or 0) for row in rows["report"]) for column in (-3, -1)] == [7640, 223]
    net_receipts = {line.split(",")[0].strip(): line.split()[-1] for line in text.splitlines() if ", Bar A" in line}
    assert net_receipts == {"Anna": "30.80", "Bert": "45.60"}
    assert signed_entries(event) == before


@pytest.mark.full
def test_register_counts_and_settles_although_its_rules_are_too_old_to_sell(event):
    before = signed_entries(event)
    event.open()
    event.type("float 201", "drawer")
    for order in ("order fries", "back 1 1 beer"):
        assert "too old to sell" in event.type(order, "refused")["reason"]
    closed = event.type("count 201", "report")
    event.wait_until_settled()

    assert (closed["z"], *amounts(closed["drawer"], "top_ups", "opening_difference", "difference")) == (4, 1000, 0, 0)
    assert all(day["ties_out"] for day in event.report("report", "bar"))
    (shown,) = event.report("settlement show", "settlement")
    assert (shown["balanced"], shown["sold"][0]["owed_minor"]) == (True, 1800)
    assert amounts(shown["cash"][0]["shifts"][3], "expected", "counted") == [20_100, 20_100]
    event.run("settlement", "verify", "--dir", event.directory / "settlement")
    assert all(earlier < later for earlier, later in zip(before, signed_entries(event), strict=True))
