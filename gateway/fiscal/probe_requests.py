"""Test records for `tapmesh fiscal probe`, sent to a temporary system and logged to a transcript."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from datetime import tzinfo
from pathlib import Path
from typing import Final
from uuid import uuid4

from gateway.fiscal.client import FiscalClient, RequestFailure
from gateway.fiscal.formats import JsonObject, format_timestamp
from gateway.fiscal.payments import build_payments
from gateway.fiscal.phases import RecordAccepted
from gateway.fiscal.protocol import classify_response
from gateway.fiscal.receipt import NamedLine, VatCodes, build_receipt
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.settings import ResolvedId, Settings
from mesh.entries.payment_methods import PaymentMethod
from mesh.entries.sale import LineKind, OrderLine, Tender
from mesh.errors import PeerError
from mesh.views.register.vat import net_amount

EVENT: Final[JsonObject] = {"type": "EVENT", "code": "TEST", "description": "tapmesh tries how this API reads a rule"}


class ProbeFailed(PeerError):
    """The probe cannot continue. The transcript contains the responses so far."""


@dataclass(frozen=True, slots=True)
class ProbeResponse:
    """The parts of a response that probes evaluate."""

    is_accepted: bool
    message: str
    record_id: str = ""
    signature: str = ""
    ids: Mapping[ResolvedId, str] = field(default_factory=dict)
    """Candidate ids for references to a replayed record, by response field."""


@dataclass(slots=True)
class ProbeSession:
    """A system on a test account. `anchor` is its last online record, from which a replay starts."""

    client: FiscalClient
    system: str
    codes: VatCodes
    zone: tzinfo
    transcript: Path
    """JSON Lines file of requests and responses."""
    settings: Settings = field(default_factory=Settings)
    anchor: ProbeResponse = field(default_factory=lambda: ProbeResponse(False, ""))
    now_ms: Callable[[], int] = lambda: int(time.time() * 1000)
    sales_built: int = 0

    async def send_online(self, question: str, content: JsonObject) -> ProbeResponse:
        result = await self._post(question, content, {})
        if result.is_accepted:
            self.anchor = result
        return result

    async def renew_anchor(self, question: str) -> ProbeResponse:
        """Send an online EVENT, which isolates the next probe from the previous one."""
        result = await self.send_online(question, self.intention(EVENT))
        if not result.is_accepted:
            raise ProbeFailed(f"cannot probe: the API rejects an EVENT with the code TEST ({result.message})")
        return result

    async def replay(
        self,
        question: str,
        inner: JsonObject,
        *,
        remaining: int = 0,
        age_s: float = 10,
        seed: str = "",
        wrong_hash: str = "",
    ) -> tuple[ProbeResponse, str]:
        """Replay `inner`, dated `age_s` seconds ago. Return the response and the next record's seed."""
        operation: JsonObject = {
            "type": "REPLAY",
            "recorded_at": format_timestamp(self.now_ms() - int(age_s * 1000), self.zone),
            "record": {"id": self.anchor.record_id},
            "seed": seed or self.anchor.signature,
            "content": inner,
        }
        content = self.intention(operation)
        digest = replay_hash(content, self.settings.replay_hash, self.settings.replay_base64)
        headers = {"X_Replay_Hash": wrong_hash or digest, "X_Replay_Remaining": str(remaining)}
        return await self._post(question, content, headers), digest

    def intention(self, operation: JsonObject) -> JsonObject:
        return {"type": "INTENTION", "system": {"id": self.system}, "operation": operation}

    def sale(self, reference: JsonObject, *, wrong_vat: bool = False, returned: int = 0) -> JsonObject:
        """Build a transaction for one item. A non-zero `returned` adds a cup return whose amount has that sign."""
        self.sales_built += 1
        rate = max(self.codes.by_rate)
        lines = [NamedLine(OrderLine(LineKind.GOODS, 1, 1, 650, 0, 0, rate, 650, net_amount(650, rate)), "Essai", 1)]
        if returned:
            lines.append(NamedLine(OrderLine(LineKind.CUP_BACK, 2, -1, 100, 0, 0, None, -100, None), "Gobelet", 2))
        body = json.loads(json.dumps(build_receipt(lines, self.codes)))
        if returned < 0:
            body["entries"][1]["data"]["value"]["base"] = "-1.00"
        if wrong_vat:
            body["breakdown"][0]["amount"] = "0.01"
        payments = build_payments(
            [Tender(PaymentMethod.CASH, 650 - 100 * bool(returned), b"")], self.settings.wristband_payment
        )
        number = f"TEST-{self.now_ms() % 10**9}-{self.sales_built}"
        operation = {"type": "RECEIPT", "document": {"number": number}, **body, "payments": payments}
        return {"type": "TRANSACTION", "record": reference, "operation": operation}

    async def _post(self, question: str, content: JsonObject, headers: Mapping[str, str]) -> ProbeResponse:
        response = await self.client.post("/records", content, str(uuid4()), **headers)
        body = None if isinstance(response, RequestFailure) else response.body
        self._log_exchange(question, content, response.message, body)
        if isinstance(response, RequestFailure):
            raise ProbeFailed(f"{response.message}. Run the probe again; the responses so far are in {self.transcript}")
        event = classify_response(response.status, response.body)
        if not isinstance(event, RecordAccepted):
            return ProbeResponse(False, getattr(event, "message", response.message))
        ids = {ResolvedId.ID: event.record_id}
        for id_field in (ResolvedId.RECORD, ResolvedId.REPLAYED_BY):
            match response.content.get(id_field.value):
                case {"id": str(id_)}:
                    ids[id_field] = id_
                case _:
                    pass
        return ProbeResponse(True, "accepted", event.record_id, event.signature, ids)

    def _log_exchange(self, question: str, sent: object, message: str, response: object) -> None:
        line = {"question": question, "sent": sent, "words": message, "answer": response}
        with self.transcript.open("a", encoding="utf-8") as file:
            file.write(json.dumps(line, ensure_ascii=False) + "\n")
