"""No page and no command takes a finder's use of a lost wristband for a clone's, or blames it on the guest."""

import json
import re

import pytest
from click.testing import CliRunner

from mesh.cli import main
from mesh.core.kinds import Kind
from mesh.payments.entries.wristband_block import WristbandBlock
from tests.support.factory import Wristband
from tests.support.night.logs import acknowledgements
from tests.support.office import running_office
from tests.support.settlement.mishap import Mishap

pytestmark = pytest.mark.full
ACCUSATION = re.compile(r"clone|cop(?:y|ied|ies)\b|double.spen|spent twice|received .{0,12} twice", re.IGNORECASE)
GENERAL = re.compile(
    r"A clone can spend|Clone risk|No double spends found|double-spent wristband matches|lost, revoked or copied"
    r"|was spent twice, usually with a copied wristband|[Cc]loned or lost|--clones"
)
"""These accuse no particular wristband, like the pages in `GENERAL_PAGES`."""
GENERAL_PAGES = ("/settings", "/backup", "/team")


@pytest.fixture
def event(tmp_path, monkeypatch):
    monkeypatch.setattr("mesh.office.publishing._FIRST_S", 0)
    monkeypatch.setattr("mesh.office.manager.collect_closed_devices", lambda: None)  # Slow in pytest.
    event = Mishap(tmp_path)
    event.late.clear()
    event.finder = event.guest.clone()  # The same chip, as a till that has not synced remembers it.
    return event


def block(event):
    event.office.append(Kind.WRISTBAND_BLOCK, WristbandBlock(event.guest.card, event.till.log.time_ms + 1).encode())


def spend(event, band=None):
    event.dead.log.time_ms = max(log.time_ms for log in event.logs) + 60_000
    return (band or event.finder).sell(event.dead.log, 14_00)


def replace(event):
    event.till.log.time_ms = max(log.time_ms for log in event.logs) + 60_000
    Wristband(event.venue, 2).reissue(event.till.log, event.guest, event.guest.balance)


def spend_on_copy(event):
    event.guest.sell(event.other.log, 5_00)


def dispute(event):
    """A manager reimburses the last purchase, without a block."""
    event.deliver()
    history = json.loads(run("cases", "history", event.number, "--dir", event.home / "manager", "--json"))
    event.command("cases", "resolve", event.number, "credit", "--from", history["taps"][-1]["name"])


def end(event):
    heads = ((stall.log, stall.log.head_seq, 0) for stall in (event.till, *event.bars))
    event.logs.append(acknowledgements(event.venue, *heads))
    event.command("night", "write-off", "Till", "Bar A", "Bar B")
    event.command("night", "end-event")


def finish(event):
    event.command("night", "finish", "--yes")


def run(*words):
    output = CliRunner().invoke(main, list(map(str, words)), catch_exceptions=False).output
    assert not output.startswith("Usage:")
    return " ".join(output.split())


def read_everything(event):
    """Return the text of each page and the output of each command, by its name."""
    event.deliver()
    event.upload()
    office, ledger = ("--dir", event.home / "manager"), ("--dir", event.ledger)
    commands = [
        *(
            (*words, *source)
            for words in (("cases", "list"), ("cases", "show", event.number))
            for source in (office, ledger)
        ),
        ("cases", "history", event.number, *office),
        *(("settlement", name, *ledger) for name in ("show", "summary", "takings")),
        ("settlement", "journal", *office),
        ("night", *office),
        ("night", "finish", "--venue", event.home, "--no-mdns", "--interface=127.0.0.1"),
        ("traders", "list", event.ledger),
    ]
    texts = {" ".join(map(str, words)).replace(str(event.directory), ""): run(*words) for words in commands}
    with running_office(event.home) as browser:
        for address, page in browser.walk("/", f"/wristbands?number={event.number}"):
            if not address.startswith(GENERAL_PAGES):
                texts[address] = page.text or page.body.decode(errors="replace")
    return texts


def find_accusations(texts):
    found = ((name, match) for name, text in texts.items() for match in ACCUSATION.finditer(GENERAL.sub("", text)))
    return [f"{name}: {match.string[max(0, match.start() - 60) : match.end() + 60]}" for name, match in found]


STORIES = {
    "blocked": ([block, spend], "after it was blocked as lost"),
    "blocked, then replaced": ([block, spend, replace], "a finder may have spent EUR 14.00"),
    "replaced": ([replace, spend], "a lost wristband was used although"),
    "disputed, then used again": ([spend, dispute, spend], "disputed purchases"),
}


@pytest.mark.parametrize(("steps", "warning"), STORIES.values(), ids=STORIES)
def test_finder_is_not_accused_before_or_after_the_closing(event, steps, warning):
    for step in steps:
        step(event)
    texts = read_everything(event)
    assert warning in texts["/"]
    accusations = find_accusations(texts)
    for step in (end, finish):
        step(event)
        accusations += find_accusations(read_everything(event))
    assert not accusations, "\n".join(accusations)


def test_second_chip_is_still_named(event):
    spend(event)
    spend_on_copy(event)
    end(event)
    text = " ".join(find_accusations(read_everything(event)))
    assert f"Double spend of wristband {event.number}" in text and "Double spends Case ID" in text
    assert "Cloned wristbands: 1" in text and "taps of one copy" in text
