"""Online checks: the ledger's responses, their verification, and acknowledgement coverage."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import permutations
from pathlib import Path

import pytest

from gateway.settlement.service import sign_decision
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement_api import OfferedBatch
from mesh.core.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.core.kinds import Kind, Lane, Role
from mesh.core.offline_limits import Limit
from mesh.core.online_check import CheckRequest, CheckResponse, CheckVerdict, sign_check_response
from mesh.core.revocation import parse_revocation
from mesh.entries.wristband_record import record_hash
from mesh.limits import CHECKS_PER_LOG_MAX
from mesh.views.membership.trust import TrustView
from mesh.views.settlement.acknowledgements import AcknowledgementsView
from mesh.views.settlement.online_checks import OnlineChecksView
from tests.factory import EnrolledDevice, LogWriter, Venue, Wristband


class Office:
    """A ledger, a till, two bars, and a wristband with 20.00 on it."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.venue = Venue()
        self.ledger = SqliteLedger(path, self.venue.root)
        self.till = LogWriter(self.venue.device("till", Role.TILL))
        self.bar = LogWriter(self.venue.device("bar", Role.READER))
        self.other = LogWriter(self.venue.device("other bar", Role.READER))
        self.questions = LogWriter(self.bar.device, Lane.CONTROL)
        self.band = Wristband(self.venue, 1)
        self.band.issue(self.till, 2000)
        self.sent: dict[bytes, int] = {}

    def settle(self, *logs: LogWriter) -> None:
        for log in logs:
            self.ledger.accept([OfferedBatch(*run) for run in log.runs(self.sent.get(log.log_id, 0))])
            self.sent[log.log_id] = len(log.entries)

    def ask(self, band: Wristband, log: LogWriter | None = None) -> bytes:
        """A reader asks about what the wristband shows."""
        asked = record_hash(band.sealed)
        log = self.questions if log is None else log
        log.append(Kind.CHECK_REQUEST, CheckRequest(band.card, asked, Limit.CEILING).encode())
        self.settle(log)
        return asked

    def says(self, record: bytes) -> tuple[CheckVerdict, int] | None:
        """The last thing that the ledger answered about a record."""
        found = None
        for question in self.ledger.answered(0, 999).questions:
            if question.record_hash == record and question.judgement is not None:
                found = question.judgement.verdict, question.judgement.allowed_minor
        return found

    def reopen(self) -> None:
        self.ledger.close()
        self.ledger = SqliteLedger(self.path, self.venue.root)


@pytest.fixture
def office(tmp_path: Path) -> Iterator[Office]:
    office = Office(tmp_path / "settlement.db")
    yield office
    office.ledger.close()


# -- What the ledger says ------------------------------------------------------------------------------------------


@pytest.mark.proves("S1.7")
def test_a_record_in_good_standing_is_allowed_what_the_books_have(office: Office) -> None:
    office.band.sell(office.bar, 650)
    office.settle(office.till, office.bar)
    assert office.says(office.ask(office.band)) == (CheckVerdict.ALLOWED, 1350)


def test_a_question_that_overtakes_its_money_is_answered_when_that_has_come(office: Office) -> None:
    office.band.sell(office.bar, 650)
    asked = office.ask(office.band)
    office.settle(office.till)
    assert office.says(asked) is None
    office.settle(office.bar)
    assert office.says(asked) == (CheckVerdict.ALLOWED, 1350)


def test_a_top_up_that_is_still_on_its_way_is_waited_for_and_nobody_is_refused(office: Office) -> None:
    second_till = LogWriter(office.venue.device("second till", Role.TILL))
    office.band.top_up(second_till, 5000)
    office.band.sell(office.bar, 3000)
    asked = office.ask(office.band)
    office.settle(office.till, office.bar)
    assert office.says(asked) is None
    office.settle(second_till)
    assert office.says(asked) == (CheckVerdict.ALLOWED, 4000)


def test_a_clone_is_refused_and_so_is_an_older_state(office: Office) -> None:
    older, clone = office.band.clone(), office.band.clone()
    office.band.sell(office.bar, 100)
    office.settle(office.till, office.bar)
    assert office.says(office.ask(older)) == (CheckVerdict.SPENT, 0)
    newest = office.ask(office.band)
    assert office.says(newest) == (CheckVerdict.ALLOWED, 1900)
    clone.sell(office.other, 100)
    office.settle(office.other)
    assert office.says(newest) == (CheckVerdict.HELD, 0), "what was allowed is taken back, and that is published too"


def test_a_wristband_whose_account_was_moved_to_another_one_too_is_held(office: Office) -> None:
    second_till = LogWriter(office.venue.device("second till", Role.TILL))
    one, other, last = (Wristband(office.venue, number) for number in (2, 3, 4))
    one.reissue(office.till, office.band, 2000)
    last.reissue(office.till, one, 2000)
    office.settle(office.till)
    asked = office.ask(last)
    assert office.says(asked) == (CheckVerdict.ALLOWED, 2000)
    office.reopen()
    other.reissue(second_till, office.band, 2000)
    office.settle(second_till)
    assert office.says(asked) == office.says(office.ask(other)) == (CheckVerdict.HELD, 0)


