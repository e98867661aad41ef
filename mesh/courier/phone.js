"use strict";
// Carries sealed pieces of logs between places that cannot reach each other. The place decides what is handed over and
// what is taken; this page only keeps bytes, so a phone needs no key. mesh/courier/server.py has the other side.

const ASK_MS = 1500, SILENCE_MS = 3000, BOOKING_MS = 10000, NEAR_MS = 1000, AWAY_MS = 500;
const NAMES_MAX = 7000; // These fit into one request. An overfull phone lists the rest after it has dropped some.
const NO = "Refused: "; // How a bar says no. Anybody else who answers at this address, in a café for example, is no bar.
const one = (selector) => document.querySelector(selector);

// --- The store: it may be cut off whenever the page was away, so it is opened again where it fails ------------------

let opened = null;

function open() {
  return new Promise((resolve, reject) => {
    const asked = indexedDB.open("tapmesh", 1);
    asked.onupgradeneeded = () => ["pieces", "parcels", "about"].forEach((name) => asked.result.createObjectStore(name));
    asked.onsuccess = () => resolve(asked.result);
    asked.onerror = () => reject(asked.error);
  });
}

async function inStore(mode, work) {
  for (const isLast of [false, true]) {
    try {
      opened ??= await open();
      return await new Promise((resolve, reject) => {
        const transaction = opened.transaction(["pieces", "parcels", "about"], mode);
        const asked = work((name) => transaction.objectStore(name));
        transaction.oncomplete = () => resolve(asked?.result);
        transaction.onabort = transaction.onerror = () => reject(transaction.error);
      });
    } catch (error) {
      opened = null;
      if (isLast || error?.name === "QuotaExceededError") throw error;
    }
  }
}

const get = (store, key) => inStore("readonly", (at) => at(store).get(key));
const keep = (piece, parcel) => inStore("readwrite", (at) => {
  at("pieces").put(piece, [piece.venue, piece.name]);
  if (parcel) at("parcels").put(parcel, [piece.venue, piece.name]);
});
const forget = (names) => inStore("readwrite", (at) => names.forEach((name) => {
  at("pieces").delete([venue, name]);
  at("parcels").delete([venue, name]);
}));

// --- What this phone has --------------------------------------------------------------------------------------------

let phone = "", venue = "", about = {}, here = null, left = [], remark = "";
let held = new Map(); // by name: where a piece is from, its money, and whether that is safe

async function openVenue(id) {
  const pieces = await inStore("readonly", (at) => at("pieces").getAll(IDBKeyRange.bound([id], [id, []])));
  held = new Map(pieces.map((piece) => [piece.name, piece]));
  venue = id;
}

async function begin() {
  phone = await get("about", "phone");
  if (!phone) {
    phone = Array.from(crypto.getRandomValues(new Uint8Array(8)), (byte) => byte.toString(16).padStart(2, "0")).join("");
    await inStore("readwrite", (at) => at("about").put(phone, "phone"));
  }
  about = await get("about", "event") ?? {};
  if (about.venue) await openVenue(about.venue);
}

// A log's last piece grows: of those that begin alike, the longest says it all.
function longest(pieces) {
  const found = new Map();
  for (const piece of pieces) {
    const [log, first, last] = piece.name.split(".");
    const known = found.get(`${log}.${first}`);
    if (!known || Number(known.name.split(".")[2]) < Number(last)) found.set(`${log}.${first}`, piece);
  }
  return [...found.values()];
}
const hasMoney = (piece) => Boolean(piece.minor || piece.since); // A drawer count has a time, but no amount.
const money = () => longest([...held.values()].filter(hasMoney));
const total = (pieces) => pieces.reduce((sum, piece) => sum + piece.minor, 0);

// --- Asking: what says nothing for a while is gone, however long it took before ----------------------------------------

let running = null;

