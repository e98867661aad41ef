"use strict";
// The courier page: stores encrypted log chunks ("parcels") in IndexedDB and exchanges them with whichever device is in
// range. The device (mesh/courier/server.py) plans each exchange, so the phone needs no key. See docs/spec/bundle.md.

const PROBE_TIMEOUT_MS = 1500, IDLE_TIMEOUT_MS = 3000, PROCESSING_TIMEOUT_MS = 10000, POLL_CONNECTED_MS = 1000, POLL_SEARCHING_MS = 500;
const NAMES_MAX = 7000; // These fit into one request. An overfull phone lists the rest after it has dropped some.
const ERROR_PREFIX = "Refused: "; // Marks errors from a tapmesh device, as opposed to another server at the same address.
const element = (selector) => document.querySelector(selector);

// --- Storage. "pieces" has chunk metadata, "parcels" the ciphertexts, "about" the phone id and event -----------------

let database = null;

function openDatabase() {
  return new Promise((resolve, reject) => {
    const request = indexedDB.open("tapmesh", 1);
    request.onupgradeneeded = () => ["pieces", "parcels", "about"].forEach((name) => request.result.createObjectStore(name));
    request.onsuccess = () => resolve(request.result);
    request.onerror = () => reject(request.error);
  });
}

// The browser may close the database while the page is hidden, so reopen it and retry once.
async function inStore(mode, work) {
  for (const isLast of [false, true]) {
    try {
      database ??= await openDatabase();
      return await new Promise((resolve, reject) => {
        const transaction = database.transaction(["pieces", "parcels", "about"], mode);
        const request = work((name) => transaction.objectStore(name));
        transaction.oncomplete = () => resolve(request?.result);
        transaction.onabort = transaction.onerror = () => reject(transaction.error);
      });
    } catch (error) {
      database = null;
      if (isLast || error?.name === "QuotaExceededError") throw error;
    }
  }
}

const get = (store, key) => inStore("readonly", (table) => table(store).get(key));
const storeChunk = (chunk, parcel) => inStore("readwrite", (table) => {
  table("pieces").put(chunk, [chunk.venue, chunk.name]);
  if (parcel) table("parcels").put(parcel, [chunk.venue, chunk.name]);
});
const deleteChunks = (names) => inStore("readwrite", (table) => names.forEach((name) => {
  table("pieces").delete([venue, name]);
  table("parcels").delete([venue, name]);
}));

// --- Inventory -------------------------------------------------------------------------------------------------------

// `here` describes the device in range (null if none), and `remark` is the warning shown to the user.
let phone = "", venue = "", about = {}, here = null, transfers = [], remark = "";
let carried = new Map(); // Chunk metadata by name. Flags: open (unsettled), gate (at a gateway), locked (key unknown to a device).

async function openVenue(id) {
  const chunks = await inStore("readonly", (table) => table("pieces").getAll(IDBKeyRange.bound([id], [id, []])));
  carried = new Map(chunks.map((chunk) => [chunk.name, chunk]));
  venue = id;
}

async function initialise() {
  phone = await get("about", "phone");
  if (!phone) {
    phone = Array.from(crypto.getRandomValues(new Uint8Array(8)), (byte) => byte.toString(16).padStart(2, "0")).join("");
    await inStore("readwrite", (table) => table("about").put(phone, "phone"));
  }
  about = await get("about", "event") ?? {};
  if (about.venue) await openVenue(about.venue);
}

// A log's last chunk grows. Keep only the longest version of each, so that no amount is summed twice.
function longestVersions(chunks) {
  const byStart = new Map();
  for (const chunk of chunks) {
    const [log, first, last] = chunk.name.split(".");
    const known = byStart.get(`${log}.${first}`);
    if (!known || Number(known.name.split(".")[2]) < Number(last)) byStart.set(`${log}.${first}`, chunk);
  }
  return [...byStart.values()];
}
const hasMoney = (chunk) => Boolean(chunk.minor || chunk.since); // A drawer count has a time, but no amount.
const moneyChunks = () => longestVersions([...carried.values()].filter(hasMoney));
const total = (chunks) => chunks.reduce((sum, chunk) => sum + chunk.minor, 0);

