// The WebSocket and JSON requests to the reader (reader/screen/page_protocol.py).

const WRONG_KEY = 4403, ANOTHER_VIEWER = 4409;
const RETRY_MS = 500, GRACE_MS = 2000;

// The bar's screen has its key in the URL fragment. A tablet arrives with a one-time secret there, and exchanges it for
// a key that it stores.
let key = location.hash.slice(1) || localStorage.getItem("key") || "";

function storeKey(newKey) {
  key = newKey;
  localStorage.setItem("key", newKey);
  history.replaceState(null, "", location.pathname);
}

let screenId = "";

// Calls `onOpen()` for each connection, `onState(state)` for each state, `onMissed()` when a command came too late,
// `onPreview(state)` with a tap's expected result,
// `onOutcomes(outcomes)` in answer to ask(), and `onDisconnect(reason)` with "wrongKey", "elsewhere" or "noReader".
export class Wire {
  constructor(screen, handlers) {
    screenId = screen;
    Object.assign(this, handlers);
    this.connect();
  }

  connect() {
    const socket = new WebSocket(`${location.protocol === "https:" ? "wss" : "ws"}://${location.host}/live?${key}&screen=${screenId}`);
    this.socket = socket;
    socket.onopen = () => {
      if (hasElementTiming) this.send("previews"); // Only Chromium is known to gain from them.
      this.onOpen();
    };
    socket.onmessage = ({ data }) => {
      const message = JSON.parse(data);
      if ("missed" in message) return this.onMissed();
      if ("outcomes" in message) return this.onOutcomes(message.outcomes);
      if ("preview" in message) return this.onPreview(message.preview);
      if ("key" in message) return storeKey(message.key);
      this.number = message.number;
      this.onState(message);
      this.send(`taken ${message.number}`);
      // Without Element Timing, assume that the change is painted by the second animation frame.
      if (!hasElementTiming) requestAnimationFrame(() => requestAnimationFrame(() => this.painted(message.number, performance.now())));
      // A frozen reader must not leave a green light on.
      clearTimeout(this.overdue);
      if (message.ms) this.overdue = setTimeout(() => socket.close(), message.ms + GRACE_MS);
    };
    socket.onclose = ({ code }) => {
      clearTimeout(this.overdue);
      if (code === WRONG_KEY) return this.onDisconnect("wrongKey");
      if (code === ANOTHER_VIEWER) {
        this.onDisconnect("elsewhere");
        addEventListener("pointerdown", () => this.connect(), { once: true });
        return;
      }
      this.onDisconnect("noReader");
      setTimeout(() => this.connect(), RETRY_MS);
    };
  }

  send(text) {
    if (this.socket.readyState === WebSocket.OPEN) this.socket.send(text);
  }

  // Send a command for the displayed state.
  do(command) {
    this.send(`do ${this.number} ${command}`);
  }

  // Send a new order. `ids` is its id, or "ID+OLD" if it extends another.
  submit(ids, command) {
    this.send(`new ${this.number} ${ids} ${command}`);
  }

  ask(orderIds) {
    this.send(`ask ${orderIds.join(" ")}`);
  }

  painted(number, when) {
    const now = performance.now(), microseconds = (time) => Math.round(time * 1000);
    this.send(`painted ${number} ${microseconds(Math.max(0, now - when))} ${microseconds(now)}`);
  }
}

// Report the compositor's time for the first frame that shows a new title (W3C Element Timing).
const hasElementTiming = "PerformanceElementTiming" in window;
export function reportPaints(wire) {
  if (!hasElementTiming) return;
  new PerformanceObserver((list) => {
    for (const { identifier, renderTime } of list.getEntries()) if (identifier) wire.painted(identifier, renderTime);
  }).observe({ type: "element" });
}

// GET a JSON route, or POST `payload` to it. Return null on any failure.
export async function fetchJson(path, payload) {
  try {
    const response = await fetch(path, { headers: { "x-tapmesh-key": key, "x-tapmesh-screen": screenId }, ...(payload ? { method: "POST", body: payload } : {}) });
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}
