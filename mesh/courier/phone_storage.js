"use strict";
// What the phone carries: encrypted log chunks ("parcels") and the summaries of the devices on its route.
// Everything is written to IndexedDB. What does not fit there stays in memory for as long as the page is open.

const MEMORY_BYTES_MAX = 25e6;
const SUMMARIES_MAX = 32;
const CHUNK_NAME = /^[0-9a-f]{32}\.(0|[1-9]\d{0,9})\.(0|[1-9]\d{0,9})\.[0-9a-f]{16}$/;

// --- IndexedDB. "pieces" has chunk metadata, "parcels" the ciphertexts, "about" the phone id, event and summaries ------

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
        transaction.onabort = () => reject(transaction.error); // During the earlier "error" event this is still null.
      });
    } catch (error) {
      if (error?.name === "QuotaExceededError") throw error;
      database?.close();
      database = null;
      if (isLast) throw error;
    }
  }
}

const get = (store, key) => inStore("readonly", (table) => table(store).get(key));
const getAll = (store, ...prefix) => inStore("readonly", (table) => table(store).getAll(IDBKeyRange.bound(prefix, [...prefix, []]))).catch(() => []);
// In a full store even a deletion can fail. The exchange must go on regardless, so failure is a result, not an error.
const tryWrite = (work) => inStore("readwrite", work).then(() => true, () => false);

// --- Inventory -------------------------------------------------------------------------------------------------------

let phone = "", venue = "", about = {};
let isFirstUse = false, hasStorage = true;
// Chunk metadata by name. Flags: open (unsettled), gate (at a gateway), locked (key unknown to a device), and spare
// (settled or at a gateway when it was downloaded, so its money never depended on this phone). `safeMinor` is
// the settled part of an open chunk's amount.
let carried = new Map();
let summaries = []; // Newest first.
const inMemory = new Map(); // The parcels that IndexedDB refused, by name.

const randomHex = (bytes) => Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) => byte.toString(16).padStart(2, "0")).join("");

function parseName(name) {
  const [log, first, last, tip] = name.split(".");
  return { log, first: Number(first), last: Number(last), tip };
}
const byRange = (a, b) => (a.log > b.log) - (a.log < b.log) || a.first - b.first || b.last - a.last;

async function initialise() {
  phone = await get("about", "phone").catch(() => { hasStorage = false; });
  isFirstUse = !phone;
  if (isFirstUse) {
    phone = randomHex(8);
    await tryWrite((table) => table("about").put(phone, "phone"));
  }
  about = await get("about", "event").catch(() => null) ?? {};
  if (about.venue) await openVenue(about.venue);
}

async function openVenue(id) {
  carried = new Map((await getAll("pieces", id)).map((chunk) => [chunk.name, chunk]));
  summaries = (await getAll("about", "summary", id)).sort((a, b) => b.taken - a.taken);
  inMemory.clear();
  venue = id;
  await loadErrands();
}

const getParcel = async (name) => inMemory.get(name) ?? get("parcels", [venue, name]);
const writeChunk = (chunk, parcel) => tryWrite((table) => {
  table("pieces").put(chunk, [chunk.venue, chunk.name]);
  table("parcels").put(parcel, [chunk.venue, chunk.name]);
});
const eraseChunks = (names) => tryWrite((table) => names.forEach((name) => {
  table("pieces").delete([venue, name]);
  table("parcels").delete([venue, name]);
}));

// Returns false if there is no room for the chunk, not even in memory.
async function storeChunk(chunk, parcel) {
  const isWritten = isVital(chunk)
    ? await writeChunk(chunk, parcel) || (await makeRoom() && await writeChunk(chunk, parcel))
    : !inMemory.size && await writeChunk(chunk, parcel);
  if (isWritten) inMemory.delete(chunk.name);
  else if (memoryBytes() + parcel.byteLength <= MEMORY_BYTES_MAX) inMemory.set(chunk.name, parcel);
  else return false;
  carried.set(chunk.name, chunk);
  return true;
}

const memoryBytes = () => [...inMemory.values()].reduce((sum, parcel) => sum + parcel.byteLength, 0);

// Moves the chunks that are neither urgent nor unsettled from IndexedDB to memory, or forgets them if that is full too.
async function makeRoom() {
  const names = [...carried.values()].filter((chunk) => !isVital(chunk) && !inMemory.has(chunk.name)).map((chunk) => chunk.name);
  let room = MEMORY_BYTES_MAX / 2 - memoryBytes();
  for (const name of names) {
    const parcel = room > 0 && await getParcel(name).catch(() => null);
    if (parcel) inMemory.set(name, parcel);
    else carried.delete(name);
    room -= parcel?.byteLength ?? 0;
  }
  return names.length > 0 && eraseChunks(names);
}

