"""`tapmesh fiscal probe`: experiments on a test account that resolve gaps in the fiscal API's documentation.

Some probes determine a setting. The others are informational, because the agent works with either result.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from itertools import product
from secrets import token_hex
from typing import Final

from gateway.fiscal.client import RequestFailure
from gateway.fiscal.formats import Base64Alphabet, JsonObject, format_percentage
from gateway.fiscal.lookup import fetch_records
from gateway.fiscal.prices import FRENCH_RATES
from gateway.fiscal.probe_requests import EVENT, ProbeSession
from gateway.fiscal.replay_hash import HashVariant
from gateway.fiscal.settings import ReplayRecord, ResolvedId

DAY_S: Final = 86_400.0
_SALE_INTENTION: Final[JsonObject] = {"type": "TRANSACTION"}
_ALPHABETS_DIFFER: Final = frozenset("+/-_")
"""A hash without these characters (about one in four) is identical in both base64 alphabets."""
_WRONG_HASH: Final = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="


@dataclass(frozen=True, slots=True)
class ProbeFinding:
    """The result of one probe. `setting` lists the derived `name=value` pairs, if any."""

    question: str
    answer: str
    setting: str = ""


async def run_probes(session: ProbeSession) -> AsyncIterator[ProbeFinding]:
    """Run all probes, most important first, and update `session.settings` with the results."""
    for run_probe in (
        _probe_hash,
        _probe_intention_reference,
        _probe_resolved_id,
        _probe_extended_replay,
        _probe_replay_without_outage,
        _probe_age_limit,
        _probe_sums,
        _probe_vat_codes,
        _probe_return_sign,
        _probe_timestamps,
        _probe_metadata,
    ):
        yield await run_probe(session)


async def _probe_hash(session: ProbeSession) -> ProbeFinding:
    question = "Which part of a replayed record is hashed?"
    await session.renew_anchor(question)
    last_error = ""
    for variant, alphabet in product(HashVariant, Base64Alphabet):
        session.settings = replace(session.settings, replay_hash=variant, replay_base64=alphabet)
        response, digest = await session.replay(question, session.intention(_unique_event()))
        while response.is_accepted and not _ALPHABETS_DIFFER & set(digest):
            await session.renew_anchor(question)
            response, digest = await session.replay(question, session.intention(_unique_event()))
        last_error = response.message
        if response.is_accepted:
            await session.renew_anchor(question)
            wrong, _ = await session.replay(question, session.intention(EVENT), wrong_hash=_WRONG_HASH)
            checked = "not checked, a wrong hash is accepted too" if wrong.is_accepted else "checked"
            name = f"replay_hash={variant.value} replay_base64={alphabet.value}"
            return ProbeFinding(question, f"{variant.value}, base64 {alphabet.value}: {checked}", name)
    session.settings = replace(
        session.settings, replay_hash=HashVariant.WHOLE_CONTENT, replay_base64=Base64Alphabet.STANDARD
    )
    return ProbeFinding(question, f"NONE of the hash variants is accepted. Ask support. Last response: {last_error}")


async def _probe_intention_reference(session: ProbeSession) -> ProbeFinding:
    question = "How does a replayed transaction reference its intention?"
    last_error = ""
    for reference, id_field in (
        (ReplayRecord.ANCHOR, ResolvedId.ID),
        *((ReplayRecord.RESOLVED, candidate) for candidate in ResolvedId),
    ):
        await session.renew_anchor(question)
        intention, seed = await session.replay(question, session.intention(_SALE_INTENTION), remaining=1)
        record_id = session.anchor.record_id if reference is ReplayRecord.ANCHOR else intention.ids.get(id_field, "")
        if not intention.is_accepted or not record_id:
            last_error = intention.message
            continue
        response, _ = await session.replay(question, session.sale({"id": record_id, "offset": "0"}), seed=seed, age_s=9)
        if response.is_accepted:
            session.settings = replace(session.settings, replay_record=reference, resolved_id=id_field)
            return ProbeFinding(question, f"by {reference.value}", f"replay_record={reference.value}")
        last_error = response.message
        # The API still expects one more record, so complete the replay with an event.
        await session.replay(question, session.intention(EVENT), seed=seed, age_s=8)
    return ProbeFinding(question, f"neither reference is accepted. Ask support. Last response: {last_error}")


async def _probe_resolved_id(session: ProbeSession) -> ProbeFinding:
    question = "Which response field has the id for references to a replayed record?"
    await session.renew_anchor(question)
    intention, _ = await session.replay(question, session.intention(_SALE_INTENTION))
    for id_field, record_id in intention.ids.items():
        if (await session.send_online(question, session.sale({"id": record_id}))).is_accepted:
            session.settings = replace(session.settings, resolved_id=id_field)
            return ProbeFinding(question, f"in {id_field.value}", f"resolved_id={id_field.value}")
    return ProbeFinding(question, f"none of the known fields. Ask support ({intention.message})")


async def _probe_extended_replay(session: ProbeSession) -> ProbeFinding:
    question = "May a replay continue after announcing zero remaining records?"
    await session.renew_anchor(question)
    _, seed = await session.replay(question, session.intention(EVENT))
    response, _ = await session.replay(question, session.intention(EVENT), seed=seed, age_s=9)
    return ProbeFinding(question, _yes_or_no(response.is_accepted, response.message, "the agent never does this"))


async def _probe_replay_without_outage(session: ProbeSession) -> ProbeFinding:
    question = "Is a replay accepted although the API was never down?"
    await session.renew_anchor(question)
    response, _ = await session.replay(question, session.intention(EVENT))
    return ProbeFinding(
        question, _yes_or_no(response.is_accepted, response.message, "late_after_s determines which sales are late")
    )


async def _probe_age_limit(session: ProbeSession) -> ProbeFinding:
    question = "Is a two-day-old record accepted?"
    await session.renew_anchor(question)
    response, _ = await session.replay(question, session.intention(EVENT), age_s=2 * DAY_S)
    return ProbeFinding(question, _yes_or_no(response.is_accepted, response.message, "the agent stops after a day"))


async def _probe_sums(session: ProbeSession) -> ProbeFinding:
    question = "Are sums checked?"
    intention = await session.send_online(question, session.intention(_SALE_INTENTION))
    response = await session.send_online(question, session.sale({"id": intention.record_id}, wrong_vat=True))
    return ProbeFinding(
        question, _yes_or_no(not response.is_accepted, response.message, "the agent's sums agree to the cent")
    )


async def _probe_vat_codes(session: ProbeSession) -> ProbeFinding:
    question = "Which VAT rates does the system have?"
    rates = ", ".join(
        f"{format_percentage(rate)} % {code}" for rate, code in sorted(session.codes.by_rate.items(), reverse=True)
    )
    missing = ", ".join(f"{format_percentage(rate)} %" for rate in sorted(FRENCH_RATES - session.codes.by_rate.keys()))
    return ProbeFinding(
        question, f"{rates}; exempt: {session.codes.exemption}{f'. It LACKS {missing}' if missing else ''}"
    )


async def _probe_return_sign(session: ProbeSession) -> ProbeFinding:
    question = "Are amounts of a returned cup positive or negative?"
    accepted = []
    for returned, sign in ((1, "positive"), (-1, "negative")):
        intention = await session.send_online(question, session.intention(_SALE_INTENTION))
        if (
            await session.send_online(question, session.sale({"id": intention.record_id}, returned=returned))
        ).is_accepted:
            accepted.append(sign)
    warning = "" if "positive" in accepted else ". The agent sends them POSITIVE: ask support before you sell"
    return ProbeFinding(question, f"accepted: {' and '.join(accepted) or 'neither'}{warning}")


async def _probe_timestamps(session: ProbeSession) -> ProbeFinding:
    question = "Are times checked?"
    await session.renew_anchor(question)
    _, seed = await session.replay(question, session.intention(EVENT), remaining=1, age_s=10)
    backdated, _ = await session.replay(question, session.intention(EVENT), seed=seed, age_s=600)
    if not backdated.is_accepted:
        await session.replay(question, session.intention(EVENT), seed=seed, age_s=5)
    await session.renew_anchor(question)
    future, _ = await session.replay(question, session.intention(EVENT), age_s=-DAY_S)
    detail = f"backdated records are {_verdict(backdated.is_accepted)}, future ones {_verdict(future.is_accepted)}"
    return ProbeFinding(question, f"{detail}; the agent sends neither")


async def _probe_metadata(session: ProbeSession) -> ProbeFinding:
    question = "Can a record be found by its metadata?"
    records = await fetch_records(session.client, session.system)
    if isinstance(records, RequestFailure):
        return ProbeFinding(
            question, f"its records cannot be read: {records.message}. Another machine could not take over"
        )
    return ProbeFinding(question, f"{len(records)} records are listed")


def _unique_event() -> JsonObject:
    """Return an event whose hash is unique even if the seed is not hashed."""
    return {**EVENT, "description": f"{EVENT['description']} ({token_hex(4)})"}


def _verdict(is_accepted: bool) -> str:
    return "accepted" if is_accepted else "refused"


def _yes_or_no(is_true: bool, detail: str, consequence: str) -> str:
    return f"{'yes' if is_true else 'no'} ({detail}); {consequence}"
