"""The fiscal state machine submits each sale exactly once, in order, with an unbroken hash chain.

A register sells and restarts, and its entries arrive late and in chunks. The network and the agent can fail before or
after any request. The fake server implements only idempotency keys, and its records are compared with the sales.
"""

import json
import random
from copy import replace
from dataclasses import dataclass, field
from typing import Any, Final

import pytest

from gateway.fiscal.chain import HOUR_MS, step
from gateway.fiscal.ordering import MoneyLog, order_sales
from gateway.fiscal.phases import ApiReachable, Due, Live, NotSent, Outage, RecordAccepted, ResponseLost, Stopped
from gateway.fiscal.protocol import RecordRequest
from gateway.fiscal.records import FiscalRecord, RecordSource, RecordStep, records_of
from gateway.fiscal.state import Chain, decode_chain, encode_chain
from mesh.core.chain import parse_genesis
from mesh.core.entry import Entry, decode_entry
from mesh.core.kinds import Kind, Role
from mesh.payments.entries.sale import OrderLine, SaleBody
from tests.support.factory import LogWriter, Venue
from tests.support.fiscal.sales import BEERS, DECLARED, PRICES, SOLD_MS, sold

VENUE: Final = Venue()
BAR: Final = VENUE.device("B07", Role.READER)
SALES: Final = 14


@dataclass(slots=True)
class Server:
    """Accepts every request once per idempotency key."""

    answers: dict[str, tuple[bytes, RecordAccepted]] = field(default_factory=dict)
    taken: list[tuple[RecordAccepted, RecordRequest]] = field(default_factory=list)

    def post(self, request: RecordRequest) -> RecordAccepted:
        key = request.headers["X-Idempotency-Key"]
        if key not in self.answers:
            answer = RecordAccepted(f"id{len(self.taken)}", f"signature{len(self.taken)}")
            self.answers[key] = request.body, answer
            self.taken.append((answer, request))
        body, answer = self.answers[key]
        assert body == request.body, "another body under the same key would be refused"
        return answer


class Register:
    """A register that randomly refunds and restarts."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.logs = [LogWriter(BAR)]
        self.sold: list[str] = []
        self.last: SaleBody | None = None

    def sells(self, now_ms: int) -> None:
        if self.rng.random() < 0.2:
            self.logs.append(LogWriter(BAR, number=len(self.logs), known=self.logs))
        log, number = self.logs[-1], len(self.sold) + 1
        sale = replace(sold(*BEERS), number=number, nonce=number.to_bytes(16, "big"))
        if self.last is not None and self.rng.random() < 0.3:
            back = replace(self.last.order, lines=tuple(map(_reversed, self.last.order.lines)))
            tenders = tuple(replace(one, amount_minor=-one.amount_minor) for one in self.last.tenders)
            sale, self.last = replace(sale, order=back, tenders=tenders, about=self.last.nonce), None
        else:
            self.last = sale
        log.time_ms = now_ms + self.rng.choice((0,) * 8 + (-90_000, 90_000))  # Its clock jumps.
        log.append(Kind.SALE, sale.encode())
        self.sold.append(f"{log.log_id.hex()}/{log.head_seq}")


def _reversed(line: OrderLine) -> OrderLine:
    net = None if line.net_minor is None else -line.net_minor
    return replace(line, quantity=-line.quantity, gross_minor=-line.gross_minor, net_minor=net)


class Agent:
    """A minimal driver that keeps only the chain and the API's record ids."""

    def __init__(self, server: Server, rng: random.Random) -> None:
        self.server, self.rng = server, rng
        self.stored = encode_chain(Chain("system"))
        self.accepted = set[RecordSource]()
        self.by_sale: dict[bytes, str] = {}
        self.arrived: dict[bytes, tuple[bytes, dict[int, Entry]]] = {}
        self.sales: tuple[tuple[Entry, SaleBody], ...] = ()
        self.has_news = False

    def hears(self, log: LogWriter, seq: int) -> None:
        _, entries = self.arrived.setdefault(log.log_id, (log.entries[0], {}))
        entries[seq] = decode_entry(log.entries[seq])
        self.has_news = True

    def waiting(self) -> tuple[FiscalRecord | None, int]:
        """Return the oldest pending record and the number of records after it."""
        if self.has_news:
            logs = [
                MoneyLog(parse_genesis(genesis, VENUE.root), list(entries.values()))
                for genesis, entries in self.arrived.values()
            ]
            self.sales, self.has_news = order_sales(logs).sales, False
        left = [one for one in self.sales if one[1].nonce not in self.by_sale]
        if not left:
            return None, 0
        entry, sale = left[0]
        original = next((one for _, one in self.sales if one.nonce == sale.about), None)
        records = records_of(entry, sale, DECLARED, PRICES, original)
        is_begun = records[0].source in self.accepted
        return records[is_begun], 2 * len(left) - 1 - is_begun

    def works(self, now_ms: int, *, is_up: bool, is_calm: bool = False) -> bool:
        """Send at most one request. Return True if work remains."""
        chain = decode_chain(self.stored)
        first, behind = self.waiting()
        if isinstance(chain.phase, Outage) and is_up:
            chain = step(chain, ApiReachable(), DECLARED)
        about_id = self.by_sale[first.original_nonce] if first is not None and first.original_nonce else ""
        chain = step(chain, Due(now_ms, now_ms, first, behind, about_id), DECLARED)
        assert not isinstance(chain.phase, Stopped)
        self.stored = encode_chain(chain)
        if chain.request is None:
            return first is not None or not isinstance(chain.phase, Live)
        fate = "answered" if is_up else "not sent"
        if is_up and not is_calm:
            fate = self.rng.choice(("answered",) * 6 + ("lost", "lost answer", "crash", "not sent"))
        assert chain.sending is not None
        match fate:
            case "answered":
                answer = self.server.post(chain.request)
                place = chain.sending.source
                self.accepted.add(place)
                if first is not None and place == first.source and place.step is RecordStep.TRANSACTION:
                    self.by_sale[first.nonce] = answer.record_id
                chain = step(chain, answer, DECLARED)
            case "not sent":
                chain = step(chain, NotSent(), DECLARED)
            case _:
                if fate == "lost answer" or (fate == "crash" and self.rng.random() < 0.5):
                    self.server.post(chain.request)
                # A restart and a timeout produce the same event.
                chain = step(decode_chain(self.stored), ResponseLost(), DECLARED)
        self.stored = encode_chain(chain)
        return True


