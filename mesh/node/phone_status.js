"use strict";
// The courier page's status in a library mesh. No ledger acknowledges entries: a chunk is delivered once it is in the
// summary of every member that this phone has visited. Summaries are therefore fetched in each round, and never expire.

const SUMMARY_INTERVAL_MS = 0, SUMMARY_AGE_MS_MAX = Infinity;
const DATA_LOSS_HELP = _("If you lose the phone's data, no entries are lost: the members keep their own copy.");
const parsedSummaries = new WeakMap();

// Returns a member's stored ranges, by log.
function rangesOf(member) {
  if (!parsedSummaries.has(member)) {
    const byLog = new Map(), ranges = member.text.split("\n").filter(Boolean).map(parseName).sort(byRange);
    for (const range of ranges) byLog.set(range.log, [...byLog.get(range.log) ?? [], range]);
    parsedSummaries.set(member, byLog);
  }
  return parsedSummaries.get(member);
}

// Returns the number of entries in a range from the first one that the member lacks and would accept.
function countMissing(member, { log, first, last }) {
  if (member.full.includes(log)) return 0;
  const next = (rangesOf(member).get(log) ?? []).reduce((seq, stored) => stored.first <= seq ? Math.max(seq, stored.last + 1) : seq, first);
  return Math.max(0, last + 1 - next);
}
const isMissing = (range) => summaries.some((member) => countMissing(member, range));
const isVital = (chunk) => Boolean(chunk.urgent) || isMissing(parseName(chunk.name));
const onPlan = (plan) => deleteChunks(plan.drop);
const mustPostponePlan = () => false;
const annotateOffer = (offer) => offer;
const isCargo = (chunk) => chunk.open;

// Returns the members that lack something on this phone, the most urgent first.
function recipients() {
  const ranges = [...carried.values()].map((chunk) => ({ ...chunk, ...parseName(chunk.name) })).sort(byRange);
  return summaries.flatMap((member) => {
    const missing = ranges.filter((range) => countMissing(member, range)), countedTo = new Map();
    let count = 0;
    for (const { log, first, last } of missing.filter((range) => range.open)) { // Chunks can overlap.
      const counted = countedTo.get(log) ?? 0;
      count += countMissing(member, { log, first: Math.max(first, counted + 1), last });
      countedTo.set(log, Math.max(counted, last));
    }
    return missing.length ? [{ place: member.place, count, urgent: missing.some((range) => range.urgent) }] : [];
  }).sort((a, b) => b.urgent - a.urgent || b.count - a.count);
}

function currentStatus() {
  if (here && failure) return failureStatus();
  if (here && (!visit.isSynced || transfers.length)) return syncStatus();
  const waiting = recipients(), next = waiting.find(({ place }) => place !== here?.place);
  const goTo = (place, say) => ({ light: "amber", word: _("GO TO {place}", { place }), say });
  if (next) return goTo(next.place, _("This phone has updates that {place} lacked at your last visit. Open this page there.", next));
  if (waiting.length) return { light: "amber", word: _("Not delivered"), say: _("{place} could not accept everything. Visit another member, then come back.", here) };
  if (summaries.length < 2) {
    if (carried.size) return { light: "amber", word: _("Ready to carry"), say: _("Take this phone to another member, and open this page there.") };
    return { word: here ? _("Nothing to carry") : _("No connection"), say: _("Join another member's Wi-Fi, and keep this page open.") };
  }
  const source = summaries.find((member) => [...rangesOf(member).values()].flat().some(isMissing));
  if (source) {
    const say = _("{place} has more updates for the other members. They are not on this phone yet.", source);
    return source.place === here?.place ? { word: _("Not collected"), say } : goTo(source.place, say);
  }
  return { light: "green", word: _("Delivered"), say: _("Every member in the list has these entries. You can clear this page's data, or carry it on to others.") };
}

const isRevokedHere = () => here?.revoked.includes(here.zone);
const describeRejection = ({ bar }, { message }) => isRevokedHere() ? ""
  : sentences(_("{place} could not read the entries of {author}.", { place: here.place, author: bar }), details(message));

const notes = () => [
  isRevokedHere() ? _("{place} is no longer a member.", here) : here && !here.can_seal && _("{place} has no encryption key for couriers yet.", here),
  hasStorage ? storageWarning() : _("This browser cannot save data. Keep this page open, or use a normal tab instead of a private one."),
];

function renderDetails() {
  element("#place").textContent = here?.place ?? _("No connection");
  if (transfers.length) return; // Counting after each of thousands of chunks would slow the transfer down.
  const counts = new Map(recipients().map(({ place, count }) => [place, count]));
  const when = (time) => new Date(time).toLocaleString(LANGUAGE, { day: "numeric", month: "short", hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
  fillTable("#members", [_("Member"), _("Last visit"), _("Entries to deliver")], summaries.map(({ place, taken }) => [place, when(taken), counts.get(place) || "–"]));
}
