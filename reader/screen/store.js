// This screen's identity and saved data. Each tab is a screen, with its own orders and cashier.

const ID_BYTES = 8; // ORDER_ID_BYTES in reader/orders/order_id.py.
const UNLOAD_MS = 1000; // A page that is being reloaded releases its screen within this time.

export const randomId = () =>
  [...crypto.getRandomValues(new Uint8Array(ID_BYTES))].map((byte) => byte.toString(16).padStart(2, "0")).join("");

export const isId = (value) => typeof value === "string" && value.length === 2 * ID_BYTES && /^[0-9a-f]+$/.test(value);
export const asArray = (value) => (Array.isArray(value) ? value : []);

// Storage may be full, disabled or damaged. The page then sells as usual, but forgets its orders on a reload.
export function load(key, storage = "localStorage") {
  try {
    return JSON.parse(window[storage].getItem(key));
  } catch {
    return null;
  }
}

export function save(key, value, storage = "localStorage") {
  try {
    window[storage].setItem(key, JSON.stringify(value));
  } catch (error) {
    console.warn(`${key} was not saved:`, error);
  }
}

// Return this tab's screen as { id, isReloaded }. A new tab takes over a screen that no open tab holds, so orders and
// sign-ins also survive a restart of the browser.
export function claimScreen() {
  const { locks } = navigator;
  const claim = async () => {
    const kept = load("screen", "sessionStorage"), known = asArray(load("screens")).filter(isId);
    // A duplicated tab has a copy of the session storage, but its original keeps the screen.
    const isReloaded = isId(kept) && (!locks || await isReleasedSoon(kept));
    const held = (await locks?.query())?.held.map(({ name }) => name) ?? [];
    const id = isReloaded ? kept : known.find((candidate) => !held.includes(candidate)) ?? randomId();
    if (!known.includes(id)) save("screens", [...known, id]);
    save("screen", id, "sessionStorage");
    if (locks) await holdUntilUnload(id);
    return { id, isReloaded };
  };
  return locks ? locks.request("screens", claim) : claim();
}

function isReleasedSoon(lock) {
  const timeout = new AbortController();
  setTimeout(() => timeout.abort(), UNLOAD_MS);
  return navigator.locks.request(lock, { signal: timeout.signal }, () => true).catch(() => false);
}

// Resolve once the lock is granted.
const holdUntilUnload = (lock) => new Promise((granted) => navigator.locks.request(lock, () => new Promise((release) => {
  addEventListener("pagehide", release);
  granted();
})));
