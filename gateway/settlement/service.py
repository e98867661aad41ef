"""The settlement service's answers: one method per endpoint, over a ledger that is touched by one thread at a time.

| endpoint | who | answer |
|---|---|---|
| ``POST /v1/runs`` | gateway, reader | CBOR: what became of each run, and signed receipts; sent after the commit |
| ``POST /v1/succession`` | gateway, reader | the signed statement of which epochs have ended |
| ``GET /v1/heads`` | any device of the venue | CBOR: every head of every log |
| ``GET /v1/receipts?since=N`` | any device of the venue | CBOR: receipts of logs that changed since |
| ``GET /v1/checks?since=N`` | any device of the venue | CBOR: signed answers to readers' questions |
| ``GET /v1/marks?since=N`` | any device of the venue | CBOR: signed marks of the fiscal API, one a register |
| ``GET /v1/ledger`` | any device of the venue | JSON: totals, conflicts, contested logs, entries set aside |
| ``GET /v1/status`` | any device of the venue | JSON: who this is, epoch, counts |

Errors are JSON ``{"error": sentence}``. Normative text: docs/spec/settlement.md.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace
from http import HTTPStatus
from types import MappingProxyType
from typing import Final, TypeVar

import trio

from gateway.settlement.authorisation import CheckRow
from gateway.settlement.epochs import DuplicateService, SuccessionHandler
from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.report import ledger_report, status_report
from gateway.settlement.results import HeadState, UnverifiedEntries
from gateway.settlement.rows import OrderRow
from gateway.settlement.sqlite_store import SqliteLedger
from gateway.settlement.stock import ShopOrderRequest
from gateway.settlement_api import (
    BatchResult,
    BatchStatus,
    HeadsResponse,
    StatementPage,
    UploadResponse,
    decode_succession_request,
    decode_upload,
    encode_heads,
    encode_statement_page,
    encode_upload_response,
)
from mesh.core.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import verify_signature
from mesh.core.fiscal_mark import sign_mark
from mesh.core.kinds import Role
from mesh.core.online_check import CheckResponse, sign_check_response
from mesh.core.signing import SignStatement
from mesh.core.succession import sign_succession
from mesh.errors import PeerError, StorageError
from mesh.limits import ACK_QUARANTINED_IDS_MAX, ACKS_PER_RESPONSE_MAX, VERIFY_ENTRIES_PER_STEP_MAX
from mesh.ports import StatementSigner
from mesh.web.http import CBOR, JSON, Request, Response

FORWARDING_ROLES: Final = frozenset({Role.GATEWAY, Role.READER})
"""Who may post: gateways, and any reader with --upstream."""

BAD_SINCE: Final = "since is a number that an earlier answer gave"

_Result = TypeVar("_Result")


@dataclass(frozen=True, slots=True)
class UploadSummary:
    """What one batch brought, for whoever watches the service."""

    sender: str
    stored: int
    known: int
    set_aside: int
    refused: tuple[str, ...]


class SettlementService:
    """One ledger, answered for. Create it and run :meth:`verify_signatures` in the same trio run."""

    def __init__(
        self,
        store: SqliteLedger,
        certificate: DeviceCertificate,
        signer: StatementSigner,
        *,
        marks: FiscalAckStore | None = None,
        taken: Callable[[UploadSummary], None] = lambda batch: None,
    ) -> None:
        """`taken` is told of every batch after its commit; `marks` is where the fiscal agent leaves its own."""
        self._marks = marks
        self._store = store
        self._certificate = certificate
        self._signer = signer
        self._epochs = SuccessionHandler(store, certificate)
        self._one_thread = trio.CapacityLimiter(1)
        self._new_entries = trio.Event()
        self._taken = taken
        self.revoked = store.revoked_serials()
        """Serial numbers of devices that the authority has revoked, as far as that was heard here."""
        self.on_revoked: Callable[[frozenset[int]], None] = lambda serials: None
        """Told of the certificates that were revoked just now: whoever carries connections ends theirs."""

    async def handle(self, request: Request, peer: DeviceCertificate) -> Response:
        """Answer one request of an authenticated device of this venue."""
        if peer.serial in self.revoked:
            return error_response(HTTPStatus.FORBIDDEN, revoked_message(peer))
        match request.method, request.path:
            case "POST", "/v1/runs" | "/v1/succession":
                return await self._post(request, peer)
            case "GET", "/v1/heads":
                heads = await self._in_thread(self._store.heads)
                return Response(HTTPStatus.OK, CBOR, encode_heads(HeadsResponse(self._store.epoch, tuple(heads))))
            case "GET", "/v1/receipts":
                return await self._get_receipts(request)
            case "GET", "/v1/checks":
                return await self._get_checks(request)
            case "GET", "/v1/marks" if self._marks is not None:
                return await self._get_marks(request, self._marks)
            case "GET", "/v1/ledger" | "/v1/status":
                return await self._report(request.path)
            case _, "/v1/runs" | "/v1/succession":
                return method_not_allowed(request, "POST")
            case _, "/v1/heads" | "/v1/receipts" | "/v1/checks" | "/v1/marks" | "/v1/ledger" | "/v1/status":
                return method_not_allowed(request, "GET, HEAD")
            case _:
                return error_response(HTTPStatus.NOT_FOUND, f"there is nothing at {request.path}")

    async def verify_signatures(self) -> None:
        """Check every stored signature, behind the answers, for as long as the service runs."""
        while True:
            # A new event before looking, so that entries stored while this looks are not slept through.
            self._new_entries = trio.Event()
            work = await self._in_thread(lambda: self._store.next_unverified(VERIFY_ENTRIES_PER_STEP_MAX))
            if work is None:
                await self._new_entries.wait()
            else:
                await self._verify(work)

    async def read(self, query: Callable[[SqliteLedger], _Result]) -> _Result:
        """Run `query` in the ledger's thread, in turn with the requests of devices."""
        return await self._in_thread(lambda: query(self._store))

    async def order(self, wanted: ShopOrderRequest) -> OrderRow:
        """For the online shop: see :meth:`gateway.settlement.venue_ledger.VenueLedger.order`."""
        return await self._in_thread(lambda: self._store.order(wanted))

    async def cancel_order(self, order: str) -> OrderRow:
        """What an order of the online shop took."""
        return await self._in_thread(lambda: self._store.give_back(order))

    async def _verify(self, work: UnverifiedEntries) -> None:
        # Outside the ledger's thread: whoever posts meanwhile does not wait for this.
        bad = await trio.to_thread.run_sync(find_bad_signatures, work.first_seq, work.entries, work.log_key)
        await self._in_thread(lambda: self._store.mark_verified(work, bad))

    async def _post(self, request: Request, peer: DeviceCertificate) -> Response:
        if not peer.roles & FORWARDING_ROLES:
            return error_response(
                HTTPStatus.FORBIDDEN,
                f"{peer.name!r} may not post entries here: its certificate says neither gateway nor reader. Nothing "
                f"was stored; a gateway has to forward what it carries",
            )
        if request.path == "/v1/succession":
            return await self._post_succession(request)
        return await self._post_runs(request, peer)

    async def _post_runs(self, request: Request, peer: DeviceCertificate) -> Response:
        try:
            runs = decode_upload(request.body)
        except PeerError as error:
            return error_response(
                HTTPStatus.BAD_REQUEST, f"the batch cannot be read, nothing of it was stored: {error}"
            )
        outcomes, revoked = await self._in_thread(lambda: (self._store.accept(runs), self._store.revoked_serials()))
        self._new_entries.set()
        news, self.revoked = revoked - self.revoked, revoked
        if news:
            self.on_revoked(news)
        self._taken(_summarise_upload(peer.name, outcomes))
        accepted = [run.log_id for run, o in zip(runs, outcomes, strict=True) if o.code is BatchStatus.ACCEPTED]
        states = await self._in_thread(lambda: self._store.head_states(accepted[:ACKS_PER_RESPONSE_MAX]))
        receipts = self._sign(states[:ACKS_PER_RESPONSE_MAX])
        return Response(
            HTTPStatus.OK, CBOR, encode_upload_response(UploadResponse(self._store.epoch, tuple(outcomes), receipts))
        )

    async def _post_succession(self, request: Request) -> Response:
        try:
            asked = decode_succession_request(request.body)
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, f"the request cannot be read: {error}")
        try:
            epoch, superseded = await self._in_thread(lambda: self._epochs.decide(asked))
        except DuplicateService as error:
            return error_response(HTTPStatus.CONFLICT, str(error))
        signed = sign_succession(self._signer.sign, epoch, superseded, self._certificate.der)
        return Response(HTTPStatus.OK, "application/octet-stream", signed)

    async def _get_receipts(self, request: Request) -> Response:
        since = _parse_since(request)
        if since is None:
            return error_response(HTTPStatus.BAD_REQUEST, BAD_SINCE)
        changes = await self._in_thread(lambda: self._store.changes(since, ACKS_PER_RESPONSE_MAX))
        receipts = self._sign(changes.heads)
        answer = StatementPage(self._store.epoch, changes.next_since, changes.more, receipts)
        return Response(HTTPStatus.OK, CBOR, encode_statement_page(answer))

    async def _get_checks(self, request: Request) -> Response:
        since = _parse_since(request)
        if since is None:
            return error_response(HTTPStatus.BAD_REQUEST, BAD_SINCE)
        page = await self._in_thread(lambda: self._store.answered(since, ACKS_PER_RESPONSE_MAX))
        answers = tuple(sign_decision(self._signer.sign, one, self._certificate.der) for one in page.questions)
        answer = StatementPage(self._store.epoch, page.next_since, page.more, answers)
        return Response(HTTPStatus.OK, CBOR, encode_statement_page(answer))

    async def _get_marks(self, request: Request, marks: FiscalAckStore) -> Response:
        since = _parse_since(request)
        if since is None:
            return error_response(HTTPStatus.BAD_REQUEST, BAD_SINCE)
        try:
            # Not in the ledger's thread: the agent may be writing, and no gateway's batch waits for that.
            page = await trio.to_thread.run_sync(marks.page, since)
        except StorageError as error:
            return error_response(HTTPStatus.SERVICE_UNAVAILABLE, str(error))
        signed = tuple(sign_mark(self._signer.sign, mark, self._certificate.der) for mark in page.marks)
        answer = StatementPage(page.epoch, page.next_since, page.more, signed)
        return Response(HTTPStatus.OK, CBOR, encode_statement_page(answer))

    async def _report(self, path: str) -> Response:
        if path == "/v1/ledger":
            return _json_response(await self._in_thread(lambda: ledger_report(self._store)))
        return _json_response(await self._in_thread(lambda: status_report(self._store, self._certificate.name)))

    def _sign(self, states: Sequence[HeadState]) -> tuple[bytes, ...]:
        return tuple(
            sign_acknowledgement(
                self._signer.sign, build_acknowledgement(state, self._store.epoch, self._certificate.der)
            )
            for state in states
        )

    async def _in_thread(self, work: Callable[[], _Result]) -> _Result:
        return await trio.to_thread.run_sync(work, limiter=self._one_thread)


