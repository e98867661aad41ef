"""The mock fiscal API's journal report."""

from copy import replace

from gateway.fiscal_trial.journal import format_report, report
from tests.unit.gateway.fiscal_trial.client import correction, numbered, transaction


def test_journal_names_duplicates_gaps_and_a_broken_chain(client):
    for number in ("B07-0008", "B07-0008", "B07-0011"):
        client.sell(number)
    client.begin_sale()
    (system,) = report(client.state)
    assert system["is_unbroken"] and "every chain is unbroken" in format_report(client.state)
    assert [system[name] for name in ("sales", "duplicates", "gaps", "open_intentions")] == [3, 1, 2, 1]
    assert (system["duplicate_numbers"], system["gaps_after"]) == (["B07-0008"], ["B07-0008"])
    chain = client.state.chains[client.system]
    second = list(chain.records.values())[1]
    forged = replace(second, content={**second.content, "operation": numbered("B07-0009")})
    broken = replace(chain, records={**chain.records, second.id: forged})
    client.state = replace(client.state, chains={client.system: broken})
    assert not report(client.state)[0]["is_unbroken"] and "A CHAIN IS BROKEN" in format_report(client.state)


def test_journal_gives_corrections_copies_and_payment_types(client):
    sold = client.sell("B07-1")["id"]
    client.ok("POST", "/records", transaction(client.begin_sale(), correction(sold, numbered("B07-2"))))
    copy = {"type": "DUPLICATE", "record": {"id": sold}, "number": "1", "reason": "guest asked"}
    client.ok("POST", "/records", client.intention(copy))
    (system,) = report(client.state)
    assert [system[name] for name in ("sales", "corrections", "cancellations", "copies")] == [1, 1, 0, 1]
    columns = ("operation", "number", "total", "payments", "refers_to", "copy")
    assert [[row[name] for name in columns] for row in system["records"] if row["operation"] != "TRANSACTION"] == [
        ["RECEIPT", "B07-1", "13.00", ["OTHER"], "", ""],
        ["CORRECTION", "B07-2", "13.00", ["OTHER"], "B07-1", ""],
        ["DUPLICATE", "", "", [], "B07-1", "1"],
    ]
    assert "TRANSACTION CORRECTION B07-2 of B07-1 13.00 OTHER" in format_report(client.state)


def test_corrections_count_towards_gaps_and_duplicates(client):
    sold = client.sell("B07-1")["id"]
    for _ in range(2):
        client.ok("POST", "/records", transaction(client.begin_sale(), correction(sold, numbered("B07-2"))))
    client.sell("B07-3")
    (system,) = report(client.state)
    assert (system["sales"], system["gaps"], system["duplicate_numbers"]) == (2, 0, ["B07-2"])
