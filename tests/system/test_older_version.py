"""Devices of each released version work beside those of this one, in a venue that the released version created."""

import shutil
import sqlite3
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.support.paths import TREE
from tests.support.processes.commands import VENUE
from tests.support.processes.deployment import (
    Reader,
    ledger_report,
    peer_option,
    port_of,
    start_gateway,
    start_settlement,
)
from tests.support.processes.programs import run, run_ok, unwrap
from tests.support.releases import RELEASES, releases_since, unpack

VENUE_COMMANDS = {
    "13490da": "mesh.cli_venue:venue",
    "68aeeda": "mesh.commands.venue:venue",
    "73e99c44": "mesh.commands.venue:venue",
    "f832ccff": "mesh.commands.venue:venue",
}
SPLITTING_RELEASES = RELEASES[RELEASES.index("e6bce949") :]
"""These split a sale that is slightly above the per-tap cap, instead of declining it."""


def snapshot(books: Path) -> Path:
    """Copy a running ledger. The `show` of 0.1a reads without a transaction, and can fail during a write."""
    copy = books.with_name("snapshot")
    shutil.rmtree(copy, ignore_errors=True)
    shutil.copytree(books, copy, ignore=shutil.ignore_patterns("settlement.db*"))
    with (
        closing(sqlite3.connect(books / "settlement.db")) as source,
        closing(sqlite3.connect(copy / "settlement.db")) as target,
    ):
        source.backup(target)
    return copy


@pytest.mark.proves("C11")
@pytest.mark.parametrize("release", releases_since("13490da"))
@pytest.mark.parametrize("older_service", [False, True], ids=["older gateway", "older settlement service"])
@pytest.mark.full
def test_both_versions_sell_replicate_and_settle_in_one_venue(
    tmp_path: Path, release: str, *, older_service: bool
) -> None:
    older = unpack(release, tmp_path / release)
    older_venue = VENUE_COMMANDS.get(release, "gateway.office.commands.venue:venue")
    office, books = tmp_path / "event", tmp_path / "books"
    gateway_tree, service_tree = (TREE, older) if older_service else (older, TREE)

    def enrol(name: str, *roles: str) -> Path:
        granted = [word for role in roles for word in ("--role", role)]
        options = (*granted, "--venue", office, "--device", tmp_path / name)
        run_ok(older_venue, "enrol", name, *options, tree=older)
        return tmp_path / name

    def read_accounts():
        directory = snapshot(books) if older_service and release == "13490da" else books
        return ledger_report(directory, service_tree)["accounts"]

    run_ok(older_venue, "init", office, "--name", "Old", "--zone", "north", "--per-tap-cap", "50", tree=older)
    devices = [enrol(name, *roles) for name, *roles in (("books", "settlement"), ("gate", "gateway"))]
    old_bar, new_bar = (enrol(name, "reader", "till") for name in (f"bar-{release}", "bar-new"))
    with ExitStack() as stack:
        service = stack.enter_context(start_settlement(devices[0], tree=service_tree))
        gateway = stack.enter_context(start_gateway(devices[1], port_of(service), tree=gateway_tree))
        old, new = Reader(old_bar, stack, older), Reader(new_bar, stack)
        for bar in (old, new):
            bar.start(peer_option(gateway))
        assert old.tap("topup 20", "anna")["balance_minor"] == 2000
        assert new.tap("sale 6.50", "anna")["balance_minor"] == 1350
        assert new.tap("topup 10", "ben")["balance_minor"] == 1000
        assert old.tap("sale 3", "ben")["balance_minor"] == 700
        assert old.tap("sale 1", "anna")["balance_minor"] == 1250
        while (accounts := read_accounts())["venue_sales"] != -1050:
            gateway.until("forwarded")
        assert accounts["card_liability"] == -1950 and accounts["top_up_cash"] == 3000
        assert not accounts["suspense"] and not accounts["loss"]
        new.tap("topup 99", "ben")
        above_cap = ("sale 99", "ben") if release in SPLITTING_RELEASES else ("sale 5", "anna")
        publish = ("publish", "--venue", office, "--no-mdns", peer_option(gateway))
        for tree, command, cap in ((older, older_venue, 4), (TREE, VENUE, 2)):
            run_ok(command, "edit", "--venue", office, "--per-tap-cap", str(cap), tree=tree)
            for bar in (old, new):
                run_ok(VENUE, *publish, peer_option(bar.program))
            assert f"EUR {cap}.00" in old.tap(*above_cap)["staff"], "the edit is in force at this bar"
            assert f"EUR {cap}.00" in new.tap("sale 99", "ben")["staff"], "this is too much to split"
        if release == "13490da":
            refused = run(VENUE, "edit", "--newest-rules", "--venue", office)
            assert "this version: bar-13490da, gate." in unwrap(refused.stderr)
