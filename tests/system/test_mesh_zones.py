"""Zones on one machine: they sync directly, or through a courier if they are kept separate."""

from pathlib import Path

import pytest

from mesh.core.kinds import Role
from tests.support.processes.commands import COURIER
from tests.support.processes.nodes import (
    Enrolled,
    aborts,
    own_venue,
    status,
    stop,
    until_in_sync,
    until_linked,
    until_note,
    until_stored,
)
from tests.support.processes.programs import run

APART = "--separate-zones"


def test_readers_of_two_zones_sync_without_a_gateway(tmp_path):
    venue = own_venue()
    north, south = (Enrolled(venue, tmp_path, name, Role.READER) for name in ("north bar", "south bar"))
    north.append(*aborts(3))
    south.append(*aborts(2))
    with north.node() as n, south.node(zone="south") as s:
        assert until_stored(n, 7)["digest"] == until_stored(s, 7)["digest"]


@pytest.mark.proves("M5")
@pytest.mark.full
def test_courier_carries_logs_between_two_zones_that_do_not_talk(tmp_path: Path) -> None:
    venue = own_venue()
    north = Enrolled(venue, tmp_path, "north bar", Role.READER)
    south = Enrolled(venue, tmp_path, "south bar", Role.READER)
    phone = Enrolled(venue, tmp_path, "phone", Role.COURIER)
    north.append(*aborts(300))
    south.append(*aborts(200))
    with north.node(APART) as n, south.node(APART, zone="south") as s, phone.courier(APART) as c:
        assert until_in_sync(c, "north bar")["entries"] == 301
        assert status(s)["links"] == []

        walked = c.request("walk south", "walked")
        assert (walked["zone"], walked["entries"], walked["links"]) == ("south", 301, [])
        assert walked["bytes"] > 0
        assert n.until("parted")["peer"] == "phone"
        assert until_in_sync(c, "south bar")["entries"] == 502
        until_stored(s, 502)
        assert status(n)["entries"] == 301

        c.type("walk north")
        until_stored(n, 502)
        stop([n, s, c])
    assert not [line for program in (n, s) for line in program.seen if line["event"] == "met" and "bar" in line["peer"]]
    assert north.logs() == south.logs() == phone.logs()


def test_separate_zones_refuse_a_reader_even_where_its_address_is_known(tmp_path: Path) -> None:
    venue = own_venue()
    north, south = Enrolled(venue, tmp_path, "north bar", Role.READER), Enrolled(venue, tmp_path, "south", Role.READER)
    north.append(*aborts(3))
    with north.node("--no-mdns", APART) as n:
        address = f"127.0.0.1:{n.until('ready')['port']}"
        with south.node("--no-mdns", "--peer", address, zone="south") as s:
            text = until_note(n, "cannot connect to")
            assert "this device has separate_zones set" in text
            assert status(s)["entries"] == 0


@pytest.mark.full
def test_courier_replicates_new_entries_while_linked(tmp_path: Path) -> None:
    venue = own_venue()
    bar, phone = Enrolled(venue, tmp_path, "bar", Role.READER), Enrolled(venue, tmp_path, "phone", Role.COURIER)
    with phone.courier() as c, bar.appender() as b:
        until_linked(b, "phone")
        last = [b.until("appended") for _ in range(50)][-1]
        while c.until("held")["entries"] <= last["seq"]:
            pass
        b.kill()
        stop([c])  # Shutdown flushes the replica.
    assert len(phone.logs()[last["log"]]) > last["seq"]


def test_courier_rejects_invalid_zones_and_commands(tmp_path: Path) -> None:
    phone = Enrolled(own_venue(), tmp_path, "phone", Role.COURIER)
    with phone.courier() as c:
        assert "printable" in c.request("walk " + "x" * 33, "refused")["reason"]
        assert c.request("fly south", "unknown")["command"] == "fly south"
        assert status(c)["zone"] == "north"


def test_reader_cannot_be_run_as_a_courier(tmp_path: Path) -> None:
    bar = Enrolled(own_venue(), tmp_path, "bar", Role.READER)
    done = run(COURIER, "run", "--dir", bar.directory, "--zone", "north")
    assert done.returncode == 2
    assert "is enrolled as reader, not as courier" in done.stderr
