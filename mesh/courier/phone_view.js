"use strict";
// Renders the courier page from the state in phone_storage.js, phone_errands.js and phone.js.

const CONFIRMATION_WAIT_MS = 15000; // The other bars of a zone normally confirm an update within this time.

const element = (selector) => document.querySelector(selector);
const canvas = document.createElement("canvas").getContext("2d");
canvas.font = `700 100px ${getComputedStyle(document.body).fontFamily}`;
canvas.fontStretch = "condensed";
const widthInEm = (text) => canvas.measureText(text).width / 100;
const decimals = () => about.decimals ?? 2;
const amount = (minor) => (minor / 10 ** decimals()).toFixed(decimals()).replace(/\B(?=(\d{3})+(?!\d))/g, "\u2009");
const clock = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const list = (names) => names.length < 3 ? names.join(" and ") : `${names.length} bars`;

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
    const outgoing = total(withoutContained(uploading));
    return { word: "Handing over: stay here", sum: amount(outgoing), part: [total(open) - outgoing, outgoing], say: `to ${here.place}.` };
  }
  if (downloading.length) {
    const incoming = total(downloading);
    return { word: "Taking: stay here", sum: amount(incoming), part: [total(open), incoming], say: `from ${barsOf(downloading)}.` };
  }
  // A round lists all uploads, but only the next downloads.
  const isCounted = transfers[0]?.direction === "upload" || (transfers.length && !visit.hasMore);
  const remaining = isCounted ? ` About ${megabytes(transfers)} MB to go.` : "";
  return { word: "Updating: stay here", sum: "", say: `Exchanging recent taps and settlement updates with ${here.place}.${remaining}` };
}

// The phone should take the confirmations along. Otherwise the office, and other couriers, think that the job is not done.
function isAwaitingConfirmations() {
  const pending = [...errands.flatMap(({ stops }) => stops), ...visit.hasDelivered ? visit.unconfirmed ?? [] : []];
  return pending.some(({ zone }) => zone === here.zone) && performance.now() - visit.changedAt < CONFIRMATION_WAIT_MS;
}

function errandStatus(open, sum) {
  const missed = here && errands.find(({ stops }) => stops.some((stop) => isAtStop(here, stop)));
  if (missed) {
    const say = `${here.place} did not get an urgent update. Fetch it again at ${missed.source}, then come back.`;
    return { light: "amber", word: "GO BACK", sum: "", say };
  }
  const [[name, next], ...later] = destinations(), hasSales = open.some((chunk) => !chunk.gate);
  const { bar, gate } = next[0].stops.find((stop) => (stop.bar ?? stop.zone) === name), isOneTrip = hasSales && gate;
  const steps = [isOneTrip
    ? `Take these sales and ${describeUpdates(next)} to the gate in ${name} now.`
    : `Take ${describeUpdates(next)} to ${bar ?? `a bar in ${name}`} now, and keep this page open there.`];
  if (later.length) steps.push(`Then go to ${later.length > 2 ? `the other ${later.length} places below` : later.map(([other]) => other).join(" and ")}.`);
  if (isOneTrip) return { light: "amber", word: "TO THE GATE", sum, say: steps.join(" ") };
  if (hasSales) steps.push("The sales below must go to the gate too.");
  return { light: "amber", word: `GO TO ${name}`, sum: "", say: steps.join(" ") };
}

function currentStatus() {
  const withMoney = moneyChunks(), open = withMoney.filter((chunk) => chunk.open);
  const sum = total(open) ? amount(total(open)) : "";
  if (here && failure) return { word: "Exchange failed", sum, say: `Stay here: this page keeps trying. Reason: ${failure}` };
  if (here && !visit.isSynced) return transferStatus(open);
  if (here && isAwaitingConfirmations()) {
    return { word: "Updating: stay here", sum: "", say: `Waiting for the bars in ${here.zone} to confirm an urgent update.` };
  }
  if (errands.length) return errandStatus(open, sum);
  if (open.length && open.every((chunk) => chunk.gate)) {
    return { word: "Handed over", sum, say: "The gate has all of it, and this phone keeps its copy until the money has arrived. This page says so." };
  }
  const isPartial = here && !here.forwards && visit.leftBehind;
  if (isPartial) return { light: "amber", word: "TO THE GATE", sum, say: "Not all sales fit on this phone. Carry these to the gate, then come back for the rest." };
  if (open.length && here) {
    return { light: "amber", word: "TO THE GATE", sum, say: `Take these sales from ${barsOf(open)} to the gate. They are not known to be settled yet.` };
  }
  if (open.length) return { word: "No bar near", sum, say: "You still carry this. Walk on to the gate, and keep this page open there." };
  if (withMoney.length) return { light: "green", word: "ARRIVED", sum: "", say: "These sales are settled. Nothing left to carry." };
  if (here) return { word: "Nothing to carry", sum: "", say: `No sales at ${here.place} need to go to the gate. The other bars still get its updates when you visit them.` };
  return { word: "No bar near", sum: "", say: "Join the Wi-Fi of a bar, and keep this page open." };
}

function storageWarning() {
  if (!hasStorage) return "This browser stores nothing. Keep this page open until the gate, or use a normal tab instead of a private one.";
  if (inMemory.size) {
    const hasSales = [...inMemory.keys()].some((name) => carried.get(name)?.open);
    return `This phone is full. ${hasSales ? "Some sales are" : "Some data is"} only in this open page: keep it open, or free some space.`;
  }
  // A page cannot detect a private tab, but there every use is the first one.
  return isFirstUse ? "If this is a private tab, switch to a normal one: a private tab forgets what it carries when it is closed." : "";
}

function deliveryNote() {
  if (!here || !visit.isSynced) return "";
  const others = errands.length ? [] : (visit.unconfirmed ?? []).map(({ bar }) => bar);
  return [
    visit.hasDelivered && `Urgent update delivered to ${here.place}.`,
    others.length && `${list(others)} may still lack an urgent update.`,
  ].filter(Boolean).join(" ");
}

function keyWarning() {
  if (here?.key_needs_repair) return "The key for phones needs repair. Keep carrying, and ask the office to run: tapmesh venue publish";
  return here && !here.can_seal ? "This venue has no key for phones. In the office: tapmesh venue rotate-bundle-key" : "";
}

// --- Rendering -------------------------------------------------------------------------------------------------------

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
  element("#phone").textContent = `phone ${phone.slice(0, 4)}`;
  const remarks = [fileNotice, remark, deliveryNote(), keyWarning(), storageWarning()].filter(Boolean).join("\n");
  element("#remark").hidden = !remarks;
  element("#remark").textContent = remarks;
  fillTable("#errands", ["Take to", "Urgent"], destinations().map(([name, some]) => [name, describeUpdates(some)]));
  fillTable("#bars", ["From", "Since", about.currency ?? ""], moneyLines());
}

function moneyLines() {
  const bars = new Map();
  for (const chunk of moneyChunks()) bars.set(chunk.bar, [...bars.get(chunk.bar) ?? [], chunk]);
  return [...bars].map(([bar, chunks]) => {
    const open = chunks.filter((chunk) => chunk.open);
    if (!open.length) return [bar, "settled", "–"];
    const when = open.every((chunk) => chunk.gate) ? "at the gate" : clock(Math.min(...open.map((chunk) => chunk.taken)));
    return [bar, when, total(open) ? amount(total(open)) : "records"];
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
