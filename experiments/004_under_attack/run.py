"""Compare a node's append rate with and without each attack, and write result.json. See README.md."""

import os
import secrets
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import trio

sys.path.insert(0, str(Path(__file__).resolve().parents[2]))

from mesh.core.entry import Position
from mesh.core.kinds import Kind, Lane, Role
from mesh.limits import ANNOUNCE_LOGS_PER_FRAME_MAX, FRAME_BYTES_MAX, WANTS_IN_FLIGHT_PER_LINK_MAX
from mesh.payments.entries.tap_body import AbortBody
from mesh.payments.running.device import Device, open_device
from mesh.replication.messages import Announce, Hello, Want, encode_message
from mesh.shell.identity.keys import load_identity
from mesh.shell.net.network import Endpoint, Network, NetworkSettings
from mesh.shell.net.tls import INSTANCE_BYTES, LINK_PROTOCOL, client_context
from mesh.shell.system.garbage_collector import freeze_loaded_objects
from tests.support.factory import EnrolledDevice, Venue
from tools.results import write_result

RESULT: Final = Path(__file__).with_name("result.json")
WARM_UP_S: Final = 1.0
MEASURED_S: Final = 1.0
TURNS: Final = 20
TURN_S: Final = 0.4
"""The attack is paused and resumed at this interval, so that both samples see similar load on a shared disk."""
LINKS: Final = 16
BODY: Final = AbortBody(bytes(16), bytes(32)).encode()
Stream = trio.SSLStream[trio.SocketStream]


# -- The attacker ------------------------------------------------------------------------------------------------------


class Attacker:
    """Malicious clients, with certificates of this venue or another one."""

    def __init__(self, port: int, directory: Path) -> None:
        self.port = port
        self.directory = directory
        self.venue = Venue()
        self.hello = encode_message(Hello(self.venue.root.venue_id, "north", bytes(32)))

    def device(self, name: str) -> Path:
        path = self.directory / f"{name}-{secrets.token_hex(4)}"
        venue = Venue("Last year") if name == "stranger" else self.venue
        while len(path.parts) and not path.exists():
            enrolled: EnrolledDevice = venue.device(f"{name} {secrets.token_hex(4)}", Role.READER)
            enrolled.write_directory(path)
        return path

    async def link(self, device: Path, *, verify_server: bool = True) -> Stream:
        context = client_context(load_identity(device))
        if not verify_server:
            context.verify_mode = 0  # type: ignore[assignment]
        context.set_alpn_protocols([LINK_PROTOCOL])
        stream = trio.SSLStream(await trio.open_tcp_stream("127.0.0.1", self.port), context)
        await stream.send_all(bytes(INSTANCE_BYTES))
        return stream

    async def send_repeatedly(self, data: bytes, name: str = "mallory") -> None:
        """Repeatedly connect, send `data` and wait up to a second for the victim to disconnect."""
        device = self.device(name)
        while True:
            with suppress(trio.BrokenResourceError, trio.ClosedResourceError, OSError):
                stream = await self.link(device, verify_server=name == "mallory")
                with trio.move_on_after(1):
                    await stream.send_all(data)
                    while await stream.receive_some(65_536):
                        pass
                await trio.aclose_forcefully(stream)

    async def slow_loris(self) -> None:
        async def trickle() -> None:
            stream = await self.link(self.device("mallory"))
            await stream.send_all(self.hello + FRAME_BYTES_MAX.to_bytes(4, "big"))
            while True:
                await stream.send_all(b"\x00")
                await trio.sleep(0.01)

        async with trio.open_nursery() as nursery:
            for _ in range(LINKS):
                nursery.start_soon(trickle)

    async def half_handshakes(self) -> None:
        waiting: list[trio.SocketStream] = []
        while True:
            stream = await trio.open_tcp_stream("127.0.0.1", self.port)
            with suppress(trio.BrokenResourceError):
                await stream.send_all(b"\x16\x03\x01\x02\x00\x01")
            waiting.append(stream)
            if len(waiting) > 200:
                await trio.aclose_forcefully(waiting.pop(0))

    async def burn(self) -> None:
        while True:
            secrets.token_bytes(100_000)


