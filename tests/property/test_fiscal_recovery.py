"""The fiscal agent recovers from rejections, suspensions and lost state, and never declares a sale twice."""

import json
import random
import shutil
from copy import replace

import pytest

from gateway.fiscal.lookup import History, fetch_records
from gateway.fiscal.phases import Stopped
from gateway.fiscal.replay_hash import HashVariant
from gateway.fiscal.resources import ApiError
from gateway.fiscal.takeover import LedgerIncomplete
from gateway.fiscal_trial.resources import set_system_mode
from gateway.fiscal_trial.state import RecordRefusal
from mesh.payments.entries.sale import LineKind
from mesh.payments.formats.fiscal_mark import FiscalState
from tests.support.fiscal.sales import BEERS, sold
from tests.support.fiscal.simulation import FISH, HOUR_MS, Agent, Api, Register, refund_line


@pytest.fixture
async def agent(tmp_path, autojump_clock):
    """An agent whose system has its first record, and whose network has no faults."""
    agent = Agent(Api(random.Random(1)), Register(random.Random(2)), tmp_path / "first")
    await agent.finishes()
    yield agent
    agent.close()


def sell(agent, *orders, hours_ago=0):
    for lines in orders:
        agent.register.sells(agent.api.now_ms, sold(*lines))
    agent.register.arrives(whole=True)
    agent.api.now_ms += hours_ago * HOUR_MS


def declared(agent):
    """Return the receipt numbers of the API's transactions."""
    return [agent.register.sold.index(entry) + 1 for entry in agent.api.transactions]


def rejections(agent):
    return {(sale.receipt, sale.copy): sale.rejection for sale in agent.outbox.sales() if sale.rejection}


def edit_metadata(api, edit):
    ((system, chain),) = api.state.chains.items()
    records = {id_: replace(record, metadata=edit(record.metadata)) for id_, record in chain.records.items()}
    api.state = api.state.with_chain(system, replace(chain, records=records))


@pytest.mark.parametrize("hours_ago", [0, 2], ids=["online", "replayed"])
@pytest.mark.parametrize("as_rejected", [False, True], ids=["400", "REJECTED"])
async def test_rejected_sale_is_kept_and_can_be_submitted_again(agent, hours_ago, as_rejected):
    agent.api.state = replace(agent.api.state, refusals=(RecordRefusal("Fish", as_rejected),))
    sell(agent, BEERS, FISH, BEERS, hours_ago=hours_ago)
    agent.register.reprints(2)
    await agent.finishes()
    assert declared(agent) == [1, 3]
    assert "injected fault" in rejections(agent)[2, 0] and "original" in rejections(agent)[2, 1]
    assert [(mark.receipt, mark.state) for mark in agent.marks.values()] == [(3, FiscalState.LIVE)]
    assert any(b"Fish" in row[5] and "injected fault" in row[7] for row in agent.outbox.requests())

    agent.api.state = replace(agent.api.state, refusals=())
    agent.outbox.forget_rejected()
    agent.starts()
    while agent.system.chain.intention is None:
        await agent.works()
    await agent.takes_over(agent.directory.with_name("second"))  # In the middle of the resubmission.
    await agent.finishes()
    assert declared(agent) == [1, 3, 2] and (2, 0) not in rejections(agent)


async def test_sale_without_a_vat_code_blocks_no_other(agent):
    sell(agent, ((LineKind.GOODS, 1, 1, 500, 1900),), BEERS, hours_ago=1)
    await agent.finishes()
    assert declared(agent) == [2] and "19 %" in rejections(agent)[1, 0]
    assert not agent.api.journal["open_intentions"]


async def test_wrong_setting_stops_the_queue_and_sets_no_sale_aside(agent):
    correct = agent.declared
    wrong = next(variant for variant in HashVariant if variant is not correct.settings.replay_hash)
    agent.declared = replace(correct, settings=replace(correct.settings, replay_hash=wrong))
    agent.starts()
    sell(agent, BEERS, BEERS, hours_ago=1)
    for _ in range(3):
        await agent.works()
        while not isinstance(agent.system.chain.phase, Stopped):
            await agent.works()
    assert "X-Replay-Hash" in agent.news[-1].error and not agent.outbox.sales()
    agent.declared = correct
    agent.starts()
    await agent.finishes()
    assert declared(agent) == [1, 2]


async def test_suspension_is_an_outage(agent):
    agent.api.state = set_system_mode(agent.api.state, "SUSPENDED")
    sell(agent, BEERS, BEERS)
    for _ in range(12):
        await agent.works()
    assert any("SUSPENDED" in progress.error for progress in agent.news)
    assert not any(isinstance(progress.chain.phase, Stopped) for progress in agent.news)
    agent.api.state = set_system_mode(agent.api.state, "OPERATIVE")
    await agent.finishes()
    assert declared(agent) == [1, 2]


