"""`tapmesh fiscal probe`: what the public documents leave open, asked of a test account, what blocks most first.

Each question ends with a setting, or with a sentence where the agent does right whatever the answer is.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass, replace
from itertools import product
from secrets import token_hex
from typing import Final

from gateway.fiscal.canonical import Base64, JsonObject
from gateway.fiscal.client import Lost
from gateway.fiscal.formats import percentage
from gateway.fiscal.lookup import held_records
from gateway.fiscal.prices import FRENCH_RATES
from gateway.fiscal.probe_requests import EVENT, Bench
from gateway.fiscal.replay_hash import Reading
from gateway.fiscal.settings import ReplayRecord, ResolvedId

DAY_S: Final = 86_400.0
_BEGINS: Final[JsonObject] = {"type": "TRANSACTION"}
_ALPHABETS_DIFFER: Final = frozenset("+/-_")
"""A hash without any of these is written the same in both alphabets: one in four is so."""
_WRONG: Final = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA="


@dataclass(frozen=True, slots=True)
class Finding:
    """One question, answered in words. `setting` is what follows; empty where nothing does."""

    question: str
    answer: str
    setting: str = ""


async def probe(bench: Bench) -> AsyncIterator[Finding]:
    """All questions, in order. `bench.settings` has what was found."""
    for ask in (
        _reading,
        _naming,
        _resolved,
        _old_seeds,
        _never_down,
        _too_old,
        _sums,
        _codes,
        _returns,
        _times,
        _metadata,
    ):
        yield await ask(bench)


async def _reading(bench: Bench) -> Finding:
    question = "What is hashed of a replayed record?"
    await bench.event(question)
    last = ""
    for reading, alphabet in product(Reading, Base64):
        bench.settings = replace(bench.settings, replay_hash=reading, replay_base64=alphabet)
        said, made = await bench.replay(question, bench.intention(_new_event()))
        while said.is_taken and not _ALPHABETS_DIFFER & set(made):
            await bench.event(question)
            said, made = await bench.replay(question, bench.intention(_new_event()))
        last = said.words
        if said.is_taken:
            await bench.event(question)
            wrong, _ = await bench.replay(question, bench.intention(EVENT), wrong=_WRONG)
            checked = "a wrong hash is taken too, so this account does not check it" if wrong.is_taken else "checked"
            name = f"replay_hash={reading.value} replay_base64={alphabet.value}"
            return Finding(question, f"{reading.value}, base64 {alphabet.value}: {checked}", name)
    bench.settings = replace(bench.settings, replay_hash=Reading.WHOLE_CONTENT, replay_base64=Base64.STANDARD)
    return Finding(question, f"NONE of the readings is taken. Ask support. The last answer: {last}")


async def _naming(bench: Bench) -> Finding:
    question = "How does a replayed transaction name its intention?"
    last = ""
    for naming, place in ((ReplayRecord.ANCHOR, ResolvedId.ID), *((ReplayRecord.RESOLVED, one) for one in ResolvedId)):
        await bench.event(question)
        begun, seed = await bench.replay(question, bench.intention(_BEGINS), left=1)
        named = bench.anchor.record_id if naming is ReplayRecord.ANCHOR else begun.ids.get(place, "")
        if not begun.is_taken or not named:
            last = begun.words
            continue
        said, _ = await bench.replay(question, bench.sale({"id": named, "offset": "0"}), seed=seed, age_s=9)
        if said.is_taken:
            bench.settings = replace(bench.settings, replay_record=naming, resolved_id=place)
            return Finding(question, f"by {naming.value}", f"replay_record={naming.value}")
        last = said.words
        # The replay waits for one more record: an event ends it.
        await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=8)
    return Finding(question, f"neither way is taken. Ask support. The last answer: {last}")


async def _resolved(bench: Bench) -> Finding:
    question = "Where is the id by which others name a replayed record?"
    await bench.event(question)
    begun, _ = await bench.replay(question, bench.intention(_BEGINS))
    for place, named in begun.ids.items():
        if (await bench.online(question, bench.sale({"id": named}))).is_taken:
            bench.settings = replace(bench.settings, resolved_id=place)
            return Finding(question, f"in {place.value}", f"resolved_id={place.value}")
    return Finding(question, f"at none of the places. Ask support ({begun.words})")


async def _old_seeds(bench: Bench) -> Finding:
    question = "May a replay go on after it said that nothing is left?"
    await bench.event(question)
    _, seed = await bench.replay(question, bench.intention(EVENT))
    said, _ = await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=9)
    return Finding(question, _yes_or_no(said.is_taken, said.words, "the agent never does"))


async def _never_down(bench: Bench) -> Finding:
    question = "Is a replay taken although the API was never down?"
    await bench.event(question)
    said, _ = await bench.replay(question, bench.intention(EVENT))
    return Finding(question, _yes_or_no(said.is_taken, said.words, "late_after_s says which sales are late"))


async def _too_old(bench: Bench) -> Finding:
    question = "Is a record taken that is two days old?"
    await bench.event(question)
    said, _ = await bench.replay(question, bench.intention(EVENT), age_s=2 * DAY_S)
    return Finding(question, _yes_or_no(said.is_taken, said.words, "the agent stops after a day"))


async def _sums(bench: Bench) -> Finding:
    question = "Are sums checked?"
    begun = await bench.online(question, bench.intention(_BEGINS))
    said = await bench.online(question, bench.sale({"id": begun.record_id}, vat_off=True))
    return Finding(question, _yes_or_no(not said.is_taken, said.words, "the agent's sums agree to the cent"))


async def _codes(bench: Bench) -> Finding:
    question = "Which rates of VAT does the system have?"
    rates = ", ".join(
        f"{percentage(rate)} % {code}" for rate, code in sorted(bench.codes.by_rate.items(), reverse=True)
    )
    lacking = ", ".join(f"{percentage(rate)} %" for rate in sorted(FRENCH_RATES - bench.codes.by_rate.keys()))
    return Finding(question, f"{rates}; exempt: {bench.codes.exemption}{f'. It LACKS {lacking}' if lacking else ''}")


async def _returns(bench: Bench) -> Finding:
    question = "Are amounts of a returned cup positive or negative?"
    taken = []
    for returned, word in ((1, "positive"), (-1, "negative")):
        begun = await bench.online(question, bench.intention(_BEGINS))
        if (await bench.online(question, bench.sale({"id": begun.record_id}, returned=returned))).is_taken:
            taken.append(word)
    ours = "" if "positive" in taken else ". The agent sends them POSITIVE: ask support before you sell"
    return Finding(question, f"taken: {' and '.join(taken) or 'neither'}{ours}")


async def _times(bench: Bench) -> Finding:
    question = "Are times checked?"
    await bench.event(question)
    _, seed = await bench.replay(question, bench.intention(EVENT), left=1, age_s=10)
    back, _ = await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=600)
    if not back.is_taken:
        await bench.replay(question, bench.intention(EVENT), seed=seed, age_s=5)
    await bench.event(question)
    ahead, _ = await bench.replay(question, bench.intention(EVENT), age_s=-DAY_S)
    words = f"one that goes back is {_taken(back.is_taken)}, one of tomorrow is {_taken(ahead.is_taken)}"
    return Finding(question, f"{words}; the agent sends neither")


async def _metadata(bench: Bench) -> Finding:
    question = "Can a record be found again, by our name of it?"
    held = await held_records(bench.client)
    if isinstance(held, Lost):
        return Finding(question, f"its records cannot be read: {held.words}. Another machine could not take over")
    links = sum(bool(one.before) for one in held)
    return Finding(question, f"{len(held)} records are listed, {links} with the one before them")


def _new_event() -> JsonObject:
    """One whose hash no other has, also where nothing but the event is hashed."""
    return {**EVENT, "description": f"{EVENT['description']} ({token_hex(4)})"}


def _taken(is_taken: bool) -> str:
    return "taken" if is_taken else "refused"


def _yes_or_no(is_so: bool, words: str, what_follows: str) -> str:
    return f"{'yes' if is_so else 'no'} ({words}); {what_follows}"
