"use strict";
// The courier page: exchanges encrypted log chunks with whichever device is in range. The device
// (mesh/courier/endpoints.py) plans each exchange, so the phone needs no key. See docs/spec/bundle.md.

const PROBE_TIMEOUT_MS = 1500, IDLE_TIMEOUT_MS = 3000, PROCESSING_TIMEOUT_MS = 10000, POLL_CONNECTED_MS = 1000, POLL_SEARCHING_MS = 500;
const FILE_NOTICE_MS = 60000;
const REPLAN_MS = 15000; // Directions also change when only time passes.
const PAUSE_PER_PLAN_TIME = 4; // A phone that stays at a busy device takes at most a fifth of its time.
const NAMES_MAX = 14000; // These fit into one request. An overfull phone lists the rest after it has dropped some.
const SIZES_MAX = 4096; // An overfull phone's request has no room for the sizes of its chunks.
const ERROR_PREFIX = "Refused: "; // Marks errors from a tapmesh device, as opposed to another server at the same address.

// `here` describes the device in range (null if none), and `visit` the progress of the exchange with it.
let here = null, visit = {}, transfers = [];
// Messages: a chunk that the last device rejected, why the last round failed, and the result of loading a file.
let remark = "", failure = "", fileNotice = "";
const delivered = new Map(); // Metadata of settled chunks that were dropped, so that the page can still confirm them.

// --- HTTP requests, with inactivity timeouts -------------------------------------------------------------------------

let activeRequest = null;
let roundDevice = null; // The device that answered `/here`. Every access point has the same address.

// Returns the finished XMLHttpRequest, with its `sentBytes` and `receivedBytes`. Its status is 0 if it failed.
function transmit(method, url, body, { signal, headers = {}, idleMs = IDLE_TIMEOUT_MS, processingMs = PROCESSING_TIMEOUT_MS }) {
  return new Promise((resolve, reject) => {
    if (signal.aborted) return reject(new Error("away"));
    const request = Object.assign(new XMLHttpRequest(), { sentBytes: 0, receivedBytes: 0 });
    const abort = () => request.abort();
    let timer = 0;
    const resetTimer = (time) => { clearTimeout(timer); timer = setTimeout(abort, time); };
    request.open(method, url);
    request.responseType = "arraybuffer";
    Object.entries(headers).forEach(([name, value]) => request.setRequestHeader(name, value));
    request.upload.onprogress = ({ loaded }) => { request.sentBytes = loaded; resetTimer(idleMs); };
    request.onprogress = ({ loaded }) => { request.receivedBytes = loaded; resetTimer(idleMs); };
    request.upload.onload = () => resetTimer(processingMs);
    request.onloadend = () => {
      clearTimeout(timer);
      signal.removeEventListener("abort", abort);
      resolve(request);
    };
    signal.addEventListener("abort", abort);
    resetTimer(idleMs);
    request.send(body);
  });
}

function errorOf({ status, response }) {
  const text = new TextDecoder().decode(response ?? new ArrayBuffer());
  return text.startsWith(ERROR_PREFIX) ? Object.assign(new Error(text.slice(ERROR_PREFIX.length).trim()), { status }) : new Error("away");
}

async function send(method, path, body = null, idleMs = IDLE_TIMEOUT_MS) {
  activeRequest = new AbortController();
  const request = await transmit(method, path, body, { signal: activeRequest.signal, idleMs });
  activeRequest = null;
  const device = request.getResponseHeader("tapmesh-device");
  if (path === "/here") roundDevice = device;
  if (request.status >= 200 && request.status < 300 && device === roundDevice) return request.response;
  throw errorOf(request);
}
const json = (data) => JSON.parse(new TextDecoder().decode(data));

// --- Exchange with a device ------------------------------------------------------------------------------------------

let state = "", misses = 0, wake = () => {};
const pause = (time) => new Promise((resolve) => { wake = resolve; setTimeout(resolve, time); });