def _parse_since(request: Request) -> int | None:
    since = request.query.get("since") or "0"
    return int(since) if since.isascii() and since.isdigit() and len(since) < 16 else None


def revoked_message(peer: DeviceCertificate) -> str:
    """Why a revoked device is not answered."""
    return (
        f"{peer.name!r} was revoked by the venue's authority: nothing is taken from it or told to it. What it carries "
        f"is welcome from any other device"
    )


def _summarise_upload(sender: str, outcomes: Sequence[BatchResult]) -> UploadSummary:
    return UploadSummary(
        sender,
        stored=sum(outcome.stored for outcome in outcomes),
        known=sum(outcome.known for outcome in outcomes),
        set_aside=sum(outcome.set_aside for outcome in outcomes),
        refused=tuple(outcome.sentence for outcome in outcomes if outcome.code is BatchStatus.REFUSED),
    )


def build_acknowledgement(state: HeadState, epoch: bytes, certificate: bytes) -> Acknowledgement:
    """What is to be signed about one head."""
    return Acknowledgement(
        state.log_id,
        state.head.seq,
        state.head.id,
        state.count,
        state.sum_minor,
        state.verified_up_to,
        len(state.set_aside),
        state.set_aside[:ACK_QUARANTINED_IDS_MAX],
        epoch,
        certificate,
    )


