"use strict";
// The courier page's status at an event: the sales and updates on this phone, and where to take them.

const SUMMARY_INTERVAL_MS = 30000, SUMMARY_AGE_MS_MAX = 12 * 3600 * 1000;
const CONFIRMATION_WAIT_MS = 15000; // The other bars of a zone normally confirm an update within this time.
const ACKNOWLEDGEMENT_WAIT_MS = 15000; // A busy ledger publishes acknowledgements every 10 s.
const HEADLINE_NAME_CHARS_MAX = 24; // A longer name would make the headline too small to read.

const isVital = (chunk) => Boolean(chunk.urgent || chunk.open);
const decimals = () => about.decimals ?? 2;
const amount = (minor) => (minor / 10 ** decimals()).toFixed(decimals()).replace(/\B(?=(\d{3})+(?!\d))/g, "\u2009");
const clock = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const AND = _("and"), OR = _("or");
const list = (names) => names.length < 3 ? names.join(` ${AND} `) : _("{count} registers", { count: names.length });

// --- Money -----------------------------------------------------------------------------------------------------------

// Omits the chunks that lie within another one, so that no amount is summed twice.
function withoutContained(chunks) {
  const kept = [];
  for (const range of chunks.map((chunk) => ({ ...parseName(chunk.name), chunk })).sort(byRange)) {
    const previous = kept[kept.length - 1];
    if (previous?.log !== range.log || previous.last < range.last) kept.push(range);
  }
  return kept.map((range) => range.chunk);
}
const hasMoney = (chunk) => Boolean(chunk.minor || chunk.since); // A drawer count has a time, but no amount.
const isCargo = (chunk) => hasMoney(chunk) && (!chunk.spare || (chunk.open && !chunk.gate));
const moneyChunks = () => withoutContained([...carried.values(), ...delivered.values()].filter(isCargo));
const unsettledMinor = (chunk) => chunk.open ? chunk.minor - (chunk.safeMinor ?? 0) : 0;
const total = (chunks) => chunks.reduce((sum, chunk) => sum + unsettledMinor(chunk), 0);
const barsOf = (chunks) => list([...new Set(chunks.map((chunk) => chunk.bar))]);

// The phone may know more than the device: that the chunks which an offer replaces are settled.
function annotateOffer(offer) {
  const replaced = (offer.replaces ?? []).map((name) => carried.get(name)).filter(Boolean);
  const known = withoutContained(replaced).reduce((sum, chunk) => sum + chunk.minor - unsettledMinor(chunk), 0);
  return { ...offer, safeMinor: Math.max(offer.safe_minor ?? offer.safeMinor ?? 0, known) };
}

// A ledger restore withdraws acknowledgements, so settled money can become open again. A bar can only tell once it has
// everything on this phone: until then it may just lack the acknowledgement.
function markSettled(plan, listed, forwards) {
  const safe = new Set(plan.safe), isInformed = forwards || !plan.want.length;
  return markAll(listed, (chunk) => {
    if (safe.has(chunk.name)) return { open: false, safe: true };
    const safeMinor = plan.partly_safe[chunk.name] ?? 0;
    if (isInformed && hasMoney(chunk) && !chunk.open) return { open: true, safe: false, gate: false, safeMinor };
    const isCorrection = safeMinor > (chunk.safeMinor ?? 0) || isInformed;
    return chunk.open && isCorrection ? { safeMinor } : null;
  });
}

function dropChunks(names) {
  for (const chunk of names.map((name) => carried.get(name))) if (chunk?.safe && isCargo(chunk)) delivered.set(chunk.name, chunk);
  return deleteChunks(names);
}

async function onPlan(plan) {
  if (JSON.stringify(plan.gateways) !== JSON.stringify(about.gateways)) {
    about.gateways = plan.gateways;
    await tryWrite((table) => table("about").put(about, "event"));
  }
  await markSettled(plan, [...carried.values()], here.forwards);
  await dropChunks(plan.drop);
}

// --- Stops -----------------------------------------------------------------------------------------------------------

