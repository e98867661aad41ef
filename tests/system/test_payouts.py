"""Bank payouts after two nights with a clone, a lost wristband and a late bar, with the real programs."""

import json
import shutil
from functools import partial

import pytest

from mesh.bench.festival.payouts import measure_payouts
from mesh.payments.service.night import open_holdings
from tests.support.manager_pin import manager_pin
from tests.support.night.commands import night
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import (
    stop,
)
from tests.support.processes.payouts import (
    DEBTOR,
    PAYOUTS,
    Festival,
    PageVisitor,
    audit,
    execute,
    tap,
)
from tests.support.processes.programs import eventually, run, run_ok, unwrap
from tests.support.processes.readers import clone

ANN, BOB, BOB_CLOSED = "DE89370400440532013000", "FR1420041010050500013M02606", "NL91ABNA0417164300"
CEM, DEB = "AT611904300234573201", "000123456789"


def trade(festival):
    """Return the guests' wristband numbers. The bar's second night has not synced at the end."""
    till, bar = festival.till, festival.bar
    till.start(festival.peer)
    bar.start()
    numbers = {name: tap(till, "topup 20.00", name) for name in ("ann", "bob", "cem", "deb", "eve")}
    clone(festival.directory / "cem", festival.directory / "copy")
    tap(till, "sale 3.00", "cem")
    tap(bar, "sale 5.00", "copy")
    stop(bar.program)
    bar.start(festival.peer)
    for reader in (till, bar):
        festival.close(reader)
    festival.wait_until_complete()
    stop(bar.program)
    bar.start()
    for reader in (till, bar):
        reader.request("open", "opened")
    reissue = f"reissue {numbers['bob']} override {manager_pin(festival.office)}"
    numbers["bob's lost"], numbers["bob"] = numbers["bob"], tap(till, reissue, "bob's new")
    tap(till, "sale 4.50", "bob's new")
    tap(bar, "topup 7.00", "ann")
    tap(bar, "sale 2.00", "deb")
    for reader in (till, bar):
        festival.close(reader)
    stop(bar.program)
    return numbers


def knows_payouts(directory):
    with open_holdings(directory) as holdings:
        return holdings.views.cards.payouts.wristbands()


def contents(directory):
    return {path.name: path.read_bytes() for path in directory.iterdir() if path.suffix != ".entries"}


def restore(festival, backup):
    shutil.rmtree(festival.office)
    shutil.copytree(backup, festival.office)


@pytest.mark.full
def test_every_guest_is_paid_once_and_the_files_agree_with_the_summary_and_the_audit(tmp_path, stack):
    festival = Festival(tmp_path, stack)
    numbers = trade(festival)
    festival.at_office("night", "write-off", "Bar", "--night", "2")
    rows = (
        f"{numbers['ann']};Anna Müßig;{ANN}",
        f"{numbers['cem']};Cem Oz;{CEM}",
        f"{numbers['deb']};Deb Lee;{DEB};CHASUS33;1 Main St, New York",
        f"{numbers['eve']};;;;;ja",
    )
    assert "Imported 4 new claims" in festival.import_claims(*rows)
    festival.open_page(stack)
    bob = PageVisitor(festival, numbers["bob"])
    bob.sees("15.50")
    bob.claim(BOB_CLOSED, "Bob Roy")
    festival.at_office("night", "end-event")
    backup = shutil.copytree(festival.office, tmp_path / "backup", ignore=shutil.ignore_patterns("claims.db*"))

    first = festival.payouts("run", "--sign")
    assert [(one["wristband"], one["reasons"]) for one in first["held_back"]] == [(numbers["cem"], ["blocked"])]
    restore(festival, backup)
    export = partial(festival.export, first["run"])
    without_claims = run(*PAYOUTS, "export", festival.ledger_option, *DEBTOR, "--out", tmp_path, *festival.options())
    assert without_claims.returncode == 2 and "lacks the bank details" in unwrap(without_claims.stderr)
    festival.import_claims(*rows)
    assert not export("bank")["is_repeat"]
    transfers = execute(tmp_path / "bank")
    assert sorted(transfers.values()) == [(DEB, 20_00), (ANN, 20_00), (BOB_CLOSED, 15_50)]
    eventually(lambda: knows_payouts(festival.till.directory))
    assert festival.till.tap("sale 1.00", "ann")["reason"] == "paid_out"

    (bounced,) = (payment_id for payment_id, (account, _) in transfers.items() if account == BOB_CLOSED)
    run_ok(*PAYOUTS, "returned", bounced.upper(), *festival.options())
    bob.sees("Transfer returned")
    bob.claim(BOB, "Bob Roy")
    restore(festival, backup)
    festival.at_office("venue", "publish")
    festival.import_claims(*rows)
    assert export("again")["is_repeat"] and contents(tmp_path / "again") == contents(tmp_path / "bank")
    festival.bar.start(festival.peer)
    eventually(lambda: {device["state"] for device in night(festival.gate)["devices"]} == {"closed"})
    festival.wait_until_complete()
    festival.at_office("cases", "resolve", numbers["cem"], "credit", "--keep", "Till")
    festival.export(festival.payouts("run", "--sign")["run"], "bank")

    paid = execute(tmp_path / "bank")
    del paid[bounced]
    assert sorted(paid.values()) == [(DEB, 20_00), (CEM, 17_00), (ANN, 7_00), (ANN, 20_00), (BOB, 15_50)]
    books = audit(festival)
    released = {one["id"]: one for one in books["payouts"] if one["state"] == "released"}
    assert {key: one["amount"] for key, one in released.items() if one["account"] == "bank_payouts"} == {
        payment_id: cents for payment_id, (_, cents) in paid.items()
    }
    summary = json.loads(run_ok(TAPMESH, "settlement", "summary", "--dir", festival.ledger, "--json"))
    assert summary["bank_payouts_minor"] == -books["accounts"]["bank_payouts"] == 79_50
    assert summary["donated_minor"] == -books["accounts"]["donations"] == 20_00
    assert summary["owed_minor"] == sum(max(0, balance) for balance in books["balances"].values()) == 0
    assert (summary["paid_in_minor"], summary["sold_minor"], summary["difference_minor"]) == (107_00, 14_50, 0)
    assert summary["lost_minor"] == 5_00 + 2_00, "the clone's purchase, and Deb's at the late bar"
    stored = b"".join(
        path.read_bytes() for path in (*festival.office.rglob("*"), *festival.gate.iterdir()) if path.is_file()
    )
    assert not [secret for secret in (ANN, BOB, DEB, "Bob Roy") if secret.encode() in stored]


@pytest.mark.soak
def test_benchmark_pays_more_claims_than_fit_one_batch():
    result = measure_payouts(1100, 5, None, report=print)
    assert result["commands"].keys() == {"import 1", "run --sign", "export"}
