"""Find wristbands, and inspect and resolve double spends. The templates show the documents of `tapmesh cases`."""

import heapq
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

import trio

from gateway.office.handlers import Done, Download, Page, Routes, Submission, Visit
from gateway.office.pages.blocks import describe_block
from gateway.office.replica import Replica
from gateway.office.tap_wording import TapWording
from gateway.office.text.cases import (
    answer_lines,
    balance_notes,
    case_notes,
    decision_advice,
    describe_guests_share,
    describe_operation,
    summarise_charge,
    summarise_decision,
    top_up_note,
)
from gateway.office.text.cases_find import read_claims, search_top_ups
from gateway.office.text.cases_json import Fields, show_document, tap_fields
from gateway.office.text.charges import charge_lines, replacement_rows, with_excess
from gateway.office.text.claims import claim_documents
from gateway.office.text.guest_statement import payout_fields, related_wristbands, word_statement
from gateway.office.wristband_search import search_wristband
from mesh.core.kinds import Role
from mesh.dashboard.text import wording_of
from mesh.errors import LocalError
from mesh.messages import _, capitalise, message_of
from mesh.office.adjustments.refunds import refundable_amounts
from mesh.office.cases import RecordedAnswer, RecordedDecision, record_answer, record_charge, record_decision
from mesh.office.closing.plan import preview_guest
from mesh.payments.entries.case_decision import CaseAction
from mesh.payments.service.cases import stored_cases
from mesh.payments.views.reports.top_up_search import MATCHES_SHOWN, WITHIN_MINUTES, TopUpQuery, parse_moment
from mesh.payments.views.wristbands.cases import (
    CaseSource,
    DoubleSpendCase,
    branch_name,
    cases_of,
    match_cases,
    prove_case,
    select_case,
    select_wristband,
)
from mesh.payments.views.wristbands.charges import ChargeDraft
from mesh.payments.views.wristbands.decisions import blocking_conflicts
from mesh.payments.views.wristbands.number import wristband_number
from mesh.payments.views.wristbands.questions import questions_of
from mesh.payments.views.wristbands.refunds import refunds_by_tap
from mesh.payments.views.wristbands.replacements import previous_wristbands
from mesh.shell.identity.authority import MANAGER_DIRECTORY

_SEARCH_FIELDS: Final = ("number", "till", "amount", "at")
_RESULTS: Final = ("history", "ticket", "matches", "claims", "statement", "top_ups", "has_more", "problem")
_WORDING: Final = {
    "operation": lambda tap: capitalise(describe_operation(tap)),
    "top_up_note": top_up_note,
    "wristband_number": wristband_number,
    "balance_notes": balance_notes,
    "case_notes": case_notes,
}

routes = Routes()


@routes.page("/wristbands")
def wristbands(visit: Visit) -> Page:
    query = {name: visit.query.get(name, "").strip() for name in _SEARCH_FIELDS}
    found: Fields = dict.fromkeys(_RESULTS)
    if any(query.values()):
        # Indexing the claims is slow at first, so do that while the snapshot is free.
        read_claims(visit.venue, (), visit.office.claim_index)
    with visit.replica() as replica:
        tills = sorted({device.name for device in replica.holdings.views.devices.all() if Role.TILL in device.roles})
        try:
            found |= _search(visit.venue, replica, **query)
            if found["history"]:
                card = bytes.fromhex(found["history"]["card"])
                found |= _read_state(replica, card)
                found |= _read_statement(visit, replica, found["history"])
                found["taps"] = TapWording(stored_cases(visit.venue / MANAGER_DIRECTORY, replica.holdings), [card])
        except LocalError as error:
            found |= {"history": None, "problem": message_of(error)}
    if found["history"]:
        found["rows"] = _history_rows(found["history"])
    context = {"query": query, "tills": tills, "within_minutes": WITHIN_MINUTES}
    latest = {"payments": replica.payments, "wording": wording_of(replica.report)}
    return Page("wristbands.html", **context, **latest, **found, **_WORDING)


def _history_rows(history: Fields) -> list[Fields]:
    """Insert the adjustments by time. Taps keep the wristband's order, whatever their registers' clocks say."""
    return list(heapq.merge(history["taps"], history["adjustments"], key=lambda row: row["time_ms"] or 0))


def _read_state(replica: Replica, card: bytes) -> Fields:
    cards = replica.holdings.views.cards
    account, previous = cards.account(card), previous_wristbands(cards, card)
    return {
        "previous": [(old.hex(), wristband_number(old), one.needs_decision) for old, (_, one) in previous.items()],
        "refundable": refundable_amounts(replica.holdings, card),
        "refunded": {branch_name(record): minor for record, minor in refunds_by_tap(account).items()},
        "account_version": len(account.claims),
        "carried": [(wristband_number(one.other), one.amount_minor) for one in account.carried],
        "is_blocked": bool(blocking_conflicts(account)),
        "is_cloned": account.is_cloned,
        "loss": describe_block(replica.holdings.views, card),
        "has_reservation": bool(replica.holdings.views.approvals.open(card)),
    }


