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
from gateway.fiscal.client import Client, Lost
from gateway.fiscal.formats import stamp
from gateway.fiscal.payments import payments
from gateway.fiscal.phases import Accepted
from gateway.fiscal.receipt import NamedLine, VatCodes, receipt
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.responses import read_answer
from gateway.fiscal.settings import ResolvedId, Settings
from mesh.entries.sale import Line, LineKind, Tender, TenderKind
from mesh.errors import PeerError
from mesh.views.register.vat import net_of

EVENT: Final[JsonObject] = {"type": "EVENT", "code": "TEST", "description": "tapmesh tries how this API reads a rule"}


class ProbeFailed(PeerError):
    """The API could not be asked; what it answered so far is written down."""


@dataclass(frozen=True, slots=True)
class Said:
    """An answer, as far as the probe needs it."""

    is_taken: bool
    words: str
    record_id: str = ""
    signature: str = ""
    ids: Mapping[ResolvedId, str] = field(default_factory=dict)
    """Where the id may be by which others name a replayed record."""


@dataclass(slots=True)
class Bench:
    """One system, on a test account, and the last record that was made online."""

    client: Client
    system: str
    codes: VatCodes
    zone: tzinfo
    answers: Path
    """Each call is a line of JSON here."""
    settings: Settings = field(default_factory=Settings)
    anchor: Said = field(default_factory=lambda: Said(False, ""))
    now_ms: Callable[[], int] = lambda: int(time.time() * 1000)
    numbers: int = 0

    async def online(self, question: str, content: JsonObject) -> Said:
        """A record that is made now."""
        said = await self._post(question, content, {})
        if said.is_taken:
            self.anchor = said
        return said

    async def event(self, question: str) -> Said:
        """A new anchor, so that one question does not spoil the next."""
        said = await self.online(question, self.intention(EVENT))
        if not said.is_taken:
            raise ProbeFailed(f"this API takes no EVENT with the code TEST ({said.words}), so nothing can be tried")
        return said

    async def replay(
        self, question: str, inner: JsonObject, *, left: int = 0, age_s: float = 10, seed: str = "", wrong: str = ""
    ) -> tuple[Said, str]:
        """A record of `age_s` seconds ago, wrapped; its answer, and the seed of the next one."""
        operation: JsonObject = {
            "type": "REPLAY",
            "recorded_at": stamp(self.now_ms() - int(age_s * 1000), self.zone),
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
        self.numbers += 1
        rate = max(self.codes.by_rate)
        lines = [NamedLine(Line(LineKind.GOODS, 1, 1, 650, 0, 0, rate, 650, net_of(650, rate)), "Essai", 1)]
        if returned:
            lines.append(NamedLine(Line(LineKind.CUP_BACK, 2, -1, 100, 0, 0, None, -100, None), "Gobelet", 2))
        body = json.loads(json.dumps(receipt(lines, self.codes)))
        if returned < 0:
            body["entries"][1]["data"]["value"]["base"] = "-1.00"
        if vat_off:
            body["breakdown"][0]["amount"] = "0.01"
        paid = payments([Tender(TenderKind.CASH, 650 - 100 * bool(returned), b"")], self.settings.wristband_payment)
        number = f"TEST-{self.now_ms() % 10**9}-{self.numbers}"
        operation = {"type": "RECEIPT", "document": {"number": number}, **body, "payments": paid}
        return {"type": "TRANSACTION", "record": named, "operation": operation}

    async def _post(self, question: str, content: JsonObject, headers: Mapping[str, str]) -> Said:
        answer = await self.client.post("/records", content, str(uuid4()), **headers)
        body = None if isinstance(answer, Lost) else answer.body
        self.write(question, content, answer.words, body)
        if isinstance(answer, Lost):
            raise ProbeFailed(f"{answer.words}. Run the probe again; what was answered so far is in {self.answers}")
        event = read_answer(answer.status, answer.body)
        if not isinstance(event, Accepted):
            return Said(False, getattr(event, "message", answer.words))
        ids = {ResolvedId.ID: event.record_id}
        for place in (ResolvedId.RECORD, ResolvedId.REPLAYED_BY):
            match answer.content.get(place.value):
                case {"id": str(id_)}:
                    ids[place] = id_
                case _:
                    pass
        return Said(True, "taken", event.record_id, event.signature, ids)

    def write(self, question: str, sent: object, words: str, answer: object) -> None:
        """What was asked and answered, for people and for support."""
        line = {"question": question, "sent": sent, "words": words, "answer": answer}
        with self.answers.open("a", encoding="utf-8") as file:
            file.write(json.dumps(line, ensure_ascii=False) + "\n")