function ask(method, path, body = null, silence = SILENCE_MS) {
  return new Promise((resolve, reject) => {
    const request = running = new XMLHttpRequest();
    let patience = 0;
    const wait = (time) => { clearTimeout(patience); patience = setTimeout(() => request.abort(), time); };
    request.open(method, path);
    request.responseType = "arraybuffer";
    request.upload.onprogress = request.onprogress = () => wait(silence);
    request.upload.onload = () => wait(BOOKING_MS);
    request.onloadend = () => {
      clearTimeout(patience);
      running = null;
      const text = () => new TextDecoder().decode(request.response ?? new ArrayBuffer());
      if (request.status >= 200 && request.status < 300) resolve(request.response);
      else reject(text().startsWith(NO) ? Object.assign(new Error(text().slice(NO.length).trim()), { status: request.status }) : new Error("away"));
    };
    wait(silence);
    request.send(body);
  });
}
const json = (data) => JSON.parse(new TextDecoder().decode(data));

// --- Taking and handing over --------------------------------------------------------------------------------------------

let state = "", misses = 0, wake = () => {};
const pause = (time) => new Promise((resolve) => { wake = resolve; setTimeout(resolve, time); });

async function meet() {
  const met = json(await ask("GET", "/here", null, ASK_MS));
  here = met;
  if (met.venue !== about.venue || met.event !== about.event) {
    about = { venue: met.venue, event: met.event, currency: met.currency, decimals: met.decimals };
    await inStore("readwrite", (at) => at("about").put(about, "event"));
  }
  if (met.venue !== venue) await openVenue(met.venue);
  if (met.state !== state) {
    const plan = await announce();
    await follow(plan);
    // The device records who carries its sales from this list, and an idle device gives no other reason to send it again.
    if (plan.take.some((piece) => piece.open)) await announce();
    state = met.state;
  }
}

const announce = async () => json(await ask("POST", "/carry", JSON.stringify({ phone, names: [...held.keys()].slice(0, NAMES_MAX) }), BOOKING_MS));

async function follow(plan) {
  remark = here.can_seal ? "" : "This venue has no key for phones. In the office: tapmesh venue rotate-bundle-key";
  if (here.key_needs_repair) remark = "The key for phones needs repair. Keep carrying, and ask the office to run: tapmesh venue publish";
  await markSettled(plan);
  const wanted = new Set(plan.want);
  if (here.forwards) for (const { name } of held.values()) await mark(name, { gate: !wanted.has(name) });
  const mine = plan.want.map((name) => held.get(name)).filter(Boolean).sort(byUrgency);
  // A device lacked the key of these parcels. This one has their entries, and seals them again under its current key.
  const locked = [...held.values()].filter((piece) => piece.locked && !wanted.has(piece.name));
  const going = (way) => (piece) => ({ ...piece, way });
  left = [...mine.map(going("give")), ...[...plan.take, ...locked].map(going("take"))];
  while (left.length) {
    show();
    const piece = left[0];
    try {
      await (piece.way === "give" ? give(piece) : take(piece));
    } catch (error) {
      if (error.message === "away") throw error;
      if (error.name === "QuotaExceededError") return full();
      if (piece.way === "give") await refused(piece, error); // a 404 on the way here: it grew meanwhile, and comes again
      else await mark(piece.name, { locked: false });
    }
    left.shift();
  }
  if (plan.drop.length) {
    await forget(plan.drop);
    plan.drop.forEach((name) => held.delete(name));
  }
}

const byUrgency = (a, b) => Boolean(b.urgent) - Boolean(a.urgent) || b.open - a.open || b.minor - a.minor;

// A ledger restore withdraws acknowledgements, so settled money can become open again. A bar can only tell once it has
// everything on this phone: until then it may just lack the acknowledgement.
async function markSettled(plan) {
  const safe = new Set(plan.safe);
  const isInformed = here.forwards || !plan.want.length;
  for (const piece of held.values()) {
    if (safe.has(piece.name)) await mark(piece.name, { open: false, safe: true });
    else if (isInformed && hasMoney(piece) && !piece.open) await mark(piece.name, { open: true, safe: false, gate: false });
  }
}

async function mark(name, changes) {
  const piece = held.get(name);
  if (!piece || Object.keys(changes).every((key) => piece[key] === changes[key])) return;
  Object.assign(piece, changes);
  await keep(piece);
}

