"""Device status over the socket, from files and as text."""

import json
import os
import socket
import stat
from contextlib import asynccontextmanager
from functools import partial

import pytest
import trio
from click.testing import CliRunner

from mesh.cli import main
from mesh.commands.status import EXIT_NOT_RUNNING
from mesh.core.chain import parse_genesis, validate_batch
from mesh.core.fork import prove_fork
from mesh.core.kinds import Kind, Lane, Operation, Role
from mesh.limits import STATUS_CLIENTS_MAX, STATUS_REQUEST_BYTES_MAX
from mesh.payments.entries.end import EndBody, UnfinishedTap
from mesh.payments.formats.acknowledgement import Acknowledgement, sign_acknowledgement
from mesh.payments.running.device import open_device
from mesh.payments.service import status_socket
from mesh.payments.service.status import StatusReporter
from mesh.payments.service.status_text import LINE_CHARS, format_status
from mesh.payments.service.stored_status import status_on_disk
from mesh.replication.events import BatchImported
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from tests.support.deadline import DEADLINE_S
from tests.support.factory import LogWriter, Venue, Wristband

LOOPBACK = Endpoint("127.0.0.1", 0)


async def sell(device, author, *amounts):
    """An issue and some sales, signed as taps."""
    band = Wristband(author.venue, 1)
    for operation, amount in ((Operation.ISSUE, 5000), *((Operation.SALE, amount) for amount in amounts)):
        body = band.propose(author, operation, amount)
        await device.append(Lane.MONEY, Kind.TAP, body.encode())
        band.sealed = body.written


@asynccontextmanager
async def linked(device, other):
    async with trio.open_nursery() as nursery:
        port = await nursery.start(Network(device, NetworkSettings(LOOPBACK, mdns=False)).run)
        await nursery.start(Network(other, NetworkSettings(LOOPBACK, (Endpoint("127.0.0.1", port),), mdns=False)).run)
        yield
        nursery.cancel_scope.cancel()


def unreplicated(document):
    """Return the number of unreplicated taps and their total per operation."""
    alone = as_json(document)["own"]["here_only"]
    return alone["taps"], {item["operation"]: item["amount_minor"] for item in alone["sums"]}


def as_json(document):
    return json.loads(json.dumps(document))


@pytest.mark.proves("B4")
async def test_money_is_at_risk_until_durably_replicated(tmp_path):
    venue = Venue()
    bar, other = venue.device("bar A", Role.READER), venue.device("bar B", Role.READER)
    with trio.fail_after(DEADLINE_S):
        async with (
            open_device(bar.write_directory(tmp_path / "a"), zone="north") as device,
            open_device(other.write_directory(tmp_path / "b"), zone="north") as replica,
        ):
            await sell(device, bar, 650, 800)
            reporter = StatusReporter(device)
            assert unreplicated(await reporter.report()) == (3, {"issue": 5000, "sale": 1450})
            async with linked(device, replica):
                while (document := await reporter.report())["own"] and unreplicated(document)[0]:
                    await trio.lowlevel.checkpoint()
                seen = as_json(document)
                assert seen["own"]["logs"][0]["holders"] == ["bar B"]
                assert [(peer["name"], peer["they_lack"]["entries"]) for peer in seen["peers"]] == [("bar B", 0)]
                assert unreplicated(await StatusReporter(replica).report()) == (0, {})
            await sell(device, bar, 100)
            assert unreplicated(await reporter.report()) == (2, {"issue": 5000, "sale": 100}), "what came since"