// --- HTTP requests, with inactivity timeouts -------------------------------------------------------------------------

let activeRequest = null;

function send(method, path, body = null, idleMs = IDLE_TIMEOUT_MS) {
  return new Promise((resolve, reject) => {
    const request = activeRequest = new XMLHttpRequest();
    let timer = 0;
    const resetTimer = (time) => { clearTimeout(timer); timer = setTimeout(() => request.abort(), time); };
    request.open(method, path);
    request.responseType = "arraybuffer";
    request.upload.onprogress = request.onprogress = () => resetTimer(idleMs);
    request.upload.onload = () => resetTimer(PROCESSING_TIMEOUT_MS);
    request.onloadend = () => {
      clearTimeout(timer);
      activeRequest = null;
      const text = () => new TextDecoder().decode(request.response ?? new ArrayBuffer());
      if (request.status >= 200 && request.status < 300) resolve(request.response);
      else reject(text().startsWith(ERROR_PREFIX) ? Object.assign(new Error(text().slice(ERROR_PREFIX.length).trim()), { status: request.status }) : new Error("away"));
    };
    resetTimer(idleMs);
    request.send(body);
  });
}
const json = (data) => JSON.parse(new TextDecoder().decode(data));

// --- Exchange with a device ------------------------------------------------------------------------------------------

let state = "", misses = 0, wake = () => {};
const pause = (time) => new Promise((resolve) => { wake = resolve; setTimeout(resolve, time); });

async function visitDevice() {
  const device = json(await send("GET", "/here", null, PROBE_TIMEOUT_MS));
  here = device;
  if (device.venue !== about.venue || device.event !== about.event) {
    about = { venue: device.venue, event: device.event, currency: device.currency, decimals: device.decimals };
    await inStore("readwrite", (table) => table("about").put(about, "event"));
  }
  if (device.venue !== venue) await openVenue(device.venue);
  if (device.state !== state) {
    const plan = await sendInventory();
    await executePlan(plan);
    // The device records who carries its sales from this list, and an idle device gives no other reason to send it again.
    if (plan.take.some((chunk) => chunk.open)) await sendInventory();
    state = device.state;
  }
}

const sendInventory = async () => json(await send("POST", "/carry", JSON.stringify({ phone, names: [...carried.keys()].slice(0, NAMES_MAX) }), PROCESSING_TIMEOUT_MS));

async function executePlan(plan) {
  remark = here.can_seal ? "" : "This venue has no key for phones. In the office: tapmesh venue rotate-bundle-key";
  if (here.key_needs_repair) remark = "The key for phones needs repair. Keep carrying, and ask the office to run: tapmesh venue publish";
  await markSettled(plan);
  const wanted = new Set(plan.want);
  if (here.forwards) for (const { name } of carried.values()) await mark(name, { gate: !wanted.has(name) });
  const uploads = plan.want.map((name) => carried.get(name)).filter(Boolean).sort(byUrgency);
  // Download again the chunks that another device could not decrypt: this one encrypts them under its current key.
  const locked = [...carried.values()].filter((chunk) => chunk.locked && !wanted.has(chunk.name));
  const asTransfer = (direction) => (chunk) => ({ ...chunk, direction });
  transfers = [...uploads.map(asTransfer("upload")), ...[...plan.take, ...locked].map(asTransfer("download"))];
  while (transfers.length) {
    render();
    const chunk = transfers[0];
    try {
      await (chunk.direction === "upload" ? upload(chunk) : download(chunk));
    } catch (error) {
      if (error.message === "away") throw error;
      if (error.name === "QuotaExceededError") return onStorageFull();
      if (chunk.direction === "upload") await onUploadRejected(chunk, error); // A failed download is offered again later.
      else await mark(chunk.name, { locked: false });
    }
    transfers.shift();
  }
  if (plan.drop.length) {
    await deleteChunks(plan.drop);
    plan.drop.forEach((name) => carried.delete(name));
  }
}

const byUrgency = (a, b) => Boolean(b.urgent) - Boolean(a.urgent) || b.open - a.open || b.minor - a.minor;

