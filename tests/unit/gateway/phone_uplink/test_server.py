"""The public endpoint and a bar's side of a relay, with a phone that follows docs/spec/phone-uplink.md."""

import base64
import json
from types import SimpleNamespace

import pytest
import trio

from mesh.core.kinds import Kind, Lane, Role
from mesh.office.settings import SettingsChange, change_settings
from mesh.payments.courier.passes import issue_pass
from mesh.payments.courier.relay import PROOF_S, RelayVerifier
from mesh.payments.entries.heartbeat import Heartbeat
from mesh.shell.identity.keys import load_identity
from tests.support.couriers.site import Office
from tests.support.couriers.uplink import EMPTY, relay, running_uplink

NAME = f"{0:032}.0.1.{0:016}"


@pytest.fixture
async def event(tmp_path):
    """The gateway knows of a revocation and a new key. The bar does not."""
    office = await Office(tmp_path / "office").create("bar")
    await change_settings(office.directory, SettingsChange(typed={"phone_uplink": "example.org"}))
    await office.enrol("stolen", Role.GATEWAY)
    await office.revoke("stolen")
    await office.enrol("gateway", Role.GATEWAY)
    async with running_uplink(office) as running:
        yield running


async def test_relay_catches_up_and_then_sends_only_what_is_new(event):
    await event.bar.sell()
    await relay(event)
    assert event.bar.device.node.frontier.digest() == event.gateway.device.node.frontier.digest()
    up, down = await relay(event)
    assert up["parcels"] == down["parcels"] == []
    assert down["summary"]["changes"] == ""

    log_id, seq = await event.bar.sell()
    up, down = await relay(event)
    assert [name.rsplit(".", 1)[0] for name, _ in up["parcels"]] == [f"{log_id.hex()}.{seq}.{seq}"]
    assert event.gateway.has((log_id, seq))


async def test_control_entries_overtake_a_backlog_of_sales(event):
    await relay(event)
    await event.bar.sell()
    control_log = await event.bar.device.open_lane(Lane.CONTROL)
    await event.bar.device.append(Lane.CONTROL, Kind.CHECK_REQUEST, b"\x80")
    result = await event.near.run(event.far, budget=3600)
    assert [name[:32] for name, _ in result["parcels"]] == [control_log.hex()]
    assert result["more"]


async def test_unknown_bases_are_replaced_by_whole_summaries(event):
    await relay(event)
    lines = event.far.lines
    event.far.known = event.far.base = "f" * 32
    result = await event.far.run(event.near)
    assert result["want_summaries"] == [event.far.base]
    assert (result["parcels"], result["summary"]["base"], event.far.lines) == ([], "", lines)


async def test_short_request_cannot_multiply_a_large_summary(event):
    await event.far.run(SimpleNamespace(lines={"x" * 600_000}))
    copies = [{"id": digit * 32, "zone": "", "base": event.far.base, "changes": ""} for digit in "12"]
    status, reason = await event.public.request("POST", "/round", json.dumps(EMPTY | {"summaries": copies}).encode())
    assert status == 400 and b"bytes in all" in reason


async def test_damaged_parcel_does_not_hold_up_the_others(event):
    await relay(event)
    sale = await event.bar.sell()
    up = await event.near.run(event.far)
    result = await event.far.run(parcels=[(NAME, b"damaged"), *up["parcels"]])
    assert [(error["name"], error["status"]) for error in result["rejected"]] == [(NAME, 400)]
    assert event.gateway.has(sale)


async def test_remote_phone_gets_directions_but_no_guesses_and_leaves_no_trace(event):
    result = await event.far.run(names=[NAME], unix_ms=5)
    assert (result["want"], result["take"]) == ([NAME], [])
    assert "stops" in result and "drop" not in result
    assert event.gateway.device.neighbours.take_contacts((), trio.current_time()) == ()


async def test_long_poll_ends_for_a_sale_but_not_for_a_heartbeat(event):
    wait = event.public.wait
    await event.gateway.device.open_lane(Lane.TELEMETRY)
    before = await wait("")
    await event.gateway.device.append(Lane.TELEMETRY, Kind.HEARTBEAT, Heartbeat(next_s=10, zone="main").encode())
    assert await wait("") == before
    await event.bar.sell()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(relay, event)
        assert await wait(before) != before


async def test_passes_are_checked_before_the_body(event, tmp_path):
    (tmp_path / "other").mkdir()
    other = await Office(tmp_path / "other/office").create("bar")
    valid = event.public.own_pass
    refusals = {
        "": 401,
        "ü": 401,
        valid[:100]: 401,
        base64.b64encode(bytes(64) + event.bar.device.certificate.der).decode(): 401,
        issue_pass(load_identity(other.path("bar"))): 401,
        (await relay(event))[1]["proof"]: 401,
        issue_pass(load_identity(event.office.path("stolen"))): 403,
    }
    for offered, status in refusals.items():
        head = await event.public.announce(offered)
        assert head.startswith(f"HTTP/1.1 {status}")
        assert "connection: close" in head.lower() and "access-control-allow-origin: *" in head
    assert (await event.public.announce(valid, 3_000_000)).startswith("HTTP/1.1 413")
    assert (await event.public.request("GET", "/here"))[0] == 404
    await event.admission.pay_for_request(event.bar.device.certificate.serial, 10**10)
    assert (await event.public.announce(valid)).startswith("HTTP/1.1 429")


async def test_device_of_which_the_gateway_has_not_heard_can_vouch(event):
    await event.office.enrol("spare")
    event.public.own_pass = issue_pass(load_identity(event.office.path("spare")))
    assert (await event.public.request("GET", "/wait"))[0] == 200


async def test_malformed_rounds_are_refused(event):
    mistakes = [
        {"parcels": None},
        {"parcels": [[NAME, 5]]},
        {"parcels": [[NAME, "5"]]},
        {"parcels": [[7, 0]]},
        {"challenge": "xyz"},
        {"round_bytes": 0},
        {"round_bytes": "5"},
        {"summaries": [{"id": "0" * 32, "zone": ""}]},
        {"summaries": [{"id": "0" * 32, "zone": "", "base": "", "changes": "ü"}]},
        {"names": [f"{0:032}.0.{last}.{0:016}" for last in range(4097)]},
    ]
    for body in [b"", b"[]", b"\xff", *(json.dumps(EMPTY | mistake).encode() for mistake in mistakes)]:
        for place in (event.public, event.bar):
            status, reason = await place.request("POST", "/round", body)
            assert status == 400, reason


async def test_bar_counts_as_connected_only_with_a_gateways_proof(event):
    async def is_connected_after(challenge, proof):
        await event.bar.request("POST", "/relay", json.dumps({"challenge": challenge, "proof": proof}).encode())
        return event.bar.device.site.has_phone(started_s)

    started_s = trio.current_time()
    up, down = await relay(event)
    challenge = up["challenge"]
    for name in ("bar", "stolen"):
        forged = issue_pass(load_identity(event.office.path(name)), bytes.fromhex(challenge))
        assert not await is_connected_after(challenge, forged)
    assert not await is_connected_after("00", (await event.far.run(challenge="00"))["proof"])
    assert await is_connected_after(challenge, down["proof"])

    event.gateway.device.uplinks[0].reached = False
    assert "proof" not in (await relay(event))[1]


async def test_proof_expires(event):
    verifier = RelayVerifier(event.bar.device)
    challenge = verifier.challenge(0)
    proof = issue_pass(event.gateway.device.identity, bytes.fromhex(challenge))
    assert verifier.accept(challenge, proof, PROOF_S - 1)
    assert not verifier.accept(challenge, proof, PROOF_S)