const undeliveredSales = () => moneyChunks().filter((chunk) => chunk.open && !chunk.gate);
const hasSalesToDeliver = () => undeliveredSales().length > 0 || Boolean(here && !here.forwards && visit.leftBehind);
const isReady = (stop) => (stop.wait_ms ?? 0) <= routeAgeMs();
const uniquePlaces = (stops) => stops.filter((stop, at) => stops.findIndex((other) => isSamePlace(other, stop)) === at);
const describePlace = ({ name, zone }) => zone ? _("{name} in zone {zone}", { name, zone }) : name;
const nameOf = (stop) => stop.bar ?? stop.zone ?? _("a gateway");

function errandsFor(stop) {
  const candidates = stop.reason === "urgent" ? urgentErrands() : listErrands();
  return candidates.filter((errand) => errand.stops.some((other) => isSamePlace(other, stop)));
}

// The phone may have done a job since the device listed it, or without the device being able to tell.
function isPending(stop) {
  if (stop.reason === "sales") return hasSalesToDeliver();
  return ["urgent", "lists"].includes(stop.reason) ? errandsFor(stop).length > 0 : true;
}

// Returns the stops for what the phone carries. No device has listed those for a loaded file.
function impliedStops() {
  const stopsOf = (some, reason) => uniquePlaces(some.flatMap(({ stops }) => stops)).map(({ zone, bar }) => ({ zone, bar, reason }));
  const gateways = (about.gateways ?? []).slice(0, 3);
  const toGateway = gateways.length === 1 ? { zone: gateways[0].zone, bar: gateways[0].name } : { access_points: gateways.map(describePlace) };
  const hasConfirmation = visit.hasDeliveredLists && gateways.length && !visit.forwards && !uplinkTask?.hasConnected;
  return [
    ...stopsOf(urgentErrands(), "urgent"),
    ...route.stops.some(({ reason }) => reason === "sales") ? [] : [{ ...toGateway, reason: "sales" }],
    ...stopsOf(listErrands(), "lists"),
    ...hasConfirmation ? [{ ...toGateway, reason: "confirmation" }] : [],
  ];
}

// Returns the open stops in the device's order, each place once. Those that can wait are last.
function currentStops() {
  const skips = recentVisits().filter(({ outcome, age_ms }) => outcome === "skipped" && age_ms < SKIP_MS);
  const pending = [...route.stops, ...impliedStops()].filter((stop) => !skips.some((skip) => isSamePlace(skip, stop)) && isPending(stop));
  return uniquePlaces([...pending.filter(isReady), ...pending.filter((stop) => !isReady(stop))]);
}

async function skipStop() {
  const { stop } = currentStatus();
  if (stop) noteVisit(stop, "skipped");
  state = "";
  render();
  await saveRoute();
}
element("#skip").addEventListener("click", skipStop);

// --- Messages --------------------------------------------------------------------------------------------------------

function transferStatus(open) {
  const pending = (direction) => transfers.filter((chunk) => chunk.direction === direction && chunk.open);
  const downloading = here.forwards ? [] : pending("download"), uploading = pending("upload").filter(isCargo);
  if (uploading.length) {
    const outgoing = total(withoutContained(uploading)), say = _("Sending sales to {place}.", { place: here.place });
    return { word: _("Uploading: stay here"), sum: amount(outgoing), part: [total(open) - outgoing, outgoing], say };
  }
  if (downloading.length) {
    const incoming = total(downloading), say = _("Collecting sales from {bars}.", { bars: barsOf(downloading) });
    return { word: _("Downloading: stay here"), sum: amount(incoming), part: [total(open), incoming], say };
  }
  return syncStatus();
}

// The phone should take the confirmations along. Otherwise the office, and other couriers, think that the job is not done.
function isAwaitingConfirmations() {
  const pending = [
    ...[...urgentErrands(), ...listErrands()].flatMap(({ stops }) => stops),
    ...visit.hasDelivered ? visit.unconfirmed ?? [] : [],
    ...visit.hasDeliveredLists ? visit.unconfirmedLists ?? [] : [],
  ];
  return pending.some(({ zone }) => zone === here.zone) && performance.now() - visit.changedAt < CONFIRMATION_WAIT_MS;
}

// The acknowledgements renew the offline limits where the sales came from, so the phone should take them along.
function isAwaitingAcknowledgements(open) {
  return here.forwards && open.length > 0 && performance.now() - visit.changedAt < ACKNOWLEDGEMENT_WAIT_MS;
}