def check(server: Server, expected: list[str]) -> None:
    """Verify the accepted records using only the requests."""
    entries: list[str] = []
    anchor, seed, index = "", "", 0
    begun: dict[str, str] = {}
    at = ""
    for answer, request in server.taken:
        body: dict[str, Any] = json.loads(request.body)
        content = body["content"]
        is_replay = content["operation"]["type"] == "REPLAY"
        if is_replay:
            assert (content["operation"]["record"]["id"], content["operation"]["seed"]) == (anchor, seed)
            assert content["operation"]["recorded_at"] >= at
            at = content["operation"]["recorded_at"]
            content = content["operation"]["content"]
        if content["operation"]["type"] != "EVENT":
            entries.append(body["metadata"]["entry"])
        if content["type"] == "TRANSACTION":
            assert content["record"] == begun
        if is_replay:
            begun = {"id": anchor, "offset": str(index)}
            seed, index = request.headers["X-Replay-Hash"], index + 1
        else:
            begun = {"id": answer.record_id}
            anchor, seed, index = answer.record_id, answer.signature, 0
    assert entries == [f"{entry}/{which}" for entry in expected for which in (0, 1)]


@pytest.mark.parametrize("seed", range(40))
@pytest.mark.full
def test_each_sale_is_accepted_once_in_order_with_unbroken_seeds(seed: int) -> None:
    rng = random.Random(seed)
    server, register = Server(), Register(rng)
    agent = Agent(server, rng)
    on_the_way: list[tuple[LogWriter, int]] = []
    now_ms, is_up = SOLD_MS, True
    while len(register.sold) < SALES or on_the_way:
        now_ms += rng.choice((100, 1000, 10_000, HOUR_MS // 10))
        if len(register.sold) < SALES and rng.random() < 0.4:
            register.sells(now_ms)
            on_the_way.append((register.logs[-1], register.logs[-1].head_seq))
        for piece in list(on_the_way):
            if rng.random() < 0.7:
                agent.hears(*piece)
                if rng.random() < 0.8:  # Otherwise it comes again.
                    on_the_way.remove(piece)
        is_up = is_up if rng.random() < 0.9 else not is_up
        for _ in range(rng.randint(0, 6)):
            agent.works(now_ms, is_up=is_up)
    while agent.works(now_ms, is_up=True, is_calm=True):
        now_ms += 200
    check(server, register.sold)
