"""The clone rows of `tapmesh bench festival` follow copied wristbands to a real bar, by each path."""

import json

import pytest
import trio
from click.testing import CliRunner

from mesh.bench.festival.clones.link import HEADER_BYTES, SEGMENT_BYTES, Link, Speed
from mesh.bench.festival.layout import FestivalSize
from mesh.bench.festival.run import FestivalBenchmark
from mesh.bench.festival.table import Row, format_table
from mesh.cli import main


@pytest.mark.full
def test_small_festival_declines_copies_by_every_path(tmp_path, forked_modules, require_program):
    require_program("chromium")
    require_program("nginx")
    benchmark = FestivalBenchmark(tmp_path, FestivalSize(sales=1500, readers=10), lambda text: None)
    rows = {Row.CLONE_UPLINK, Row.CLONE_PHONE, Row.CLONE_WALK, Row.CLONE_NO_LEDGER}
    result = json.loads(json.dumps(benchmark.measure(rows)))

    assert not [line for line in format_table([result]) if "not observed" in line]
    uplink, phone, walk = (result["rows"][row] for row in ("clone-uplink", "clone-phone", "clone-walk"))
    assert uplink["outdated_wristbands"] == phone["outdated_wristbands"] == walk["outdated_wristbands"] > 50
    assert 0 < walk["catch_up_mb"] < walk["load_mb"]
    no_ledger = result["rows"]["clone-no-ledger"]
    assert no_ledger["recent_exposed"] == no_ledger["recent_copies"] >= walk["outdated_wristbands"]
    for connected in (uplink, phone):
        assert 0 < connected["catch_up_mb"] <= connected["idle_mb"]
        assert connected["sales_followed"] >= 30
        assert connected["checks"] == 3
    assert list(tmp_path.iterdir()) == []


def test_rows_with_a_phone_are_skipped_without_a_browser(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    result = CliRunner().invoke(main, ("bench", "festival", "--row=clone-walk"), catch_exceptions=False)
    assert result.exit_code == 0
    assert "skipped: needs Chromium" in result.stdout
    assert "generating" not in result.stderr


async def echo(stream):
    async for data in stream:
        await stream.send_all(data)


async def test_link_throttles_and_counts_both_directions(nursery, mock_clock):
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    nursery.start_soon(trio.serve_listeners, echo, [listener])
    link = Link(listener.socket.getsockname()[1], Speed(kbit_per_s=12, round_trip_s=0.5))
    link.bring_up()
    mock_clock.autojump_threshold = 0.01

    async with await trio.open_tcp_stream("127.0.0.1", await link.listen(nursery)) as stream:
        await stream.send_all(b"?")
        assert await stream.receive_some() == b"?"
        began_s, bytes_before = trio.current_time(), link.ip_bytes
        sent = bytes(3 * SEGMENT_BYTES)
        await stream.send_all(sent)
        await stream.send_eof()
        assert b"".join([data async for data in stream]) == sent

    # A segment takes a second. The last one leaves after three, and takes another to return.
    assert trio.current_time() - began_s == pytest.approx(3 + 1 + 0.5)
    assert link.ip_bytes - bytes_before == 2 * 3 * (SEGMENT_BYTES + 2 * HEADER_BYTES)
