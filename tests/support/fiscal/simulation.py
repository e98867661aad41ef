"""In-process simulation of a register, its fiscal agent and the mock fiscal API, in virtual time."""

import random
from collections.abc import Mapping
from contextlib import ExitStack
from copy import replace
from dataclasses import dataclass
from datetime import UTC, datetime
from email.utils import format_datetime
from pathlib import Path
from typing import Any, Final
from urllib.parse import parse_qsl, urlsplit

from gateway.fiscal.acknowledgements import AcknowledgementPublisher
from gateway.fiscal.agent import AgentContext, AgentProgress, SystemAgent
from gateway.fiscal.client import ApiKey, ApiThrottle, FiscalClient, RequestFailure, TokenCache
from gateway.fiscal.lookup import History, fetch_records
from gateway.fiscal.ordering import MoneyLog, order_sales
from gateway.fiscal.outbox import FiscalOutbox, FiscalSystem, ProcessedSale, open_outbox
from gateway.fiscal.pending import Worker
from gateway.fiscal.phases import Live
from gateway.fiscal.receipt import vat_codes
from gateway.fiscal.records import Declared
from gateway.fiscal.sales_source import LedgerSale, PendingSales
from gateway.fiscal.settings import Settings, read_settings
from gateway.fiscal.state import Chain
from gateway.fiscal_trial import settings as trial_settings
from gateway.fiscal_trial import wire as trial_wire
from gateway.fiscal_trial.initial_state import create_state, set_up_venue
from gateway.fiscal_trial.journal import report
from gateway.fiscal_trial.resources import set_system_mode
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.server import _json
from gateway.fiscal_trial.vat import VAT_RATES
from mesh.core.chain import parse_genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Role
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.receipt_print import PrintBody
from mesh.payments.entries.sale import LineKind, OrderLine, SaleBody, decode_sale
from mesh.payments.formats.fiscal_mark import FiscalMark, decode_stored_mark
from mesh.web.http import JSON, Request, Response
from tests.support.factory import LogWriter, Venue
from tests.support.fiscal.sales import BEERS, DECLARED, PRICES, SOLD_MS, sold

VENUE: Final = Venue()
BAR: Final = VENUE.device("B07", Role.READER)
HOUR_MS: Final = 3_600_000
FISH: Final = ((LineKind.GOODS, 2, 1, 435, 1000),)
"""An order that tests make the API reject, by the text "Fish"."""
ORDERS: Final = (
    sold(*BEERS, by={PaymentMethod.WRISTBAND: 1500}),
    sold(*BEERS, by={PaymentMethod.VOUCHER: 1000, PaymentMethod.CASH: 500}),
    sold(*BEERS, (LineKind.TIP, 0, 1, 100, None), by={PaymentMethod.CARD: 1600}),
    sold(*BEERS, discount=1300),
    sold(BEERS[0], (LineKind.CUP_BACK, 3, -1, 100, None)),
)
_UNDOCUMENTED: Final = {
    "replay_hash": trial_settings.ReplayHash,
    "replay_base64": trial_settings.ReplayBase64,
    "replay_record": trial_settings.ReplayRecordRule,
    "resolved_id": trial_settings.ResolvedIdRule,
    "remaining": trial_settings.RemainingRule,
    "old_anchor": trial_settings.OldAnchor,
    "finishes": trial_settings.CompletionRule,
    "sums": trial_settings.SumsRule,
    "list_order": trial_settings.ListOrder,
    "rejected_records": trial_settings.RejectedRecords,
    "time_format": trial_settings.TimeFormat,
}


class Crash(Exception):
    """A simulated power cut on the agent's machine."""


def refund_line(line: OrderLine) -> OrderLine:
    """Return the line that refunds `line`."""
    net = None if line.net_minor is None else -line.net_minor
    return replace(line, quantity=-line.quantity, gross_minor=-line.gross_minor, net_minor=net)


