"""Devices of each released version work beside those of this one, in a venue that the released version created."""

from __future__ import annotations

import json
from contextlib import ExitStack
from pathlib import Path
from typing import Any, Final

import pytest

from tests.programs import TREE, Line, Program, free_udp_port, run
from tests.released import RELEASES, unpack
from tests.system.bars import VENUE
from tests.system.slow_line import HERE
from tests.system.wristbands import until_gone

ALONE: Final = ("--no-mdns", "--listen", f"{HERE}:0", "--json")


class Bar:
    """A reader that is also a till, of either version."""

    def __init__(self, directory: Path, images: Path, peer: int, stack: ExitStack, tree: Path) -> None:
        self.images, self.port, self.stack = images, free_udp_port(), stack
        options = ("--dir", directory, *ALONE, "--device", f"udp:{HERE}:{self.port}", "--peer", f"{HERE}:{peer}")
        self.reader = stack.enter_context(Program("reader.cli:reader", "run", *options, tree=tree))
        self.mesh_port = self.reader.until("ready")["port"]

    def pays(self, typed: str, image: str) -> Line:
        options = ("--port", str(self.port), "--image", self.images / image, "--json")
        with Program("reader.cli_wristband:wristband", "run", *options) as band:
            band.until("ready")
            self.reader.type(typed)
            line = self.reader.until("green", "red")
        until_gone(self.reader)
        return line


@pytest.mark.proves("C11")
@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("older_service", [False, True], ids=["older gateway", "older settlement service"])
@pytest.mark.full
def test_both_versions_sell_replicate_and_settle_in_one_venue(
    tmp_path: Path, release: str, *, older_service: bool
) -> None:
    older = unpack(release, tmp_path / release)
    older_venue = "mesh.cli_venue:venue" if release == "13490da" else VENUE
    office, books = tmp_path / "event", tmp_path / "books"
    gateway_tree, service_tree = (TREE, older) if older_service else (older, TREE)

    def done(command: str, *arguments: str | Path, tree: Path) -> str:
        finished = run(command, *arguments, tree=tree)
        assert finished.returncode == 0, finished.stderr
        return finished.stdout

    def enrol(name: str, *roles: str) -> Path:
        granted = [word for role in roles for word in ("--role", role)]
        options = (*granted, "--venue", office, "--device", tmp_path / name)
        done(older_venue, "enrol", name, *options, tree=older)
        return tmp_path / name

    def ledger() -> dict[str, Any]:
        said = done("gateway.settlement.cli:settlement", "show", "--dir", books, "--json", tree=service_tree)
        shown: dict[str, Any] = json.loads(said)
        return shown

    done(older_venue, "init", office, "--name", "Old", "--zone", "north", "--per-tap-cap", "50", tree=older)
    devices = [enrol(name, *roles) for name, *roles in (("books", "settlement"), ("gate", "gateway"))]
    old_bar, new_bar = (enrol(name, "reader", "till") for name in (f"bar-{release}", "bar-new"))
    with ExitStack() as stack:

        def start(command: str, device: Path, *options: str, tree: Path) -> tuple[Program, int]:
            program = stack.enter_context(Program(command, "run", "--dir", device, *options, tree=tree))
            return program, program.until("ready")["port"]

        service = ("--listen", f"{HERE}:0", "--json")
        _, settles = start("gateway.settlement.cli:settlement", devices[0], *service, tree=service_tree)
        gateway, gate = start(
            "gateway.cli:gateway", devices[1], *ALONE, "--upstream", f"https://{HERE}:{settles}", tree=gateway_tree
        )
        old, new = Bar(old_bar, tmp_path, gate, stack, older), Bar(new_bar, tmp_path, gate, stack, TREE)
        assert old.pays("topup 20", "anna")["balance_minor"] == 2000
        assert new.pays("sale 6.50", "anna")["balance_minor"] == 1350
        assert new.pays("topup 10", "ben")["balance_minor"] == 1000
        assert old.pays("sale 3", "ben")["balance_minor"] == 700
        assert old.pays("sale 1", "anna")["balance_minor"] == 1250
        while (accounts := ledger()["accounts"])["venue_sales"] != -1050:
            gateway.until("forwarded")
        assert accounts["card_liability"] == -1950 and accounts["top_up_cash"] == 3000
        assert not accounts["suspense"] and not accounts["loss"]
        publish = ("publish", "--venue", office, "--no-mdns", "--peer", f"{HERE}:{gate}")
        for tree, command, cap in ((older, older_venue, 4), (TREE, VENUE, 2)):
            done(command, "edit", "--venue", office, "--per-tap-cap", str(cap), tree=tree)
            for bar in (old, new):
                done(VENUE, *publish, "--peer", f"{HERE}:{bar.mesh_port}", tree=TREE)
                assert f"EUR {cap}.00" in bar.pays("sale 5", "anna")["staff"], "the edit is in force at this bar"
        if release == "13490da":
            refused = run(VENUE, "edit", "--newest-rules", "--venue", office)
            assert "this version: bar-13490da, gate." in " ".join(refused.stderr.split())
