"use strict";
// The courier page's status at an event: the sales and updates on this phone, and where to take them.

const SUMMARY_INTERVAL_MS = 30000, SUMMARY_AGE_MS_MAX = 12 * 3600 * 1000;
const CONFIRMATION_WAIT_MS = 15000; // The other bars of a zone normally confirm an update within this time.
const HEADLINE_NAME_CHARS_MAX = 24; // A longer name would make the headline too small to read.

const isVital = (chunk) => Boolean(chunk.urgent || chunk.open);
const decimals = () => about.decimals ?? 2;
const amount = (minor) => (minor / 10 ** decimals()).toFixed(decimals()).replace(/\B(?=(\d{3})+(?!\d))/g, "\u2009");
const clock = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const AND = _("and"), OR = _("or");
const list = (names) => names.length < 3 ? names.join(` ${AND} `) : _("{count} bars", { count: names.length });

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
function markSettled(plan) {
  const safe = new Set(plan.safe), isInformed = here.forwards || !plan.want.length;
  return markAll([...carried.values()], (chunk) => {
    if (safe.has(chunk.name)) return { open: false, safe: true };
    const safeMinor = plan.partly_safe?.[chunk.name] ?? 0;
    if (isInformed && hasMoney(chunk) && !chunk.open) return { open: true, safe: false, gate: false, safeMinor };
    const isCorrection = safeMinor > (chunk.safeMinor ?? 0) || (isInformed && plan.partly_safe);
    return chunk.open && isCorrection ? { safeMinor } : null;
  });
}

function dropChunks(names) {
  for (const chunk of names.map((name) => carried.get(name))) if (chunk?.safe && isCargo(chunk)) delivered.set(chunk.name, chunk);
  return deleteChunks(names);
}

async function onPlan(plan) {
  if (plan.gateways && JSON.stringify(plan.gateways) !== JSON.stringify(about.gateways)) {
    about.gateways = plan.gateways;
    await tryWrite((table) => table("about").put(about, "event"));
  }
  await markSettled(plan);
  await dropChunks(plan.drop);
}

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

// Returns the headline and the sentence that lead to a gateway, optionally to one in `zone`.
function gatewayDirections(zone) {
  const gateways = (about.gateways ?? []).filter((one) => !zone || one.zone === zone);
  const places = gateways.slice(0, 3).map((one) => one.zone ? _("{name} in zone {zone}", one) : one.name).join(` ${OR} `);
  const isNamed = gateways.length === 1 && gateways[0].name.length <= HEADLINE_NAME_CHARS_MAX;
  const word = isNamed ? _("GO TO {place}", { place: gateways[0].name }) : _("GO TO A GATEWAY");
  if (places) return [word, _("Take this phone to {places}, and keep this page open.", { places })];
  if (zone) return [word, _("Take this phone to the gateway in zone {zone} now, and keep this page open.", { zone })];
  return [word, _("Take this phone to the gateway, and keep this page open.")];
}

function errandStatus(some, open, sum) {
  const missed = here && some.find(({ stops }) => stops.some((stop) => isAtStop(here, stop)));
  if (missed) {
    const say = _("Go back to {source}, then return here. {place} did not get an update.", { source: missed.source, place: here.place });
    return { light: "amber", word: _("GO BACK"), sum: "", say };
  }
  const [[name, next], ...later] = destinations(some), hasSales = open.some((chunk) => !chunk.gate);
  const { bar, gate } = next[0].stops.find((stop) => (stop.bar ?? stop.zone) === name), isOneTrip = hasSales && gate;
  const [word, toGateway] = gatewayDirections(name);
  const first = isOneTrip ? toGateway
    : bar ? _("Take this phone to {bar} now, and keep this page open.", { bar })
    : _("Take this phone to any bar in zone {zone} now, and keep this page open.", { zone: name });
  const then = later.length > 2 ? _("Then visit the other {count} places in the list.", { count: later.length })
    : later.length && _("Then go to {places}.", { places: list(later.map(([other]) => other)) });
  const updates = describeUpdates(next), reason = next[0].expires ? _("To deliver: {updates}.", { updates }) : _("Urgent: {updates}.", { updates });
  const say = sentences(first, then, hasSales && !gate && _("Afterwards, take the sales to the gateway."), reason);
  return isOneTrip ? { light: "amber", word, sum, say } : { light: "amber", word: _("GO TO {place}", { place: name }), sum: "", say };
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
  if (urgentErrands().length) return errandStatus(urgentErrands(), open, sum);
  if (listErrands().length && open.every((chunk) => chunk.gate)) return errandStatus(listErrands(), open, sum);
  if (open.length && open.every((chunk) => chunk.gate)) {
    return { word: _("Delivered"), sum, say: _("You can move on. The gateway has these sales, and this phone keeps a copy until they are settled.") };
  }
  const [word, toGateway] = gatewayDirections();
  if (here && !here.forwards && visit.leftBehind) {
    return { light: "amber", word, sum, say: sentences(toGateway, _("Then come back: not all sales fit on this phone.")) };
  }
  if (open.length) {
    const say = sentences(toGateway, _("It carries sales from {bars}.", { bars: barsOf(open) }));
    return here ? { light: "amber", word, sum, say } : { word: _("No connection"), sum, say };
  }
  const hasConfirmation = visit.hasDeliveredLists && about.gateways?.length && about.gateways.every(({ name }) => name !== visit.place);
  if (hasConfirmation) return { light: "amber", word, sum, say: toGateway };
  if (withMoney.length) return { light: "green", word: _("ARRIVED"), sum: "", say: _("These sales are settled. Nothing left to carry.") };
  if (!here) return { word: _("No connection"), sum: "", say: _("Join a bar's Wi-Fi, and keep this page open.") };
  const say = _("{place} has no sales to collect. Keep this page open at the other bars, so that they get its updates.", { place: here.place });
  return { word: _("Nothing to carry"), sum: "", say };
}

function describeRejection({ bar }, { status, message }) {
  return sentences(
    _("{place} could not read the data from {bar}.", { place: here.place, bar }),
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
  const expired = destinations(errands.filter(({ expires }) => expires <= Date.now())).map(([name]) => name);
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
const notes = () => [deliveryNote(), keyWarning(), salesWarning() || storageWarning()];

function renderDetails() {
  element("#place").textContent = here ? `${here.place}, ${here.zone}` : about.event ?? "";
  const stops = [urgentErrands(), listErrands()].flatMap(destinations);
  fillTable("#errands", [_("Go to"), _("To deliver")], stops.map(([name, some]) => [name, describeUpdates(some)]));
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
