"""Identification of readers that are the sole witness of repeated double spends."""

from collections.abc import Sequence
from pathlib import Path

import pytest

from gateway.settlement.accounting.results import ImplicatedDevice
from gateway.settlement.reports.incidents import suspect_device_warning
from gateway.settlement.reports.report import ledger_report
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Role
from mesh.payments.views.wristbands.corroboration import find_sole_witnesses, uncorroborated_taps
from tests.support.factory import LogWriter, Venue, Wristband
from tests.support.rules import config_log, make_wristbands_view

VENUE = Venue("Corroboration")
TILL, BAR, OTHER, LIAR = (
    VENUE.device(name, role)
    for name, role in {"till": Role.TILL, "bar": Role.READER, "other": Role.READER, "liar": Role.READER}.items()
)


def sole_witnesses(card: bytes, logs: Sequence[LogWriter]) -> list[str]:
    """Return the sole witnesses in this wristband's conflicts."""
    view, names = make_wristbands_view(), {log.log_id: log.device.certificate.name for log in logs}
    for log in logs:
        view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
        view.fold(validate_batch(log.log_id, log.entries))
    return sorted(names[view.ref(card, fact).log_id] for fact in uncorroborated_taps(view.account(card)))


def test_tap_is_corroborated_once_another_device_reads_a_descendant() -> None:
    till, bar, other, liar = map(LogWriter, (TILL, BAR, OTHER, LIAR))
    band = Wristband(VENUE, 1)
    band.issue(till, 5000)
    forged = band.clone()
    band.sell(bar, 650)
    assert sole_witnesses(band.card, [till, bar, liar]) == [], "without a conflict there is nothing to corroborate"
    forged.sell(liar, 900)
    forged.sell(liar, 100)
    assert sole_witnesses(band.card, [till, bar, liar]) == ["bar", "liar"], "a device cannot corroborate itself"
    band.sell(bar, 100)
    band.sell(other, 200)
    assert sole_witnesses(band.card, [till, bar, other, liar]) == ["liar"]


def test_reissue_is_not_corroboration() -> None:
    till, bar, liar = map(LogWriter, (TILL, BAR, LIAR))
    band, new = Wristband(VENUE, 1), Wristband(VENUE, 2)
    band.issue(till, 5000)
    forged = band.clone()
    band.sell(bar, 650)
    forged.sell(liar, 900)
    new.reissue(till, forged, 4100)
    assert sole_witnesses(band.card, [till, bar, liar]) == ["bar", "liar"]


@pytest.mark.proves("B2")
def test_ledger_reports_a_repeated_sole_witness(tmp_path: Path) -> None:
    till, bar, other, liar = logs = [LogWriter(device) for device in (TILL, BAR, OTHER, LIAR)]
    for number in range(9):
        band = Wristband(VENUE, number)
        band.issue(till, 5000)
        forged = band.clone()
        band.sell(bar, 650)
        if number:
            band.sell(other, 100)  # They have not heard of the conflict yet.
        forged.sell(liar, 900)
    ledger = SqliteLedger(tmp_path / "ledger.db", VENUE.root)
    ledger.accept([OfferedBatch(*batch) for log in (config_log(VENUE), *logs) for batch in log.runs()])
    named, report = ledger.reports.named_devices(100), ledger_report(ledger)
    assert ledger.reports.named_devices(3)[0].cards == 3
    ledger.close()
    assert [(device.name, device.cards, device.alone) for device in named] == [("liar", 9, 9), ("bar", 9, 1)]
    assert report["named"] == [
        {"device": device.name, "serial": str(device.serial), "cards": device.cards, "alone": device.alone}
        for device in named
    ]


@pytest.mark.parametrize(
    ("alone", "found"),
    [
        ([{9, 8}] * 18 + [{9, 1}] * 9, {9: (27, set())}),
        ([{9, 8}] * 18 + [{9}] * 8, {9: (26, {8}), 8: (18, {9})}),
        ([{9, 8}] * 18 + [{8}] * 2 + [{7}] * 3, {9: (18, {8}), 8: (20, {9}), 7: (3, set())}),
        ([{9, 8}, {8, 7}, set()], {9: (1, set()), 8: (2, set()), 7: (1, set())}),
    ],
)
def test_honest_bars_visited_by_victims_are_not_blamed(
    alone: list[set[int]], found: dict[int, tuple[int, set[int]]]
) -> None:
    named = find_sole_witnesses(alone, few=8)
    assert {device: (witness.cards, witness.like) for device, witness in named.items()} == found


def test_warning_names_the_reader_the_reason_and_the_action() -> None:
    warning = suspect_device_warning(ImplicatedDevice("Bar A", 7, cards=12, alone=11))
    assert all(part in warning for part in ("Bar A", "12 wristbands", "in 11 of them", "tapmesh venue revoke 'Bar A'"))
    assert "involve Bar B" in suspect_device_warning(ImplicatedDevice("Bar A", 7, cards=12, alone=11, like=("Bar B",)))