// Moves parcels from memory to IndexedDB, vital ones first, in case the user has freed some space.
async function retryWrites() {
  for (const chunk of [...inMemory.keys()].map((name) => carried.get(name)).sort((a, b) => isVital(b) - isVital(a))) {
    if (!await writeChunk(chunk, inMemory.get(chunk.name))) return;
    inMemory.delete(chunk.name);
  }
}

async function deleteChunks(names) {
  if (names.length) await eraseChunks(names);
  names.forEach((name) => [carried, inMemory].forEach((map) => map.delete(name)));
}

// Applies `changesOf(chunk)`, an object of flags or nothing, to each chunk in one transaction.
async function markAll(chunks, changesOf) {
  const changed = chunks.filter((chunk) => Object.entries(changesOf(chunk) ?? {}).some(([key, value]) => chunk[key] !== value));
  changed.forEach((chunk) => Object.assign(chunk, changesOf(chunk)));
  const stored = changed.filter((chunk) => !inMemory.has(chunk.name));
  if (stored.length) await tryWrite((table) => stored.forEach((chunk) => table("pieces").put(chunk, [venue, chunk.name])));
}
const mark = (name, changes) => markAll(carried.has(name) ? [carried.get(name)] : [], () => changes);

async function storeSummary({ place, zone, sells, full, revoked = [] }, text) {
  const summary = { id: randomHex(16), place, zone, sells, full, text, taken: Date.now() };
  summaries = [summary, ...summaries.filter((other) => other.place !== place)];
  const surplus = summaries.filter((one, at) => at > SUMMARIES_MAX || revoked.includes(one.zone));
  summaries = summaries.filter((one) => !surplus.includes(one));
  await tryWrite((table) => {
    table("about").put(summary, ["summary", venue, place]);
    surplus.forEach((old) => table("about").delete(["summary", venue, old.place]));
  });
}

const summariesExcept = (place) => summaries
  .filter((summary) => summary.place !== place && Date.now() - summary.taken < SUMMARY_AGE_MS_MAX)
  .slice(0, SUMMARIES_MAX);

// --- File export and import, for when the browser cannot reach the next device ---------------------------------------

async function pack() {
  const chunks = [...carried.values()], parcels = [];
  for (const chunk of chunks) parcels.push(await getParcel(chunk.name));
  const sized = chunks.map((chunk, at) => ({ ...chunk, length: parcels[at]?.byteLength ?? 0 }));
  const head = JSON.stringify({ tapmesh: "bundle", version: 1, venue, errands, pieces: sized.filter((chunk) => chunk.length) });
  return new Blob([head, "\n", ...parcels.filter(Boolean)]);
}

// Returns a message for the user, or throws an error with one.
async function load(file) {
  const data = new Uint8Array(await file.arrayBuffer()), end = data.indexOf(10);
  let head = null;
  try { head = JSON.parse(new TextDecoder().decode(data.subarray(0, end))); } catch { /* reported below */ }
  const isChunk = (chunk) => CHUNK_NAME.test(chunk?.name) && Number.isInteger(chunk.length) && chunk.length > 0;
  const isBundle = head?.tapmesh === "bundle" && head.version === 1 && typeof head.venue === "string" && Array.isArray(head.pieces);
  if (!isBundle || !head.pieces.every(isChunk)) throw new Error(_("{file} was not saved by this page. Nothing was loaded.", { file: file.name }));
  if (!venue) await openVenue(head.venue);
  let at = end + 1, count = 0;
  const progress = () => ({ file: file.name, count, total: head.pieces.length });
  for (const { length, ...fields } of head.pieces) {
    if (at + length > data.length) throw new Error(_("{file} is incomplete: only {count} of {total} parts were loaded. Save it again.", progress()));
    const chunk = { ...fields, venue: head.venue, gate: false }, parcel = data.slice(at, at += length).buffer;
    if (!await (head.venue === venue ? storeChunk : writeChunk)(chunk, parcel)) {
      throw new Error(_("This phone is full: only {count} of {total} parts of {file} were loaded. Free some space and load it again.", progress()));
    }
    count += 1;
  }
  if (head.venue === venue) await importErrands(head.errands);
  return _("Loaded {file}.", { file: file.name });
}