function describeReason(stop) {
  const minutes = Math.floor((stop.age_ms + routeAgeMs()) / 60000);
  switch (stop.reason) {
    case "urgent": return _("Urgent: {updates}.", { updates: describeUpdates(errandsFor(stop)) });
    case "lists": return _("To deliver: {updates}.", { updates: describeUpdates(errandsFor(stop)) });
    case "sales": return visit.leftBehind ? _("Then come back: not all sales fit on this phone.") : _("It carries sales from {bars}.", { bars: barsOf(undeliveredSales()) });
    case "confirmation": return _("The office is waiting for a confirmation.");
    case "acknowledgements": return _("Its sales are settled. Your visit renews its guests' limits.");
    case "no_contact": return _("No known contact yet.");
    case "overdue": return _("Overdue: no contact for {minutes} min.", { minutes });
    default: return _("Last contact {minutes} min ago.", { minutes });
  }
}

function describeWay({ zone, bar, access_points: accessPoints = [] }) {
  const name = accessPoints.join(` ${OR} `) || bar;
  if (name) return _("Take this phone to {places}, and keep this page open.", { places: describePlace({ name, zone }) });
  if (zone) return _("Take this phone to a courier poster in zone {zone}, and keep this page open.", { zone });
  return _("Take this phone to the gateway, and keep this page open.");
}

function stopStatus(stop, sum) {
  const missed = here && ["urgent", "lists"].includes(stop.reason) && isAtStop(here, stop) && errandsFor(stop)[0];
  if (missed) {
    const say = _("Go back to {source}, then return here. {place} did not get an update.", { source: missed.source, place: here.place });
    return { light: "amber", word: _("GO BACK"), say, stop };
  }
  const place = stop.bar?.length <= HEADLINE_NAME_CHARS_MAX ? stop.bar : stop.zone;
  const word = place ? _("GO TO {place}", { place }) : _("GO TO A GATEWAY");
  return { light: "amber", word, sum: hasSalesToDeliver() ? sum : "", say: sentences(describeWay(stop), describeReason(stop)), stop };
}

function currentStatus() {
  const withMoney = moneyChunks(), open = withMoney.filter((chunk) => chunk.open);
  const sum = total(open) ? amount(total(open)) : "";
  if (here && failure) return { ...failureStatus(), sum };
  if (here && !visit.isSynced) return transferStatus(open);
  if (here && isAwaitingConfirmations()) {
    const say = _("Waiting for the bars in zone {zone} to confirm an update.", { zone: here.zone });
    return { word: _("Syncing: stay here"), sum: "", say };
  }
  const next = currentStops().find(isReady);
  // Mobile data takes no walk, so it also serves where the device knows no way to the ledger, or has sent another phone.
  const areSalesFirst = hasSalesToDeliver() && next?.reason !== "urgent";
  const overMobileData = uplinkStatus(areSalesFirst ? null : next, sum);
  if (overMobileData) return overMobileData;
  if (here && route.stops.length && next?.reason !== "urgent" && isAwaitingAcknowledgements(open)) {
    return { word: _("Syncing: stay here"), sum, say: _("Waiting for the ledger to settle these sales.") };
  }
  if (next) return stopStatus(next, sum);
  if (hasSalesToDeliver()) return { ...stopStatus({ reason: "sales" }, sum), stop: null }; // Every known way was skipped.
  if (open.length) {
    return { word: _("Delivered"), sum, say: _("You can move on. The gateway has these sales, and this phone keeps a copy until they are settled.") };
  }
  if (withMoney.length) return { light: "green", word: _("ARRIVED"), sum: "", say: _("These sales are settled. Nothing left to carry.") };
  if (!here) return { word: _("No connection"), sum: "", say: _("Join a bar's Wi-Fi, and keep this page open.") };
  const say = _("{place} has no sales to collect. Keep this page open at the other bars, so that they get its updates.", { place: here.place });
  return { word: _("Nothing to carry"), sum: "", say };
}

function describeRejection({ bar }, { status, message }, place = here.place) {
  return sentences(
    _("{place} could not read the data from {bar}.", { place, bar }),
    status === 400 && _("Go back to {bar} to collect it again. Nothing is lost.", { bar }),
    status === 409 && _("This phone keeps it. If this happens again, ask the office to run 'tapmesh venue publish'."),
    details(message),
  );
}

