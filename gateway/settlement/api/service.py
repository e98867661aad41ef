"""The settlement service's HTTP handlers. docs/spec/settlement.md specifies the API.

| Endpoint | Response |
|---|---|
| ``POST /v1/runs`` | CBOR, after the commit: a result per batch, and signed acknowledgements |
| ``POST /v1/succession`` | the signed statement of which epochs are superseded |
| ``POST /v1/acknowledgements`` | one signed acknowledgement batch for the listed logs |
| ``POST /v1/log-receipts`` | CBOR: acknowledgements of the listed logs |
| ``POST /v1/entries`` | CBOR: a batch for each requested range of a log |
| ``GET /v1/changes?instance=I&since=N`` | CBOR: the heads of changed logs, in transfer order |
| ``GET /v1/wait?instance=I&since=N&checks=C`` | JSON, as a long poll: whether there are such changes |
| ``GET /v1/heads`` | CBOR: the heads of all logs |
| ``GET /v1/manager-heads`` | CBOR: the heads of the managers' control logs |
| ``GET /v1/receipts?since=N`` | CBOR: acknowledgements of changed logs |
| ``GET /v1/checks?since=N`` | CBOR: signed online check responses |
| ``GET /v1/marks?since=N`` | CBOR: each register's signed fiscal acknowledgement |
| ``GET /v1/ledger`` | JSON: totals, double spends, untrusted logs and quarantined entries |
| ``GET /v1/status`` | JSON: the service's name, epoch and counts |

Any unrevoked device of the venue may use them all, but a courier downloads only essential logs.
Errors are JSON ``{"error": message}``.
"""

import json
import secrets
import time
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from http import HTTPStatus
from types import MappingProxyType
from typing import Final

import trio

from gateway import download_api
from gateway import settlement_api as api
from gateway.settlement.accounting.authorisation import CheckRow
from gateway.settlement.accounting.results import HeadChanges, HeadState, UnverifiedEntries
from gateway.settlement.accounting.rows import OrderRow
from gateway.settlement.accounting.stock import ShopOrderRequest
from gateway.settlement.accounting.venue_ledger import VenueLedger
from gateway.settlement.api.epochs import DuplicateService, SuccessionHandler
from gateway.settlement.child_process import ChildFailed
from gateway.settlement.fiscal_marks import FiscalAckStore
from gateway.settlement.reports.report import status_report
from gateway.settlement.standings import StandingPublisher
from mesh.core.certificate import DeviceCertificate
from mesh.core.entry import find_bad_signatures
from mesh.core.signing import SignStatement
from mesh.errors import PeerError, StorageError
from mesh.limits import (
    ACK_QUARANTINED_IDS_MAX,
    ACKS_PER_RESPONSE_MAX,
    STANDINGS_INTERVAL_S,
    UPSTREAM_WAIT_S,
    VERIFY_ENTRIES_PER_STEP_MAX,
)
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.formats.acknowledgement_batch import AcknowledgementBatch, sign_acknowledgement_batch
from mesh.payments.formats.fiscal_mark import sign_mark
from mesh.payments.formats.online_check import CheckResponse, sign_check_response
from mesh.payments.formats.succession import sign_succession
from mesh.ports import EntrySigner, StatementSigner
from mesh.values import replace
from mesh.web.http import CBOR, JSON, Request, Response

_PREPARE_S: Final = 2.0


@dataclass(frozen=True, slots=True)
class UploadSummary:
    """Entry counts and refusal reasons of one upload. `set_aside` counts quarantined entries."""

    sender: str
    stored: int
    known: int
    set_aside: int
    refused: tuple[str, ...]
    commit_s: float = 0.0
    """The time taken to post and commit it, without waiting for its turn."""


