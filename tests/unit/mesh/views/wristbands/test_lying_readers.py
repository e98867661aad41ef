"""The damage that dishonest readers can do, alone or colluding, and how revocation ends it (docs/CHIPS.md)."""

from __future__ import annotations

import re
from collections.abc import Iterable
from itertools import permutations
from pathlib import Path
from typing import Final

import pytest

from gateway.settlement.ledger import Account
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.core.revocation import parse_revocation
from mesh.entries.rules import RULES_LATEST
from mesh.entries.tap_validation import TapRejection
from mesh.entries.wristband_record import (
    PACKED_VERSION,
    RECORD_VERSION,
    WristbandRecord,
    key_id,
    parent_field,
    reader_field,
    record_hash,
)
from mesh.views.config.automerge_document import ConfigEdit, ConfigFields, make_change, make_initial_change
from mesh.views.wristbands.evidence import make_proof, verify_proof
from mesh.views.wristbands.view import WristbandStatus, WristbandsView
from reader.card import ValidWristband, seal
from tests.counter import MAC_KEY, World, greens
from tests.factory import EnrolledDevice, LogWriter, Venue, Wristband

VENUE = Venue("Lying readers")
TILL, BAR = VENUE.device("till", Role.TILL), VENUE.device("bar", Role.READER)
LIAR, FRIEND = VENUE.device("liar", Role.READER), VENUE.device("friend", Role.READER)
SHOWN: Final = (bytes(32), bytes(8), bytes(16))
"""A record that no tap knows of."""
CHIPS = pytest.mark.parametrize("mac_key", [None, MAC_KEY], ids=["iso-dep", "ntag"])


class Evening:
    """A till, an honest bar and two liars, each with a log; and a wristband with 50.00 on it."""

    def __init__(self, mac_key: bytes | None) -> None:
        self.till, self.bar, self.liar, self.friend = map(LogWriter, (TILL, BAR, LIAR, FRIEND))
        self.band = Wristband(VENUE, 1, mac_key)
        self.band.issue(self.till, 5000)

    @property
    def logs(self) -> list[LogWriter]:
        return [self.till, self.bar, self.liar, self.friend]

    def seen(self, revoked: Iterable[EnrolledDevice] = ()) -> WristbandsView:
        """Everything merged, and nothing of these devices counted."""
        view = WristbandsView()
        for log in self.logs:
            view.open_log(log.log_id, parse_genesis(log.entries[0], VENUE.root))
            view.fold(validate_batch(log.log_id, log.entries))
        for device in revoked:
            view.revoke(parse_revocation(VENUE.revocation(device), VENUE.root))
        return view

    def ruled(self, *revoked: EnrolledDevice) -> WristbandsView:
        """The same with the usual cut, everything that is held, at an event of today's rules; in any order."""
        views = []
        for logs in permutations(self.logs):
            view = WristbandsView()
            view.rules = lambda: RULES_LATEST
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
        assert len({(self.left(view), view.standing(self.band.card, *SHOWN).status) for view in views}) == 1
        return views[0]

    def named(self, view: WristbandsView) -> list[set[str]]:
        """Who signed the taps of each conflict."""
        names = {log.log_id: log.device.certificate.name for log in self.logs}
        return [{names[tap.log_id] for tap in conflict.taps} for conflict in view.conflicts(self.band.card)]

    def left(self, view: WristbandsView) -> int:
        return view.account(self.band.card).balance_minor


@CHIPS
@pytest.mark.proves("B10", "B2")
def test_one_lying_reader_can_hold_a_wristband_and_its_revocation_sets_it_free(mac_key: bytes | None) -> None:
    """The record that it needs is in everybody's logs: the wristband was never there."""
    evening = Evening(mac_key)
    from_the_logs = evening.band.clone()
    evening.band.sell(evening.bar, 650)
    from_the_logs.sell(evening.liar, 900)
    view = evening.seen()
    assert view.standing(evening.band.card, bytes(32), bytes(8), bytes(16)).status is WristbandStatus.HELD
    assert (evening.named(view), evening.left(view)) == ([{"bar", "liar"}], 5000 - 650 - 900)
    ruled = evening.seen(revoked=[LIAR])
    assert (evening.named(ruled), evening.left(ruled)) == ([], 5000 - 650)


