"""The progress that a real outbox of taps shows."""

from functools import partial

import trio

from gateway.backends.delivered import read_progress
from mesh.core.kinds import Lane
from mesh.payments.entries.backend import TAG_BYTES, BackendProgress, Condition
from tests.support.backends.worker import SALES, WEB_PAGE, Shop, open_rig


async def progress_of(rig):
    logs = await rig.updater.use(lambda ledger: list(ledger.stored_logs))
    tags = {log.log_id[:TAG_BYTES] for log in logs if log.lane is Lane.MONEY}
    return await rig.updater.use(partial(read_progress, ["shop"], tags, BackendProgress(b"shop", "shop")))


def test_heads_follow_acknowledgements_dead_letters_and_a_resend(tmp_path):
    async def scenario():
        async with open_rig(tmp_path, Shop([204, 500])) as rig:
            await rig.worker.run_round()
            await rig.worker.run_round()
            begun = await progress_of(rig)
            assert 0 < sum(begun.heads.values()) <= rig.delivered() < SALES
            assert (begun.conditions, rig.worker.failure) == (Condition.QUEUED, "HTTP 500")

            rig.shop.poison = rig.shop.taps(-1)[-1]
            await rig.until_delivered()
            done = await progress_of(rig)
            assert (sum(done.heads.values()), done.conditions, done.resent_ms) == (SALES, 0, 0)
            assert [(event.type, event.bar, event.amount_minor) for event in done.rejected] == [("sale", "bar", 100)]

            await rig.worker.resend()
            rewound = await progress_of(rig)
            assert rewound.resent_ms and rewound.conditions & Condition.RESENDING and not any(rewound.heads.values())

    trio.run(scenario)


def test_empty_200_that_is_labelled_as_html_raises_no_doubt(tmp_path):
    async def scenario():
        async with open_rig(tmp_path, Shop([(200, {"content-type": "text/html"})]), sales=10) as rig:
            await rig.until_delivered()
            assert not (await progress_of(rig)).conditions

    trio.run(scenario)


def test_doubt_survives_a_restart_and_ends_with_a_resend(tmp_path):
    async def scenario():
        async with open_rig(tmp_path, Shop([WEB_PAGE]), sales=10) as rig:
            await rig.until_delivered()
        async with open_rig(tmp_path, Shop(), sales=10) as rig:
            assert (await progress_of(rig)).conditions == Condition.IN_DOUBT
            await rig.worker.resend()
            await rig.until_delivered()
            assert not (await progress_of(rig)).conditions

    trio.run(scenario)
