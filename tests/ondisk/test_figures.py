"""The comparison with a release's reports accepts other words, and notices other figures."""

import json

import pytest

from tests.ondisk.figures import assert_same_json, assert_same_text, journal_postings

TEXT = """\
Problems, worst first
   ! Double spend at Bar A and Gate B: EUR 5.00 at risk.

    Top-ups less payouts  160.00
  - Bank payouts           78.00
  = Owed to guests         82.00

  Run       State     Bar    Payouts     Amount
  85bf1c6c  exported  Main         2  EUR 46.50
  f773e9a8  signed    Truck        0   EUR 0.00
  0c11d2e4  signed    Truck        0   EUR 0.00
  The ledger balances.
"""
BARS = {"Main", "Truck"}
JSON = json.dumps(
    {
        "verdict": "Night 1 is complete",
        "unix_ms": 1000,
        "problems": [{"code": "open_case", "text": "Double spend: EUR 5.00 at risk.", "remedy": "Call the guest."}],
        "decisions": [{"action": "unblock"}],
        "bars": [{"name": "Bar A", "sold_minor": 650}, {"name": "Bar B", "sold_minor": 0}],
    }
)
JOURNAL = "date,description,debit,credit,amount\n2027-01-01,Top-ups,Cash,Owed to guests,50.00\n"


def edit(recorded, old, new):
    assert old in recorded
    return recorded.replace(old, new, 1)


def compare_text(old, new):
    assert_same_text(edit(TEXT, old, new), TEXT, "report", values=BARS)


def compare_json(old, new):
    assert_same_json(json.loads(edit(JSON, old, new)), json.loads(JSON), "report", clock_keys={"unix_ms"})


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("Double spend at Bar A and Gate B: EUR 5.00 at risk.", "EUR 5.00 may be lost.\n     2 bars saw a clone."),
        ("Top-ups less payouts", "Net top-ups, in 2 drawers"),
        ("Payouts     Amount", "Transfers  Total"),
        ("  The ledger balances.\n", ""),
        ("  The ledger balances.\n", "  Result  EUR 3.94\n"),
    ],
    ids=["sentence", "label", "header", "removed sentence", "new row"],
)
def test_text_may_be_reworded_and_extended(old, new):
    compare_text(old, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("78.00", "78.01"),
        ("78.00", "-78.00"),
        ("- Bank", "+ Bank"),
        ("EUR 5.00 at risk", "EUR 15.00 at risk"),
        ("2  EUR 46.50", "3  EUR 46.50"),
        ("85bf1c6c", "85bf1c6d"),
        ("Main", "Truck"),
        ("  f773e9a8  signed    Truck        0   EUR 0.00\n", ""),
        ("160.00\n  - Bank payouts           78.00", "78.00\n  - Bank payouts           160.00"),
    ],
    ids=["amount", "sign", "operator", "amount in a sentence", "count", "id", "name", "missing row", "swapped amounts"],
)
def test_text_must_keep_its_figures(old, new):
    with pytest.raises(AssertionError, match="report"):
        compare_text(old, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("Night 1 is complete", "Done"),
        ("Double spend: EUR 5.00 at risk.", "A clone may cost EUR 5.00."),
        ("1000", "2000"),
        ('"sold_minor": 650', '"sold_minor": 650, "tips_minor": 0'),
    ],
    ids=["verdict", "sentence", "clock", "new key"],
)
def test_json_may_be_reworded_and_extended(old, new):
    compare_json(old, new)


@pytest.mark.parametrize(
    ("old", "new"),
    [
        ("650", "651"),
        ("EUR 5.00", "EUR 6.00"),
        ("open_case", "closed_case"),
        ("unblock", "credit"),
        ("Bar A", "Bar C"),
        (', {"name": "Bar B", "sold_minor": 0}', ""),
        ("sold_minor", "sales_minor"),
        ("remedy", "advice"),
        ("unix_ms", "time_ms"),
        ("Call the guest.", ""),
    ],
    ids=[
        "amount",
        "amount in a sentence",
        "code",
        "code under a key for sentences",
        "name",
        "missing row",
        "missing key",
        "missing key of a sentence",
        "missing key of a time",
        "empty sentence",
    ],
)
def test_json_must_keep_its_keys_and_figures(old, new):
    with pytest.raises(AssertionError, match="report"):
        compare_json(old, new)


@pytest.mark.parametrize(
    ("old", "new", "is_same"),
    [("Top-ups", "Cash top-ups", True), ("50.00", "5.00", False), ("Cash", "Bank", False), ("debit", "from", False)],
)
def test_only_a_postings_description_may_change(old, new, is_same):
    current = journal_postings(edit(JOURNAL, old, new).encode())
    assert (current == journal_postings(JOURNAL.encode())) == is_same
