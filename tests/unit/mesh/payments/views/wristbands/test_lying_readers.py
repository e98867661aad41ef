"""The damage that dishonest readers can do, alone or colluding, and how revocation ends it (docs/spec/chips.md)."""

import random
import re
from collections.abc import Iterable
from itertools import permutations
from pathlib import Path
from typing import Final

import pytest

from gateway.settlement.accounting.ledger import Account
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.payments.entries.rules import RULES_INITIAL, RULES_LATEST
from mesh.payments.entries.tap_validation import TapRejection
from mesh.payments.entries.wristband_record import (
    PACKED_VERSION,
    RECORD_VERSION,
    WristbandRecord,
    key_id,
    parent_field,
    reader_field,
    record_hash,
)
from mesh.payments.views.config.automerge_document import ConfigEdit, make_change, make_initial_change
from mesh.payments.views.wristbands.evidence import make_proof, verify_proof
from mesh.payments.views.wristbands.standing import WristbandStatus
from mesh.payments.views.wristbands.view import WristbandsView
from reader.card import ValidWristband, seal
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.paths import TREE
from tests.support.register.checkout import MAC_KEY, World, greens
from tests.support.rules import config_log, make_config, make_wristbands_view
from tests.support.settlement.auditor import Deliveries, audit, build_views

VENUE = Venue("Lying readers")
TILL, BAR = VENUE.device("till", Role.TILL), VENUE.device("bar", Role.READER)
LIAR, FRIEND = VENUE.device("liar", Role.READER), VENUE.device("friend", Role.READER)
UNKNOWN_RECORD: Final = (bytes(32), bytes(8), bytes(16))
CHIPS = pytest.mark.parametrize("mac_key", [None, MAC_KEY], ids=["iso-dep", "ntag"])


class Scenario:
    """A till, an honest bar and two liars, each with a log; and a wristband with 50.00 on it."""

    def __init__(self, mac_key: bytes | None) -> None:
        self.till, self.bar, self.liar, self.friend = map(LogWriter, (TILL, BAR, LIAR, FRIEND))
        self.band = Wristband(VENUE, 1, mac_key)
        self.band.issue(self.till, 5000)
        self.logs = [self.till, self.bar, self.liar, self.friend]

    def view(self, revoked: Iterable[EnrolledDevice] = ()) -> WristbandsView:
        """Merge all logs, and revoke the given devices with empty cutoffs."""
        view = make_wristbands_view()
        for log in self.logs:
            view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
            view.fold(validate_batch(log.log_id, log.entries))
        for device in revoked:
            view.revoke(parse_revocation(VENUE.revocation(device), VENUE.root))
        return view

    def view_after_revoking(self, *revoked: EnrolledDevice) -> WristbandsView:
        """Merge all logs in every order under the latest rules, with cutoffs at the revoked devices' heads."""
        views = []
        for logs in permutations(self.logs):
            view = make_wristbands_view()
            statements = [
                parse_revocation(VENUE.revocation(log.device, (log, log.head_seq)), VENUE.root)
                for log in logs
                if log.device in revoked
            ]
            for statement in statements[:1]:
                view.revoke(statement)
            for log in logs:
                view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
                for entries in (log.entries[1:], log.entries[:2], log.entries):
                    if entries:
                        view.fold(validate_batch(log.log_id, entries))
            for statement in statements[1:]:
                view.revoke(statement)
            views.append(view)
        assert len({(self.balance(view), view.standing(self.band.card, *UNKNOWN_RECORD).status) for view in views}) == 1
        return views[0]

    def conflict_signers(self, view: WristbandsView) -> list[set[str]]:
        names = {log.log_id: log.device.certificate.name for log in self.logs}
        return [{names[tap.log_id] for tap in conflict.taps} for conflict in view.conflicts(self.band.card)]

    def balance(self, view: WristbandsView) -> int:
        return view.account(self.band.card).balance_minor


