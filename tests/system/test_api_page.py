"""The examples of docs/spec/released-modules.md and docs/SHOP.md work as they are printed, in order."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.support.processes.launchers import install_command
from tests.support.processes.manual import DOCS
from tests.support.releases import unpack
from tests.support.settlement.online_shop import Event


@pytest.mark.full
@pytest.mark.parametrize("release", [None, "68aeeda"])
def test_current_and_released_examples_run_as_printed(tmp_path, release):
    page = unpack(release, tmp_path / release) / "docs" / "API.md" if release else DOCS / "spec/released-modules.md"
    text = page.read_text(encoding="utf-8")
    blocks: list[tuple[str, str]] = re.findall(r"^```(sh|python)\n(.*?)^```", text, re.DOTALL | re.MULTILINE)
    assert {language for language, _ in blocks} == {"sh", "python"}
    commands = "".join(code for language, code in blocks if language == "sh")
    program = "".join(code for language, code in blocks if language == "python")
    install_command(tmp_path)
    environment = os.environ | {"PATH": f"{tmp_path}/bin:{os.environ['PATH']}"}
    for command in (["sh", "-e", "-c", commands], [sys.executable, "-c", program]):
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr


@pytest.mark.full
def test_shop_is_answered_as_the_page_says(tmp_path: Path, require_program: Callable[[str], str]) -> None:
    require_program("curl")
    blocks: list[tuple[str, str]] = re.findall(
        r"^```(sh|json) shop\n(.*?)^```", (DOCS / "SHOP.md").read_text("utf-8"), re.DOTALL | re.MULTILINE
    )
    event = Event(tmp_path, "bar,product,number\nBar A,Beer 50 cl,24\n")
    event.deliver()
    event.enrol_all()
    with event.service() as service:
        opened, address = service.until("shop"), service.until("ready")["address"]
        event.forward(address, event.office / "manager")
        commands = "".join(text for language, text in blocks if language == "sh")
        commands = commands.replace("/var/lib/tapmesh/device/shop-secret", opened["secret"])
        commands = commands.replace("http://127.0.0.1:7444", opened["address"])
        done = subprocess.run(["sh", "-e", "-c", commands], capture_output=True, text=True, check=True)
    assert done.stdout == "".join(text for language, text in blocks if language == "json")
