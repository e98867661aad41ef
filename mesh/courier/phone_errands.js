"use strict";
// Errands: the updates on this phone, and the zones or bars that still lack them (docs/spec/updates.md).
// Devices assign them. The phone crosses off a stop once the summary of a device there shows the update's entries.

// Each is { id, type, entries: [{ log, seq }], stops: [{ zone, bar }], source }. A stop without a bar is a whole zone.
// An errand for a list is not urgent, and has the time at which it `expires`, because its destination may be dead.
let errands = [];
const LIST_ERRAND_MS = 3600 * 1000;
const urgentErrands = () => errands.filter(({ expires }) => !expires);
const listErrands = () => errands.filter(({ expires }) => expires > Date.now());

async function loadErrands() {
  errands = await get("about", ["errands", venue]).catch(() => null) ?? [];
  route = await get("about", ["route", venue]).catch(() => null) ?? { stops: [], visits: [] };
}

function summaryHas({ text }, { log, seq }) {
  for (let at = text.indexOf(`${log}.`); at >= 0; at = text.indexOf(`${log}.`, at + 1)) {
    const { first, last } = parseName(text.slice(at, text.indexOf("\n", at)));
    if (first <= seq && seq <= last) return true;
  }
  return false;
}

const hasUpdate = (summary, errand) => errand.entries.every((entry) => summaryHas(summary, entry));

// A gateway does not stand for its zone, because it reports on the zone's bars itself.
const isAtStop = (device, stop) => stop.bar ? device.place === stop.bar : device.zone === stop.zone && device.sells;

// Stores the errands that have stops left, and returns those of which a stop was crossed off.
async function setErrands(candidates) {
  const served = [], before = JSON.stringify(errands);
  errands = candidates.flatMap((errand) => {
    const isServed = (stop) => summaries.some((summary) => isAtStop(summary, stop) && hasUpdate(summary, errand));
    const stops = errand.stops.filter((stop) => !isServed(stop));
    if (stops.length < errand.stops.length) served.push(errand);
    return stops.length ? [{ ...errand, stops }] : [];
  });
  if (JSON.stringify(errands) !== before) await tryWrite((table) => table("about").put(errands, ["errands", venue]));
  return served;
}

// Takes over the errands that a device lists, and returns true if one is new. The device decides about every update that
// it has, because it may know of other couriers. `summary` must be older than its list, or undefined.
// A metered device hears too little of other zones, and so decides only about the errands that it gave.
async function adoptErrands(urgent, source, summary, lists, isMetered) {
  const known = new Map(errands.map((errand) => [errand.id, errand]));
  const withExpiry = (errand) => ({ ...errand, expires: known.get(errand.id)?.expires ?? Date.now() + LIST_ERRAND_MS });
  const mayDecide = ({ id }) => !isMetered || !known.has(id) || known.get(id).source === source;
  const listed = [...urgent, ...lists.map(withExpiry)].filter(mayDecide), ids = new Set(listed.map(({ id }) => id));
  const isDecided = (errand) => mayDecide(errand) && summary && hasUpdate(summary, errand);
  const unaffected = errands.filter((errand) => !ids.has(errand.id) && !isDecided(errand));
  await setErrands([...listed.map((errand) => ({ ...errand, source })), ...unaffected]);
  return errands.some(({ id }) => !known.has(id));
}

// Adds the errands of a bundle file, which may be malformed.
function importErrands(listed) {
  const isEntry = (entry) => typeof entry?.log === "string" && Number.isInteger(entry.seq);
  const isStop = (stop) => typeof stop?.zone === "string";
  const isListOf = (items, isItem) => Array.isArray(items) && items.every(isItem);
  const isErrand = (errand) => isListOf(errand?.entries, isEntry) && isListOf(errand.stops, isStop);
  const isNew = (errand) => errands.every(({ id }) => id !== errand.id);
  return setErrands([...errands, ...isListOf(listed, isErrand) ? listed.filter(isNew) : []]);
}

// --- The route: the last device's list of stops, and where this phone has been ----------------------------------------

const SKIP_MS = 15 * 60000, VISITS_MAX = 256;
// Stops are as in `POST /carry`, and their times count from `plannedAt`. Visits are { zone, bar, outcome, at }, newest first.
let route = { stops: [], visits: [] };

const isSamePlace = (a, b) => (a.zone ?? "") === (b.zone ?? "") && (a.bar ?? null) === (b.bar ?? null);
const routeAgeMs = () => Math.max(0, Date.now() - (route.plannedAt ?? 0));
const saveRoute = () => tryWrite((table) => table("about").put(route, ["route", venue]));

// A visit from before the phone's clock was set back has no usable age.
const recentVisits = () => route.visits
  .map(({ at, ...rest }) => ({ ...rest, age_ms: Date.now() - at }))
  .filter(({ age_ms }) => age_ms >= 0 && age_ms < SUMMARY_AGE_MS_MAX);

function noteVisit({ zone, bar }, outcome) {
  const latest = { zone: zone ?? "", bar: bar ?? null, outcome, at: Date.now() };
  route.visits = [latest, ...route.visits.filter((earlier) => !isSamePlace(earlier, latest))].slice(0, VISITS_MAX);
}

// Takes over the directions in the plan of the device `place`, which need not be in range. Returns true if an errand is new.
async function adoptDirections(plan, place, summary = visit.summary) {
  const isHere = here?.place === place;
  if (isHere) noteVisit({ zone: here.zone, bar: place }, plan.outcome ?? "synced");
  Object.assign(route, { stops: plan.stops ?? [], plannedAt: Date.now() });
  const hasNewErrand = Boolean(plan.errands) && await adoptErrands(plan.errands, place, summary, plan.lists.errands, isHere && here.metered);
  await saveRoute();
  return hasNewErrand;
}
