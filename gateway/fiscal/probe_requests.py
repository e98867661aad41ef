"""What `tapmesh fiscal probe` sends: small records to a system of their own, each with its answer written down."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import tzinfo
from pathlib import Path
from typing import Final
from uuid import uuid4

from gateway.fiscal.canonical import JsonObject
from gateway.fiscal.client import FiscalClient, RequestFailure
from gateway.fiscal.formats import format_timestamp
from gateway.fiscal.payments import build_payments
from gateway.fiscal.phases import RecordAccepted
from gateway.fiscal.receipt import NamedLine, VatCodes, build_receipt
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.responses import classify_response
from gateway.fiscal.settings import ResolvedId, Settings
from mesh.entries.sale import LineKind, OrderLine, PaymentMethod, Tender
from mesh.errors import PeerError
from mesh.views.register.vat import net_amount

EVENT: Final[JsonObject] = {"type": "EVENT", "code": "TEST", "description": "tapmesh tries how this API reads a rule"}


class ProbeFailed(PeerError):
    """The API could not be asked; what it answered so far is written down."""


@dataclass(frozen=True, slots=True)
class ProbeResponse:
    """An answer, as far as the probe needs it."""

    is_accepted: bool
    message: str
    record_id: str = ""
    signature: str = ""
    ids: Mapping[ResolvedId, str] = field(default_factory=dict)
    """Where the id may be by which others name a replayed record."""


@dataclass(slots=True)
class ProbeSession:
    """One system, on a test account, and the last record that was made online."""

    client: FiscalClient
    system: str
    codes: VatCodes
    zone: tzinfo
    transcript: Path
    """Each call is a line of JSON here."""
    settings: Settings = field(default_factory=Settings)
    anchor: ProbeResponse = field(default_factory=lambda: ProbeResponse(False, ""))
    now_ms: Callable[[], int] = lambda: int(time.time() * 1000)
    sales_built: int = 0

    async def send_online(self, question: str, content: JsonObject) -> ProbeResponse:
        """A record that is made now."""
        said = await self._post(question, content, {})
        if said.is_accepted:
            self.anchor = said
        return said

    async def renew_anchor(self, question: str) -> ProbeResponse:
        """A new anchor, so that one question does not spoil the next."""
        said = await self.send_online(question, self.intention(EVENT))
        if not said.is_accepted:
            raise ProbeFailed(f"this API takes no EVENT with the code TEST ({said.message}), so nothing can be tried")
        return said

    async def replay(
        self, question: str, inner: JsonObject, *, left: int = 0, age_s: float = 10, seed: str = "", wrong: str = ""
    ) -> tuple[ProbeResponse, str]:
        """A record of `age_s` seconds ago, wrapped; its answer, and the seed of the next one."""
        operation: JsonObject = {
            "type": "REPLAY",
            "recorded_at": format_timestamp(self.now_ms() - int(age_s * 1000), self.zone),
            "record": {"id": self.anchor.record_id},
            "seed": seed or self.anchor.signature,
            "content": inner,
        }
        content = self.intention(operation)
        made = replay_hash(content, self.settings.replay_hash, self.settings.replay_base64)
        headers = {"X_Replay_Hash": wrong or made, "X_Replay_Remaining": str(left)}
        return await self._post(question, content, headers), made

    def intention(self, operation: JsonObject) -> JsonObject:
        return {"type": "INTENTION", "system": {"id": self.system}, "operation": operation}

    def sale(self, named: JsonObject, *, vat_off: bool = False, returned: int = 0) -> JsonObject:
        """A transaction of one beer. `returned` cups, less than none with negative amounts, come back with it."""
        self.sales_built += 1
        rate = max(self.codes.by_rate)
        lines = [NamedLine(OrderLine(LineKind.GOODS, 1, 1, 650, 0, 0, rate, 650, net_amount(650, rate)), "Essai", 1)]
        if returned:
            lines.append(NamedLine(OrderLine(LineKind.CUP_BACK, 2, -1, 100, 0, 0, None, -100, None), "Gobelet", 2))
        body = json.loads(json.dumps(build_receipt(lines, self.codes)))
        if returned < 0:
            body["entries"][1]["data"]["value"]["base"] = "-1.00"
        if vat_off:
            body["breakdown"][0]["amount"] = "0.01"
        paid = build_payments(
            [Tender(PaymentMethod.CASH, 650 - 100 * bool(returned), b"")], self.settings.wristband_payment
        )
        number = f"TEST-{self.now_ms() % 10**9}-{self.sales_built}"
        operation = {"type": "RECEIPT", "document": {"number": number}, **body, "payments": paid}
        return {"type": "TRANSACTION", "record": named, "operation": operation}

    async def _post(self, question: str, content: JsonObject, headers: Mapping[str, str]) -> ProbeResponse:
        answer = await self.client.post("/records", content, str(uuid4()), **headers)
        body = None if isinstance(answer, RequestFailure) else answer.body
        self._log_exchange(question, content, answer.message, body)
        if isinstance(answer, RequestFailure):
            raise ProbeFailed(
                f"{answer.message}. Run the probe again; what was answered so far is in {self.transcript}"
            )
        event = classify_response(answer.status, answer.body)
        if not isinstance(event, RecordAccepted):
            return ProbeResponse(False, getattr(event, "message", answer.message))
        ids = {ResolvedId.ID: event.record_id}
        for place in (ResolvedId.RECORD, ResolvedId.REPLAYED_BY):
            match answer.content.get(place.value):
                case {"id": str(id_)}:
                    ids[place] = id_
                case _:
                    pass
        return ProbeResponse(True, "taken", event.record_id, event.signature, ids)

    def _log_exchange(self, question: str, sent: object, words: str, answer: object) -> None:
        """What was asked and answered, for people and for support."""
        line = {"question": question, "sent": sent, "words": words, "answer": answer}
        with self.transcript.open("a", encoding="utf-8") as file:
            file.write(json.dumps(line, ensure_ascii=False) + "\n")
