"use strict";
// Renders the courier page from the state in phone_storage.js, phone_errands.js and phone.js.

const CONFIRMATION_WAIT_MS = 15000; // The other bars of a zone normally confirm an update within this time.

// Translates a message with phone_catalogue.js, which the device generates. Babel extracts the calls (docs/TRANSLATING.md).
function _(id, values = {}) {
  return (TRANSLATIONS.get(id) ?? id).replace(/\{\{|\}\}|\{(\w+)\}/g, (token, name) => name ? values[name] : token[0]);
}

const element = (selector) => document.querySelector(selector);
const canvas = document.createElement("canvas").getContext("2d");
canvas.font = `700 100px ${getComputedStyle(document.body).fontFamily}`;
canvas.fontStretch = "condensed";
const widthInEm = (text) => canvas.measureText(text).width / 100;
const decimals = () => about.decimals ?? 2;
const amount = (minor) => (minor / 10 ** decimals()).toFixed(decimals()).replace(/\B(?=(\d{3})+(?!\d))/g, "\u2009");
const clock = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const AND = _("and");
const list = (names) => names.length < 3 ? names.join(` ${AND} `) : _("{count} bars", { count: names.length });
const sentences = (...parts) => parts.filter(Boolean).join(" ");
const megabytes = (chunks) => (chunks.reduce((sum, chunk) => sum + (chunk.bytes ?? 0), 0) / 1e6).toFixed(1);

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
  // A round lists all uploads, but only the next downloads.
  const isCounted = transfers[0]?.direction === "upload" || (transfers.length && !visit.hasMore);
  const remaining = isCounted && _("About {size} MB left.", { size: megabytes(transfers) });
  return { word: _("Syncing: stay here"), sum: "", say: sentences(_("Exchanging updates with {place}.", { place: here.place }), remaining) };
}

// The phone should take the confirmations along. Otherwise the office, and other couriers, think that the job is not done.
function isAwaitingConfirmations() {
  const pending = [...errands.flatMap(({ stops }) => stops), ...visit.hasDelivered ? visit.unconfirmed ?? [] : []];
  return pending.some(({ zone }) => zone === here.zone) && performance.now() - visit.changedAt < CONFIRMATION_WAIT_MS;
}

function errandStatus(open, sum) {
  const missed = here && errands.find(({ stops }) => stops.some((stop) => isAtStop(here, stop)));
  if (missed) {
    const say = _("Go back to {source}, then return here. {place} did not get an urgent update.", { source: missed.source, place: here.place });
    return { light: "amber", word: _("GO BACK"), sum: "", say };
  }
  const [[name, next], ...later] = destinations(), hasSales = open.some((chunk) => !chunk.gate);
  const { bar, gate } = next[0].stops.find((stop) => (stop.bar ?? stop.zone) === name), isOneTrip = hasSales && gate;
  const first = isOneTrip ? _("Take this phone to the gateway in zone {zone} now, and keep this page open.", { zone: name })
    : bar ? _("Take this phone to {bar} now, and keep this page open.", { bar })
    : _("Take this phone to any bar in zone {zone} now, and keep this page open.", { zone: name });
  const then = later.length > 2 ? _("Then visit the other {count} places in the list.", { count: later.length })
    : later.length && _("Then go to {places}.", { places: list(later.map(([other]) => other)) });
  const say = sentences(first, then, hasSales && !gate && _("Afterwards, take the sales to the gateway."), _("Urgent: {updates}.", { updates: describeUpdates(next) }));
  return isOneTrip ? { light: "amber", word: _("TO THE GATE"), sum, say } : { light: "amber", word: _("GO TO {place}", { place: name }), sum: "", say };
}

function currentStatus() {
  const withMoney = moneyChunks(), open = withMoney.filter((chunk) => chunk.open);
  const sum = total(open) ? amount(total(open)) : "";
  if (here && failure) return { word: _("Sync failed"), sum, say: sentences(_("Stay here. This page keeps trying."), details(failure)) };
  if (here && !visit.isSynced) return transferStatus(open);
  if (here && isAwaitingConfirmations()) {
    const say = _("Waiting for the bars in zone {zone} to confirm an urgent update.", { zone: here.zone });
    return { word: _("Syncing: stay here"), sum: "", say };
  }
  if (errands.length) return errandStatus(open, sum);
  if (open.length && open.every((chunk) => chunk.gate)) {
    return { word: _("Delivered"), sum, say: _("You can move on. The gateway has these sales, and this phone keeps a copy until they are settled.") };
  }
  const toGateway = _("Take this phone to the gateway, and keep this page open.");
  if (here && !here.forwards && visit.leftBehind) {
    return { light: "amber", word: _("TO THE GATE"), sum, say: sentences(toGateway, _("Then come back: not all sales fit on this phone.")) };
  }
  if (open.length) {
    const say = sentences(toGateway, _("It carries sales from {bars}.", { bars: barsOf(open) }));
    return here ? { light: "amber", word: _("TO THE GATE"), sum, say } : { word: _("No connection"), sum, say };
  }
  if (withMoney.length) return { light: "green", word: _("ARRIVED"), sum: "", say: _("These sales are settled. Nothing left to carry.") };
  if (!here) return { word: _("No connection"), sum: "", say: _("Join a bar's Wi-Fi, and keep this page open.") };
  const say = _("{place} has no sales to collect. Keep this page open at the other bars, so that they get its updates.", { place: here.place });
  return { word: _("Nothing to carry"), sum: "", say };
}

