"""`tapmesh fiscal probe`: experiments on a test account that resolve gaps in the fiscal API's documentation.

The first three determine a setting. The others report whether the agent's assumptions hold.
"""

from base64 import b64encode
from collections.abc import AsyncIterator
from itertools import product
from typing import Final

from gateway.fiscal.formats import Base64Alphabet, format_percentage
from gateway.fiscal.prices import FRENCH_RATES
from gateway.fiscal.probe_requests import ProbeResponse, ProbeSession
from gateway.fiscal.replay_hash import HashVariant
from gateway.fiscal.resources import ApiError, list_resources
from gateway.fiscal.settings import ReplayRecord, ResolvedId
from mesh.values import replace

PROBED_SETTINGS: Final = ("replay_hash", "replay_base64", "replay_record", "resolved_id")
_DAY_S: Final = 86_400


async def run_probes(session: ProbeSession) -> AsyncIterator[tuple[str, str]]:
    """Yield each question with its answer, most important first, and update `session.settings`."""
    for question, run_probe in (
        ("Which part of a replayed record is hashed?", _probe_hash),
        ("How does a replayed transaction reference its intention?", _probe_intention_reference),
        ("Which response field has the id of a replayed record?", _probe_resolved_id),
        ("Are the agent's event codes accepted?", _probe_event_codes),
        ("May an event take the place of a refused record in a replay?", _probe_replacement),
        ("Is a replay accepted without an outage, and after its last record?", _probe_extended_replay),
        ("Are the times of replayed records checked?", _probe_timestamps),
        ("Are sums checked?", _probe_sums),
        ("Which VAT codes does the system have?", _probe_vat_codes),
        ("Are the amounts of a returned cup positive or negative?", _probe_return_sign),
        ("Do listed records carry their metadata?", _probe_metadata),
        ("How does a suspended system answer?", _probe_suspension),
    ):
        session.question = question
        await session.renew_anchor()
        yield question, await run_probe(session)


async def _probe_hash(session: ProbeSession) -> str:
    before, refusal = session.settings, ""
    for variant, alphabet in product(HashVariant, Base64Alphabet):
        session.settings = replace(before, replay_hash=variant, replay_base64=alphabet)
        if not (refusal := (await session.replay()).refusal):
            await session.renew_anchor()
            if not (await session.replay(wrong_hash=b64encode(bytes(32)).decode())).refusal:
                session.settings = before
                return "UNKNOWN, because a wrong hash is accepted too. Ask support"
            return f'replay_hash = "{variant.value}", replay_base64 = "{alphabet.value}"'
    session.settings = before
    return f"NONE of the hash variants is accepted. Ask support. Last response: {refusal}"


async def _probe_intention_reference(session: ProbeSession) -> str:
    for id_field in (None, *ResolvedId):  # None stands for the anchor.
        intention = await session.replay(session.intention(), remaining=1)
        record_id = session.anchor.link["id"] if id_field is None else intention.ids.get(id_field)
        if record_id and not (await session.replay(session.sale({"id": record_id, "offset": "0"}))).refusal:
            reference = ReplayRecord.ANCHOR if id_field is None else ReplayRecord.RESOLVED
            session.settings = replace(session.settings, replay_record=reference)
            return f'replay_record = "{reference.value}"'
        await session.replay()  # The API still expects one more record.
        await session.renew_anchor()
    return "NO reference is accepted. Ask support"


async def _probe_resolved_id(session: ProbeSession) -> str:
    intention = await session.replay(session.intention())
    for id_field, record_id in intention.ids.items():
        if not (await session.send_online(session.sale({"id": record_id}))).refusal:
            session.settings = replace(session.settings, resolved_id=id_field)
            return f'resolved_id = "{id_field.value}"'
    return f"NONE of the known fields. Ask support (the intention was {intention.verdict})"


async def _probe_event_codes(session: ProbeSession) -> str:
    codes = [code for name, code in session.settings.as_strings().items() if name.startswith("event_")]
    return ", ".join([f"{code} is {(await session.send_online(session.event(code))).verdict}" for code in codes])


async def _probe_replacement(session: ProbeSession) -> str:
    await session.replay(session.intention(), remaining=1)
    invalid = await session.replay(session.sale({**session.anchor.link, "offset": "0"}, percentage="invalid"))
    if not invalid.refusal:
        return "UNKNOWN, because an invalid record was accepted. Ask support"
    return f"the event is {(await session.replay()).verdict}"


async def _probe_extended_replay(session: ProbeSession) -> str:
    first, extra = await session.replay(), await session.replay()
    return f"without an outage: {first.verdict}; after the last record, which the agent never does: {extra.verdict}"


async def _probe_timestamps(session: ProbeSession) -> str:
    await session.replay(remaining=1)
    verdicts = {"out of order": await session.replay(age_s=600)}
    if verdicts["out of order"].refusal:
        await session.replay()
    for name, age_s in (("dated tomorrow", -_DAY_S), ("two days old", 2 * _DAY_S)):
        await session.renew_anchor()
        verdicts[name] = await session.replay(age_s=age_s)
    return "; ".join(f"{name}: {response.verdict}" for name, response in verdicts.items())


async def _sell(session: ProbeSession, returned: int = 0, **vat: str) -> ProbeResponse:
    intention = await session.send_online(session.intention())
    return await session.send_online(session.sale(intention.link, returned=returned, **vat))


async def _probe_sums(session: ProbeSession) -> str:
    right, wrong = await _sell(session), await _sell(session, amount="0.01")
    return f"a correct receipt is {right.verdict}; one with wrong VAT is {wrong.verdict}"


async def _probe_vat_codes(session: ProbeSession) -> str:
    codes = session.codes
    rates = (f"{format_percentage(rate)} % {codes.by_rate.get(rate, 'MISSING')}" for rate in sorted(FRENCH_RATES))
    return f"{', '.join(rates)}; deposits and tips: {codes.exemption or 'MISSING'}"


async def _probe_return_sign(session: ProbeSession) -> str:
    if not session.codes.exemption:
        return "UNKNOWN, because the system has no VAT exemption. Ask support"
    positive, negative = await _sell(session, returned=1), await _sell(session, returned=-1)
    return f"positive, as the agent sends them: {positive.verdict}; negative: {negative.verdict}"


async def _probe_metadata(session: ProbeSession) -> str:
    try:
        records = await list_resources(session.client, "records", system_id=session.system)
    except ApiError as error:
        return f"UNKNOWN: {error}"
    listed = {record.metadata("entry") for record in records}
    missing = [is_replayed for entry, is_replayed in session.accepted.items() if entry not in listed]
    if not missing:
        return f"yes, all {len(session.accepted)}, of which {sum(session.accepted.values())} were replayed"
    counts = f"{missing.count(False)} online and {missing.count(True)} replayed records"
    return f"NO, {counts} lack it. Ask support before you rely on takeover or reset"


async def _probe_suspension(session: ProbeSession) -> str:
    path = f"/systems/{session.system}"
    suspension = await session.exchange("PATCH", path, {"content": {"mode": "SUSPENDED"}}, {})
    if not suspension.is_success:
        return f"UNKNOWN, because the system cannot be suspended: {suspension.message}"
    response = await session.send_online(session.event())
    await session.exchange("PATCH", path, {"content": {"mode": "OPERATIVE"}}, {})
    return f"an event is {response.verdict}"
