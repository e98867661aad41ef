"""The settlement service and gateways as real processes, with mutual TLS over loopback."""

import json
import shutil
import ssl
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from http import HTTPStatus
from pathlib import Path

import pytest
import trio

from gateway.settlement.api.app import ServiceEvents, ServiceOptions, run_settlement
from gateway.settlement.reports import report_process
from gateway.settlement_api import OfferedBatch
from gateway.upstreams.settlement import (
    NotSettlementService,
    SettlementClient,
    UpstreamRefused,
    UpstreamUnavailable,
    parse_upstream,
)
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.limits import SETTLEMENT_CONNECTIONS_PER_DEVICE_MAX, UPSTREAM_BATCH_BYTES_MAX
from mesh.payments.entries.rules import RULES_LATEST
from mesh.payments.formats.acknowledgement import decode_acknowledgement, verify_acknowledgement
from mesh.payments.running.device import open_device
from mesh.shell.identity.keys import load_identity
from mesh.shell.monitoring.monitor import Monitor
from mesh.shell.net.tls import HandshakeRefused, client_context, server_context
from mesh.web.http import Response
from tests.support.factory import EnrolledDevice, LogWriter, Venue, Wristband
from tests.support.processes.commands import GATEWAY, NODE, SETTLEMENT
from tests.support.processes.deployment import use_database
from tests.support.processes.nodes import NO_HEARTBEATS, Enrolled, aborts
from tests.support.processes.programs import Program, run, run_ok, unwrap
from tests.support.settlement.service import World, batches_of, connected, night, send_all, world

__all__ = ["world"]  # Fixtures.


async def send_for_ever(client: SettlementClient, runs: list[OfferedBatch]) -> None:
    while True:
        await client.post_runs(runs)


@pytest.mark.proves("S1.15")
@pytest.mark.proves("S1.14")
async def test_duplicate_uploads_are_posted_once_and_acknowledged(world: World) -> None:
    logs = night(world.venue)
    runs = batches_of(logs)
    with world.service() as service:
        address = service.until("ready")["address"]
        async with connected(world, "gateway", address) as client:
            first = await client.post_runs(runs)
            before = await client.report("/v1/ledger")
            again = await client.post_runs(runs)
            after = await client.report("/v1/ledger")
    assert sum(o.stored for o in first.outcomes) == sum(o.known for o in again.outcomes) == 75
    assert sum(o.stored for o in again.outcomes) == 0
    assert {**before, "verified": 0} == {**after, "verified": 0}
    assert after["sales_minor"] == 6650
    receipts = [verify_acknowledgement(data, world.venue.root).receipt for data in first.receipts]
    assert {(r.log_id, r.head_id) for r in receipts} == {(log.log_id, log.head_id) for log in logs}
    assert sum(receipt.sum_minor for receipt in receipts) == 6650


@pytest.mark.parametrize("body", [b"<html>", b"[1]", b"[" * 100_000])
async def test_malformed_report_raises_upstream_refused(
    world: World, monkeypatch: pytest.MonkeyPatch, body: bytes
) -> None:
    client = world.client("gateway", "https://127.0.0.1:9")

    async def answers(*_: object) -> Response:
        return Response(HTTPStatus.OK, "text/html", body)

    monkeypatch.setattr(client, "_request", answers)
    with pytest.raises(UpstreamRefused, match="did not return a JSON object"):
        await client.report("/v1/status")


async def test_client_waits_as_long_as_the_service_asks(world, mock_clock, monkeypatch):
    mock_clock.autojump_threshold, times = 0, []

    async def send(*_, **deadlines):
        times.append(trio.current_time())
        return Response(HTTPStatus.SERVICE_UNAVAILABLE, "", b"", headers={"retry-after": "40"})

    monkeypatch.setattr("gateway.upstreams.http_client.HttpClient.send", send)
    client = world.client("gateway", "https://127.0.0.1:9")
    for _ in range(2):
        with pytest.raises(UpstreamRefused, match="503"):
            await client.heads()
    assert times[1] - times[0] == 40


@pytest.fixture(params=["sqlite", "postgresql"])
def home(world, request):
    """The service's directory, with each kind of ledger."""
    if request.param == "postgresql":
        use_database(world.directory / "settlement", request.getfixturevalue("database_address"))
    return world.directory / "settlement"


