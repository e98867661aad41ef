"""The JSON documents of `tapmesh cases` (docs/spec/cases.md). The text output is rendered from them too."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any, TypeAlias

from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import Entry
from mesh.entries.transaction import Transaction
from mesh.shell.office.cases import RecordedDecision
from mesh.views.wristbands.cases import Branch, BranchTap, CaseSource, DoubleSpendCase, branch_name, case_id, read_entry
from mesh.views.wristbands.evidence import DoubleSpendProof
from mesh.views.wristbands.number import wristband_number

Fields: TypeAlias = dict[str, Any]


def cases_document(source: CaseSource, cases: Iterable[DoubleSpendCase]) -> Fields:
    config = source.document()
    return {
        "currency": None if config is None else config.currency.code,
        "exponent": None if config is None else config.currency.exponent,
        "cases": [_case_fields(source, case) for case in cases],
    }


def _case_fields(source: CaseSource, case: DoubleSpendCase) -> Fields:
    return {
        **_identity_fields(case.card, case.conflict.consumed),
        "at_risk_minor": case.at_risk_minor,
        "balance_minor": case.account.balance_minor,
        "credited_minor": case.credited_minor,
        "is_blocked": case.is_blocked,
        "is_replaced": case.is_replaced,
        "resolution": None if case.resolution is None else case.resolution.value,
        "decision": _decision_fields(source, case),
        "branches": [_branch_fields(branch) for branch in case.branches],
    }


def _identity_fields(card: bytes, consumed: bytes) -> Fields:
    return {
        "id": case_id(card, consumed),
        "wristband": wristband_number(card),
        "card": card.hex(),
        "consumed": consumed.hex(),
    }


def _decision_fields(source: CaseSource, case: DoubleSpendCase) -> Fields | None:
    if (signed := case.decision) is None:
        return None
    entry = read_entry(source, signed)
    return {
        "case": case_id(case.card, signed.body.consumed),
        "action": signed.body.action.name.lower(),
        "kept": branch_name(signed.body.kept) or None,
        "manager": source.genesis(signed.log).certificate.name,
        "time_ms": None if entry is None else entry.time_ms,
    }


def _branch_fields(branch: Branch) -> Fields:
    return {"name": branch.name, "spent_minor": branch.spent_minor, "taps": [_branch_tap(tap) for tap in branch.taps]}


def _branch_tap(tap: BranchTap) -> Fields:
    balance_minor = None if (record := tap.record) is None else record.balance
    return {**_tap_fields(tap.transaction, tap.genesis.certificate, tap.entry), "balance_minor": balance_minor}


def _tap_fields(transaction: Transaction, device: DeviceCertificate, entry: Entry | None) -> Fields:
    return {
        "device": device.name,
        "serial": str(device.serial),
        "time_ms": None if entry is None else entry.time_ms,
        "operation": transaction.named_operation.name.lower(),
        "amount_minor": transaction.amount_minor,
        "log": None if entry is None else entry.log_id.hex(),
        "seq": transaction.seq,
        "entry": None if entry is None else entry.id.hex(),
    }


def recorded_fields(recorded: RecordedDecision, reached: Sequence[str]) -> Fields:
    case, draft = recorded.after, recorded.draft
    return {
        **_identity_fields(case.card, case.conflict.consumed),
        "action": draft.decision.action.name.lower(),
        "kept": branch_name(draft.decision.kept) or None,
        "is_new": draft.is_new,
        "balance_minor": case.account.balance_minor,
        "credited_minor": case.credited_minor,
        "above_cap_minor": draft.above_cap_minor,
        "is_blocked": case.is_blocked,
        "reached": list(reached),
        "outdated_devices": list(recorded.outdated_devices),
    }


def proof_fields(proof: DoubleSpendProof) -> Fields:
    taps = [
        {"branch": branch_name(signed.tap.fact.written), **_tap_fields(signed.tap.fact, signed.device, signed.entry)}
        for signed in sorted(proof.taps, key=lambda signed: signed.entry.time_ms)
    ]
    return {**_identity_fields(proof.card, proof.consumed), "taps": taps}