// Runs one round if the device has changed, and returns the time to wait before the next.
async function visitDevice() {
  const device = json(await send("GET", "/here", null, PROBE_TIMEOUT_MS));
  await updatePage(device);
  if (device.venue !== about.venue || device.event !== about.event) {
    about = { venue: device.venue, event: device.event, currency: device.currency, decimals: device.decimals };
    await tryWrite((table) => table("about").put(about, "event"));
  }
  if (device.place !== visit.place) remark = "";
  if (!here || device.place !== visit.place || device.venue !== venue) [visit, state] = [{ place: device.place, sent: new Set(), changedAt: performance.now() }, ""];
  if (device.venue !== venue) {
    delivered.clear();
    await openVenue(device.venue);
  }
  here = device;
  if (!visit.isSynced) render();
  if (!visit.hasRetriedWrites) await retryWrites();
  visit.hasRetriedWrites = true;
  if (mustPostponePlan()) return POLL_CONNECTED_MS;
  if (device.state === state && device.forwards === visit.forwards && performance.now() - visit.plannedAt < REPLAN_MS) return POLL_CONNECTED_MS;

  const started = performance.now(), plan = await sendInventory(), planMs = performance.now() - started;
  if (plan.more) visit.isSynced = false;
  if (visit.forwards && !here.forwards) await reclaimSales();
  Object.assign(visit, { forwards: here.forwards, hasMore: plan.more, leftBehind: plan.left_behind, plannedAt: started });
  const progress = await executePlan(plan);
  // One more round follows the last transfer: the device records from its inventory who carries the sales. At a busy
  // device that round has new chunks again, so the phone counts as up to date after it in any case.
  visit.isSynced ||= !progress || (!plan.more && visit.wasLastRound);
  visit.wasLastRound = !plan.more;
  state = progress || plan.more ? "" : device.state;
  return visit.isSynced ? Math.max(POLL_CONNECTED_MS, PAUSE_PER_PLAN_TIME * Math.min(planMs, 2000)) : 0;
}

// A device that loses its path to the ledger may not have passed on what it had.
const reclaimSales = () => markAll([...carried.values()], (chunk) => chunk.open ? { gate: false } : null);

async function sendInventory() {
  const names = [...carried.keys()].slice(0, NAMES_MAX);
  const listed = summariesExcept(here.place).filter((one) => !here.revoked?.includes(one.zone)).map(({ id, zone }) => ({ id, zone }));
  const sizes = names.length <= SIZES_MAX ? names.map((name) => carried.get(name).bytes) : [];
  const inventory = { phone, names, sizes, summaries: listed, visits: recentVisits(), unix_ms: Date.now() };
  return json(await send("POST", "/carry", JSON.stringify(inventory), PROCESSING_TIMEOUT_MS));
}

// Returns true if anything was transferred, or the device got further with its plan.
async function executePlan(plan) {
  await onPlan(plan);
  const hadSummary = Boolean(visit.summary);
  if (await adoptDirections(plan, here.place)) {
    Object.assign(visit, { isSynced: false, changedAt: performance.now() });
  }
  const wanted = new Set(plan.want), asTransfer = (direction) => (chunk) => ({ ...chunk, direction });
  if (here.forwards) await markAll([...carried.values()], ({ name }) => ({ gate: !wanted.has(name) }));
  // The sort is stable, and so keeps each log's chunks in the device's order.
  const uploads = plan.want.map((name) => carried.get(name)).filter(Boolean).sort(byUrgency);
  // Download again the chunks that another device could not decrypt: this one encrypts them under its current key.
  const locked = [...carried.values()].filter((chunk) => chunk.locked && !wanted.has(chunk.name));
  const downloads = [...plan.take, ...locked].map(annotateOffer);
  transfers = [...uploads.map(asTransfer("upload")), ...downloads.map(asTransfer("download"))];

  const uploaded = await runTransfers("upload", upload);
  // A gateway sends a metered device the acknowledgements of only those sales that its summary lists.
  const hasNewSales = here.metered && downloads.some((chunk) => chunk.open);
  if (uploaded || hasNewSales || !(performance.now() - visit.summaryAt < SUMMARY_INTERVAL_MS)) await fetchSummary();
  const downloaded = await runTransfers("download", download);
  Object.assign(visit, { unconfirmed: plan.unconfirmed, unconfirmedLists: plan.lists?.unconfirmed });
  const requested = summaries.filter((summary) => plan.want_summaries.includes(summary.id));
  for (const { id, text } of requested) await send("POST", `/summary/${id}`, text);
  const mustCheckErrands = !hadSummary && errands.length > 0;
  const isStillPlanning = plan.more && plan.take.length + plan.want_summaries.length === 0;
  return mustCheckErrands || isStillPlanning || uploaded + downloaded + requested.filter(({ id }) => isFirstSend(id)).length > 0;
}

// A device asks again for what it has no room for yet. Sending that again is not progress.
const isFirstSend = (key) => !visit.sent.has(key) && Boolean(visit.sent.add(key));

// A chunk that was stored or saved to a file without a `rank` only tells the first from the last.
const rankOf = (chunk) => chunk.rank ?? (chunk.urgent ? 1 : 5);
const byUrgency = (a, b) => rankOf(a) - rankOf(b) || (a.order && b.order ? byOrder(a, b) : Boolean(b.open) - Boolean(a.open));
// The receiver cannot sort logs that it has never seen.
const byOrder = (a, b) => a.order[0] - b.order[0] || a.order[1] - b.order[1] || byRange(parseName(a.name), parseName(b.name));