@pytest.mark.parametrize("hours", [0, 30], ids=["keys are cached", "keys have expired"])
async def test_outbox_restored_from_a_backup_catches_up(agent, tmp_path, hours):
    agent.close()
    shutil.copytree(agent.directory, tmp_path / "backup")
    agent.starts()
    sell(agent, BEERS, BEERS)
    await agent.finishes()
    agent.api.now_ms += hours * HOUR_MS + 120_000
    agent.directory = tmp_path / "backup"
    agent.starts()
    sell(agent, BEERS)
    await agent.finishes()
    assert declared(agent) == [1, 2, 3] and not rejections(agent)


async def test_takeover_waits_for_a_complete_ledger(agent, tmp_path):
    sell(agent, BEERS, BEERS)
    await agent.finishes()
    agent.register.arrived[agent.register.logs[-1].log_id] -= 1
    with pytest.raises(LedgerIncomplete):
        await agent.takes_over(tmp_path / "second")
    assert not agent.outbox.sales()
    agent.register.arrives(whole=True)
    agent.marks.clear()
    await agent.takes_over(tmp_path / "second")
    assert [mark.receipt for mark in agent.marks.values()] == [2], "the register learns without selling again"


async def test_incomplete_listing_is_not_trusted(agent):
    sell(agent, BEERS)
    await agent.finishes()
    ((system, chain),) = agent.api.state.chains.items()
    agent.api.state = agent.api.state.with_chain(system, replace(chain, records=dict(list(chain.records.items())[1:])))
    with pytest.raises(ApiError, match="only some records"):
        await fetch_records(agent.client, system)


@pytest.mark.parametrize(
    "edit",
    [
        lambda metadata: {} if "remaining" in metadata else metadata,
        lambda metadata: {name: metadata[name] for name in ("entry", "time", "remaining") if name in metadata},
    ],
    ids=["replayed records lose their metadata", "metadata of earlier releases"],
)
async def test_takeover_recognises_sales_without_full_metadata(agent, tmp_path, edit):
    sell(agent, BEERS, BEERS)
    refunded = agent.register.last
    order = replace(refunded.order, lines=tuple(map(refund_line, refunded.order.lines)))
    tenders = (replace(refunded.tenders[0], amount_minor=-1500),)
    agent.register.sells(agent.api.now_ms, replace(refunded, order=order, tenders=tenders, about=refunded.nonce))
    agent.api.now_ms += HOUR_MS
    await agent.finishes()
    assert agent.api.journal["cancellations"] == 1
    edit_metadata(agent.api, edit)
    await agent.takes_over(tmp_path / "second")
    assert [bool(sale.record) for sale in agent.outbox.sales()] == [True] * 3
    agent.api.now_ms += 25 * HOUR_MS
    sell(agent, BEERS)
    await agent.finishes()
    assert (agent.api.journal["sales"], agent.api.journal["duplicates"]) == (3, 0)


async def test_sales_of_an_earlier_system_are_not_resubmitted(agent, tmp_path):
    sell(agent, BEERS)
    await agent.finishes()
    records = await fetch_records(agent.client, *agent.api.systems)
    agent.directory = tmp_path / "second"
    agent.starts()
    await agent.system.take_over(History([replace(record, system="earlier") for record in records]))
    assert agent.system.waiting == 0 and [sale.system for sale in agent.outbox.sales()] == ["earlier"]


async def test_request_stored_by_an_earlier_release_is_rebuilt(agent):
    """Its body is invalid, which must not count against the sale."""
    sell(agent, BEERS)
    agent.api.loses = "lost"
    await agent.works()
    chain = agent.system.chain
    body = json.loads(chain.sending.request.body)
    body["content"]["operation"]["properties"] = body["content"]["operation"]["details"].pop("properties")
    request = replace(chain.sending.request, body=json.dumps(body).encode())
    agent.outbox.save_chain(replace(chain, sending=replace(chain.sending, request=request)))
    agent.api.loses = ""
    agent.starts()
    await agent.finishes()
    assert declared(agent) == [1]


async def test_request_in_doubt_waits_for_its_sale_after_a_ledger_restore(agent):
    sell(agent, BEERS)
    await agent.works()
    agent.api.loses = "lost answer"
    await agent.works()
    agent.api.loses = ""
    agent.register.arrived[agent.register.logs[-1].log_id] -= 1
    agent.starts()
    await agent.works()
    assert "missing from the ledger" in agent.news[-1].error
    sell(agent, BEERS)
    await agent.finishes()
    assert declared(agent) == [1, 2]