@CHIPS
@pytest.mark.proves("B10", "B2")
def test_lying_reader_blocks_a_wristband_until_revoked(mac_key: bytes | None) -> None:
    """The reader copies the record from the replicated logs, without seeing the wristband."""
    scenario = Scenario(mac_key)
    from_the_logs = scenario.band.clone()
    scenario.band.sell(scenario.bar, 650)
    from_the_logs.sell(scenario.liar, 900)
    view = scenario.view()
    assert view.standing(scenario.band.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.HELD
    assert (scenario.conflict_signers(view), scenario.balance(view)) == ([{"bar", "liar"}], 5000 - 650 - 900)
    revoked_view = scenario.view(revoked=[LIAR])
    assert (scenario.conflict_signers(revoked_view), scenario.balance(revoked_view)) == ([], 5000 - 650)


@CHIPS
@pytest.mark.proves("B10", "B2")
def test_colluding_readers_frame_a_wristband_but_sign_the_proof(mac_key: bytes | None) -> None:
    scenario = Scenario(mac_key)
    scenario.band.clone().sell(scenario.liar, 900)
    scenario.band.clone().sell(scenario.friend, 800)
    proof = make_proof(VENUE.root, [(log.entries[0], log.entries[1]) for log in (scenario.liar, scenario.friend)])
    assert {tap.device.name for tap in verify_proof(proof.data, VENUE.root).taps} == {"liar", "friend"}
    assert scenario.conflict_signers(scenario.view()) == [{"liar", "friend"}]
    one, both = scenario.view(revoked=[LIAR]), scenario.view(revoked=[LIAR, FRIEND])
    assert (scenario.conflict_signers(one), scenario.balance(one)) == ([], 5000 - 800), "the other's sale stands"
    assert (scenario.conflict_signers(both), scenario.balance(both)) == ([], 5000)


@CHIPS
@pytest.mark.proves("B10", "B2")
def test_uncorroborated_taps_of_a_revoked_reader_are_discarded(
    mac_key: bytes | None,
) -> None:
    scenario = Scenario(mac_key)
    old = scenario.band.clone()
    scenario.band.sell(scenario.bar, 650)
    old.sell(scenario.liar, 900)  # About an old record, and one more on top of it.
    old.sell(scenario.liar, 100)
    scenario.band.clone().sell(scenario.liar, 800)  # The wristband buys nothing after this one.
    view = scenario.view_after_revoking(LIAR)
    assert (scenario.conflict_signers(view), scenario.balance(view)) == ([], 5000 - 650 - 800)
    record = scenario.band.record
    assert record is not None
    standing = view.standing(scenario.band.card, record_hash(record.encode()), record.parent, bytes(16))
    assert (standing.status, standing.consumed_by, standing.sibling) == (WristbandStatus.OPEN, None, None)
    scenario.band.sell(scenario.bar, 50)
    assert scenario.balance(scenario.view_after_revoking(LIAR)) == 5000 - 650 - 50, (
        "with the next purchase it is right again"
    )


@pytest.mark.proves("B10")
def test_corroborated_taps_of_a_revoked_reader_stay_valid() -> None:
    honest = Scenario(None)
    honest.band.sell(honest.liar, 900)
    honest.band.sell(honest.bar, 650)
    assert honest.balance(honest.view_after_revoking(LIAR)) == 5000 - 900 - 650
    copied = Scenario(None)
    copy = copied.band.clone()
    copied.band.sell(copied.bar, 650)
    copy.sell(copied.liar, 900)
    copy.sell(copied.friend, 100)
    assert copied.conflict_signers(copied.view_after_revoking(LIAR)) == [{"bar", "liar"}], (
        "the copy was at an honest reader too"
    )
    assert copied.conflict_signers(copied.view_after_revoking(LIAR, FRIEND)) == []


@pytest.mark.proves("B10")
def test_new_rules_apply_retroactively_in_the_ledger(tmp_path: Path) -> None:
    scenario, office = Scenario(None), LogWriter(VENUE.device("office", Role.MANAGER), Lane.CONTROL)
    lie = scenario.band.clone()
    scenario.band.sell(scenario.bar, 650)
    lie.sell(scenario.liar, 900)
    first = make_initial_change(office.log_id, make_config(rules=RULES_INITIAL))
    office.append(Kind.VENUE_CHANGE, first)
    office.append(Kind.REVOCATION, VENUE.revocation(LIAR, (scenario.liar, 1)))
    ledger = SqliteLedger(tmp_path / "ledger.db", VENUE.root)

    def accounts() -> dict[Account, int]:
        ledger.accept([OfferedBatch(*batch) for log in [*scenario.logs, office] for batch in log.runs()])
        return {account: amount for account, amount in ledger.totals().accounts.items() if amount}

    paid = {Account.TOP_UP_CASH: 5000, Account.VENUE_SALES: -1550}
    assert accounts() == {**paid, Account.CARD_LIABILITY: -3450}
    office.append(Kind.VENUE_CHANGE, make_change([first], office.log_id, ConfigEdit(rules=RULES_LATEST)))
    assert accounts() == {**paid, Account.CARD_LIABILITY: -4350, Account.SUSPENSE: 900}
    assert ledger.reports.conflicts(1) == []
    ledger.close()


@pytest.mark.proves("B10")
def test_reissue_does_not_contradict_a_sale() -> None:
    scenario, new = Scenario(None), Wristband(VENUE, 2)
    known_to_till = scenario.band.clone()
    scenario.band.sell(scenario.liar, 900)
    new.reissue(scenario.till, known_to_till, 5000)
    assert scenario.balance(scenario.view_after_revoking(LIAR)) == -900
    known_to_till.sell(scenario.bar, 650)
    assert scenario.balance(scenario.view_after_revoking(LIAR)) == -650, "a tap that read the chip does"


@pytest.mark.parametrize(("rules", "balance_minor"), [(7, 0), (8, -900)])
def test_sale_beside_a_reissue_counts_from_rules_8_in_the_views_and_the_audit(rules: int, balance_minor: int) -> None:
    scenario, manager = Scenario(None), config_log(VENUE, rules)
    known_to_till = scenario.band.clone()
    scenario.band.sell(scenario.liar, 900)
    Wristband(VENUE, 2).reissue(scenario.till, known_to_till, 5000)
    manager.append(Kind.REVOCATION, VENUE.revocation(LIAR, (scenario.liar, scenario.liar.head_seq)))
    arrived = Deliveries(VENUE.root, [validate_batch(log.log_id, log.entries) for log in (manager, *scenario.logs)])
    assert scenario.balance(build_views(arrived).cards) == balance_minor
    assert audit(arrived, random.Random(0), rules).balances[scenario.band.card] == balance_minor


@pytest.mark.proves("B10")
def test_reissue_does_not_corroborate_a_false_sale() -> None:
    scenario, new = Scenario(None), Wristband(VENUE, 2)
    lie = scenario.band.clone()
    scenario.band.sell(scenario.bar, 650)
    lie.sell(scenario.liar, 900)
    new.reissue(scenario.till, lie, 5000 - 650 - 900)
    view = scenario.view_after_revoking(LIAR)
    assert scenario.conflict_signers(view) == []
    assert view.account(new.card).balance_minor == 5000 - 650, "the false sale's amount follows the guest"


@CHIPS
@pytest.mark.proves("B10")
def test_sale_against_a_forged_balance_stays_in_suspense(mac_key: bytes | None, tmp_path: Path) -> None:
    """One reader forges a balance and another sells against it, or a single reader claims to have read it."""
    scenario = Scenario(mac_key)
    scenario.band.tap(scenario.liar, Operation.TOP_UP, 100_000)
    scenario.band.sell(scenario.friend, 90_000)
    view = scenario.view()
    assert view.refused() == {(scenario.liar.log_id, 1): TapRejection.ROLE}
    assert (scenario.conflict_signers(view), scenario.balance(view)) == ([], 5000 - 90_000)
    together, alone = scenario.logs, [scenario.till, scenario.friend]
    for name, logs in {"together": together, "alone": alone}.items():
        ledger = SqliteLedger(tmp_path / f"{name}.db", VENUE.root)
        ledger.accept([OfferedBatch(*batch) for log in (config_log(VENUE), *logs) for batch in log.runs()])
        accounts = {account: amount for account, amount in ledger.totals().accounts.items() if amount}
        ledger.close()
        assert accounts == {Account.TOP_UP_CASH: 5000, Account.VENUE_SALES: -90_000, Account.SUSPENSE: 85_000}


@pytest.mark.proves("B10")
@pytest.mark.parametrize("is_small", [False, True], ids=["iso-dep", "ntag"])
def test_impersonation_fails_with_signatures_but_not_with_a_mac(is_small: bool) -> None:
    """The impersonated reader is never blamed, because it signed no entry."""
    world = World()
    bar, framed, liar = world.counter("bar"), world.counter("framed"), world.device("liar", Role.READER)
    version = PACKED_VERSION if is_small else RECORD_VERSION
    chip = world.chip(0, is_small=is_small)
    forged = WristbandRecord(
        card=chip.card,
        event=world.event,
        seq=9,
        balance=100_000,
        offline_spent=0,
        allowance_seq=9,
        period=0,
        reader=reader_field(version, key_id(framed.signer.public_key)),
        parent=parent_field(version, bytes(range(32))),
        version=version,
    )
    chip.slots[0] = seal(forged, liar, MAC_KEY)
    assert isinstance(bar.presented(chip).view, ValidWristband) is is_small
    bar.sale(100)
    assert len(greens(bar.hold(chip))) == is_small
    assert framed.log.log_id not in world.view.writers(chip.card)
    assert not world.conflicts()


def test_tests_cited_in_the_chips_page_exist() -> None:
    named = set(re.findall(r"`(test_\w+)`", (TREE / "docs/spec/chips.md").read_text(encoding="utf-8")))
    texts = [path.read_text(encoding="utf-8") for path in (TREE / "tests").rglob("test_*.py")]
    assert named and not {name for name in named if not any(f"def {name}(" in text for text in texts)}