function salesWarning() {
  if (!hasStorage) return _("This browser cannot save data. Keep this page open until you reach the gateway, or use a normal tab instead of a private one.");
  if ([...inMemory.keys()].some((name) => carried.get(name)?.open)) {
    return _("This phone is full, so some sales are not saved on it. Keep this page open, or free some space.");
  }
  return "";
}

function deliveryNote() {
  if (!here || !visit.isSynced) return "";
  const others = urgentErrands().length ? [] : (visit.unconfirmed ?? []).map(({ bar }) => bar);
  const expired = [...new Set(errands.filter(({ expires }) => expires <= Date.now()).flatMap(({ stops }) => stops.map(nameOf)))];
  return sentences(
    visit.hasDeliveredLists && _("Update delivered to {place}. This phone takes the confirmation back.", { place: here.place }),
    expired.length && _("An update may not have reached {places} yet.", { places: expired.join(", ") }),
    visit.hasDelivered && _("Urgent update delivered to {place}.", { place: here.place }),
    others.length && _("An urgent update may not have reached {bars} yet.", { bars: list(others) }),
  );
}

function keyWarning() {
  if (here?.key_needs_repair) return _("Carry on, but ask the office to run 'tapmesh venue publish'. The encryption key for couriers needs replacing.");
  return here && !here.can_seal ? _("Ask the office to run 'tapmesh venue rotate-bundle-key'. This device has no encryption key for couriers.") : "";
}

const LIST_NAMES = new Map([["prices", _("new prices")], ["staff", _("new staff list")], ["stock", _("stock update")], ["settings", _("new settings")]]);

function describeUpdates(some) {
  if (some.every(({ type }) => LIST_NAMES.has(type))) return [...new Set(some.map(({ type }) => LIST_NAMES.get(type)))].join(", ");
  const count = some.length, isUniform = some.every(({ type }) => type === some[0].type);
  const [one, many] = new Map([
    ["block", [_("1 blocked wristband"), _("{count} blocked wristbands", { count })]],
    ["reissue", [_("1 replaced wristband"), _("{count} replaced wristbands", { count })]],
    ["ticket", [_("1 ticket used twice"), _("{count} tickets used twice", { count })]],
    ["revocation", [_("1 revoked device"), _("{count} revoked devices", { count })]],
    ["fork", [_("1 untrusted device"), _("{count} untrusted devices", { count })]],
    ["decision", [_("1 manager's decision"), _("{count} manager's decisions", { count })]],
  ]).get(isUniform && some[0].type) ?? [_("1 update"), _("{count} updates", { count })];
  return count === 1 ? one : many;
}

const DATA_LOSS_HELP = _("If you lose the phone's data, no sales are lost: the bars keep their own copy.");
const notes = () => [deliveryNote(), uplinkNote(), relayNote(), keyWarning(), salesWarning() || storageWarning()];

function renderDetails() {
  renderMobileData();
  element("#place").textContent = here ? `${here.place}, ${here.zone}` : about.event ?? "";
  const { stop: shown } = currentStatus();
  element("#skip").hidden = !shown;
  element("#skip").textContent = _("Nobody there? Skip this stop");
  const later = currentStops().filter((stop) => !shown || !isSamePlace(stop, shown));
  const why = (stop) => stop.reason === "sales" ? _("Deliver the sales.") : describeReason(stop);
  fillTable("#errands", [_("Later"), _("Why")], later.map((stop) => [nameOf(stop), why(stop)]));
  fillTable("#bars", [_("Sales from"), _("Collected"), about.currency ?? ""], moneyLines());
}

function moneyLines() {
  const bars = new Map();
  for (const chunk of moneyChunks()) bars.set(chunk.bar, [...bars.get(chunk.bar) ?? [], chunk]);
  return [...bars].map(([bar, chunks]) => {
    const open = chunks.filter((chunk) => chunk.open);
    if (!open.length) return [bar, _("Settled"), "–"];
    const when = open.every((chunk) => chunk.gate) ? _("Delivered") : clock(Math.min(...open.map((chunk) => chunk.taken)));
    return [bar, when, total(open) ? amount(total(open)) : "–"];
  });
}
