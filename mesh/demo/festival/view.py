"""The festival's state as the page shows it, in JSON."""

from functools import partial
from typing import Any, Final

from mesh.demo.festival.counters import Wristband
from mesh.demo.festival.festival import Case, Festival, Resend
from mesh.demo.festival.guide import STEPS
from mesh.demo.festival.site import COURIER, LEDGER, LINKS, VISITOR_TICKET, ZONES
from mesh.payments.views.wristbands.number import wristband_number

_LATEST_PAYMENTS: Final = 8
_OUTCOMES: Final = {
    "green": "Approved",
    "red": "Declined",
    "objection": "Declined",
    "hold_again": "Unfinished",
    "still_to_pay": "Unfinished",
}


class View:
    """Remembers the guide's finished steps, which stay ticked whatever happens afterwards."""

    def __init__(self, festival: Festival) -> None:
        self._festival = festival
        self._currency = festival.profile.currency
        self._done: set[str] = set()

    def describe(self) -> dict[str, Any]:
        festival = self._festival
        programs, ledger, resend = festival.programs, festival.observed.ledger, festival.last_resend
        is_resend_current = resend and ledger and resend.after["taps"] == ledger["taps"]
        return {
            "name": festival.profile.name,
            "is_rehearsal": festival.profile.is_rehearsal,
            "is_scripted": festival.is_scripted,
            "narration": festival.narration,
            "pages": programs.pages,
            "stopped": programs.stopped(),
            "guide": self._guide(),
            "registers": {
                name: {"power": programs.power[name], "presented": counter.presented and counter.presented.name}
                for name, counter in festival.counters.items()
            },
            "wristbands": [self._wristband(one) for one in festival.tray.wristbands.values()],
            "ticket_credit": self._currency.format_plain(festival.profile.worth_minor(VISITOR_TICKET.euros)),
            "has_crowd": festival.crowd.is_present,
            "cut": sorted(festival.network.cut),
            "has_mobile_data": festival.network.has_mobile_data,
            "courier_at": festival.network.courier_at,
            "links": [{"ends": link, "state": self._link_state(link)} for link in LINKS],
            "nodes": {name: self._node(name) for name in (*ZONES, LEDGER, COURIER)},
            "cases": [self._case(key, case) for key, case in festival.cases.items()],
            "ledger": ledger and self._totals(ledger),
            "is_resending": festival.is_resending,
            "resend": self._resend(resend) if resend and is_resend_current else None,
        }

    def _guide(self) -> list[dict[str, Any]]:
        hints = {step: None if step.title in self._done else step.hint(self._festival) for step in STEPS}
        self._done = {step.title for step, hint in hints.items() if hint is None}
        return [
            {"title": one.title, "lesson": one.lesson, "hint": hint and hint._asdict()} for one, hint in hints.items()
        ]

    def _wristband(self, wristband: Wristband) -> dict[str, Any]:
        return {
            "name": wristband.name,
            "number": wristband_number(wristband.card) if wristband.card else "",
            "balance": None if wristband.balance_minor is None else self._currency.format(wristband.balance_minor),
            "outcome": wristband.verdict
            and _OUTCOMES.get(wristband.verdict.fields.get("notice", wristband.verdict.event)),
            "is_in_use": wristband.name in self._festival.tray.in_use,
            "guest_page": self._festival.programs.guest_link(wristband.card) if wristband.approvals else None,
        }

    def _link_state(self, link: tuple[str, str]) -> str:
        if not self._festival.can_link(link):
            return "down"
        return "up" if self._festival.observed.is_linked(*link) else "connecting"

    def _node(self, name: str) -> dict[str, Any]:
        observed, has = self._festival.observed, partial(self._festival.has, name)
        latest = [
            {"register": one.register, "amount": self._currency.format(one.amount_minor), "is_here": has(one)}
            for one in observed.payments[-_LATEST_PAYMENTS:]
        ]
        stored, is_revoked = sum(map(has, observed.payments)), observed.is_revoked(name)
        return {
            "latest": latest,
            "stored": stored,
            "missing": len(observed.payments) - stored,
            "is_revoked": is_revoked,
        }

    def _case(self, key: str, case: Case) -> dict[str, Any]:
        taps = sorted(case.fields["taps"], key=lambda tap: tap["time_ms"])
        return {
            "id": key,
            "wristband": wristband_number(bytes.fromhex(case.fields["card"])),
            "taps": [tap | {"amount": self._currency.format(tap["amount_minor"])} for tap in taps],
            "was_offline": case.was_offline,
        }

    def _totals(self, ledger: dict[str, Any]) -> dict[str, Any]:
        return {"sales": self._currency.format(ledger["sales_minor"]), "is_balanced": ledger["balanced"]}

    def _resend(self, resend: Resend) -> dict[str, Any]:
        return {
            "resent": resend.resent,
            "new": resend.new,
            "is_unchanged": resend.is_unchanged,
            **self._totals(resend.after),
        }
