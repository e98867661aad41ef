"""Test records for `tapmesh fiscal probe`, sent to a temporary system and logged to a transcript."""

import json
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Final

from gateway.fiscal.client import Answer, FiscalClient
from gateway.fiscal.formats import JsonObject, format_timestamp
from gateway.fiscal.lookup import await_outcome
from gateway.fiscal.payments import build_payments
from gateway.fiscal.phases import RecordAccepted, RecordRejected
from gateway.fiscal.receipt import NamedLine, build_receipt
from gateway.fiscal.records import Declared
from gateway.fiscal.replay_hash import replay_hash
from gateway.fiscal.resources import ApiError, ApiResource, request_with_retries
from gateway.fiscal.settings import ResolvedId, Settings
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.sale import LineKind, OrderLine, Tender
from mesh.payments.views.register.vat import net_amount

_ALPHABETS_DIFFER: Final = frozenset("+/-_")
"""A hash without these characters (about one in four) is identical in both base64 alphabets."""


@dataclass(frozen=True, slots=True)
class ProbeResponse:
    """The parts of a response that probes evaluate."""

    refusal: str
    """The reason, or empty if the record was accepted."""
    signature: str = ""
    ids: Mapping[ResolvedId, str] = field(default_factory=dict)
    """The record's id, and the other candidates for references to a replayed record, by response field."""

    @property
    def link(self) -> JsonObject:
        return {"id": self.ids.get(ResolvedId.ID, "")}

    @property
    def verdict(self) -> str:
        return f"refused ({self.refusal})" if self.refusal else "accepted"


class ProbeSession:
    """A system on a test account. `transcript` is a JSON Lines file of requests and responses."""

    def __init__(
        self, client: FiscalClient, system: str, config: Declared, transcript: Path, now_ms: Callable[[], int]
    ) -> None:
        self.client, self.system, self.codes = client, system, config.codes
        self.settings: Settings = config.settings
        self.question = ""
        self.anchor = ProbeResponse("")
        """The last online record, from which a replay starts."""
        self.accepted: dict[str, bool] = {}
        """`metadata.entry` of each accepted record, and True if it was replayed."""
        self._zone, self._transcript, self._now_ms = config.zone, transcript, now_ms
        self._seed, self._serials = "", count(1)

    async def send_online(self, content: JsonObject) -> ProbeResponse:
        response = await self._post(content, {})
        if not response.refusal:
            self.anchor, self._seed = response, response.signature
        return response

    async def renew_anchor(self) -> None:
        """Send an online EVENT, which isolates the next replay from the previous one."""
        if refusal := (await self.send_online(self.event())).refusal:
            raise ApiError(f"cannot probe: the API refuses the EVENT of the setting event_begins ({refusal})")

    async def replay(
        self, inner: JsonObject | None = None, *, remaining: int = 0, age_s: int = 10, wrong_hash: str = ""
    ) -> ProbeResponse:
        """Replay `inner`, dated `age_s` seconds ago. The default is an event whose hash reveals the base64 alphabet."""
        content, digest = self._wrap(inner or self.event(), age_s)
        while inner is None and not _ALPHABETS_DIFFER & set(digest):
            content, digest = self._wrap(self.event(), age_s)
        headers = {"X-Replay-Hash": wrong_hash or digest, "X-Replay-Remaining": str(remaining)}
        response = await self._post(content, headers)
        if not response.refusal:
            self._seed = digest
        return response

    def _wrap(self, inner: JsonObject, age_s: int) -> tuple[JsonObject, str]:
        recorded_at = format_timestamp(self._now_ms() - age_s * 1000, self._zone)
        fields: JsonObject = {"recorded_at": recorded_at, "record": self.anchor.link, "seed": self._seed}
        content = self.intention("REPLAY", {**fields, "content": inner})
        return content, replay_hash(content, self.settings.replay_hash, self.settings.replay_base64)

    def intention(self, kind: str = "TRANSACTION", fields: JsonObject | None = None) -> JsonObject:
        return {"type": "INTENTION", "system": {"id": self.system}, "operation": {"type": kind, **(fields or {})}}

    def event(self, code: str = "") -> JsonObject:
        description = f"Test record {next(self._serials)} of tapmesh fiscal probe"
        return self.intention("EVENT", {"code": code or self.settings.event_begins, "description": description})

    def sale(self, intention: JsonObject, *, returned: int = 0, **vat: str) -> JsonObject:
        """Build a transaction for one item, with the fields of its VAT breakdown overridden by `vat`.

        A non-zero `returned` adds a returned cup whose amount has that sign.
        """
        rate = max(self.codes.by_rate, default=2000)
        lines = [NamedLine(OrderLine(LineKind.GOODS, 1, 1, 650, 0, 0, rate, 650, net_amount(650, rate)), "Essai", 1)]
        if returned:
            lines.append(NamedLine(OrderLine(LineKind.CUP_BACK, 2, -1, 100, 0, 0, None, -100, None), "Gobelet", 2))
        body = json.loads(json.dumps(build_receipt(lines, self.codes)))
        if returned < 0:
            body["entries"][1]["data"]["value"]["base"] = "-1.00"
        body["breakdown"][0] |= vat
        tender = Tender(PaymentMethod.CASH, sum(named.line.gross_minor for named in lines), b"")
        body["payments"] = build_payments([tender], self.settings.wristband_payment)
        body["document"] = {"number": f"TEST-{self._now_ms() % 10**9}-{next(self._serials)}"}
        return {"type": "TRANSACTION", "record": intention, "operation": {"type": "RECEIPT", **body}}

    async def exchange(self, method: str, path: str, body: JsonObject, headers: Mapping[str, str]) -> Answer:
        """Send and log a request. Transient failures are retried, so that they do not pass for findings."""
        response = await request_with_retries(self.client, method, path, body, headers)
        line = {"question": self.question, "sent": body["content"], "words": response.message, "answer": response.body}
        with self._transcript.open("a", encoding="utf-8") as file:
            file.write(json.dumps({**line, "headers": headers}, ensure_ascii=False) + "\n")
        return response

    async def _post(self, content: JsonObject, headers: Mapping[str, str]) -> ProbeResponse:
        entry = f"probe/{next(self._serials)}"
        response = await self.exchange("POST", "/records", {"content": content, "metadata": {"entry": entry}}, headers)
        outcome, response = await await_outcome(self.client, response)
        if not isinstance(outcome, RecordAccepted):
            return ProbeResponse(outcome.message if isinstance(outcome, RecordRejected) else response.message)
        self.accepted[entry] = bool(headers)
        record = ApiResource(response.body)
        links = {name: record.text(name.value, "id") for name in ResolvedId if record.text(name.value, "id")}
        return ProbeResponse("", outcome.signature, {ResolvedId.ID: outcome.record_id, **links})
