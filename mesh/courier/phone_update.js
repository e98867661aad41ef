// Replaces the cached page when a device serves a later version of it (docs/spec/bundle.md).

const UPDATE_INTERVAL_MS = 10 * 60 * 1000; // Different builds of one release must not keep a phone reloading.
const UPDATE_RETRY_MS = 30 * 1000;

let updateRetryAt = 0;

const hasUnsavedData = () => inMemory.size > 0 || element("#file").files.length > 0;

function isOlderThanPage(device) {
  const releaseOf = (version) => version.split("+")[0];
  return releaseOf(device.page ?? "").localeCompare(releaseOf(document.documentElement.dataset.version), "en", { numeric: true }) < 0;
}

function offersUpdate(device) {
  if (!device.page || device.page === document.documentElement.dataset.version) return false;
  // Another venue at this address may run another application.
  if (about.venue && about.venue !== device.venue) return true;
  return !isOlderThanPage(device);
}

function wasJustUpdated() {
  const updatedAt = Number(new URLSearchParams(location.search).get("updated"));
  return Math.abs(Date.now() - updatedAt) < UPDATE_INTERVAL_MS;
}

// Returns true if the whole page arrived.
async function fetchPage(url, cache) {
  try {
    const response = await fetch(url, { cache, mode: "same-origin" });
    await response.arrayBuffer();
    return response.ok;
  } catch {
    return false;
  }
}

// biome-ignore lint/correctness/noUnusedVariables: phone.js calls it with each response to `/here`.
async function updatePage(device) {
  if (!offersUpdate(device) || wasJustUpdated() || hasUnsavedData() || performance.now() < updateRetryAt) return;
  updateRetryAt = performance.now() + UPDATE_RETRY_MS;
  // A reload needs the network, which may be gone by then. A new address opens from the cache instead, and a failed
  // download of it leaves the present copy intact.
  const url = `/?updated=${Date.now()}`;
  await send("GET", url);
  await Promise.race([fetchPage("/", "no-cache"), pause(IDLE_TIMEOUT_MS)]); // The next scan opens this copy.
  const isCached = await fetchPage(url, "only-if-cached");
  if (isCached && !hasUnsavedData()) location.replace(url);
}