@pytest.mark.full
async def test_no_upload_waits_for_a_report(world, home, monkeypatch):
    requested, uploaded, run_module = trio.Event(), trio.Event(), report_process.run_module

    async def run_after_the_upload(*arguments):
        requested.set()
        await uploaded.wait()
        return await run_module(*arguments)

    async def upload(address):
        await requested.wait()
        async with connected(world, "gateway", address) as client:
            await send_all(client, batches_of(night(world.venue)), 2)
        uploaded.set()

    monkeypatch.setattr(report_process, "run_module", run_after_the_upload)
    activated, ports = trio.open_memory_channel(1)
    async with trio.open_nursery() as nursery:
        events = ServiceEvents(on_active=activated.send_nowait)
        nursery.start_soon(run_settlement, home, "127.0.0.1", 0, events, ServiceOptions(), Monitor())
        address = f"https://127.0.0.1:{await ports.receive()}"
        nursery.start_soon(upload, address)
        async with connected(world, "gateway", address) as client:
            assert (await client.report("/v1/ledger"))["sales_minor"] == 6650
            (home / "device.toml").write_text("not TOML", encoding="utf-8")
            with pytest.raises(UpstreamRefused, match=r"503: the report failed.*not valid TOML"):
                await client.report("/v1/ledger")
            assert (await client.report("/v1/status"))["entries"] == 75
        nursery.cancel_scope.cancel()


@pytest.mark.proves("M6")
async def test_concurrent_duplicate_uploads_are_posted_once(world: World) -> None:
    world.device("second gateway", Role.GATEWAY)
    runs = batches_of(night(world.venue, 300), entries_max=7)
    stored: list[int] = []
    with world.service() as service:
        address = service.until("ready")["address"]
        async with (
            connected(world, "gateway", address) as one,
            connected(world, "second gateway", address) as other,
            trio.open_nursery() as nursery,
        ):

            async def send(client: SettlementClient, batch: int) -> None:
                stored.append(await send_all(client, runs, batch))

            nursery.start_soon(send, one, 3)
            nursery.start_soon(send, other, 2)
    assert sum(stored) == sum(run.count for run in runs) == 315
    ledger = world.ledger()
    assert (ledger["entries"], ledger["sales_minor"], len(ledger["conflicts"])) == (315, 30650, 1)


@pytest.mark.full
@pytest.mark.proves("S1.16")
async def test_resend_after_a_kill_during_upload_posts_once(
    world: World,
) -> None:
    runs = batches_of(night(world.venue, 600), entries_max=5)
    with world.service() as service:
        async with connected(world, "gateway", service.until("ready")["address"]) as client:
            await send_all(client, runs[:20], 4)
            async with trio.open_nursery() as nursery:
                nursery.start_soon(trio.to_thread.run_sync, service.kill)
                with pytest.raises(UpstreamUnavailable, match="stay queued"):
                    await send_for_ever(client, runs)
    with world.service() as service:
        async with connected(world, "gateway", service.until("ready")["address"]) as client:
            await send_all(client, runs, 50)
    ledger = world.ledger()
    assert (ledger["entries"], ledger["sales_minor"], ledger["balanced"]) == (615, 60650, True)
    verified = run(SETTLEMENT, "verify", "--dir", world.directory / "settlement")
    assert (verified.returncode, verified.stdout.split()[0]) == (0, "615")


async def test_acknowledgements_report_signature_verification(world: World) -> None:
    logs = night(world.venue)
    with world.service() as service:
        async with connected(world, "gateway", service.until("ready")["address"]) as client:
            await client.post_runs(batches_of(logs))
            page = await client.receipts(0)
            while not all(decode_acknowledgement(data).fully_verified for data in page.receipts):
                page = await client.receipts(0)
            assert len(page.receipts) == len(logs)
            assert (await client.receipts(page.next_since)).receipts == ()


@pytest.mark.proves("M7")
async def test_both_ends_reject_a_device_of_another_venue(world: World) -> None:
    stranger = load_identity(world.device("stranger", Role.GATEWAY, venue=Venue("Another venue")))
    with world.service() as service:
        address = service.until("ready")["address"]
        async with connected(world, "stranger", address) as client:
            with pytest.raises(HandshakeRefused, match="not issued by this venue"):
                await client.heads()
        service.until("note")
        gullible = client_context(stranger)
        gullible.load_verify_locations(cadata=world.venue.root.der)
        assert await answer_over(gullible, address) == b""
        assert "refused" in service.until("note")["text"]