async function give(piece) {
  const parcel = await get("parcels", [venue, piece.name]);
  if (!parcel) return forgotten(piece);
  await ask("POST", `/parcel/${piece.name}`, parcel);
  if (piece.locked) await mark(piece.name, { locked: false });
  if (here.forwards) await mark(piece.name, { gate: true });
}

async function take({ name, bar, minor, since, open, urgent }) {
  const parcel = await ask("GET", `/parcel/${name}`);
  const piece = { venue, name, bar, minor, since, open, urgent, gate: here.forwards, taken: Date.now() };
  await keep(piece, parcel);
  held.set(name, piece);
}

async function forgotten(piece) {
  await forget([piece.name]);
  held.delete(piece.name);
}

// It was damaged here: it is taken again wherever somebody has it.
async function refused(piece, error) {
  const isDamaged = error.status === 400;
  remark = `${here.place} did not take a piece from ${piece.bar}: ${error.message}`;
  if (error.status === 409) remark += " This phone keeps it. If this happens again, ask the office to run: tapmesh venue publish";
  if (isDamaged) remark += ` Go to ${piece.bar} once more: it has all of it.`;
  if (isDamaged) await forgotten(piece);
  if (error.status === 409) await mark(piece.name, { locked: true });
}

async function full() {
  const safe = [...held.values()].filter((piece) => !piece.open && !piece.urgent).map((piece) => piece.name);
  remark = "This phone is full. It keeps the money that nobody else has.";
  await forget(safe);
  safe.forEach((name) => held.delete(name));
  left = [];
}

async function run() {
  for (;;) {
    try {
      await meet();
      misses = 0;
    } catch (error) {
      if (error.message !== "away") remark = error.message;
      if (misses++) here = null; // One lost answer is no walk.
      state = "";
    }
    left = [];
    show();
    await pause(here ? NEAR_MS : AWAY_MS);
  }
}

// Back from a locked screen or another app: what was under way is dead, and is begun again at once.
function back() {
  if (document.hidden) return;
  running?.abort();
  wake();
}
document.addEventListener("visibilitychange", back);
addEventListener("pageshow", back);

// --- The screen ------------------------------------------------------------------------------------------------------------

const pen = document.createElement("canvas").getContext("2d");
pen.font = `700 100px ${getComputedStyle(document.body).fontFamily}`;
pen.fontStretch = "condensed";
const em = (text) => pen.measureText(text).width / 100;
const decimals = () => about.decimals ?? 2;
const amount = (minor) => (minor / 10 ** decimals()).toFixed(decimals()).replace(/\B(?=(\d{3})+(?!\d))/g, "\u2009");
const clock = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const list = (names) => names.length < 3 ? names.join(" and ") : `${names.length} bars`;

function verdict() {
  const taking = left.filter((piece) => piece.way === "take" && piece.open);
  const giving = left.filter((piece) => piece.way === "give" && piece.open);
  const carried = money(), open = carried.filter((piece) => piece.open), bars = [...new Set(open.map((piece) => piece.bar))];
  const sum = total(open) ? amount(total(open)) : "";
  if (taking.length) {
    const coming = total(taking);
    return { word: "Taking: stay here", sum: amount(coming), part: [total(open), coming], say: `from ${list([...new Set(taking.map((piece) => piece.bar))])}.` };
  }
  if (giving.length) {
    const going = total(longest(giving));
    return { word: "Handing over: stay here", sum: amount(going), part: [total(open) - going, going], say: `to ${here.place}.` };
  }
  if (open.length && open.every((piece) => piece.gate)) {
    return { word: "Handed over", sum, say: "The gate has all of it, and this phone keeps its copy until the money has arrived. This page says so." };
  }
  if (open.length && here) {
    return { light: "amber", word: "TO THE GATE", sum, say: `You have all of it. Carry it to the gate: it is only at ${list(bars)} and on this phone.` };
  }
  if (open.length) return { word: "No bar near", sum, say: "You still carry this. Walk on to the gate, and keep this page open there." };
  if (carried.length) return { light: "green", word: "ARRIVED", sum: amount(total(carried)), say: "All of it has arrived. This phone may forget it." };
  if (here) return { word: "Nothing to carry", sum: "", say: `All that was sold at ${here.place} is safe, or nothing was sold yet. Stay, or come back later.` };
  return { word: "No bar near", sum: "", say: "Join the Wi-Fi of a bar, and keep this page open." };
}