@CHIPS
@pytest.mark.proves("B10", "B2")
def test_two_that_collude_convict_an_honest_wristband_and_sign_the_proof_themselves(mac_key: bytes | None) -> None:
    evening = Evening(mac_key)
    evening.band.clone().sell(evening.liar, 900)
    evening.band.clone().sell(evening.friend, 800)
    case = make_proof(VENUE.root, [(log.entries[0], log.entries[1]) for log in (evening.liar, evening.friend)])
    assert {tap.device.name for tap in verify_proof(case.data, VENUE.root).taps} == {"liar", "friend"}
    assert evening.named(evening.seen()) == [{"liar", "friend"}]
    one, both = evening.seen(revoked=[LIAR]), evening.seen(revoked=[LIAR, FRIEND])
    assert (evening.named(one), evening.left(one)) == ([], 5000 - 800), "the other's sale stands"
    assert (evening.named(both), evening.left(both)) == ([], 5000)


@CHIPS
@pytest.mark.proves("B10", "B2")
def test_what_a_revoked_reader_says_alone_holds_nobody_and_takes_nothing_with_the_default_cutoff(
    mac_key: bytes | None,
) -> None:
    evening = Evening(mac_key)
    old = evening.band.clone()
    evening.band.sell(evening.bar, 650)
    old.sell(evening.liar, 900)  # About an old record, and one more on top of it.
    old.sell(evening.liar, 100)
    evening.band.clone().sell(evening.liar, 800)  # The wristband buys nothing after this one.
    view = evening.ruled(LIAR)
    assert (evening.named(view), evening.left(view)) == ([], 5000 - 650 - 800)
    record = evening.band.record
    assert record is not None
    standing = view.standing(evening.band.card, record_hash(record.encode()), record.parent, bytes(16))
    assert (standing.status, standing.consumed_by, standing.sibling) == (WristbandStatus.OPEN, None, None)
    evening.band.sell(evening.bar, 50)
    assert evening.left(evening.ruled(LIAR)) == 5000 - 650 - 50, "with the next purchase it is right again"


@pytest.mark.proves("B10")
def test_corroborated_taps_of_a_revoked_reader_stay_valid() -> None:
    honest = Evening(None)
    honest.band.sell(honest.liar, 900)
    honest.band.sell(honest.bar, 650)
    assert honest.left(honest.ruled(LIAR)) == 5000 - 900 - 650
    copied = Evening(None)
    copy = copied.band.clone()
    copied.band.sell(copied.bar, 650)
    copy.sell(copied.liar, 900)
    copy.sell(copied.friend, 100)
    assert copied.named(copied.ruled(LIAR)) == [{"bar", "liar"}], "the copy was at an honest reader too"
    assert copied.named(copied.ruled(LIAR, FRIEND)) == []