async def answer_over(context: ssl.SSLContext, address: str) -> bytes:
    """Return the service's response over this TLS context; empty if the connection fails."""
    upstream = parse_upstream(address)
    stream = trio.SSLStream(await trio.open_tcp_stream(upstream.host, upstream.port), context, https_compatible=True)
    try:
        await stream.send_all(b"GET /v1/heads HTTP/1.1\r\nhost: x\r\n\r\n")
        return bytes(await stream.receive_some(1024))
    except trio.BrokenResourceError:
        return b""
    finally:
        await trio.aclose_forcefully(stream)


@pytest.mark.parametrize("role", [Role.READER, Role.TILL, Role.COURIER])
async def test_any_device_may_post(world: World, role: Role) -> None:
    world.device("bar with a cable", role)
    with world.service() as service:
        async with connected(world, "bar with a cable", service.until("ready")["address"]) as client:
            assert await send_all(client, batches_of(night(world.venue)), 8) == 75


async def test_gateway_sends_nothing_to_a_server_without_the_settlement_role(world: World) -> None:
    impostor = load_identity(world.device("impostor", Role.READER))
    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    heard: list[bytes] = []

    async def listen(socket: trio.SocketStream) -> None:
        stream = trio.SSLStream(socket, server_context(impostor), server_side=True, https_compatible=True)
        heard.append(bytes(await stream.receive_some(1024)))

    async with trio.open_nursery() as nursery:
        await nursery.start(trio.serve_listeners, listen, listeners)
        port = listeners[0].socket.getsockname()[1]
        async with connected(world, "gateway", f"https://127.0.0.1:{port}") as client:
            with pytest.raises(NotSettlementService, match="impostor"):
                await client.heads()
        nursery.cancel_scope.cancel()
    assert [data for data in heard if data] == []


@asynccontextmanager
async def raw_connection(world: World, address: str) -> AsyncIterator[trio.SSLStream[trio.SocketStream]]:
    upstream = parse_upstream(address)
    socket = await trio.open_tcp_stream(upstream.host, upstream.port)
    stream = trio.SSLStream(socket, client_context(load_identity(world.directory / "gateway")), https_compatible=True)
    try:
        yield stream
    finally:
        await trio.aclose_forcefully(stream)


async def read_to_end(stream: trio.SSLStream[trio.SocketStream]) -> bytes:
    data = b""
    while part := await stream.receive_some(65536):
        data += part
    return data


@pytest.mark.parametrize(
    ("request_bytes", "status"),
    [
        (b"POST /v1/runs HTTP/1.1\r\nhost: x\r\ncontent-length: 99999999999\r\n\r\n", b"413"),
        (b"POST /v1/runs HTTP/1.1\r\nhost: x\r\ncontent-length: -1\r\n\r\n", b"400"),
        (b"POST /v1/runs HTTP/1.1\r\nhost: x\r\ncontent-length: 3\r\nconnection: close\r\n\r\nabc", b"400"),
        (b"GET /v1/nothing HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n", b"404"),
        (b"GET /v1/runs HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n", b"405"),
        (b"GET /v1/receipts?since=x HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n", b"400"),
        (b"GET /v1/heads HTTP/1.1\r\nhost: x\r\ncookie: " + b"x" * 20_000 + b"\r\n\r\n", b"431"),
        (b"\x16\x03\x01 no http at all\r\n\r\n", b"400"),
    ],
)
async def test_bad_request_gets_an_error_message_and_the_service_continues(
    world: World, request_bytes: bytes, status: bytes
) -> None:
    with world.service() as service:
        address = service.until("ready")["address"]
        async with raw_connection(world, address) as stream:
            await stream.send_all(request_bytes)
            answer = await read_to_end(stream)
        head, _, body = answer.partition(b"\r\n\r\n")
        assert head.split()[1] == status
        assert len(json.loads(body)["error"]) > 10
        async with connected(world, "gateway", address) as client:
            assert await send_all(client, batches_of(night(world.venue)), 8) == 75


