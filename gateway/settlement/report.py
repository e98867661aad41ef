"""The ledger as plain data, for people and programs: what `settlement show --json` and ``GET /v1/ledger`` say."""

from __future__ import annotations

from dataclasses import asdict
from typing import Final

from gateway.settlement.ledger import Account
from gateway.settlement.results import ImplicatedDevice, LedgerTotals, PostedConflict
from gateway.settlement.venue_ledger import VenueLedger
from mesh.entries.rules import RULES_LATEST
from mesh.views.wristbands.number import wristband_number

LISTED_MAX: Final = 1000
"""Conflicts, contested logs and entries set aside that one report lists."""


def ledger_report(store: VenueLedger) -> dict[str, object]:
    """Totals, every log's heads, and what a person should look at. Amounts are in minor units, debits positive."""
    totals = store.totals()
    return {
        **_counts(totals),
        "epoch": store.epoch.hex(),
        "accounts": {account.name.lower(): totals.accounts[account] for account in Account},
        "sales_minor": -totals.accounts[Account.VENUE_SALES],
        "balanced": totals.balanced,
        "heads": [
            {"log": log.log_id.hex(), "heads": [{"seq": head.seq, "id": head.id.hex()} for head in log.heads]}
            for log in store.heads()
        ],
        "conflicts": [_conflict(conflict) for conflict in store.conflicts(LISTED_MAX)],
        "named": [
            {"device": device.name, "serial": str(device.serial), "cards": device.cards, "alone": device.alone}
            for device in store.named_devices(LISTED_MAX)
        ],
        "contested": [
            {"log": log.log_id.hex(), "device": log.author, "from_seq": log.from_seq, "heads": log.heads}
            for log in store.contested_logs(LISTED_MAX)
        ],
        "revoked": [
            {"log": log.log_id.hex(), "device": log.author, "number": log.number, "counted_to": log.counted_to}
            for log in store.revoked_logs(LISTED_MAX)
        ],
        "set_aside": [
            {"log": e.log_id.hex(), "device": e.author, "seq": e.seq, "entry": e.id.hex(), "reason": e.reason}
            for e in store.set_aside(LISTED_MAX)
        ],
        "over_quota": [
            {
                "device": usage.device.name,
                "serial": str(usage.device.serial),
                "lane": usage.lane.name.lower(),
                "entries_refused": usage.is_exceeded,
            }
            for usage in store.quotas.limited()
        ],
        "up_to_date": store.is_up_to_date,
        "currency": None if (document := store.document()) is None else document.currency.code,
        "sold": [
            {
                "device": one.name,
                "serial": str(one.serial),
                "sold_minor": one.sold_minor,
                "back_minor": one.back_minor,
                "owed_minor": one.owed_minor,
            }
            for one in store.sold_by_device()
        ],
        "left": [
            {"card": card.hex(), "wristband": wristband_number(card), "left_minor": left}
            for card, left in store.left_on_wristbands(LISTED_MAX)
        ],
        "cash": [
            {
                "device": till.name,
                "serial": str(till.serial),
                "taken_minor": till.taken_minor,
                "paid_out_minor": till.paid_out_minor,
                "box_minor": till.box_minor,
            }
            for till in store.cash_by_till()
        ],
        "beyond_caps": [
            {
                "device": one.device.name,
                "serial": str(one.device.serial),
                "cap": one.cap.name.lower(),
                "period": one.period,
                "signed_minor": one.signed_minor,
                "cap_minor": one.cap_minor,
            }
            for one in store.beyond_caps()
        ],
        "open": [
            {
                "device": bar.device.name,
                "serial": str(bar.device.serial),
                "heard_ms": bar.heard_ms,
                "runs_twice": bar.runs_twice,
            }
            for bar in store.open_bars()
        ],
        "missing": [
            {
                "device": one.device,
                "taps": one.taps,
                "spent_minor": one.spent_minor,
                "put_on_minor": one.put_on_minor,
                "unclear": one.unclear,
            }
            for one in store.missing_taps(LISTED_MAX)
        ],
        "borne": [
            {
                "card": one.card.hex(),
                "wristband": wristband_number(one.card),
                "amount_minor": one.amount_minor,
                "device": one.till,
                "log": one.log_id.hex(),
                "seq": one.seq,
                "bought_at": one.bar,
                "bought_minor": one.bought_minor,
            }
            for one in store.borne_by_venue(LISTED_MAX)
        ],
        "vouchers_used_twice": [
            {"number": one.number, "sales": [asdict(sale) for sale in one.sales]} for one in store.vouchers_used_twice()
        ],
    }


def suspect_device_warning(device: ImplicatedDevice) -> str:
    """For people: why somebody should go and see that reader, and what to do if it is not where it should be."""
    others = f", or at {' or '.join(device.like)}, in the same double spends" if device.like else ""
    return (
        f"look at {device.name}{others}: it is in the double spends of {device.cards} wristbands, and in "
        f"{device.alone} of them by its word alone: nobody has read since what it says that it wrote. Either copies "
        f"are spent there, or that reader lies. If it is not where it should be, or in wrong hands: tapmesh venue "
        f"revoke '{device.name}'"
    )


def status_report(store: VenueLedger, name: str) -> dict[str, object]:
    """Who answers here and how much it holds."""
    return {"service": name, "epoch": store.epoch.hex(), "rules": RULES_LATEST, **_counts(store.totals())}


def _counts(totals: LedgerTotals) -> dict[str, object]:
    return {
        "logs": totals.logs,
        "entries": totals.entries,
        "verified": totals.verified,
        "taps": totals.taps,
        "cards": totals.cards,
    }


def _conflict(conflict: PostedConflict) -> dict[str, object]:
    return {
        "card": conflict.card.hex(),
        "consumed": conflict.consumed.hex(),
        "at_risk_minor": conflict.at_risk_minor,
        "taps": [
            {
                "log": tap.log_id.hex(),
                "device": tap.author,
                "seq": tap.seq,
                "operation": tap.operation.name.lower(),
                "amount_minor": tap.amount_minor,
            }
            for tap in conflict.taps
        ],
    }
