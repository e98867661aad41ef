"""The OpenAPI descriptions and webhook signatures against the traffic of running programs.

`example_receiver.shop` and `online_shop.Shop` check every exchange in every test. The tests here make
sure that everything described also occurs.
"""

import http.client
import json
import secrets
from contextlib import closing
from copy import replace
from functools import partial

import pytest
import trio
from jsonschema import Draft202012Validator
from openapi_core.validation.request.exceptions import InvalidRequestBody
from openapi_spec_validator import OpenAPIV31SpecValidator
from standardwebhooks import Webhook, WebhookVerificationError

from gateway.backends.secret import SECRET_FILE, format_secret
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.limits import SHOP_ORDER_ID_CHARS_MAX, SHOP_REQUEST_BYTES_MAX, STOCK_NUMBER_MAX
from mesh.payments.entries.bank_payout import BankPayout, PayoutMethod
from mesh.payments.entries.manager_adjustment import ManagerAdjustment, Reason
from mesh.payments.entries.payment_methods import PaymentMethod
from mesh.payments.entries.reimbursement import ReimbursementBody
from mesh.payments.entries.sale import DiscountReason, LineKind, OrderLine, Tender
from mesh.payments.entries.wristband_record import RECORD_BYTES, record_hash
from mesh.web.connection_limit import ConnectionLimit
from tests.support.backends.example_receiver import shop
from tests.support.backends.gateway import gateway, secret_of
from tests.support.backends.sale_events import BEER, sale_body
from tests.support.backends.sales import Register, until_delivered
from tests.support.deadline import DEADLINE_S
from tests.support.devices.replicas import store_logs
from tests.support.factory import LogWriter, Wristband
from tests.support.network.openapi import check_shop, check_webhook, description
from tests.support.processes.nodes import own_venue
from tests.support.processes.programs import eventually
from tests.support.settlement.online_shop import Event, Shop
from tests.support.settlement.shop_api import shop as shop_api

__all__ = ["shop_api"]
pytestmark = pytest.mark.full


@pytest.mark.parametrize("name", ["webhooks", "shop"])
def test_description_and_its_examples_are_valid(name):
    document = description(name)
    OpenAPIV31SpecValidator(document).validate()
    for schema in document["components"]["schemas"].values():
        for example in schema.get("examples", ()):
            Draft202012Validator({**schema, "components": document["components"]}).validate(example)


def trade_in_every_way(register):
    """Record every type of tap, and every kind of receipt line and discount."""
    band, replacement, cloned = (Wristband(register.venue, number) for number in (101, 102, 103))
    tap, operations = register._tap, (Operation.ISSUE, Operation.TOP_UP, Operation.REFUND, Operation.PAYOUT)
    taps = [*(tap(band, operation, 500) for operation in operations), tap(band, Operation.SALE, 100)]
    taps.append(tap(band, Operation.VOID, 100, about=taps[-1].tap_id))
    taps.append(tap(replacement, Operation.REISSUE, band.balance, about=band.sealed[:RECORD_BYTES]))
    taps += [tap(cloned, Operation.ISSUE, 500), tap(cloned.clone(), Operation.SALE, 400)]
    claim = ReimbursementBody(cloned.card, record_hash(cloned.sealed)[:16], taps[-1].tap_id, 400)
    taps.append(tap(cloned, Operation.SALE, 300))
    lines = [
        *(OrderLine(LineKind.GOODS, 1, 2, 600, 120, reason, 2000, 1080, 900) for reason in DiscountReason if reason),
        OrderLine(LineKind.CUP_OUT, 2, 2, 200, 0, 0, None, 400, None),
        OrderLine(LineKind.CUP_BACK, 2, -1, 200, 0, 0, None, -200, None),
        OrderLine(LineKind.TIP, 0, 1, 23, 0, 0, None, 23, None),
    ]
    sale, free = sale_body(101, lines), OrderLine(LineKind.GOODS, 1, 1, 600, 600, DiscountReason.GIFT, 2000, 0, 0)
    refund = sale_body(102, [replace(BEER, quantity=-1, gross_minor=-600, net_minor=-500)], about=sale.nonce)
    sales = [sale, refund, sale_body(103, [free], [Tender(PaymentMethod.GIVEN, 0, b"")])]
    register.append(
        *((Kind.TAP, body.encode()) for body in taps),
        (Kind.BORNE, claim.encode()),
        *((Kind.SALE, body.encode()) for body in sales),
    )
    register.sell_beers(1)