// Runs the queued transfers in one direction, and returns the number that succeeded.
async function runTransfers(direction, transfer) {
  let count = 0;
  if (transfers[0]?.direction === direction) render();
  while (transfers[0]?.direction === direction) {
    const chunk = transfers[0];
    try {
      count += await transfer(chunk);
    } catch (error) {
      if (!error.status) throw error;
      // A device that missed an upgrade calls a newer format corrupt, but the next device can read it.
      if (error.status === 400 && isOlderThanPage(here)) error.status = 409;
      if (direction === "upload") await onUploadRejected(chunk, error);
      else await mark(chunk.name, { locked: false }); // A failed download is offered again later.
    }
    transfers.shift();
    renderProgress();
  }
  return count;
}

async function upload(chunk) {
  const parcel = await getParcel(chunk.name);
  if (!parcel) return deleteChunks([chunk.name]).then(() => false);
  await send("POST", `/parcel/${chunk.name}`, parcel);
  if (chunk.name === visit.rejectedName) remark = ""; // Its key has arrived since.
  await mark(chunk.name, { ...chunk.locked && { locked: false }, ...here.forwards && { gate: true } });
  return isFirstSend(chunk.name);
}

async function download(offer) {
  if (await storeOffer(offer, await send("GET", `/parcel/${offer.name}`), here.forwards)) return true;
  visit.leftBehind ||= transfers.some((chunk) => chunk.open);
  transfers = [];
  return false;
}

// Returns false if there is no room. `gate` is true if the parcel came from a device that forwards it.
async function storeOffer({ name, bytes, bar, minor, safeMinor, since, open, urgent, rank, order, replaces = [] }, parcel, gate) {
  const replacesCargo = [name, ...replaces].some((other) => carried.has(other) && isCargo(carried.get(other)));
  const spare = (!open || gate) && !replacesCargo;
  if (!await storeChunk({ venue, name, bytes, bar, minor, safeMinor, since, open, urgent, rank, order, spare, gate, taken: Date.now() }, parcel)) return false;
  if (open && !spare) delivered.clear();
  await deleteChunks(replaces);
  return true;
}

// Status 400: the chunk is corrupt, so drop it and download it again. 409: the device lacks the key, so keep it.
async function onUploadRejected(chunk, error, place = here.place) {
  const isDamaged = error.status === 400;
  remark = describeRejection(chunk, error, place);
  if (isDamaged) await deleteChunks([chunk.name]);
  if (error.status === 409) await mark(chunk.name, { locked: true });
  visit.rejectedName = chunk.name;
}

async function fetchSummary() {
  const text = new TextDecoder().decode(await send("GET", "/summary", null, PROCESSING_TIMEOUT_MS));
  await storeSummary(here, text);
  visit.summaryAt = performance.now();
  visit.summary = summaries[0];
  for (const { expires } of await setErrands(errands)) {
    Object.assign(visit, expires ? { hasDeliveredLists: true } : { hasDelivered: true }, { changedAt: performance.now() });
  }
}

// --- Main loop and controls ------------------------------------------------------------------------------------------

async function run() {
  for (;;) {
    let waitMs = POLL_SEARCHING_MS;
    try {
      waitMs = await visitDevice();
      [misses, failure] = [0, ""];
    } catch (error) {
      if (error?.message !== "away") [failure, waitMs] = [error?.message ?? _("The browser's storage failed."), POLL_CONNECTED_MS];
      else if (misses++) [here, failure] = [null, ""]; // A single lost response does not mean that the device is out of range.
      state = "";
    }
    transfers = [];
    render();
    await pause(waitMs);
  }
}

// A locked screen or an app switch leaves the current request hanging, so abort it and retry immediately.
function onResume() {
  if (document.hidden) return;
  activeRequest?.abort();
  visit.hasRetriedWrites = false; // The user may have freed some space meanwhile.
  wake();
}
document.addEventListener("visibilitychange", onResume);
addEventListener("pageshow", onResume);

async function save() {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(await pack());
  link.download = `carried-${new Date().toISOString().slice(0, 16).replace(/[:T]/g, "-")}.tapmesh`;
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60000);
}

let noticeTimer = 0;

async function onFileChosen() {
  const [file] = element("#file").files;
  if (!file) return;
  fileNotice = await load(file).catch((error) => error.message);
  clearTimeout(noticeTimer);
  noticeTimer = setTimeout(() => { fileNotice = ""; }, FILE_NOTICE_MS);
  element("#file").value = "";
  state = "";
  render();
  wake();
}

element("#save").addEventListener("click", save);
element("#load").addEventListener("click", () => element("#file").click());
element("#file").addEventListener("change", onFileChosen);

renderLabels();
initialise().then(run);