@pytest.mark.proves("B4")
async def test_acknowledged_money_is_safe_without_a_replica(tmp_path):
    venue = Venue()
    bar, settlement = venue.device("bar A", Role.READER), venue.device("settlement", Role.SETTLEMENT)
    async with open_device(bar.write_directory(tmp_path / "a"), zone="north") as device:
        await sell(device, bar, 650, 800)
        (log,) = device.node.frontier.logs.values()
        head = log.branches[0].head
        acknowledgement = Acknowledgement(
            *(log.log_id, 2, head.id, 3, 650, 3, 0, ()), store_epoch=bytes(16), certificate=settlement.certificate.der
        )
        await device.append(Lane.CONTROL, Kind.RECEIPT, sign_acknowledgement(settlement.sign, acknowledgement))
        assert unreplicated(await StatusReporter(device).report()) == (1, {"sale": 800})
    document = status_on_disk(tmp_path / "a", 0)
    assert unreplicated(document) == (1, {"sale": 800})
    assert (document["running"], document["peers"]) == (False, None)


@pytest.mark.parametrize("found", ["nothing", "revocation", "fork", "proof of a fork"])
async def test_status_is_the_same_whether_running_or_stopped(tmp_path, found):
    venue = Venue()
    office, bar = venue.device("office", Role.MANAGER), venue.device("bar A", Role.READER)
    control = LogWriter(bar, Lane.CONTROL)
    left = UnfinishedTap(bytes(16), Operation.SALE, 900, bytes(8))
    control.append(Kind.END, EndBody(None, (left,)).encode())
    rival = control.fork(1)
    rival.append(Kind.END, EndBody(None, ()).encode())
    async with open_device(office.write_directory(tmp_path / "office"), zone="north") as device:
        for log in (control, *([rival] if found == "fork" else ())):
            batch = validate_batch(log.log_id, log.entries)
            device.post(BatchImported(parse_genesis(log.entries[0], venue.root), batch))
        if found == "revocation":
            await device.append(Lane.CONTROL, Kind.REVOCATION, venue.revocation(bar))
        if found == "proof of a fork":
            proof = prove_fork(control.entries[0], control.entries[1], rival.entries[1], venue.root)
            assert proof is not None
            await device.append(Lane.CONTROL, Kind.FORK_PROOF, proof.body)
        while found in ("fork", "proof of a fork") and not device.node.untrusted_from:
            await trio.lowlevel.checkpoint()
        running = as_json(await StatusReporter(device).report())
    stopped = as_json(status_on_disk(tmp_path / "office", 0))
    assert stopped["stopped"] == running["stopped"]
    assert running["stopped"]["unfinished"] == (1 if found == "nothing" else 0)
    assert [bar["device"] for bar in stopped["open"]["named"]] == [bar["device"] for bar in running["open"]["named"]]


async def test_replicas_are_not_counted_after_a_restart_until_confirmed(tmp_path):
    venue = Venue()
    bar, other = venue.device("bar A", Role.READER), venue.device("bar B", Role.READER)
    own, theirs = bar.write_directory(tmp_path / "a"), other.write_directory(tmp_path / "b")
    with trio.fail_after(DEADLINE_S):
        async with open_device(theirs, zone="north") as replica:
            async with open_device(own, zone="north") as device:
                await sell(device, bar, 650)
                async with linked(device, replica):
                    while unreplicated(await StatusReporter(device).report())[0]:
                        await trio.lowlevel.checkpoint()
            async with open_device(own, zone="north") as device:
                assert unreplicated(await StatusReporter(device).report())[0] == 2
                async with linked(device, replica):
                    while unreplicated(await StatusReporter(device).report())[0]:
                        await trio.lowlevel.checkpoint()


# -- The socket ----------------------------------------------------------------------------------------------------


async def hello():
    return {"event": "status", "text": "hello"}


async def connect(directory):
    return await trio.open_unix_socket(directory / status_socket.SOCKET_FILE)


def query(directory):
    with status_socket.connect_status(directory, DEADLINE_S) as program:
        return program.request()


async def query_in_thread(directory):
    return await trio.to_thread.run_sync(query, directory)


async def test_socket_serves_only_its_owner(tmp_path):
    async with status_socket.serve_status(tmp_path, hello):
        assert stat.S_IMODE((tmp_path / status_socket.SOCKET_FILE).stat().st_mode) == 0o600
        assert await query_in_thread(tmp_path) == await hello()
    assert not (tmp_path / status_socket.SOCKET_FILE).exists()
    with pytest.raises(status_socket.NotRunning):
        query(tmp_path)


