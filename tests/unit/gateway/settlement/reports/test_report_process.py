"""The queue in front of the report's child process. tests/system/test_settlement.py runs the process itself."""

import trio

from gateway.settlement.reports import report_process


async def test_requests_during_a_report_share_the_next_one(tmp_path, monkeypatch, autojump_clock):
    async def run_module(*_):
        began = trio.current_time()
        await trio.sleep(20)
        return b"%d" % began

    async def request(at_s):
        await trio.sleep(at_s)
        reports[at_s] = await reporter.report()

    monkeypatch.setattr(report_process, "run_module", run_module)
    reporter, reports = report_process.LedgerReporter(tmp_path), {}
    async with trio.open_nursery() as nursery:
        for at_s in (0, 5, 10, 25, 100):
            nursery.start_soon(request, at_s)
    assert reports == {0: b"0", 5: b"20", 10: b"20", 25: b"40", 100: b"100"}