class Register:
    """A `SalesSource` whose register randomly refunds, reprints and restarts, and whose entries arrive in chunks."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.logs = [LogWriter(BAR)]
        self.sold: list[str] = []
        """Source keys of the expected transactions, in order."""
        self.copied: list[str] = []
        """The same for reprints."""
        self.last: SaleBody | None = None
        self.arrived: dict[bytes, int] = {}
        """Number of entries in the ledger, by log id."""
        self.news = True

    def sells(self, now_ms: int, sale: SaleBody | None = None) -> None:
        """Sign `sale`, or else a random sale or refund."""
        if self.rng.random() < 0.1:
            self.logs.append(LogWriter(BAR, number=len(self.logs), known=self.logs))
        log, number = self.logs[-1], len(self.sold) + 1
        may_refund, sale = sale is None, sale or self.rng.choice(ORDERS)
        order = replace(sale.order, begun_ms=now_ms - self.rng.choice((5_000, 2 * HOUR_MS)))
        sale = replace(sale, number=number, nonce=number.to_bytes(16, "big"), order=order)
        if may_refund and self.last is not None and self.rng.random() < 0.2:
            lines = self.last.order.lines[self.rng.choice((0, 1)) :]
            refund = replace(self.last.order, lines=tuple(map(refund_line, lines)))
            paid = sum(line.gross_minor for line in refund.lines)
            tenders = (replace(self.last.tenders[0], amount_minor=paid),)
            sale, self.last = replace(sale, order=refund, tenders=tenders, about=self.last.nonce), None
        else:
            self.last = sale
        # Its clock jumps, but not at its very first sale: that one would really look too old.
        log.time_ms = now_ms + self.rng.choice((0,) * 8 + (-90_000, 90_000, -100 * HOUR_MS if self.sold else 0))
        log.append(Kind.SALE, sale.encode())
        self.sold.append(f"{log.log_id.hex()}/{log.head_seq}/1")

    def reprints(self, number: int) -> None:
        log = self.logs[-1]
        log.append(Kind.PRINT, PrintBody(number.to_bytes(16, "big"), number, len(self.copied) + 1, 0).encode())
        self.copied.append(f"{log.log_id.hex()}/{log.head_seq}/3")

    def arrives(self, *, whole: bool) -> None:
        """Deliver all entries, or a random part of one log, to the ledger."""
        for log in self.logs if whole else self.rng.sample(self.logs, 1):
            here = self.arrived.get(log.log_id, 0)
            upto = len(log.entries) if whole else self.rng.randint(here, len(log.entries))
            self.news |= upto > here
            self.arrived[log.log_id] = upto

    # -- The ledger, as the agent sees it --------------------------------------------------------------------------

    def has_new_entries(self, register: str) -> bool:
        return self.news

    def register_ms(self, register: str) -> int:
        return max((self._entries(log)[-1].time_ms for log in self.logs if self.arrived.get(log.log_id)), default=0)

    def waiting(self, register: str, sent: Mapping[bytes, ProcessedSale]) -> PendingSales:
        self.news = False
        logs = [
            MoneyLog(parse_genesis(log.entries[0], VENUE.root), self._entries(log))
            for log in self.logs
            if self.arrived.get(log.log_id)
        ]
        found = order_sales(logs, (), max((one.receipt for one in sent.values()), default=0))
        sales = (LedgerSale(BAR.certificate.serial, *one) for one in found.sales if one[1].nonce not in sent)
        return PendingSales(tuple(sales), found.missing)

    def sale(self, sent: ProcessedSale) -> SaleBody | None:
        log = next(one for one in self.logs if one.log_id == sent.log_id)
        return decode_sale(decode_entry(log.entries[sent.seq]).body)

    def prices(self, entry: Entry, sale: SaleBody) -> Any:
        return PRICES

    def _entries(self, log: LogWriter) -> list[Entry]:
        return [decode_entry(data) for data in log.entries[: self.arrived[log.log_id]]]


@dataclass
class Api:
    """The mock API behind an unreliable transport."""

    rng: random.Random
    now_ms: int = SOLD_MS
    is_up: bool = True
    is_calm: bool = False
    loses: str = ""
    """The fault to inject into every request. If empty, faults are random."""

    def __post_init__(self) -> None:
        state, group = create_state(bytes(32), self.now)
        self.state, self.key, self.systems = set_up_venue(state, group, 1, self.now)
        # Choose each undocumented behaviour at random, and configure the agent to match.
        self.answers = {name: str(self.rng.choice(list(kind))) for name, kind in _UNDOCUMENTED.items()}
        settings = self.state.settings.with_value("tokens_per_minute", "1000000")
        for name, value in self.answers.items():
            settings = settings.with_value(name, value)
        self.state = replace(self.state, settings=settings)

    @property
    def settings(self) -> Settings:
        """The agent settings that `tapmesh fiscal probe` would detect."""
        return read_settings(self.answers)

    @property
    def now(self) -> datetime:
        return datetime.fromtimestamp(self.now_ms / 1000, UTC)

    async def send(self, request: Request) -> Response | RequestFailure:
        self.now_ms += 200
        fate = "answered"
        if not self.is_up:
            fate = "not sent"
        elif not self.is_calm:
            faults = ("not sent", "lost", "lost answer", "crash", "crash behind", "500", "429", "503", "login page")
            fate = self.rng.choice(("answered",) * 24 + faults + ("403", "suspended"))
        match self.loses or fate:
            case "not sent":
                return RequestFailure("no network", may_have_arrived=False)
            case "lost":
                return RequestFailure("it broke off", may_have_arrived=True)
            case "crash":
                raise Crash
            case "403" | "500" | "429" | "503":
                return self._response(trial_wire.error_response(int(fate), "as it likes", 2 if fate == "503" else None))
            case "login page":
                return Response(200, "text/html", b"<html>Welcome to the hotel")
            case _:
                pass
        parts = urlsplit(request.path)
        parsed = trial_wire.TrialRequest(
            request.method,
            parts.path,
            request.headers,
            request.body,
            dict(parse_qsl(parts.query, keep_blank_values=True)),
        )
        if fate == "suspended":
            self.state = set_system_mode(self.state, "SUSPENDED")
        response, self.state = handle_request(self.state, parsed, TrialContext(self.now))
        if fate == "suspended":
            self.state = set_system_mode(self.state, "OPERATIVE")
        if fate == "crash behind":
            raise Crash
        return (
            RequestFailure("it broke off", may_have_arrived=True)
            if "lost answer" in (fate, self.loses)
            else self._response(response)
        )

    def _response(self, response: trial_wire.TrialResponse) -> Response:
        return Response(
            response.status,
            JSON,
            _json(response.body),
            headers={"date": format_datetime(self.now, usegmt=True), **response.headers},
        )

    @property
    def journal(self) -> dict[str, Any]:
        return report(self.state)[0]

    @property
    def transactions(self) -> list[str]:
        return self.entries("TRANSACTION::")

    def entries(self, record_type: str) -> list[str]:
        """Return the source keys of the accepted records of a type, in chain order."""
        records = self.state.chains[self.systems[0]].records.values()
        return [one.metadata["entry"] for one in records if one.type.startswith(record_type) and not one.rejection]


class InlineWorker(Worker):
    """Uses no thread, which would make a simulation on a mock clock slow."""

    async def run(self, call: Any, *arguments: Any) -> Any:
        return call(*arguments)


class Agent:
    """A production `SystemAgent` that is restarted after each crash."""

    def __init__(self, api: Api, register: Register, directory: Path) -> None:
        self.api, self.register, self.directory = api, register, directory
        codes = vat_codes(VAT_RATES, "NOT_SUBJECT")
        self.declared: Declared = replace(DECLARED, register="B07", codes=codes, settings=api.settings)
        self.news: list[AgentProgress] = []
        self.marks: dict[int, FiscalMark] = {}
        """Replicated acknowledgements, by register."""
        self.wrong_ms = api.rng.choice((0, 0, -600_000, 600_000, 40 * HOUR_MS))
        """Error of the agent's clock."""
        self._open = ExitStack()
        self.starts()

    @property
    def outbox(self) -> FiscalOutbox:
        return self._context.outbox

    def starts(self) -> None:
        self._open.close()
        self.directory.mkdir(exist_ok=True)
        outbox = self._open.enter_context(open_outbox(self.directory))
        if not outbox.systems():
            system = self.api.systems[0]
            outbox.keep_system(FiscalSystem(system, "B07", 0, "", Chain(system)))
        self.register.news = True
        sent = {one.nonce: one for one in outbox.sales()}
        throttle = ApiThrottle(lambda low, high: low, lambda: self.api.now_ms + self.wrong_ms)
        jitter = min  # The lower bound.
        self._context = AgentContext(self.register, sent, outbox, throttle.now_ms, jitter, InlineWorker())
        tokens = TokenCache(ApiKey(self.api.key.key, self.api.key.secret), self.api, throttle)
        self.client = FiscalClient(self.api, tokens, throttle)
        publisher = AcknowledgementPublisher(self.put, sent.values(), self.news.append)
        self.system = SystemAgent(outbox.systems()[0], self.declared, self.client, self._context, publisher.on_progress)
        publisher.publish(self.system.chain)

    async def takes_over(self, directory: Path) -> None:
        """Resume on a new machine with an empty outbox."""
        self.directory = directory
        self.starts()
        records = await fetch_records(self.client, *self.api.systems)
        await self.system.take_over(History(records))

    async def finishes(self) -> None:
        """Deliver all entries, and run without faults until the queue is empty."""
        self.api.is_up = self.api.is_calm = True
        self.register.arrives(whole=True)
        for _ in range(20 * (len(self.register.sold) + 1)):
            if not await self.works():
                return
        raise AssertionError((self.system.chain, self.news[-1]))

    def put(self, mark: FiscalMark) -> None:
        """As :class:`gateway.settlement.fiscal_marks.FiscalAckStore` does."""
        if not self.marks or mark.receipt >= self.marks[mark.register].receipt:
            self.marks[mark.register] = decode_stored_mark(mark.encode())

    async def works(self) -> bool:
        """Run one step. Return True if work remains."""
        try:
            pause_s = await self.system.run_once()
            self.api.now_ms += int(pause_s * 1000)
        except Crash:
            self.starts()
            return True
        return self.is_behind

    @property
    def is_behind(self) -> bool:
        return not isinstance(self.system.chain.phase, Live) or self.register.news or self.system.waiting > 0

    def close(self) -> None:
        self._open.close()
