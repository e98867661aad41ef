"""`tapmesh fiscal probe`: what the public documents leave open, asked of a test account, what blocks most first.

Each question ends with a setting, or with a sentence where the agent does right whatever the answer is.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from itertools import product
from secrets import token_hex
from typing import Final

from gateway.fiscal.canonical import Base64Alphabet, JsonObject
from gateway.fiscal.client import RequestFailure
from gateway.fiscal.formats import format_percentage
from gateway.fiscal.lookup import fetch_remote_records
from gateway.fiscal.prices import FRENCH_RATES
from gateway.fiscal.probe_requests import EVENT, ProbeSession
from gateway.fiscal.replay_hash import HashVariant
from gateway.fiscal.settings import ReplayRecord, ResolvedId

DAY_S: Final = 86_400.0
_SALE_INTENTION: Final[JsonObject] = {"type": "TRANSACTION"}
_ALPHABETS_DIFFER: Final = frozenset("+/-_")
"""A hash without any of these is written the same in both alphabets: one in four is so."""
_WRONG_HASH: Final = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="


@dataclass(frozen=True, slots=True)
class ProbeFinding:
    """One question, answered in words. `setting` is what follows; empty where nothing does."""

    question: str
    answer: str
    setting: str = ""


async def run_probes(bench: ProbeSession) -> AsyncIterator[ProbeFinding]:
    """All questions, in order. `bench.settings` has what was found."""
    for ask in (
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
        yield await ask(bench)


async def _probe_hash(bench: ProbeSession) -> ProbeFinding:
    question = "What is hashed of a replayed record?"
    await bench.renew_anchor(question)
    last = ""
    for reading, alphabet in product(HashVariant, Base64Alphabet):
        bench.settings = replace(bench.settings, replay_hash=reading, replay_base64=alphabet)
        said, made = await bench.replay(question, bench.intention(_unique_event()))
        while said.is_accepted and not _ALPHABETS_DIFFER & set(made):
            await bench.renew_anchor(question)
            said, made = await bench.replay(question, bench.intention(_unique_event()))
        last = said.message
        if said.is_accepted:
            await bench.renew_anchor(question)
            wrong, _ = await bench.replay(question, bench.intention(EVENT), wrong=_WRONG_HASH)
            checked = "a wrong hash is taken too, so this account does not check it" if wrong.is_accepted else "checked"
            name = f"replay_hash={reading.value} replay_base64={alphabet.value}"
            return ProbeFinding(question, f"{reading.value}, base64 {alphabet.value}: {checked}", name)
    bench.settings = replace(
        bench.settings, replay_hash=HashVariant.WHOLE_CONTENT, replay_base64=Base64Alphabet.STANDARD
    )
    return ProbeFinding(question, f"NONE of the readings is taken. Ask support. The last answer: {last}")


async def _probe_intention_reference(bench: ProbeSession) -> ProbeFinding:
    question = "How does a replayed transaction name its intention?"
    last = ""
    for naming, place in ((ReplayRecord.ANCHOR, ResolvedId.ID), *((ReplayRecord.RESOLVED, one) for one in ResolvedId)):
        await bench.renew_anchor(question)
        begun, seed = await bench.replay(question, bench.intention(_SALE_INTENTION), left=1)
        named = bench.anchor.record_id if naming is ReplayRecord.ANCHOR else begun.ids.get(place, "")
        if not begun.is_accepted or not named:
            last = begun.message
            continue
        said, _ = await bench.replay(question, bench.sale({"id": named, "offset": "0"}), seed=seed, age_s=9)
        if said.is_accepted:
            bench.settings = replace(bench.settings, replay_record=naming, resolved_id=place)
            return ProbeFinding(question, f"by {naming.value}", f"replay_record={naming.value}")
        last = said.message
        # The replay waits for one more record: an event ends it.
        await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=8)
    return ProbeFinding(question, f"neither way is taken. Ask support. The last answer: {last}")


async def _probe_resolved_id(bench: ProbeSession) -> ProbeFinding:
    question = "Where is the id by which others name a replayed record?"
    await bench.renew_anchor(question)
    begun, _ = await bench.replay(question, bench.intention(_SALE_INTENTION))
    for place, named in begun.ids.items():
        if (await bench.send_online(question, bench.sale({"id": named}))).is_accepted:
            bench.settings = replace(bench.settings, resolved_id=place)
            return ProbeFinding(question, f"in {place.value}", f"resolved_id={place.value}")
    return ProbeFinding(question, f"at none of the places. Ask support ({begun.message})")


async def _probe_extended_replay(bench: ProbeSession) -> ProbeFinding:
    question = "May a replay go on after it said that nothing is left?"
    await bench.renew_anchor(question)
    _, seed = await bench.replay(question, bench.intention(EVENT))
    said, _ = await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=9)
    return ProbeFinding(question, _yes_or_no(said.is_accepted, said.message, "the agent never does"))


async def _probe_replay_without_outage(bench: ProbeSession) -> ProbeFinding:
    question = "Is a replay taken although the API was never down?"
    await bench.renew_anchor(question)
    said, _ = await bench.replay(question, bench.intention(EVENT))
    return ProbeFinding(question, _yes_or_no(said.is_accepted, said.message, "late_after_s says which sales are late"))


async def _probe_age_limit(bench: ProbeSession) -> ProbeFinding:
    question = "Is a record taken that is two days old?"
    await bench.renew_anchor(question)
    said, _ = await bench.replay(question, bench.intention(EVENT), age_s=2 * DAY_S)
    return ProbeFinding(question, _yes_or_no(said.is_accepted, said.message, "the agent stops after a day"))


async def _probe_sums(bench: ProbeSession) -> ProbeFinding:
    question = "Are sums checked?"
    begun = await bench.send_online(question, bench.intention(_SALE_INTENTION))
    said = await bench.send_online(question, bench.sale({"id": begun.record_id}, vat_off=True))
    return ProbeFinding(question, _yes_or_no(not said.is_accepted, said.message, "the agent's sums agree to the cent"))


async def _probe_vat_codes(bench: ProbeSession) -> ProbeFinding:
    question = "Which rates of VAT does the system have?"
    rates = ", ".join(
        f"{format_percentage(rate)} % {code}" for rate, code in sorted(bench.codes.by_rate.items(), reverse=True)
    )
    lacking = ", ".join(f"{format_percentage(rate)} %" for rate in sorted(FRENCH_RATES - bench.codes.by_rate.keys()))
    return ProbeFinding(
        question, f"{rates}; exempt: {bench.codes.exemption}{f'. It LACKS {lacking}' if lacking else ''}"
    )


async def _probe_return_sign(bench: ProbeSession) -> ProbeFinding:
    question = "Are amounts of a returned cup positive or negative?"
    taken = []
    for returned, word in ((1, "positive"), (-1, "negative")):
        begun = await bench.send_online(question, bench.intention(_SALE_INTENTION))
        if (await bench.send_online(question, bench.sale({"id": begun.record_id}, returned=returned))).is_accepted:
            taken.append(word)
    ours = "" if "positive" in taken else ". The agent sends them POSITIVE: ask support before you sell"
    return ProbeFinding(question, f"taken: {' and '.join(taken) or 'neither'}{ours}")


async def _probe_timestamps(bench: ProbeSession) -> ProbeFinding:
    question = "Are times checked?"
    await bench.renew_anchor(question)
    _, seed = await bench.replay(question, bench.intention(EVENT), left=1, age_s=10)
    back, _ = await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=600)
    if not back.is_accepted:
        await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=5)
    await bench.renew_anchor(question)
    ahead, _ = await bench.replay(question, bench.intention(EVENT), age_s=-DAY_S)
    words = f"one that goes back is {_verdict(back.is_accepted)}, one of tomorrow is {_verdict(ahead.is_accepted)}"
    return ProbeFinding(question, f"{words}; the agent sends neither")


async def _probe_metadata(bench: ProbeSession) -> ProbeFinding:
    question = "Can a record be found again, by our name of it?"
    held = await fetch_remote_records(bench.client)
    if isinstance(held, RequestFailure):
        return ProbeFinding(
            question, f"its records cannot be read: {held.message}. Another machine could not take over"
        )
    links = sum(bool(one.previous_id) for one in held)
    return ProbeFinding(question, f"{len(held)} records are listed, {links} with the one before them")


def _unique_event() -> JsonObject:
    """One whose hash no other has, also where nothing but the event is hashed."""
    return {**EVENT, "description": f"{EVENT['description']} ({token_hex(4)})"}


def _verdict(is_taken: bool) -> str:
    return "taken" if is_taken else "refused"


def _yes_or_no(is_so: bool, words: str, what_follows: str) -> str:
    return f"{'yes' if is_so else 'no'} ({words}); {what_follows}"
