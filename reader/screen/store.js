// This screen's identity and saved data. Each tab is a screen, with its own orders and cashier.

const ID_BYTES = 8; // ORDER_ID_BYTES in reader/orders/order_id.py.

export const randomId = () =>
  [...crypto.getRandomValues(new Uint8Array(ID_BYTES))].map((byte) => byte.toString(16).padStart(2, "0")).join("");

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
    const kept = load("screen", "sessionStorage"), known = load("screens") ?? [];
    const held = (await locks?.query())?.held.map(({ name }) => name) ?? [];
    const id = kept ?? known.find((candidate) => !held.includes(candidate)) ?? randomId();
    if (!known.includes(id)) save("screens", [...known, id]);
    save("screen", id, "sessionStorage");
    const holdForever = (granted) => locks.request(id, { mode: "shared" }, () => new Promise(() => granted()));
    if (locks) await new Promise(holdForever);
    return { id, isReloaded: kept !== null };
  };
  return locks ? locks.request("screens", claim) : claim();
}
