// The use of mobile data: the owner's consent, the amount used, and requests to the public endpoint.
// biome-ignore-all lint/correctness/noUnusedVariables: The page's scripts share one scope.

const MOBILE_TIMEOUT_MS = 15 * 1000;
const REQUEST_OVERHEAD_BYTES = 2000; // Headers, TLS and TCP, which a page cannot measure.
const FAILED_REQUEST_BYTES = 500;
const OVERHEAD_FACTOR = 1.06;
const MOBILE_DATA_QUESTION = _("Deliver over your mobile data? It saves walks, and uses your data plan.");

// Stored for each venue. `isAllowed` is undefined until the owner has answered. `devices` has the
// { place, pass, isCutOff } of those that this phone has visited, with the pass to try next first.
let mobileData = { devices: [], usedBytes: 0 };
// The correction of a mistyped address may have no other way to a bar than the address that worked before.
let usesFallback = false;

// Each scan of a poster opens another tab. Only the visible one uses data, or knows the owner's latest answer.
const mayUseMobileData = () => Boolean(mobileData.address && mobileData.isAllowed) && !document.hidden;

async function saveMobileData() {
  if (!document.hidden) await tryWrite((table) => table("about").put(mobileData, ["mobile data", mobileData.venue]));
}

async function loadMobileData() {
  const fallback = mobileData.venue === venue ? mobileData : { venue, devices: [], usedBytes: 0 };
  mobileData = (await get("about", ["mobile data", venue]).catch(() => null)) ?? fallback;
}

// Keeps the address and the pass from a response to `GET /here`.
async function rememberUplink({ place, uplink }) {
  const device = { place, pass: uplink.pass, isCutOff: uplink.needed };
  const address = uplink.address ?? mobileData.address;
  const isKnown = mobileData.devices.some((known) => JSON.stringify(known) === JSON.stringify(device));
  if (isKnown && address === mobileData.address) return;
  if (address !== mobileData.address) usesFallback = false;
  const others = mobileData.devices.filter((known) => known.place !== place);
  Object.assign(mobileData, { address, devices: [device, ...others].slice(0, SUMMARIES_MAX) });
  await saveMobileData();
}

// Returns the body of the response. An error has a `status` if the endpoint itself refused.
async function postToLedger(route, body, signal, processingMs = MOBILE_TIMEOUT_MS) {
  const issuer = mobileData.devices.find(({ pass }) => pass);
  const headers = { authorization: `Bearer ${issuer?.pass}` };
  const options = { headers, signal, idleMs: MOBILE_TIMEOUT_MS, processingMs };
  const address = (usesFallback && mobileData.fallback) || mobileData.address;
  const request = await transmit("POST", address + route, body, options);
  if (request.status === 200) mobileData.fallback = address;
  else if (!signal.aborted) usesFallback = address === mobileData.address;
  const overheadBytes = request.status ? REQUEST_OVERHEAD_BYTES : FAILED_REQUEST_BYTES;
  mobileData.usedBytes += overheadBytes + OVERHEAD_FACTOR * (request.sentBytes + request.receivedBytes);
  // Another device's pass may still be valid, and then brings a revoked bar its revocation.
  if (issuer && [401, 403, 429].includes(request.status)) {
    mobileData.devices = [...mobileData.devices.filter(({ place }) => place !== issuer.place), issuer];
  }
  await saveMobileData();
  if (request.status !== 200) throw errorOf(request);
  return request.response;
}

// The figures are rounded up from docs/design/performance.md.
function describeDataUse() {
  if (!here?.uplink?.needed) return "";
  if (here.metered) return _("At this bar, expect about 3 MB an hour, and more when it is busy.");
  return _("At this bar, a large event can use 50 MB an hour or more.");
}

function renderMobileData() {
  const { address, isAllowed, usedBytes } = mobileData;
  const size = (usedBytes / 1e6).toFixed(1);
  let text = sentences(MOBILE_DATA_QUESTION, describeDataUse());
  if (isAllowed === true) text = _("Mobile data: about {size} MB used.", { size });
  if (isAllowed === false) text = _("Mobile data is off. About {size} MB used.", { size });
  element("#uplink").hidden = !address;
  element("#uplink-text").textContent = text;
  element("#uplink-yes").hidden = isAllowed === true;
  element("#uplink-yes").textContent = _("Use mobile data");
  element("#uplink-no").hidden = isAllowed === false;
  element("#uplink-no").textContent = isAllowed ? _("Turn off") : _("No, thanks");
}

async function allowMobileData(isAllowed) {
  mobileData.isAllowed = isAllowed;
  render();
  await saveMobileData();
}
element("#uplink-yes").addEventListener("click", () => allowMobileData(true));
element("#uplink-no").addEventListener("click", () => allowMobileData(false));