def manage_in_every_way(register):
    """Record payouts and adjustments for every account that only managers post to."""
    band, stolen = Wristband(register.venue, 104), LogWriter(register.venue.device("Stolen", Role.READER))
    register.append((Kind.TAP, register._tap(band, Operation.ISSUE, 500).encode()))
    untrusted = record_hash(band.sell(stolen, 100).written)[:16]
    store_logs(register.directory, stolen)
    debit = partial(ManagerAdjustment, subject=untrusted, card=band.card, wristband_minor=-100)
    adjustments = [debit(reason=reason) for reason in (Reason.UNTRUSTED_TAP, Reason.PAID_BY_HAND, Reason.EXPIRY)]
    adjustments.append(ManagerAdjustment(reason=Reason.CORRECTION, subject=bytes(16), trader="Tacos", trader_minor=5))
    payouts = (BankPayout(bytes([one] * 16), bytes(16), band.card, 50, one, bytes(32)) for one in PayoutMethod)
    register.append(
        (Kind.REVOCATION, register.venue.revoke(stolen.device, {})),
        *((Kind.MANAGER_ADJUSTMENT, one.encode()) for one in adjustments),
        *((Kind.BANK_PAYOUT, one.encode()) for one in payouts),
        lane=Lane.CONTROL,
    )


@pytest.mark.proves("C7")
def test_every_event_type_is_described_and_either_secret_verifies_it(tmp_path):
    register = Register(own_venue(), tmp_path)
    register.open_event()
    trade_in_every_way(register)
    manage_in_every_way(register)
    keys = [secret_of(register.directory), format_secret(secrets.token_bytes(32))]
    (register.directory / SECRET_FILE).write_text("\n".join(keys), encoding="utf-8")
    with shop(tmp_path, keys[1]) as backend:
        backend.open()
        with gateway(register, f"accounts+sales+{backend.address}") as program:
            until_delivered(program)
    batches = []
    for headers, body in backend.requests():
        batch, same = (Webhook(key).verify(body, headers) for key in keys)
        assert batch == same
        batches.append(batch)
        for key, data in ((keys[0], body.replace(b"EUR", b"USD")), (format_secret(bytes(32)), body)):
            with pytest.raises(WebhookVerificationError):
                Webhook(key).verify(data, headers)

    taps, sales = ([event for batch in batches for event in batch.get(key, ())] for key in ("events", "sales"))
    lines = [line for sale in sales for line in sale["lines"]]
    schemas = description("webhooks")["components"]["schemas"]
    for name, key, objects in (("Tap", "type", taps), ("Tap", "account", taps), ("Line", "kind", lines)):
        assert {one[key] for one in objects} == set(schemas[name]["properties"][key]["x-extensible-enum"])
    assert {line["method"] for line in lines} == set(schemas["Method"]["x-extensible-enum"])
    assert {event["venue_id"] for event in taps + sales} == {register.venue.root.venue_id.hex()}

    later = json.dumps({**batches[0], "sales": [{**sales[0], "table": 7}], "events": []}).encode()
    check_webhook(headers, later, strict=False)
    with pytest.raises(InvalidRequestBody):
        check_webhook(headers, later)


def test_every_shop_operation_and_status_is_described(tmp_path):
    event = Event(tmp_path)
    event.deliver()
    event.enrol_all()
    with event.service() as service:
        client, address = Shop(service.until("shop")), service.until("ready")["address"]
        event.forward(address, event.office / "manager")
        longest = "x" * SHOP_ORDER_ID_CHARS_MAX
        responses = {
            "put": [client.take(longest, 1), client.take(longest, 2), client.take("b", STOCK_NUMBER_MAX)],
            "delete": [client.ask("DELETE", longest)],
        }
        responses["put"] += [client.take(longest, 1), client.take("c", 0)]
        responses["put"].append(client.ask("PUT", "d", " " * (SHOP_REQUEST_BYTES_MAX + 1)))
        for method, seen in responses.items():
            seen += [client.ask(method.upper(), "e", secret="wrong"), client.ask(method.upper(), f"{longest}x")]
    (operations,) = description("shop")["paths"].values()
    assert {method: {str(status) for status, _ in seen} for method, seen in responses.items()} == {
        method: set(operation["responses"]) - {"default", "503"}
        for method, operation in operations.items()
        if method != "parameters"
    }


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
async def test_overloaded_shop_responds_as_described(shop_api, nursery, mock_clock, method):
    """The service itself would need over a thousand slow clients."""
    shop_api._limit = limit = ConnectionLimit(1)
    listeners = await nursery.start(partial(trio.serve_tcp, shop_api.connection, 0, host="127.0.0.1"))
    path, headers = "/v1/orders/slow", {"Content-Length": "2"}

    def send_two_requests_without_their_bodies():
        first, second = (http.client.HTTPConnection(*listeners[0].socket.getsockname(), DEADLINE_S) for _ in range(2))
        with closing(first), closing(second):
            first.request(method, path, headers=headers)
            eventually(lambda: limit.active)
            second.request(method, path, headers=headers)
            response = second.getresponse()
            return response, response.read()

    response, data = await trio.to_thread.run_sync(send_two_requests_without_their_bodies)
    assert response.status == 503
    check_shop(method, path, "", headers, response, data)