// A ledger restore withdraws acknowledgements, so settled money can become open again. A bar can only tell once it has
// everything on this phone: until then it may just lack the acknowledgement.
async function markSettled(plan) {
  const safe = new Set(plan.safe);
  const isInformed = here.forwards || !plan.want.length;
  for (const chunk of carried.values()) {
    if (safe.has(chunk.name)) await mark(chunk.name, { open: false, safe: true });
    else if (isInformed && hasMoney(chunk) && !chunk.open) await mark(chunk.name, { open: true, safe: false, gate: false });
  }
}

async function mark(name, changes) {
  const chunk = carried.get(name);
  if (!chunk || Object.keys(changes).every((key) => chunk[key] === changes[key])) return;
  Object.assign(chunk, changes);
  await storeChunk(chunk);
}

async function upload(chunk) {
  const parcel = await get("parcels", [venue, chunk.name]);
  if (!parcel) return discard(chunk);
  await send("POST", `/parcel/${chunk.name}`, parcel);
  if (chunk.locked) await mark(chunk.name, { locked: false });
  if (here.forwards) await mark(chunk.name, { gate: true });
}

async function download({ name, bar, minor, since, open, urgent }) {
  const parcel = await send("GET", `/parcel/${name}`);
  const chunk = { venue, name, bar, minor, since, open, urgent, gate: here.forwards, taken: Date.now() };
  await storeChunk(chunk, parcel);
  carried.set(name, chunk);
}

async function discard(chunk) {
  await deleteChunks([chunk.name]);
  carried.delete(chunk.name);
}

// Status 400: the chunk is corrupt, so drop it and download it again. 409: the device lacks the key, so keep it.
async function onUploadRejected(chunk, error) {
  const isDamaged = error.status === 400;
  remark = `${here.place} did not take a piece from ${chunk.bar}: ${error.message}`;
  if (error.status === 409) remark += " This phone keeps it. If this happens again, ask the office to run: tapmesh venue publish";
  if (isDamaged) remark += ` Go to ${chunk.bar} once more: it has all of it.`;
  if (isDamaged) await discard(chunk);
  if (error.status === 409) await mark(chunk.name, { locked: true });
}

async function onStorageFull() {
  const safe = [...carried.values()].filter((chunk) => !chunk.open && !chunk.urgent).map((chunk) => chunk.name);
  remark = "This phone is full. It keeps the money that nobody else has.";
  await deleteChunks(safe);
  safe.forEach((name) => carried.delete(name));
  transfers = [];
}

async function run() {
  for (;;) {
    try {
      await visitDevice();
      misses = 0;
    } catch (error) {
      if (error.message !== "away") remark = error.message;
      if (misses++) here = null; // A single lost response does not mean that the device is out of range.
      state = "";
    }
    transfers = [];
    render();
    await pause(here ? POLL_CONNECTED_MS : POLL_SEARCHING_MS);
  }
}

// A locked screen or an app switch leaves the current request hanging, so abort it and retry immediately.
function onResume() {
  if (document.hidden) return;
  activeRequest?.abort();
  wake();
}
document.addEventListener("visibilitychange", onResume);
addEventListener("pageshow", onResume);

// --- Rendering -------------------------------------------------------------------------------------------------------