async def test_port_of_other_systems_serves_only_those_who_can_read_its_token(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.shell.system.private_socket._USES_PORT", True)
    note = tmp_path / "lock.status"
    async with status_socket.serve_status(tmp_path, hello):
        assert stat.S_IMODE(note.stat().st_mode) == 0o600
        assert await query_in_thread(tmp_path) == await hello()
        port, token = note.read_bytes().split()
        for guess in (b"", token[:-1] + b"x"):
            async with await trio.open_tcp_stream("127.0.0.1", int(port)) as stream:
                await stream.send_all(guess + b"status\n")
                assert await stream.receive_some() == b""
        (tmp_path / "copy").mkdir()
        (tmp_path / "copy" / note.name).write_bytes(note.read_bytes())
        with pytest.raises(status_socket.NotRunning):
            await query_in_thread(tmp_path / "copy")
    with pytest.raises(status_socket.NotRunning):
        query(tmp_path)


async def test_stale_socket_is_replaced(tmp_path):
    with socket.socket(socket.AF_UNIX) as left:
        left.bind(str(tmp_path / status_socket.SOCKET_FILE))
    with pytest.raises(status_socket.NotRunning):
        query(tmp_path)
    async with status_socket.serve_status(tmp_path, hello):
        assert await query_in_thread(tmp_path) == await hello()


async def test_regular_file_at_the_socket_path_is_not_replaced(tmp_path):
    (tmp_path / status_socket.SOCKET_FILE).write_text("mine")
    with pytest.raises(status_socket.StatusSocketError, match="no money is affected"):
        async with status_socket.serve_status(tmp_path, hello):
            pass
    assert (tmp_path / status_socket.SOCKET_FILE).read_text() == "mine"


async def test_socket_works_with_an_overlong_path(tmp_path):
    deep = tmp_path.joinpath(*["a directory with a long name"] * 6)
    deep.mkdir(parents=True)
    assert len(os.fsencode(deep)) > 150
    async with status_socket.serve_status(deep, hello):
        assert await query_in_thread(deep) == await hello()


@pytest.mark.parametrize(
    "sent", [b"GET / HTTP/1.1\r\n", b"x" * STATUS_REQUEST_BYTES_MAX * 2, b"status", b"\n"], ids=repr
)
async def test_invalid_request_closes_the_connection(tmp_path, sent):
    async with status_socket.serve_status(tmp_path, hello):
        with trio.fail_after(DEADLINE_S):
            stream = await connect(tmp_path)
            async with stream:
                await stream.send_all(sent)
                if not sent.endswith(b"\n"):
                    await stream.send_eof()
                assert await stream.receive_some() == b""
        assert await query_in_thread(tmp_path) == await hello()


async def test_stalled_client_is_dropped_without_blocking_others(tmp_path, autojump_clock):
    async def large_status():
        return {"event": "status", "text": "m" * 3_000_000}

    async with status_socket.serve_status(tmp_path, large_status):
        slow = await connect(tmp_path)
        await slow.send_all(b"status\n")
        quick = await connect(tmp_path)
        await quick.send_all(b"status\n")
        received = b""
        while not received.endswith(b"\n"):
            received += await quick.receive_some()
        assert len(received) > 3_000_000
        await trio.sleep(60)
        size = 0
        while part := await slow.receive_some():
            size += len(part)
        assert size < 3_000_000, "it was dropped with what it had not taken"
        await slow.aclose()
        await quick.aclose()


async def test_excess_clients_are_dropped(tmp_path):
    async with status_socket.serve_status(tmp_path, hello):
        streams = [await connect(tmp_path) for _ in range(STATUS_CLIENTS_MAX)]
        for stream in streams:
            await stream.send_all(b"status\n")
            assert (await stream.receive_some()).endswith(b"\n")
        with pytest.raises(status_socket.NoStatusResponse, match="too many status clients"):
            await query_in_thread(tmp_path)
        await streams[0].aclose()
        await trio.testing.wait_all_tasks_blocked()
        assert await query_in_thread(tmp_path) == await hello()
        for stream in streams:
            await stream.aclose()


async def test_rapid_requests_share_a_cached_response(tmp_path, autojump_clock):
    made = list[None]()

    async def count():
        made.append(None)
        return {"event": "status", "number": len(made)}

    async with status_socket.serve_status(tmp_path, count):
        stream = await connect(tmp_path)
        numbers = []
        for pause in (0.0, 0.0, 0.0, 1.0):
            await trio.sleep(pause)
            await stream.send_all(b"status\n")
            numbers.append(json.loads(await stream.receive_some())["number"])
        assert numbers == [1, 1, 1, 2]
        await stream.aclose()


# -- Text ----------------------------------------------------------------------------------------------------------

NIGHT = {
    "running": True,
    "name": "Bar A",
    "roles": ["reader"],
    "zone": "north",
    "held": {"entries": 12_340, "logs": 31, "bytes": 3_100_000},
    "peers": [
        {
            "name": "The bar behind the main stage, left",
            "zone": "north",
            "linked_s": 3725.5,
            "in_step": False,
            "they_lack": {"logs": 2, "entries": 17},
            "we_lack": {"logs": 1, "entries": 1_204_000},
            "coming": {"entries": 1_204_000, "bytes": 312_000_000},
        },
        {
            "name": "Courier",
            "zone": "south",
            "linked_s": 4,
            "in_step": True,
            "they_lack": {"logs": 0, "entries": 0},
            "we_lack": {"logs": 0, "entries": 0},
            "coming": {"entries": 0, "bytes": 0},
        },
    ],
    "coming": {"entries": 1_204_000, "bytes": 312_000_000},
    "missing": {
        "logs": 1,
        "entries": 1_204_000,
        "named": [{"log": "ab" * 16, "device": None, "entries": 1_204_000, "from": ["The bar behind"]}],
    },
    "own": {
        "here_only": {
            "taps": 3,
            "sums": [{"operation": "sale", "count": 3, "amount_minor": 1950, "amount": "EUR 19.50"}],
            "oldest_s": 12,
        },
        "logs": [
            {"lane": "MONEY", "head_seq": 9, "kept_by_two": 4, "receipt_seq": 5, "holders": ["Courier"]},
            {"lane": "CONTROL", "head_seq": 2, "kept_by_two": -1, "receipt_seq": -1, "holders": []},
        ],
    },
}


def test_unfinished_taps_are_reported_with_advice():
    item = {
        "device": "The bar behind the stage",
        "operation": "top_up",
        "amount": "EUR 20.00",
        "wristband": "3f9a-77c2",
    }
    lines = format_status({**NIGHT, "stopped": {"readers": 2, "unfinished": 7, "named": [item] * 7}})
    unfinished = [line for line in lines if "wristband" in line]
    assert unfinished[0] == "Unfinished at The bar behind the …: top-up of EUR 20.00, wristband 3f9a-77c2"
    assert unfinished[5:] == ["  and 2 more; to finish one, start that reader and tap the wristband again"]


def test_unclosed_bars_are_listed_with_their_last_contact():
    ages = (None, 3725, 61, 60, 59, 58)
    named = [{"device": f"Bar {at}", "linked": False, "active": False, "silent_s": age} for at, age in enumerate(ages)]
    named.append({"device": "Bar next door", "linked": True, "silent_s": 1})
    lines = format_status({**NIGHT, "open": {"bars": 7, "named": named, "run_twice": ["Bar 5"]}})
    at = lines.index("TWO MACHINES RUN AS Bar 5: stop the copy; keep both directories")
    assert lines[at + 1 : at + 8] == [
        "Bars not connected to this device (their latest sales may not be synced):",
        "  Bar 0, no contact yet: SILENT",
        "  Bar 1, last update 1 h 2 min ago: SILENT",
        "  Bar 2, last update 1 min ago: SILENT",
        "  Bar 3, last update 1 min ago: SILENT",
        "  Bar 4, last update 59 s ago: SILENT",
        "  and 1 more",
    ]


def test_text_fits_a_terminal():
    assert format_status(NIGHT) == [
        "Bar A (reader), zone north",
        "Stored: 12,340 entries in 31 logs (3.1 MB on disk)",
        "Peer                 Zone         Connected   To send  To receive  State",
        "The bar behind the … north        1 h 2 min        17   1,204,000  312.0 MB left",
        "Courier              south              4 s         0           0  in sync",
        "Missing entries: 1,204,000 in 1 log; receiving 1,204,000 (312.0 MB)",
        "  1,204,000 from a new log, via The bar behind",
        "Not synced: 3 sales, EUR 19.50",
        "  The oldest is from 12 s ago. Keep this device safe until it syncs.",
        "Backed up on Courier; second backup pending",
        "Settled: 6 of this device's 10 payment log entries",
    ]
    assert max(map(len, format_status(NIGHT))) <= LINE_CHARS


def test_device_without_peers_is_not_called_up_to_date():
    nothing_missing = {**NIGHT, "missing": {"logs": 0, "entries": 0, "named": []}}
    assert "Up to date" in format_status({**nothing_missing, "peers": NIGHT["peers"][1:]})
    for lacking in ("to_download", "omitted"):
        ledger = {"upstream": "https://ledger:7443", "reached": True, "remaining": 0, "refused": [], lacking: 3}
        text = format_status({**nothing_missing, "peers": NIGHT["peers"][1:], "upstreams": [ledger]})
        assert "Up to date" not in text and any("download" in line for line in text)
    alone = format_status({**nothing_missing, "peers": []})
    assert "Up to date" not in alone and "No connection: new sales are not synced" in alone


# -- The command ---------------------------------------------------------------------------------------------------


def test_relayed_bar_is_not_called_both_connected_and_unreached():
    upstream = {"upstream": "https://example.org", "reached": False, "remaining": 0, "refused": []}
    for is_relayed in (False, True):
        text = "\n".join(format_status(NIGHT | {"relayed": is_relayed, "upstreams": [upstream]}))
        assert ("NOT REACHED" in text) is ("0 to upload" in text) is not is_relayed


def run_status(*arguments):
    result = CliRunner().invoke(main, ["status", *map(str, arguments)])
    return result.exit_code, " ".join(result.output.split())


def test_stopped_device_is_read_from_its_files(tmp_path):
    venue = Venue()
    bar = venue.device("bar A", Role.READER)
    directory = bar.write_directory(tmp_path / "a")

    async def work():
        async with open_device(directory, zone="north") as device:
            await sell(device, bar, 650)

    trio.run(work)
    before = sorted((path.name, path.read_bytes()) for path in directory.glob("*.db"))
    code, text = run_status(directory)
    assert code == EXIT_NOT_RUNNING
    assert "Not running" in text
    assert "Not settled: 1 first top-up, 5,000 minor units Not settled: 1 sale, 650 minor units" in text
    code, text = run_status("--dir", directory, "--json")
    assert (code, json.loads(text)["running"]) == (EXIT_NOT_RUNNING, False)
    assert sorted((path.name, path.read_bytes()) for path in directory.glob("*.db")) == before


def test_directory_without_a_device_is_reported(tmp_path):
    assert run_status()[0] == 2
    for directory, message in ((tmp_path / "nowhere", "does not exist"), (tmp_path, "no enrolled device in")):
        code, text = run_status(directory)
        assert (code, message in text) == (2, True)


async def test_locked_device_without_a_socket_is_not_reported_as_stopped(tmp_path):
    directory = Venue().device("bar A", Role.READER).write_directory(tmp_path / "a")
    async with open_device(directory, zone="north"):
        code, text = await trio.to_thread.run_sync(partial(run_status, directory))
    assert code == 2
    assert "has the device" in text