@pytest.mark.proves("B10")
def test_new_rules_apply_retroactively_in_the_ledger(tmp_path: Path) -> None:
    evening, office = Evening(None), LogWriter(VENUE.device("office", Role.MANAGER), Lane.CONTROL)
    lie = evening.band.clone()
    evening.band.sell(evening.bar, 650)
    lie.sell(evening.liar, 900)
    first = make_initial_change(
        office.log_id, ConfigFields("Riverside", "EUR", 2, ("north",), 5000, b"2031", bytes(16))
    )
    office.append(Kind.VENUE_CHANGE, first)
    office.append(Kind.REVOCATION, VENUE.revocation(LIAR, (evening.liar, 1)))
    ledger = SqliteLedger(tmp_path / "ledger.db", VENUE.root)

    def accounts() -> dict[Account, int]:
        ledger.accept([OfferedBatch(*run) for log in [*evening.logs, office] for run in log.runs()])
        return {account: amount for account, amount in ledger.totals().accounts.items() if amount}

    paid = {Account.TOP_UP_CASH: 5000, Account.VENUE_SALES: -1550}
    assert accounts() == {**paid, Account.CARD_LIABILITY: -3450}
    office.append(Kind.VENUE_CHANGE, make_change([first], office.log_id, ConfigEdit(rules=RULES_LATEST)))
    assert accounts() == {**paid, Account.CARD_LIABILITY: -4350, Account.SUSPENSE: 900}
    assert ledger.conflicts(1) == []
    ledger.close()


@pytest.mark.proves("B10")
def test_reissue_does_not_corroborate_a_false_sale() -> None:
    evening, new = Evening(None), Wristband(VENUE, 2)
    lie = evening.band.clone()
    evening.band.sell(evening.bar, 650)
    lie.sell(evening.liar, 900)
    new.reissue(evening.till, lie, 5000 - 650 - 900)
    view = evening.ruled(LIAR)
    assert (evening.named(view), evening.left(view)) == ([], 900), "what the lie took can follow"


@CHIPS
@pytest.mark.proves("B10")
def test_sale_of_money_that_never_was_stays_in_suspense_and_an_accomplice_adds_nothing(
    mac_key: bytes | None, tmp_path: Path
) -> None:
    """One writes a fortune onto a wristband, the other sells for it; or one alone says that it was shown such a one."""
    evening = Evening(mac_key)
    evening.band.tap(evening.liar, Operation.TOP_UP, 100_000)
    evening.band.sell(evening.friend, 90_000)
    view = evening.seen()
    assert view.refused() == {(evening.liar.log_id, 1): TapRejection.ROLE}
    assert (evening.named(view), evening.left(view)) == ([], 5000 - 90_000)
    together, alone = evening.logs, [evening.till, evening.friend]
    for name, logs in {"together": together, "alone": alone}.items():
        ledger = SqliteLedger(tmp_path / f"{name}.db", VENUE.root)
        ledger.accept([OfferedBatch(*run) for log in logs for run in log.runs()])
        accounts = {account: amount for account, amount in ledger.totals().accounts.items() if amount}
        ledger.close()
        assert accounts == {Account.TOP_UP_CASH: 5000, Account.VENUE_SALES: -90_000, Account.SUSPENSE: 85_000}


@pytest.mark.proves("B10")
@pytest.mark.parametrize("is_small", [False, True], ids=["iso-dep", "ntag"])
def test_record_in_anothers_name_is_refused_with_signatures_and_taken_under_a_mac(is_small: bool) -> None:
    """And where it is taken nothing is held against whoever it names: he signed no entry."""
    world = World()
    bar, framed, liar = world.counter("bar"), world.counter("framed"), world.device("liar", Role.READER)
    version = PACKED_VERSION if is_small else RECORD_VERSION
    chip = world.chip(0, is_small=is_small)
    made_up = WristbandRecord(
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
    chip.slots[0] = seal(made_up, liar, MAC_KEY)
    assert isinstance(bar.presented(chip).view, ValidWristband) is is_small
    bar.sale(100)
    assert len(greens(bar.hold(chip))) == is_small
    assert framed.log.log_id not in world.view.writers(chip.card)
    assert not world.conflicts()


def test_chapter_on_chips_names_tests_that_there_are() -> None:
    tree = Path(__file__).parents[5]
    named = set(re.findall(r"`(test_\w+)`", (tree / "docs" / "CHIPS.md").read_text(encoding="utf-8")))
    texts = [path.read_text(encoding="utf-8") for path in (tree / "tests").rglob("test_*.py")]
    assert named and not {name for name in named if not any(f"def {name}(" in text for text in texts)}
