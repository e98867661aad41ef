"""Operator workflows for backends, with real processes."""

import json
import re
import shlex
from collections import Counter

import pytest

from tests.support.backends.example_receiver import PAGE, Bar, reserved_port, shop
from tests.support.backends.gateway import gateway, secret_of
from tests.support.backends.postgres import SUMS
from tests.support.processes.commands import TAPMESH
from tests.support.processes.deployment import LISTEN
from tests.support.processes.event import Event
from tests.support.processes.nodes import own_venue
from tests.support.processes.programs import Program, eventually, run
from tests.support.settlement.postgres import postgres

pytestmark = pytest.mark.full


def doctor(device):
    return run(TAPMESH, "doctor", "--dir", device, "--no-network").stdout


def test_backend_alone_is_warned_of_and_the_documented_remedy_renews_offline_limits(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with Event(tmp_path) as event:
        event.run("venue", "init", "event", "--name", "Riverside", "--zone", "north", "--per-tap-cap", "50")
        event.run("venue", "enrol", "Gate", "--role=gateway", "--venue=event", "--device=gateway")
        event.run("venue", "enrol", "Bar", "--role=reader", "--role=till", "--venue=event", "--device=bar")
        backend = event.enter_context(shop(tmp_path, secret_of(tmp_path / "gateway")))
        backend.open()
        local = ("--no-mdns", "--json", *LISTEN)
        with Program(TAPMESH, "gateway", "run", "--dir=gateway", "--upstream", backend.address, *local) as alone:
            assert "offline limits cannot renew" in alone.until("warning")["text"]
            assert "offline limits cannot renew" in doctor("gateway")
        (tmp_path / "gateway/device.toml").write_text(f'upstream = "{backend.address}"\n', encoding="utf-8")
        assert "tapmesh settlement run" in doctor("gateway")

        introduction = PAGE.read_text("utf-8").partition("\n## ")[0]
        (commands,) = re.findall(r"^```sh\n(.*?)^```", introduction, re.DOTALL | re.MULTILINE)
        with reserved_port() as port:
            commands = commands.replace("7443", str(port)).replace("json+https://shop.example/taps", backend.address)
        enrol, settle, forward = (shlex.split(line)[1:] for line in commands.splitlines())
        event.run(*enrol)
        event.enter_context(Program(TAPMESH, *settle, "--json")).until("ready")
        gate = event.enter_context(Program(TAPMESH, *forward, *local))
        links = (f"--peer=127.0.0.1:{gate.until('ready')['port']}", f"--device=udp:127.0.0.1:{event.nfc_port}")
        event.bar, _ = event.start("reader", "bar", "--no-mdns", *LISTEN, *links)
        for order in ("topup 100", "sale 45", "sale 45", "topup 100", "sale 45"):
            event.tap(order, "guest")
        event.wait_until_settled()
        assert event.tap("sale 45", "guest") == 2000  # 180.00 spent: beyond the offline ceiling.
        eventually(lambda: backend.accounts() == Counter(cash=20_000, sales=18_000))
        assert "cannot renew" not in doctor("gateway")


@pytest.mark.proves("C7")
def test_each_tap_takes_effect_once_through_dead_letters_a_kill_and_a_failover(tmp_path, require_program):
    bar = Bar(own_venue(), tmp_path)
    bar.open_event()
    bar.sell(bands=2, sales=2)
    with postgres(require_program) as server, server.replica() as replica, Event(tmp_path) as event:
        with gateway(bar, server.address()) as program:
            # Killed before it has stored its cursor, the gateway would resend these voids against the constraint.
            while program.until("told")["remaining"] or server.count_taps() < 8:
                pass
        assert server.count_taps() == 8
        replica.lag()
        server.execute("ALTER TABLE tapmesh_tap ADD CONSTRAINT no_voids CHECK (type <> 'void') NOT VALID")
        bar.sell(bands=1, sales=2)
        with gateway(bar, server.address()) as program:
            refused = program.until("refused")["tap"]
            (letter,) = event.report("gateway dead-letters", bar.directory)
            assert letter["tap"] == refused and "no_voids" in letter["reason"]
            eventually(lambda: "1 to upload, 1 refused" in event.run("status", bar.directory))
            warnings = json.loads(event.run("status", bar.directory, "--json"))["warnings"]
            assert "dead_letters" in [warning["code"] for warning in warnings]
        replica.fail_over()
        with gateway(bar, server.address()) as program:
            program.until("rolled_back")
            while program.until("told")["remaining"]:
                pass
            assert (server.count_taps(), Counter(dict(server.execute(SUMS)))) == (12, bar.expected)
            assert event.report("gateway dead-letters", bar.directory) == []
