"""The independently written client and mock agree: the mock accepts every valid sale, with sum checks enabled."""

import json
import random
from copy import replace
from datetime import UTC, datetime
from typing import Any, Final
from uuid import UUID

import pytest

from gateway.fiscal.formats import canonical_json, format_timestamp
from gateway.fiscal.receipt import vat_codes
from gateway.fiscal.records import records_of
from gateway.fiscal.settings import Settings, WristbandPayment
from gateway.fiscal_trial.initial_state import create_state, set_up_venue
from gateway.fiscal_trial.rules import TrialContext, handle_request
from gateway.fiscal_trial.vat import VAT_EXEMPTIONS, VAT_RATES
from gateway.fiscal_trial.wire import TrialRequest
from mesh.core.entry import Entry
from mesh.core.kinds import Kind
from mesh.limits import SALE_LINES_MAX, SALE_TENDERS_MAX
from mesh.payments.entries.payment_methods import PAYMENT_METHODS, PaymentMethod
from mesh.payments.entries.sale import DiscountReason, LineKind, Order, OrderLine, SaleBody, Tender
from mesh.payments.views.register.vat import net_amounts
from tests.support.fiscal.sales import DECLARED, PRICES, SOLD_MS

RATES: Final = {1: 2000, 2: 1000, 3: None, 5: 550}


def order(rng: random.Random) -> tuple[OrderLine, ...]:
    """Any order that a register takes: goods, gifts, cups either way, tips, alone or together."""
    raw = []
    for _ in range(rng.choice((1, 2, 3, 8, SALE_LINES_MAX))):
        kind = rng.choice(list(LineKind))
        product = {LineKind.TIP: 0, LineKind.CUP_BACK: 3, LineKind.CUP_OUT: 3}.get(kind) or rng.choice((1, 2, 5))
        product = 0 if kind is LineKind.TIP else product
        quantity = rng.randint(1, 9) * (-1 if kind is LineKind.CUP_BACK else 1)
        unit = rng.choice((0, 1, 350, 650, 99_999))
        discount = rng.choice((0, unit * quantity, unit * quantity // 3)) if kind is LineKind.GOODS else 0
        raw.append((kind, product, quantity, unit, discount, RATES.get(product), quantity * unit - discount))
    found = net_amounts([(gross, rate) for *_, rate, gross in raw])
    return tuple(
        OrderLine(kind, product, quantity, unit, discount, DiscountReason.GIFT if discount else 0, rate, gross, net)
        for (kind, product, quantity, unit, discount, rate, gross), net in zip(raw, found, strict=True)
    )


def tenders(rng: random.Random, total: int) -> tuple[Tender, ...]:
    references = {
        PaymentMethod.WRISTBAND: bytes(range(16)),
        PaymentMethod.CARD: rng.choice((b"", b"5017############12 123", b"************1234 AB", "é".encode())),
        PaymentMethod.VOUCHER: rng.choice((b"", b"V 12", b"\xff\x00")),
    }
    kinds = [rng.choice(sorted(PAYMENT_METHODS)) for _ in range(rng.choice((1, 2, SALE_TENDERS_MAX)))]
    parts = [total // len(kinds)] * len(kinds)
    parts[0] += total - sum(parts)
    return tuple(Tender(kind, part, references.get(kind, b"")) for kind, part in zip(kinds, parts, strict=True))


@pytest.mark.parametrize("wristband", WristbandPayment)
@pytest.mark.full
def test_trial_server_takes_whatever_a_register_signs(wristband: WristbandPayment) -> None:
    rng = random.Random(wristband.value)
    now = datetime.fromtimestamp(SOLD_MS / 1000, UTC)
    state, group = create_state(bytes(32), now)
    state, key, (system,) = set_up_venue(state, group, 1, now)
    state = replace(state, settings=state.settings.with_value("sums", "checked"))
    declared = replace(
        DECLARED,
        codes=vat_codes(VAT_RATES, str(VAT_EXEMPTIONS[0]["code"])),
        settings=Settings(wristband_payment=wristband),
    )
    calls, bearer = 0, ""

    def post(path: str, content: Any) -> Any:
        nonlocal state, calls
        calls += 1
        headers = {
            "x-api-version": "2026-06-01",
            "x-idempotency-key": str(UUID(int=calls, version=4)),
            "authorization": f"Bearer {bearer}",
        }
        given, state = handle_request(
            state, TrialRequest("POST", path, headers, canonical_json({"content": content})), TrialContext(now)
        )
        assert given.status == 200, (given.body, json.dumps(content)[:3000])
        return given.body["content"]

    bearer = post("/tokens", {"type": "API_KEY", "key": key.key, "secret": key.secret})["authentication"]["bearer"]
    at = format_timestamp(SOLD_MS, declared.zone)
    for number in range(1, 120):
        lines = order(rng)
        total = sum(line.gross_minor for line in lines)
        rung_up = Order(PRICES.digest, rng.choice((0, 7)), 0, SOLD_MS - 5_000, lines)
        sale = SaleBody(number, number.to_bytes(16, "big"), rung_up, tenders(rng, total))
        entry = Entry(bytes(16), number, b"", SOLD_MS, Kind.SALE, b"", b"")
        begins, receipt = records_of(entry, sale, declared, PRICES)
        intention = {"type": "INTENTION", "system": {"id": system}, "operation": begins.operation(at, "")}
        begun = post("/records", intention)["id"]
        post("/records", {"type": "TRANSACTION", "record": {"id": begun}, "operation": receipt.operation(at, "")})