def attacks(attacker: Attacker) -> dict[str, Callable[[], Awaitable[None]]]:
    want = encode_message(Want(secrets.token_bytes(16), Position(1, bytes(32)), ()))
    names = [secrets.token_bytes(48) for _ in range(ANNOUNCE_LOGS_PER_FRAME_MAX)]
    made_up = encode_message(Announce(tuple((name[:16], Position(7, name[16:])) for name in names)))
    repeat = attacker.send_repeatedly
    return {
        "busy neighbour": attacker.burn,
        "slow loris": attacker.slow_loris,
        "giant frames": partial(repeat, attacker.hello + b"\xff\xff\xff\xff"),
        "hello again": partial(repeat, attacker.hello * 2),
        "garbage": partial(repeat, secrets.token_bytes(4096)),
        "want storm": partial(repeat, attacker.hello + want * WANTS_IN_FLIGHT_PER_LINK_MAX),
        "made-up logs": partial(repeat, attacker.hello + made_up * 8),
        "half handshakes": attacker.half_handshakes,
        "wrong venue": partial(repeat, attacker.hello, "stranger"),
    }


# -- The victim --------------------------------------------------------------------------------------------------------


def resident_mib() -> float:
    pages = int(Path("/proc/self/statm").read_text().split()[1])
    return pages * os.sysconf("SC_PAGE_SIZE") / 1024**2


async def measure_append_rate(victim: Device, seconds: float) -> float:
    """Return the number of entries signed and committed per second."""
    started, count = time.perf_counter(), 0
    while time.perf_counter() - started < seconds:
        await victim.append(Lane.MONEY, Kind.ABORT, BODY)
        count += 1
    return count / (time.perf_counter() - started)


async def measure_attack(name: str, victim: Device, port: int, directory: Path) -> dict[str, object]:
    """Measure the append rate while alternately pausing and resuming the attacker's process."""
    initial_mib = resident_mib()
    command = [sys.executable, __file__, name, str(port), str(directory)]
    process = await trio.lowlevel.open_process(command, stderr=subprocess.DEVNULL)
    try:
        await trio.sleep(WARM_UP_S)
        started, cpu = time.perf_counter(), time.process_time()
        await trio.sleep(MEASURED_S)
        cpu_share = (time.process_time() - cpu) / (time.perf_counter() - started)
        alone, attacked = [], []
        for _ in range(TURNS):
            process.send_signal(signal.SIGSTOP)
            alone.append(await measure_append_rate(victim, TURN_S))
            process.send_signal(signal.SIGCONT)
            attacked.append(await measure_append_rate(victim, TURN_S))
    finally:
        process.kill()
        await process.wait()
    ratios = [rate / baseline for rate, baseline in zip(attacked, alone, strict=True)]
    return {
        "appends_per_s_alone": round(statistics.median(alone)),
        "appends_per_s": round(statistics.median(attacked)),
        "of_alone": round(statistics.median(ratios), 2),
        "of_alone_quartiles": [round(share, 2) for share in statistics.quantiles(ratios, n=4)[::2]],
        "processor_s_per_s": round(cpu_share, 3),
        "grew_mib": round(resident_mib() - initial_mib, 1),
    }


async def measure(directory: Path) -> dict[str, object]:
    home = Venue().device("victim", Role.READER).write_directory(directory / "victim")
    async with open_device(home, zone="north") as victim, trio.open_nursery() as nursery:
        freeze_loaded_objects()
        network = Network(victim, NetworkSettings(Endpoint("127.0.0.1", 0), mdns=False))
        port = await nursery.start(network.run)
        await measure_append_rate(victim, MEASURED_S)
        results = {
            name: await measure_attack(name, victim, port, directory) for name in attacks(Attacker(0, directory))
        }
        refused = network.refused
        nursery.cancel_scope.cancel()
    return {
        "turns": TURNS,
        "refused_connections": refused,
        "attacks": results,
    }


def main() -> None:
    if len(sys.argv) > 1:
        name, port, directory = sys.argv[1:]
        trio.run(attacks(Attacker(int(port), Path(directory)))[name])
        return
    with tempfile.TemporaryDirectory() as directory:
        write_result(RESULT, trio.run(measure, Path(directory)))


if __name__ == "__main__":
    main()