// A device's errors are in English.
const details = (reason) => _("Details: {reason}", { reason });

function describeRejection({ bar }, { status, message }) {
  return sentences(
    _("{place} could not read the data from {bar}.", { place: here.place, bar }),
    status === 400 && _("Go back to {bar} to collect it again. Nothing is lost.", { bar }),
    status === 409 && _("This phone keeps it. If this happens again, ask the office to run 'tapmesh venue publish'."),
    details(message),
  );
}

function storageWarning() {
  if (!hasStorage) return _("This browser cannot save data. Keep this page open until you reach the gateway, or use a normal tab instead of a private one.");
  if ([...inMemory.keys()].some((name) => carried.get(name)?.open)) {
    return _("This phone is full, so some sales are not saved on it. Keep this page open, or free some space.");
  }
  if (inMemory.size) return _("This phone is full, so some updates are not saved on it. Keep this page open, or free some space.");
  // A page cannot detect a private tab, but there every use is the first one.
  return isFirstUse ? _("If this is a private tab, switch to a normal one. A private tab loses its data when you close it.") : "";
}

function deliveryNote() {
  if (!here || !visit.isSynced) return "";
  const others = errands.length ? [] : (visit.unconfirmed ?? []).map(({ bar }) => bar);
  return sentences(
    visit.hasDelivered && _("Urgent update delivered to {place}.", { place: here.place }),
    others.length && _("An urgent update may not have reached {bars} yet.", { bars: list(others) }),
  );
}

function keyWarning() {
  if (here?.key_needs_repair) return _("Carry on, but ask the office to run 'tapmesh venue publish'. The encryption key for couriers needs replacing.");
  return here && !here.can_seal ? _("Ask the office to run 'tapmesh venue rotate-bundle-key'. This device has no encryption key for couriers.") : "";
}

// --- Rendering -------------------------------------------------------------------------------------------------------

function renderLabels() {
  document.documentElement.lang = LANGUAGE;
  element("#word").textContent = _("Connecting");
  element("summary").textContent = _("Keep this page open and the screen on");
  element("#help").textContent = sentences(
    _("Nothing is transferred while the phone is locked."),
    _("If you lose the phone's data, no sales are lost: the bars keep their own copy."),
    _("The data is encrypted, so nobody can read or change it on this phone."),
    _("To hand it over to another phone, save it to a file and load that file there."),
  );
  element("#save").textContent = _("Save to file");
  element("#load").textContent = _("Load from file");
}

function render() {
  const { light = "plain", word, sum, part, say } = currentStatus(), faces = element(".faces");
  faces.dataset.light = light;
  faces.classList.toggle("verdict", light !== "plain");
  faces.style.setProperty("--word", widthInEm(word));
  faces.style.setProperty("--sum", widthInEm(sum));
  document.documentElement.style.setProperty("--unit", JSON.stringify(about.currency ?? ""));
  element("use").setAttribute("href", `#${light}`);
  element("#word").textContent = word;
  element("#unit").textContent = sum && about.currency;
  element("#sum").textContent = sum;
  element("#money").hidden = !part;
  part?.forEach((share, at) => element("#money").children[at].style.setProperty("--part", Math.max(share, 0)));
  element("#say").textContent = say;
  element("#say").style.setProperty("--fit", 1 / Math.sqrt(say.length));
  element("#place").textContent = here ? `${here.place}, ${here.zone}` : about.event ?? "";
  element("#phone").textContent = _("Phone {id}", { id: phone.slice(0, 4) });
  const remarks = [fileNotice, remark, deliveryNote(), keyWarning(), storageWarning()].filter(Boolean).join("\n");
  element("#remark").hidden = !remarks;
  element("#remark").textContent = remarks;
  fillTable("#errands", [_("Go to"), _("Urgent")], destinations().map(([name, some]) => [name, describeUpdates(some)]));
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

function fillTable(selector, headings, lines) {
  const row = (cell, texts) => {
    const tableRow = document.createElement("tr");
    texts.forEach((text) => tableRow.appendChild(document.createElement(cell)).textContent = text);
    return tableRow;
  };
  element(selector).replaceChildren(...lines.length ? [row("th", headings)] : [], ...lines.map((line) => row("td", line)));
}