function show() {
  const { light = "plain", word, sum, part, say } = verdict(), faces = one(".faces");
  faces.dataset.light = light;
  faces.classList.toggle("verdict", light !== "plain");
  faces.style.setProperty("--word", em(word));
  faces.style.setProperty("--sum", em(sum));
  document.documentElement.style.setProperty("--unit", JSON.stringify(about.currency ?? ""));
  one("use").setAttribute("href", `#${light}`);
  one("#word").textContent = word;
  one("#unit").textContent = sum && about.currency;
  one("#sum").textContent = sum;
  one("#money").hidden = !part;
  part?.forEach((share, at) => one("#money").children[at].style.setProperty("--part", Math.max(share, 0)));
  one("#say").textContent = say;
  one("#say").style.setProperty("--fit", 1 / Math.sqrt(say.length));
  one("#place").textContent = here ? `${here.place}, ${here.zone}` : about.event ?? "";
  one("#phone").textContent = `phone ${phone.slice(0, 4)}`;
  one("#remark").hidden = !remark;
  one("#remark").textContent = remark;
  rows();
}

function rows() {
  const bars = new Map();
  for (const piece of money()) bars.set(piece.bar, [...bars.get(piece.bar) ?? [], piece]);
  const lines = [...bars].map(([bar, pieces]) => {
    const open = pieces.filter((piece) => piece.open), told = open.length ? open : pieces;
    const when = !open.length ? "arrived" : open.every((piece) => piece.gate) ? "at the gate" : clock(Math.min(...open.map((piece) => piece.taken)));
    return [bar, when, total(told) ? amount(total(told)) : "records"];
  });
  const row = (cell, texts) => {
    const made = document.createElement("tr");
    texts.forEach((text) => made.appendChild(document.createElement(cell)).textContent = text);
    return made;
  };
  one("#bars").replaceChildren(...lines.length ? [row("th", ["From", "Since", about.currency ?? ""])] : [], ...lines.map((line) => row("td", line)));
}

// --- Files, for where a browser cannot reach the next place ---------------------------------------------------------------

async function pack() {
  const pieces = [...held.values()], parcels = [];
  for (const piece of pieces) parcels.push(await get("parcels", [venue, piece.name]));
  const whole = pieces.map((piece, at) => ({ ...piece, length: parcels[at]?.byteLength ?? 0 }));
  const head = JSON.stringify({ tapmesh: "bundle", version: 1, venue, pieces: whole.filter((piece) => piece.length) });
  return new Blob([head, "\n", ...parcels.filter(Boolean)]);
}

async function save() {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(await pack());
  link.download = `carried-${new Date().toISOString().slice(0, 16).replace(/[:T]/g, "-")}.tapmesh`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

async function load(file) {
  const data = new Uint8Array(await file.arrayBuffer()), end = data.indexOf(10);
  let head = null;
  try { head = JSON.parse(new TextDecoder().decode(data.subarray(0, end))); } catch { /* said below */ }
  if (head?.tapmesh !== "bundle" || head.version !== 1) throw new Error(`${file.name} is no file of this page: nothing was taken from it.`);
  let at = end + 1, taken = 0;
  for (const { length, ...piece } of head.pieces) {
    if (at + length > data.length) throw new Error(`${file.name} ends too early: ${taken} of ${head.pieces.length} pieces were taken.`);
    await keep({ ...piece, venue: head.venue, gate: false }, data.slice(at, at += length).buffer);
    taken += 1;
  }
  if (!venue || head.venue === venue) await openVenue(head.venue);
  return `${taken} pieces were taken from ${file.name}.`;
}

one("#save").addEventListener("click", save);
one("#load").addEventListener("click", () => one("#file").click());
one("#file").addEventListener("change", async () => {
  const [file] = one("#file").files;
  if (!file) return;
  remark = await load(file).catch((error) => error.message);
  one("#file").value = "";
  state = "";
  show();
  wake();
});

begin().catch(() => { remark = "This browser keeps nothing: leave its private mode, or free some space."; }).then(run);
