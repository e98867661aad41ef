"""The commands in docs/administration/fiscal.md, run against the mock API, and validation of French price lists."""

import os
import re
import signal
import subprocess
from pathlib import Path
from typing import Final

import pytest

from tests.support.deadline import DEADLINE_S
from tests.support.fiscal.processes import World
from tests.support.paths import TREE
from tests.support.processes.commands import CATALOGUE, VENUE
from tests.support.processes.deployment import create_office
from tests.support.processes.launchers import install_command
from tests.support.processes.programs import run, unwrap

PAGE: Final = TREE / "docs/administration/fiscal.md"
_FENCE: Final = re.compile(r"^```sh ?(?P<how>\w*)\n(?P<text>.*?)^```$", re.MULTILINE | re.DOTALL)


@pytest.mark.full
def test_documented_commands_succeed(tmp_path: Path) -> None:
    world = World(tmp_path)
    create_office(tmp_path / "event")
    install_command(tmp_path)
    path = f"{tmp_path / 'bin'}{os.pathsep}{os.environ['PATH']}"
    environment = {**os.environ, "PATH": path, "API": world.api}
    running: subprocess.Popen[str] | None = None
    with world.trial:
        world.sells(2, 3)
        for block in _FENCE.finditer(PAGE.read_text(encoding="utf-8")):
            if block["how"] == "running":
                words = ["sh", "-c", f"exec {block['text']}"]
                running = subprocess.Popen(
                    words, cwd=tmp_path, env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
                )
                assert running.stdout is not None
                for line in running.stdout:
                    if "all sales are declared, up to receipt 2" in line:
                        break
                continue
            if block["how"] == "stopped":
                assert running is not None
                running.send_signal(signal.SIGINT)
                running.communicate(timeout=DEADLINE_S)
            done = subprocess.run(
                ["sh", "-ec", block["text"]],
                cwd=tmp_path,
                env=environment,
                capture_output=True,
                text=True,
                timeout=DEADLINE_S,
                check=False,
            )
            assert not done.returncode, (block["text"], done.stdout, done.stderr)
    assert running is not None and running.returncode == 0


@pytest.mark.full
def test_prices_that_france_would_refuse_are_not_published(tmp_path: Path) -> None:
    venue, prices = create_office(tmp_path / "event"), tmp_path / "prices.csv"
    prices.write_text("product,price,vat\nBeer,6.50,19\nBar,0,20\n")
    publish = (CATALOGUE, "publish", prices, "--venue", venue, "--no-mdns")
    assert "2 products" in run(*publish).stdout
    assert not run(VENUE, "edit", "--venue", venue, "--fiscal", "fr").returncode
    refused = run(*publish)
    assert refused.returncode == 2 and "line 2: France has no VAT rate of 19 %" in unwrap(refused.stderr)
