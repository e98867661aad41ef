"""`venue publish` repairs the bundle key after two offices revoked different devices."""

import pytest
import trio

from tests.support.couriers.site import Office, Place
from tests.support.processes.commands import READER, VENUE
from tests.support.processes.programs import Program, run


@pytest.mark.full
async def test_one_publish_gives_the_venue_a_safe_key_again(tmp_path):
    first = await Office(tmp_path / "event").create("bar", "stolen", "lost")
    for office, name in ((first.copy(), "lost"), (first, "stolen")):
        await office.revoke(name)
        await office.update("bar")
    options = ("--device", "none", "--no-mdns", "--listen", "127.0.0.1:0", "--phones", "127.0.0.1:0", "--json")
    with Program(READER, "run", "--dir", first.path("bar"), *options) as bar:
        ports = {line["event"]: line["port"] for line in (bar.until("ready", "phones") for _ in range(2))}
        place = Place(ports["phones"])
        assert (await place.here())["key_needs_repair"]
        network = ("--no-mdns", "--interface", "127.0.0.1", "--peer", f"127.0.0.1:{ports['ready']}")
        done = await trio.to_thread.run_sync(run, VENUE, "publish", "--venue", first.directory, *network)
        assert done.returncode == 0, done.stderr
        assert not (await place.here())["key_needs_repair"]