async def test_body_that_turns_out_too_long_is_refused(world: World) -> None:
    chunk = b"10000\r\n" + bytes(0x10000) + b"\r\n"
    chunks_that_fit = UPSTREAM_BATCH_BYTES_MAX // 0x10000
    with world.service() as service:
        async with raw_connection(world, service.until("ready")["address"]) as stream:
            await stream.send_all(b"POST /v1/runs HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n")
            for _ in range(chunks_that_fit + 1):
                await stream.send_all(chunk)
            assert (await stream.receive_some(1024)).split()[1] == b"413"


async def test_further_connections_of_a_device_do_not_cut_off_its_request(world: World) -> None:
    with world.service() as service:
        address = service.until("ready")["address"]
        async with raw_connection(world, address) as begun, AsyncExitStack() as stack:
            await begun.send_all(b"GET /v1/heads HTTP/1.1\r\nhost: x\r\n")
            clients = [world.client("gateway", address) for _ in range(2 * SETTLEMENT_CONNECTIONS_PER_DEVICE_MAX)]
            for client in clients:
                stack.push_async_callback(client.close)
                await client.heads()
            await begun.send_all(b"\r\n")
            assert (await begun.receive_some(1024)).split()[1] == b"200"
            # The oldest idle connection was evicted. Its client must notice, to compare heads again.
            with pytest.raises(UpstreamUnavailable, match="the connection was lost"):
                await clients[0].heads()
            await clients[0].heads()


async def test_slow_client_does_not_hold_up_the_others(world: World) -> None:
    with world.service() as service:
        address = service.until("ready")["address"]
        async with raw_connection(world, address) as slow, connected(world, "gateway", address) as client:
            await slow.send_all(b"POST /v1/runs HTTP/1.1\r\nhost: x\r\ncontent-length: 5000000\r\n\r\nabc")
            assert await send_all(client, batches_of(night(world.venue)), 8) == 75


async def test_client_without_a_certificate_is_not_answered(world: World) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.load_verify_locations(cadata=world.venue.root.der)
    with world.service() as service:
        assert await answer_over(context, service.until("ready")["address"]) == b""
        assert "refused" in service.until("note")["text"]


def test_port_that_is_taken_is_named(world: World) -> None:
    world.device("second settlement", Role.SETTLEMENT)
    with world.service() as service:
        port = service.until("ready")["port"]
        directory = world.directory / "second settlement"
        refused = run(SETTLEMENT, "run", "--dir", directory, "--listen", f"127.0.0.1:{port}")
    assert refused.returncode == 2
    assert str(port) in refused.stderr and "Nothing was started" in unwrap(refused.stderr)


def test_ledger_opened_by_a_second_process_is_refused(world: World) -> None:
    with world.service() as service:
        service.until("ready")
        refused = run(SETTLEMENT, "run", "--dir", world.directory / "settlement", "--listen", "127.0.0.1:0")
    assert refused.returncode == 2
    assert "in use by process" in unwrap(refused.stderr)


def test_device_without_the_role_runs_no_settlement(world: World) -> None:
    refused = run(SETTLEMENT, "run", "--dir", world.directory / "gateway", "--listen", "127.0.0.1:0")
    assert refused.returncode == 2
    assert "not enrolled as settlement" in unwrap(refused.stderr)


def gateway(world: World, name: str, address: str, *peers: str) -> Program:
    peering = [part for peer in peers for part in ("--peer", peer)]
    return Program(
        GATEWAY,
        *("run", "--dir", world.directory / name, "--upstream", address, "--zone", "north", "--no-mdns"),
        *("--listen", "127.0.0.1:0", "--json", NO_HEARTBEATS, *peering),
    )


async def sell_at(directory: Path, bands: list[Wristband], device: EnrolledDevice, till: EnrolledDevice) -> None:
    """Put an issue and a sale for each wristband into the stores of two devices."""
    async with (
        open_device(directory / "till", zone="north") as desk,
        open_device(directory / "bar", zone="north") as bar,
    ):
        for band in bands:
            for at, author, operation, amount in (
                (desk, till, Operation.ISSUE, 2000),
                (bar, device, Operation.SALE, 650),
            ):
                body = band.propose(author, operation, amount)
                await at.append(Lane.MONEY, Kind.TAP, body.encode())
                band.sealed = body.written


def node(world: World, name: str, *peers: str) -> Program:
    peering = [part for peer in peers for part in ("--peer", peer)]
    arguments = ("--zone", "north", "--no-mdns", "--listen", "127.0.0.1:0", "--json", NO_HEARTBEATS, *peering)
    return Program(NODE, "run", "--dir", world.directory / name, *arguments)