def test_a_record_whose_writer_was_revoked_is_refused_until_a_later_cut_lets_it_count(office: Office) -> None:
    office.band.sell(office.bar, 100)
    office.settle(office.till, office.bar)
    asked = office.ask(office.band)
    control = LogWriter(office.other.device, Lane.CONTROL)
    control.append(Kind.REVOCATION, office.venue.revocation(office.bar.device))
    office.settle(control)
    assert office.says(asked) == (CheckVerdict.NOT_COUNTED, 0)
    control.append(Kind.REVOCATION, office.venue.revocation(office.bar.device, (office.bar, 1), number=2))
    office.settle(control)
    assert office.says(asked) == (CheckVerdict.ALLOWED, 1900)


def test_more_spent_than_was_ever_there_is_refused_where_nothing_is_missing(office: Office) -> None:
    top_up = office.band.top_up(office.till, 5000)
    office.band.sell(office.bar, 6000)
    office.till.abort(top_up.tap_id, top_up.written)
    office.settle(office.till, office.bar)
    assert office.says(office.ask(office.band)) == (CheckVerdict.OVERDRAWN, 0)


def test_whoever_asks_again_gets_the_same_bytes_also_after_a_restart(office: Office) -> None:
    settlement = office.venue.device("settlement", Role.SETTLEMENT)
    office.settle(office.till)

    def answers() -> list[bytes]:
        found = office.ledger.answered(0, 99).questions
        return [sign_decision(settlement.sign, one, settlement.certificate.der) for one in found]

    office.ask(office.band)
    first, since = answers(), office.ledger.answered(0, 99).next_since
    office.ask(office.band)
    office.ask(office.band, LogWriter(office.other.device, Lane.CONTROL))
    office.settle(office.other)
    assert (answers(), office.ledger.answered(since, 99).questions) == (first, [])
    office.reopen()
    office.ask(office.band)
    assert answers() == first and len(first) == 1


def test_once_the_record_was_spent_nothing_more_is_said_about_it(office: Office) -> None:
    office.settle(office.till)
    asked = office.ask(office.band)
    since = office.ledger.answered(0, 99).next_since
    office.band.sell(office.bar, 100)
    office.settle(office.bar)
    assert office.ledger.answered(since, 99).questions == []
    assert office.says(asked) == (CheckVerdict.ALLOWED, 2000)


def test_answers_come_in_pages(office: Office) -> None:
    office.settle(office.till)
    for number in range(2, 7):
        band = Wristband(office.venue, number)
        band.issue(office.till, 100)
        office.settle(office.till)
        office.ask(band)
    found, since, more = [], 0, True
    while more:
        page = office.ledger.answered(since, 2)
        found += [question.card for question in page.questions]
        since, more = page.next_since, page.more
    assert len(found) == len(set(found)) == 5


def test_check_requests_need_a_selling_role_and_are_bounded(office: Office, monkeypatch: pytest.MonkeyPatch) -> None:
    courier = LogWriter(office.venue.device("courier", Role.COURIER), Lane.CONTROL)
    office.settle(office.till)
    assert office.says(office.ask(office.band, courier)) is None
    monkeypatch.setattr("gateway.settlement.online_checks.CHECKS_PER_LOG_MAX", 1)
    other = Wristband(office.venue, 2)
    other.issue(office.till, 100)
    office.settle(office.till)
    assert office.says(office.ask(office.band)) == (CheckVerdict.ALLOWED, 2000)
    assert office.says(office.ask(other)) is None
    reasons = [one.reason for one in office.ledger.set_aside(9)]
    assert len(reasons) == 2 and any(str(CHECKS_PER_LOG_MAX) in reason for reason in reasons)


# -- Whom a reader believes ----------------------------------------------------------------------------------------


class Answers:
    """What devices of a venue sign about one record."""

    def __init__(self) -> None:
        self.venue = Venue()
        self.trust = TrustView()
        self.view = OnlineChecksView(self.venue.root, self.trust)
        self.settlement = self.venue.device("settlement", Role.SETTLEMENT)

    def signed(
        self, verdict: CheckVerdict, entries: int, by: EnrolledDevice | None = None, record: bytes = bytes(32)
    ) -> bytes:
        device = self.settlement if by is None else by
        allowed = 500 if verdict is CheckVerdict.ALLOWED else 0
        said = CheckResponse(bytes(8), record, verdict, allowed, entries, device.certificate.der)
        return sign_check_response(device.sign, said)


@pytest.fixture
def answers() -> Answers:
    return Answers()


def test_the_answer_of_the_ledger_that_held_more_counts_in_whatever_order_they_come(answers: Answers) -> None:
    bodies = [
        answers.signed(CheckVerdict.ALLOWED, 5),
        answers.signed(CheckVerdict.HELD, 7),
        answers.signed(CheckVerdict.ALLOWED, 9),
        answers.signed(CheckVerdict.SPENT, 9),
    ]
    for order in permutations(bodies):
        view = OnlineChecksView(answers.venue.root, answers.trust)
        for body in order:
            view.fold(body)
        found = view.answer(bytes(8), bytes(32))
        assert found is not None and found.verdict is CheckVerdict.SPENT, "of equals the more cautious one"