def sign_decision(sign: SignStatement, question: CheckRow, certificate: bytes) -> bytes:
    """The signed answer to a question that has one; the same bytes every time."""
    judgement = question.judgement
    assert judgement is not None, "only what the ledger can say is signed"
    answer = CheckResponse(
        question.card,
        question.record_hash,
        judgement.verdict,
        judgement.allowed_minor,
        question.entries,
        certificate,
    )
    return sign_check_response(sign, answer)


def find_bad_signatures(first_seq: int, entries: Sequence[bytes], log_key: bytes) -> list[int]:
    """The seqs of the entries whose own signature does not verify."""
    bad: list[int] = []
    for seq, entry in enumerate(entries, first_seq):
        try:
            verify_signature(entry, log_key)
        except PeerError:
            bad.append(seq)
    return bad


def error_response(status: int, sentence: str, headers: Mapping[str, str] = MappingProxyType({})) -> Response:
    """An error response: one sentence for a person."""
    return Response(status, JSON, json.dumps({"error": sentence}).encode() + b"\n", headers=headers)


def method_not_allowed(request: Request, allow: str) -> Response:
    """There is something at this path, but for other methods."""
    sentence = f"{request.method} is not for {request.path}, but {allow}"
    return replace(error_response(HTTPStatus.METHOD_NOT_ALLOWED, sentence), allow=allow)


def _json_response(report: dict[str, object]) -> Response:
    return Response(HTTPStatus.OK, JSON, json.dumps(report).encode() + b"\n")