def _read_statement(visit: Visit, replica: Replica, history: Fields) -> Fields:
    """Leave out what cannot be read, so that staff can still see the history and block the wristband."""
    card, holdings = bytes.fromhex(history["card"]), replica.holdings
    claims = read_claims(visit.venue, related_wristbands(holdings, card), visit.office.claim_index)
    found: Fields = {}
    if claims is not None:
        # Show only the time and status of each claim: bank details stay with the organiser.
        own = [stored for stored in claims if stored.claim.wristband == card]
        documents = claim_documents(holdings.views, own, show_accounts=False)
        found["claims"] = [(claim["time_ms"], claim["status"]) for claim in documents]
    payout = preview = None
    try:
        payout = payout_fields(holdings, card, claims)
        preview = preview_guest(holdings, card)
    except LocalError as error:
        found["problem"] = message_of(error)
    if payout is not None:
        rows = () if preview is None else preview.rows
        found["statement"] = word_statement(history | {"payout": payout}, replica.config.currency.format, rows)
    return found | {"preview": preview}


def _search(venue: Path, replica: Replica, *, number: str, till: str, amount: str, at: str) -> Fields:
    if number:
        return search_wristband(venue, replica, number)
    if not (till or amount or at):
        return {}
    query = TopUpQuery(till or None, at=parse_moment(at, _("the time")) if at else None)
    return search_top_ups(replica.holdings, query, amount or None, MATCHES_SHOWN, replica.top_ups)


@routes.page("/cases")
def cases(visit: Visit) -> Page:
    with visit.replica(with_stores=False) as replica:
        charges = [problem for problem in replica.report.problems if problem.code == "undecided_charge"]
        return Page("cases.html", cases=replica.report.cases, charges=charges)


@routes.page("/cases/show")
def show_case(visit: Visit) -> Page:
    with visit.replica() as replica:
        source = stored_cases(visit.venue / MANAGER_DIRECTORY, replica.holdings)
        document = show_document(source, visit.query.get("case", ""))
        replacement = with_excess(source, document["replacement"]) if document.get("replacement") else None
        questions = questions_of(source, bytes.fromhex((replacement or document["cases"][0])["card"]))
        taps = TapWording(source, {bytes.fromhex(case["card"]) for case in document["cases"]})
    context = {"cases": document["cases"], "questions": {question.id: question for question in questions}}
    return Page("case.html", replacement=replacement, rows=replacement_rows, taps=taps, **context, **_WORDING)


@routes.page("/cases/proof")
def download_proof(visit: Visit) -> Download:
    name = visit.query.get("case", "")
    with visit.replica() as replica:
        source = stored_cases(visit.venue / MANAGER_DIRECTORY, replica.holdings)
        case = select_case(name, _cases_named(source, name))
        return Download(f"case-{case.id}.cbor", "application/cbor", prove_case(case, source.root).data)


def _cases_named(source: CaseSource, name: str) -> list[DoubleSpendCase]:
    return match_cases(name, cases_of(source, select_wristband(source, name)))


@routes.action("/cases/charge", "Charging the guest")
def charge(form: Submission) -> Done:
    def review(planned: ChargeDraft) -> None:
        number = wristband_number(planned.replaced.card)
        form.confirm("charge_preview.html", button="Resolve", number=number, lines=list(charge_lines(planned)))

    name = form.text("case")
    recorded = trio.run(record_charge, form.venue, name, form.text("amount") or None, review)
    page = f"/cases/show?{urlencode({'case': name})}" if recorded.replaced.shortfall_minor else "/cases"
    return Done(summarise_charge(recorded), *charge_lines(recorded), to=page)


@routes.action("/cases/resolve", "Resolving the case")
def resolve(form: Submission) -> Done:
    """Take the case page's answer in `keep`, or else an explicit `decision`."""
    if not form.text("decision"):
        return _answer(form)
    name, action = form.text("case"), CaseAction.__members__.get(form.text("decision").upper())
    keep, first, last = (form.text(field) or None for field in ("keep", "first", "last"))
    if action is None:
        raise LocalError("choose a decision. Nothing was changed")
    if action is CaseAction.WRITE_OFF:
        keep = first = last = None
    elif keep is None and first is None:
        raise LocalError("choose which taps are the guest's. Nothing was changed")

    review = partial(_confirm_decision, form)
    recorded = trio.run(record_decision, form.venue, name, action, keep, first, last, review)
    page = f"/wristbands?{urlencode({'number': name})}" if first else f"/cases/show?{urlencode({'case': name})}"
    return Done(summarise_decision(recorded), *decision_advice(recorded), to=page)


def _answer(form: Submission) -> Done:
    def review(planned: RecordedAnswer) -> None:
        if planned.decision is not None:
            _confirm_decision(form, planned.decision, describe_guests_share(planned))
        else:
            number = wristband_number(planned.card)
            form.confirm("charge_preview.html", button="Resolve", number=number, lines=list(answer_lines(planned)))

    name = form.text("case")
    if not form.text("keep"):
        raise LocalError("choose an answer. Nothing was changed")
    recorded = trio.run(record_answer, form.venue, name, form.text("keep"), review)
    has_case = name != recorded.card.hex()
    return Done(*answer_lines(recorded), to=f"/cases/show?{urlencode({'case': name})}" if has_case else "/cases")


def _confirm_decision(form: Submission, planned: RecordedDecision, share: str = "") -> None:
    share = share or summarise_decision(planned)
    disputed = [tap_fields(tap, planned.after.account) for tap in planned.disputed]
    shown = {"planned": planned, "disputed": disputed, "share": share}
    form.confirm("resolve_preview.html", button="Resolve", charge_lines=charge_lines, **shown, **_WORDING)