def wait_until_all_is_upstream(gateway: Program, *, entries: int) -> None:
    """Ask until this gateway holds so many entries and the service has them all."""
    gateway.type("status")
    while (status := gateway.until("status"))["entries"] < entries or status["remaining"] or not status["reached"]:
        gateway.type("status")


@pytest.mark.full
@pytest.mark.proves("M6")
@pytest.mark.proves("B4")
def test_two_gateways_forward_publish_acknowledgements_and_resend_idempotently(world: World) -> None:
    till, bar = world.venue.device("till", Role.TILL), world.venue.device("bar", Role.READER)
    till.write_directory(world.directory / "till")
    bar.write_directory(world.directory / "bar")
    world.device("second gateway", Role.GATEWAY)
    bands = [Wristband(world.venue, number) for number in range(20)]
    trio.run(sell_at, world.directory, bands, bar, till)
    with world.service() as service:
        address = service.until("ready")["address"]
        with gateway(world, "gateway", address) as one, gateway(world, "second gateway", address) as two:
            hubs = [f"127.0.0.1:{program.until('ready')['port']}" for program in (one, two)]
            with node(world, "till", *hubs), node(world, "bar", *hubs):
                for program in (one, two):
                    wait_until_all_is_upstream(program, entries=46)
                    program.first("receipts")
                    resent = program.request("resend", "resent")
                    assert (resent["resent"] >= 46, resent["changed"]) == (True, 0)
                    program.quit()
    ledger = world.ledger()
    assert (ledger["taps"], ledger["sales_minor"], ledger["conflicts"]) == (40, 13_000, [])
    assert trio.run(behind, world.directory / "gateway") == ["bar", "till"], "gateways speak for the service"


async def behind(directory: Path) -> list[str]:
    """Return the devices not known to support the latest accounting rules."""
    async with open_device(directory) as device:
        return [one.name for one in device.views.rules.behind(device.devices.all(), RULES_LATEST)]


@pytest.mark.full
def test_gateways_resend_entries_newer_than_a_restored_backup(world: World) -> None:
    gate, settlement = Enrolled(world.venue, world.directory, "gate", Role.GATEWAY), world.directory / "settlement"
    gate.append(*aborts(8))
    with world.service() as service:
        address = service.until("ready")["address"]
        with gateway(world, "gate", address) as sending:
            wait_until_all_is_upstream(sending, entries=11)
        run_ok(SETTLEMENT, "backup", "--dir", settlement, world.directory / "friday.db")
        gate.append(*aborts(5))
        with gateway(world, "gate", address) as sending:
            wait_until_all_is_upstream(sending, entries=17)
            service.kill()
            for path in settlement.glob("settlement.db*"):
                path.unlink()
            shutil.copy(world.directory / "friday.db", settlement / "settlement.db")
            assert world.ledger()["entries"] < 17
            listen = address.removeprefix("https://")
            with Program(SETTLEMENT, "run", "--dir", settlement, "--listen", listen, "--json") as restored:
                stored = 0
                while stored < 6:
                    stored += restored.until("batch")["stored"]
                wait_until_all_is_upstream(sending, entries=17)
    assert world.ledger()["entries"] >= 17
    run_ok(SETTLEMENT, "verify", "--dir", settlement)


def test_gateway_reports_an_unreachable_service_and_keeps_running(world: World) -> None:
    with gateway(world, "gateway", "https://127.0.0.1:9") as one:
        one.until("ready")
        assert "stay queued" in one.until("unreachable")["text"]
        assert one.request("status", "status")["reached"] is False
        one.quit()


def test_unknown_entry_kinds_are_stored_but_not_posted(world: World) -> None:
    log = LogWriter(world.venue.device("bar of the future", Role.READER))
    log.append(4711, b"whatever that will be")
    log.append(Kind.TAP, b"poison")

    async def send(address: str) -> None:
        async with connected(world, "gateway", address) as client:
            await client.post_runs(batches_of([log]))

    with world.service() as service:
        trio.run(send, service.until("ready")["address"])
    ledger = world.ledger()
    assert (ledger["entries"], ledger["taps"], len(ledger["set_aside"])) == (3, 0, 1)