class SettlementService:
    """Serves one ledger, from one worker thread at a time.

    Run :meth:`verify_signatures` and :meth:`publish_standings` as background tasks.
    """

    def __init__(
        self,
        ledger: VenueLedger,
        certificate: DeviceCertificate,
        signer: StatementSigner,
        *,
        marks: FiscalAckStore | None = None,
        ledger_report: Callable[[], Awaitable[bytes]] | None = None,
        on_upload: Callable[[UploadSummary], None] = lambda summary: None,
        check_lease: Callable[[], None] = lambda: None,
        yields_to_copies: bool = False,
    ) -> None:
        """`marks` is the fiscal agent's acknowledgement store. `on_upload` is called after each upload's commit.

        `check_lease` raises if another process may be the ledger's writer, which would make this one's answers stale.
        `ledger_report` returns the body of ``GET /v1/ledger``, without using `ledger`.
        """
        self._check_lease = check_lease
        self._ledger = ledger
        self._certificate = certificate
        self._signer = signer
        self._epochs = SuccessionHandler(ledger, certificate, yields_to_copies=yields_to_copies)
        self._instance = secrets.token_bytes(download_api.INSTANCE_BYTES)
        self._limiter = trio.CapacityLimiter(1)
        self._acks_limiter = trio.CapacityLimiter(1)
        self._new_entries = trio.Event()
        self._changed = trio.Event()
        self._on_upload = on_upload
        self.revoked = ledger.revoked_serials()
        """The serial numbers of the devices known to be revoked."""
        self.on_revoked: Callable[[frozenset[int]], None] = lambda serials: None
        """Called with newly revoked serial numbers, so that the server can close their connections."""
        self._routes: dict[str, tuple[str, Callable[[Request, DeviceCertificate], Awaitable[Response]]]] = {
            "/v1/runs": ("POST", self._post_upload),
            "/v1/succession": ("POST", self._post_succession),
            "/v1/acknowledgements": ("POST", self._post_batch_request),
            "/v1/log-receipts": ("POST", self._post_ack_request),
            "/v1/entries": ("POST", self._post_download_request),
            "/v1/changes": ("GET", self._get_changes),
            "/v1/wait": ("GET", self._wait),
            "/v1/heads": ("GET", self._get_heads),
            "/v1/manager-heads": ("GET", self._get_heads),
            "/v1/receipts": ("GET", self._get_acks),
            "/v1/checks": ("GET", self._get_checks),
            "/v1/status": ("GET", self._get_status),
        }
        if marks is not None:
            self._routes["/v1/marks"] = "GET", partial(self._get_fiscal_acks, marks)
        if ledger_report is not None:
            self._routes["/v1/ledger"] = "GET", partial(self._get_report, ledger_report)

    async def handle(self, request: Request, peer: DeviceCertificate) -> Response:
        """Respond to a request from an authenticated device of this venue. A malformed one may raise `PeerError`."""
        if peer.serial in self.revoked:
            revocation = await self.read(lambda ledger: ledger.replica.revocation_of(peer.serial))
            return json_response(HTTPStatus.FORBIDDEN, {"error": revoked_message(peer), "revocation": revocation.hex()})
        if request.path not in self._routes:
            return error_response(HTTPStatus.NOT_FOUND, f"unknown path {request.path}")
        method, handler = self._routes[request.path]
        if request.method != method:
            return method_not_allowed(request, "POST" if method == "POST" else "GET, HEAD")
        return await handler(request, peer)

    async def verify_signatures(self) -> None:
        """Verify the signatures of stored entries until cancelled."""
        while True:
            # Reset the event before querying, so that a concurrent upload cannot be missed.
            self._new_entries = trio.Event()
            work = await self._in_thread(lambda: self._ledger.next_unverified_logs(VERIFY_ENTRIES_PER_STEP_MAX))
            if not work:
                await self._new_entries.wait()
            else:
                await self._verify(work)

    async def publish_standings(self, signer: EntrySigner) -> None:
        """Publish the changes in wristbands' standing until cancelled: at once, and then at most once per interval."""
        create = partial(StandingPublisher, self._ledger, self._certificate, signer, secrets.token_bytes)
        publisher = await self._in_thread(create)
        while True:
            changed = self._changed
            # A large backlog takes several updates, so that it holds up neither the newest sales nor the uploads.
            with trio.move_on_after(_PREPARE_S) as preparing:
                while await self._in_thread(publisher.prepare):
                    pass
            if await self._in_thread(lambda: publisher.publish(time.time_ns() // 1_000_000)):
                self._end_long_polls()
                await trio.sleep(STANDINGS_INTERVAL_S)
            elif not preparing.cancelled_caught:
                await changed.wait()

    async def read[Result](self, query: Callable[[VenueLedger], Result]) -> Result:
        """Run `query` in the ledger's thread, in turn with the requests of devices."""
        return await self._in_thread(lambda: query(self._ledger))

    async def order(self, request: ShopOrderRequest) -> OrderRow:
        """Place an online shop order: see :meth:`VenueLedger.order`."""
        return await self._in_thread(lambda: self._ledger.order(request))

    async def cancel_order(self, order: str) -> OrderRow:
        return await self._in_thread(lambda: self._ledger.give_back(order))

    async def _verify(self, work: Sequence[UnverifiedEntries]) -> None:
        # Use a separate thread, so that uploads do not wait for verification.
        checked = await trio.to_thread.run_sync(check_signatures, work)
        await self._in_thread(lambda: self._ledger.mark_all_verified(checked))
        self._end_long_polls()

    def _end_long_polls(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    async def _post_ack_request(self, request: Request, peer: DeviceCertificate) -> Response:
        log_ids = api.decode_batch_request(request.body)
        return await self._ack_page(lambda ledger: ledger.first_head_states(log_ids, ACKS_PER_RESPONSE_MAX))

    async def _post_download_request(self, request: Request, peer: DeviceCertificate) -> Response:
        wanted = download_api.decode_download_request(request.body)
        return await self.read(lambda ledger: _download(ledger, wanted, peer))

    async def _post_upload(self, request: Request, peer: DeviceCertificate) -> Response:
        try:
            batches = await trio.to_thread.run_sync(api.decode_upload, request.body)
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, f"the upload cannot be read, nothing was stored: {error}")
        results, revoked, commit_s = await self._in_thread(lambda: self._accept(batches))
        self._new_entries.set()
        self._end_long_polls()
        newly_revoked, self.revoked = revoked - self.revoked, revoked
        if newly_revoked:
            self.on_revoked(newly_revoked)
        self._on_upload(_summarise_upload(peer.name, results, commit_s))
        accepted = [
            batch.log_id
            for batch, result in zip(batches, results, strict=True)
            if result.code is api.BatchStatus.ACCEPTED and not self._ledger.replica.is_telemetry(batch.log_id)
        ]
        states = await self._in_thread(lambda: self._ledger.head_states(accepted[:ACKS_PER_RESPONSE_MAX]))
        acks = self._sign(states[:ACKS_PER_RESPONSE_MAX])
        response = api.UploadResponse(self._ledger.epoch, tuple(results), acks)
        return Response(HTTPStatus.OK, CBOR, api.encode_upload_response(response))

    def _accept(self, batches: Sequence[api.OfferedBatch]) -> tuple[list[api.BatchResult], frozenset[int], float]:
        """Post the batches. Return their results, the revoked serial numbers, and the seconds taken."""
        began = time.perf_counter()
        results = self._ledger.accept(batches)
        return results, self._ledger.revoked_serials(), time.perf_counter() - began

    async def _post_succession(self, request: Request, peer: DeviceCertificate) -> Response:
        try:
            succession_request = api.decode_succession_request(request.body)
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, f"the request cannot be read: {error}")
        try:
            epoch, superseded = await self._in_thread(lambda: self._epochs.decide(succession_request))
        except DuplicateService as error:
            return error_response(HTTPStatus.CONFLICT, str(error))
        signed = sign_succession(self._signer.sign, epoch, superseded, self._certificate.der)
        return Response(HTTPStatus.OK, "application/octet-stream", signed)

    async def _post_batch_request(self, request: Request, peer: DeviceCertificate) -> Response:
        try:
            log_ids = api.decode_batch_request(request.body)
        except PeerError as error:
            return error_response(HTTPStatus.BAD_REQUEST, f"the request cannot be read: {error}")
        batch = await self.read(lambda ledger: build_batch(ledger, log_ids, self._certificate.der))
        return Response(HTTPStatus.OK, "application/octet-stream", sign_acknowledgement_batch(self._signer.sign, batch))

    async def _get_heads(self, request: Request, peer: DeviceCertificate) -> Response:
        heads = await self._in_thread(self._ledger.heads if request.path == "/v1/heads" else self._ledger.manager_heads)
        return Response(HTTPStatus.OK, CBOR, api.encode_heads(api.HeadsResponse(self._ledger.epoch, tuple(heads))))

    async def _get_changes(self, request: Request, peer: DeviceCertificate) -> Response:
        since = _parse_since(request)
        cursor = since if request.query.get("instance") == self._instance.hex() else 0
        page = await self.read(lambda ledger: ledger.replica.changes(self._instance, cursor, peer.serial))
        return Response(HTTPStatus.OK, CBOR, download_api.encode_changes(page))

    async def _wait(self, request: Request, peer: DeviceCertificate) -> Response:
        since, checks = _parse_since(request), _parse_since(request, "checks")
        metered_serial = peer.serial if "metered" in request.query else None
        has_changed = partial(self._ledger.replica.has_changed, since, checks, metered_serial)
        with trio.move_on_after(UPSTREAM_WAIT_S) as waiting:
            while request.query.get("instance") == self._instance.hex():
                changed = self._changed
                if await self._in_thread(has_changed):
                    break
                await changed.wait()
        return Response(HTTPStatus.OK, JSON, json.dumps(not waiting.cancelled_caught).encode())

    async def _get_acks(self, request: Request, peer: DeviceCertificate) -> Response:
        since = _parse_since(request)
        return await self._ack_page(lambda ledger: ledger.changes(since, ACKS_PER_RESPONSE_MAX))

    async def _ack_page(self, query: Callable[[VenueLedger], HeadChanges]) -> Response:
        changes = await self.read(query)
        acks = self._sign(changes.heads)
        response = api.StatementPage(self._ledger.epoch, changes.next_since, changes.more, acks)
        return Response(HTTPStatus.OK, CBOR, api.encode_statement_page(response))

    async def _get_checks(self, request: Request, peer: DeviceCertificate) -> Response:
        since = _parse_since(request)
        page = await self._in_thread(lambda: self._ledger.answered(since, ACKS_PER_RESPONSE_MAX))
        responses = tuple(sign_decision(self._signer.sign, check, self._certificate.der) for check in page.questions)
        response = api.StatementPage(self._ledger.epoch, page.next_since, page.more, responses)
        return Response(HTTPStatus.OK, CBOR, api.encode_statement_page(response))

    async def _get_fiscal_acks(self, marks: FiscalAckStore, request: Request, peer: DeviceCertificate) -> Response:
        since = _parse_since(request)
        try:
            # Use a separate thread, so that uploads do not wait while the fiscal agent locks its store.
            page = await trio.to_thread.run_sync(marks.page, since, abandon_on_cancel=True, limiter=self._acks_limiter)
        except StorageError as error:
            return error_response(HTTPStatus.SERVICE_UNAVAILABLE, str(error))
        signed = tuple(sign_mark(self._signer.sign, ack, self._certificate.der) for ack in page.marks)
        response = api.StatementPage(page.epoch, page.next_since, page.more, signed)
        return Response(HTTPStatus.OK, CBOR, api.encode_statement_page(response))

    async def _get_status(self, request: Request, peer: DeviceCertificate) -> Response:
        status = await self.read(lambda ledger: status_report(ledger, self._certificate.name))
        return json_response(HTTPStatus.OK, status)

    async def _get_report(
        self, compute: Callable[[], Awaitable[bytes]], request: Request, peer: DeviceCertificate
    ) -> Response:
        try:
            report = await compute()
        except ChildFailed as error:
            return error_response(
                HTTPStatus.SERVICE_UNAVAILABLE, f"the report failed, and nothing was changed: {error}"
            )
        self._check_lease()
        return Response(HTTPStatus.OK, JSON, report)

    def _sign(self, states: Sequence[HeadState]) -> tuple[bytes, ...]:
        return tuple(
            sign_acknowledgement(
                self._signer.sign, build_acknowledgement(state, self._ledger.epoch, self._certificate.der)
            )
            for state in states
        )

    async def _in_thread[Result](self, work: Callable[[], Result]) -> Result:
        result = await trio.to_thread.run_sync(work, limiter=self._limiter)
        self._check_lease()
        return result


def _download(ledger: VenueLedger, wanted: download_api.DownloadRequest, peer: DeviceCertificate) -> Response:
    essential = (ledger.replica.is_essential(one.log_id, peer.serial) for one in wanted.ranges)
    if download_api.is_limited_to_essential(peer) and not all(essential):
        return error_response(HTTPStatus.FORBIDDEN, f"{peer.name!r} is a courier, and may download only essential logs")
    return Response(HTTPStatus.OK, CBOR, api.encode_upload(ledger.replica.read(wanted)))


def _parse_since(request: Request, name: str = "since") -> int:
    since = request.query.get(name) or "0"
    if not (since.isascii() and since.isdigit() and len(since) < 16):
        raise api.BadSettlementMessage("since must be 0 or the cursor from an earlier response")
    return int(since)


def revoked_message(peer: DeviceCertificate) -> str:
    return f"{peer.name!r} was revoked, so its requests are rejected. Another device can forward its entries"


def _summarise_upload(sender: str, results: Sequence[api.BatchResult], commit_s: float) -> UploadSummary:
    return UploadSummary(
        sender,
        stored=sum(result.stored for result in results),
        known=sum(result.known for result in results),
        set_aside=sum(result.set_aside for result in results),
        refused=tuple(result.sentence for result in results if result.code is api.BatchStatus.REFUSED),
        commit_s=commit_s,
    )


def build_acknowledgement(state: HeadState, epoch: bytes, certificate: bytes) -> Acknowledgement:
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


def build_batch(ledger: VenueLedger, log_ids: Sequence[bytes], certificate: bytes) -> AcknowledgementBatch:
    return AcknowledgementBatch(ledger.highest_heads(log_ids), ledger.epoch, certificate)


def sign_decision(sign: SignStatement, check: CheckRow, certificate: bytes) -> bytes:
    """Sign the response to a decided online check. The bytes are deterministic."""
    decision = check.judgement
    assert decision is not None, "only decided checks are signed"
    response = CheckResponse(
        check.card, check.record_hash, decision.verdict, decision.allowed_minor, check.entries, certificate
    )
    return sign_check_response(sign, response)


def check_signatures(work: Sequence[UnverifiedEntries]) -> list[tuple[UnverifiedEntries, list[int]]]:
    """Pair each log's entries with the seqs of their invalid signatures."""
    return [(part, find_bad_signatures(part.first_seq, part.entries, part.log_key)) for part in work]


def json_response(status: int, payload: dict[str, object]) -> Response:
    return Response(status, JSON, json.dumps(payload).encode() + b"\n")


def error_response(status: int, message: str, headers: Mapping[str, str] = MappingProxyType({})) -> Response:
    return replace(json_response(status, {"error": message}), headers=headers)


def method_not_allowed(request: Request, allow: str) -> Response:
    message = f"{request.method} is not allowed for {request.path}; use {allow}"
    return replace(error_response(HTTPStatus.METHOD_NOT_ALLOWED, message), allow=allow)