def test_an_answer_is_worth_nothing_for_another_record_or_card(answers: Answers) -> None:
    answers.view.fold(answers.signed(CheckVerdict.ALLOWED, 5))
    assert answers.view.answer(bytes(8), bytes(32)) is not None
    assert answers.view.answer(bytes(8), b"\x01" * 32) is None
    assert answers.view.answer(b"\x01" * 8, bytes(32)) is None


def test_a_reader_that_answers_itself_and_noise_are_not_believed(answers: Answers) -> None:
    answers.view.fold(answers.signed(CheckVerdict.ALLOWED, 5, answers.venue.device("bar", Role.READER)))
    answers.view.fold(answers.signed(CheckVerdict.ALLOWED, 5)[:-1] + b"\x00")
    answers.view.fold(b"noise")
    assert answers.view.answer(bytes(8), bytes(32)) is None


def test_a_revoked_settlement_device_allows_nothing_and_its_successor_does(answers: Answers) -> None:
    answers.view.fold(answers.signed(CheckVerdict.ALLOWED, 99))
    answers.trust.revoke(parse_revocation(answers.venue.revocation(answers.settlement), answers.venue.root))
    assert answers.view.answer(bytes(8), bytes(32)) is None
    answers.view.fold(answers.signed(CheckVerdict.HELD, 3, answers.venue.device("new settlement", Role.SETTLEMENT)))
    found = answers.view.answer(bytes(8), bytes(32))
    assert found is not None and found.verdict is CheckVerdict.HELD


def test_a_gateway_knows_which_answers_are_in_the_mesh(answers: Answers) -> None:
    earlier, later = answers.signed(CheckVerdict.ALLOWED, 5), answers.signed(CheckVerdict.HELD, 7)
    assert not answers.view.holds(earlier)
    answers.view.fold(later)
    assert answers.view.holds(earlier) and answers.view.holds(later)


# -- What receipts cover -------------------------------------------------------------------------------------------


class Receipts:
    """Receipts for somebody else's log, as a reader sees them."""

    def __init__(self) -> None:
        self.venue = Venue()
        self.trust = TrustView()
        self.view = AcknowledgementsView(self.venue.root, frozenset(), self.trust)
        self.settlement = self.venue.device("settlement", Role.SETTLEMENT)
        self.log = LogWriter(self.venue.device("other bar", Role.READER))

    def signed(self, head_seq: int, epoch: int = 0, by: EnrolledDevice | None = None) -> bytes:
        device = self.settlement if by is None else by
        return sign_acknowledgement(
            device.sign,
            Acknowledgement(
                log_id=self.log.log_id,
                head_seq=head_seq,
                head_id=bytes(32),
                count=head_seq + 1,
                sum_minor=0,
                verified_up_to=head_seq + 1,
                set_aside_count=0,
                set_aside=(),
                store_epoch=bytes([epoch]) * 16,
                certificate=device.certificate.der,
            ),
        )

    def covers(self, seq: int) -> bool:
        while self.view.verify_next():
            pass
        return self.view.covers(self.log.log_id, seq)


@pytest.fixture
def receipts() -> Receipts:
    return Receipts()


def test_others_entries_are_covered_once_their_receipt_was_verified_and_not_before(receipts: Receipts) -> None:
    assert not receipts.covers(0)
    receipts.view.fold(receipts.signed(2), b"gateway")
    receipts.view.fold(receipts.signed(5), b"gateway")
    assert not receipts.view.covers(receipts.log.log_id, 5), "a tap never waits for a signature to be checked"
    assert receipts.covers(5) and not receipts.covers(6)


def test_forged_acknowledgement_hides_no_valid_one(receipts: Receipts) -> None:
    crook = receipts.venue.device("crook", Role.READER)
    receipts.view.fold(receipts.signed(0), b"gateway")
    receipts.view.fold(receipts.signed(4), b"gateway")
    receipts.view.fold(receipts.signed(9999, by=crook), b"crook")
    assert receipts.covers(4) and not receipts.covers(5)


def test_a_restored_service_covers_nothing_until_it_says_so_again(receipts: Receipts) -> None:
    receipts.view.fold(receipts.signed(4), b"gateway")
    assert receipts.covers(4)
    receipts.view.fold(receipts.signed(1, epoch=1), b"gateway")
    assert not receipts.covers(4) and receipts.covers(1)
    receipts.view.fold(receipts.signed(4, epoch=1), b"gateway")
    assert receipts.covers(4)


def test_what_a_revoked_settlement_device_signed_covers_nothing(receipts: Receipts) -> None:
    receipts.view.fold(receipts.signed(4), b"gateway")
    statement = receipts.venue.revocation(receipts.settlement)
    receipts.trust.revoke(parse_revocation(statement, receipts.venue.root))
    assert not receipts.covers(0)