const canvas = document.createElement("canvas").getContext("2d");
canvas.font = `700 100px ${getComputedStyle(document.body).fontFamily}`;
canvas.fontStretch = "condensed";
const widthInEm = (text) => canvas.measureText(text).width / 100;
const decimals = () => about.decimals ?? 2;
const amount = (minor) => (minor / 10 ** decimals()).toFixed(decimals()).replace(/\B(?=(\d{3})+(?!\d))/g, "\u2009");
const clock = (time) => new Date(time).toLocaleTimeString([], { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
const list = (names) => names.length < 3 ? names.join(" and ") : `${names.length} bars`;

function currentStatus() {
  const downloading = transfers.filter((chunk) => chunk.direction === "download" && chunk.open);
  const uploading = transfers.filter((chunk) => chunk.direction === "upload" && chunk.open);
  const withMoney = moneyChunks(), open = withMoney.filter((chunk) => chunk.open), bars = [...new Set(open.map((chunk) => chunk.bar))];
  const sum = total(open) ? amount(total(open)) : "";
  if (downloading.length) {
    const incoming = total(downloading);
    return { word: "Taking: stay here", sum: amount(incoming), part: [total(open), incoming], say: `from ${list([...new Set(downloading.map((chunk) => chunk.bar))])}.` };
  }
  if (uploading.length) {
    const outgoing = total(longestVersions(uploading));
    return { word: "Handing over: stay here", sum: amount(outgoing), part: [total(open) - outgoing, outgoing], say: `to ${here.place}.` };
  }
  if (open.length && open.every((chunk) => chunk.gate)) {
    return { word: "Handed over", sum, say: "The gate has all of it, and this phone keeps its copy until the money has arrived. This page says so." };
  }
  if (open.length && here) {
    return { light: "amber", word: "TO THE GATE", sum, say: `You have all of it. Carry it to the gate: it is only at ${list(bars)} and on this phone.` };
  }
  if (open.length) return { word: "No bar near", sum, say: "You still carry this. Walk on to the gate, and keep this page open there." };
  if (withMoney.length) return { light: "green", word: "ARRIVED", sum: amount(total(withMoney)), say: "All of it has arrived. This phone may forget it." };
  if (here) return { word: "Nothing to carry", sum: "", say: `All that was sold at ${here.place} is safe, or nothing was sold yet. Stay, or come back later.` };
  return { word: "No bar near", sum: "", say: "Join the Wi-Fi of a bar, and keep this page open." };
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
  element("#phone").textContent = `phone ${phone.slice(0, 4)}`;
  element("#remark").hidden = !remark;
  element("#remark").textContent = remark;
  renderTable();
}

function renderTable() {
  const bars = new Map();
  for (const chunk of moneyChunks()) bars.set(chunk.bar, [...bars.get(chunk.bar) ?? [], chunk]);
  const lines = [...bars].map(([bar, chunks]) => {
    const open = chunks.filter((chunk) => chunk.open), listed = open.length ? open : chunks;
    const when = !open.length ? "arrived" : open.every((chunk) => chunk.gate) ? "at the gate" : clock(Math.min(...open.map((chunk) => chunk.taken)));
    return [bar, when, total(listed) ? amount(total(listed)) : "records"];
  });
  const row = (cell, texts) => {
    const tableRow = document.createElement("tr");
    texts.forEach((text) => tableRow.appendChild(document.createElement(cell)).textContent = text);
    return tableRow;
  };
  element("#bars").replaceChildren(...lines.length ? [row("th", ["From", "Since", about.currency ?? ""])] : [], ...lines.map((line) => row("td", line)));
}

// --- File export and import, for when the browser cannot reach the next device ---------------------------------------

async function pack() {
  const chunks = [...carried.values()], parcels = [];
  for (const chunk of chunks) parcels.push(await get("parcels", [venue, chunk.name]));
  const sized = chunks.map((chunk, at) => ({ ...chunk, length: parcels[at]?.byteLength ?? 0 }));
  const head = JSON.stringify({ tapmesh: "bundle", version: 1, venue, pieces: sized.filter((chunk) => chunk.length) });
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
  try { head = JSON.parse(new TextDecoder().decode(data.subarray(0, end))); } catch { /* reported below */ }
  if (head?.tapmesh !== "bundle" || head.version !== 1) throw new Error(`${file.name} is no file of this page: nothing was taken from it.`);
  let at = end + 1, taken = 0;
  for (const { length, ...chunk } of head.pieces) {
    if (at + length > data.length) throw new Error(`${file.name} ends too early: ${taken} of ${head.pieces.length} pieces were taken.`);
    await storeChunk({ ...chunk, venue: head.venue, gate: false }, data.slice(at, at += length).buffer);
    taken += 1;
  }
  if (!venue || head.venue === venue) await openVenue(head.venue);
  return `${taken} pieces were taken from ${file.name}.`;
}

element("#save").addEventListener("click", save);
element("#load").addEventListener("click", () => element("#file").click());
element("#file").addEventListener("change", async () => {
  const [file] = element("#file").files;
  if (!file) return;
  remark = await load(file).catch((error) => error.message);
  element("#file").value = "";
  state = "";
  render();
  wake();
});

initialise().catch(() => { remark = "This browser keeps nothing: leave its private mode, or free some space."; }).then(run);
