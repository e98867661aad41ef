// Runs before the register's page (rig.py). It gives the page a clock that only the test advances, waits until the page
// and its reader are at rest, and describes the screen.
(() => {
  const BARRIER = "0".repeat(16); // The id of no order.
  const BRIEF_MS = 500,
    SHORTENED_MS = 10; // Redraws, touch guards and reconnections need not take their real time.
  const TOUCH_MS = 300; // Each touch comes this long after all before it, so that none counts as a double touch.
  const real = {
    fetch: fetch.bind(window),
    setTimeout: setTimeout.bind(window),
    clearTimeout: clearTimeout.bind(window),
    WebSocket,
  };
  const pending = new Set(),
    intervals = [],
    commands = [];
  let nowMs = 0,
    events = 0,
    socket,
    state,
    onBarrier;

  performance.now = () => nowMs;
  addEventListener(
    "pointerdown",
    () => {
      nowMs += TOUCH_MS;
    },
    { capture: true },
  );
  window.setInterval = (act) => intervals.push(act);
  window.setTimeout = (act, ms = 0) => {
    if (ms > BRIEF_MS) return real.setTimeout(act, ms);
    const timer = real.setTimeout(() => {
      pending.delete(timer);
      events++;
      act();
    }, SHORTENED_MS);
    pending.add(timer);
    return timer;
  };
  window.clearTimeout = (timer) => {
    pending.delete(timer);
    real.clearTimeout(timer);
  };
  window.fetch = async (...request) => {
    pending.add(request);
    try {
      const response = await real.fetch(...request),
        text = await response.text();
      return { ok: response.ok, json: async () => JSON.parse(text) };
    } finally {
      pending.delete(request);
      events++;
    }
  };
  window.WebSocket = class extends WebSocket {
    constructor(address) {
      super(address);
      [socket, state] = [this, undefined];
      this.addEventListener("close", () => onBarrier?.());
      this.addEventListener("message", (event) => {
        const message = JSON.parse(event.data);
        if (message.outcomes?.[BARRIER]) {
          event.stopImmediatePropagation();
          return onBarrier();
        }
        if ("number" in message) state = message;
        events++;
      });
    }

    send(text) {
      if (/^(do|new) /.test(text)) commands.push(text);
      if (/^(do|new|ask) /.test(text)) events++;
      super.send(text);
    }
  };

  // The reader answers a query after the commands before it.
  const untilProcessed = () =>
    new Promise((done) => {
      onBarrier = done;
      real.WebSocket.prototype.send.call(socket, `ask ${BARRIER}`);
    });

  // A second connection for the same screen begins with the state that the page should have.
  const readState = () =>
    new Promise((done) => {
      const second = new real.WebSocket(socket.url);
      second.onmessage = ({ data }) => {
        done(JSON.parse(data));
        second.close();
      };
      second.onclose = () => done(null);
    });

  const withoutTime = (some) => JSON.stringify({ ...some, ms: some?.ms > 0 });

  const isConnected = () => !!state && socket.readyState === real.WebSocket.OPEN;

  async function isPageAtRest() {
    const before = events;
    if (pending.size) return false;
    await new Promise((done) => requestAnimationFrame(() => real.setTimeout(done))); // Resize observers have run by then.
    return events === before && !pending.size;
  }

  async function areBothAtRest() {
    const before = events;
    if (pending.size || !isConnected()) return false;
    await untilProcessed();
    const [current, isPageDone] = await Promise.all([readState(), isPageAtRest()]);
    const awaitsTerminal = state?.attendee === "Please use the card terminal."; // One that is used by hand answers at once.
    return isPageDone && events === before && withoutTime(current) === withoutTime(state) && !awaitsTerminal;
  }

  async function until(condition, deadlineMs) {
    const beganMs = Date.now();
    while (!(await condition())) {
      if (Date.now() - beganMs > deadlineMs) throw new Error(`the page did not come to rest: ${text(find(".faces"))}`);
      await new Promise((done) => real.setTimeout(done, SHORTENED_MS));
    }
  }

  const text = (element) => element?.textContent.replaceAll("\u00a0", " ").trim() ?? "";
  const find = (selector) => document.querySelector(selector),
    findAll = (selector) => [...document.querySelectorAll(selector)];

  function describeButton(button) {
    const { left, top, width, height } = button.getBoundingClientRect(),
      x = left + width / 2,
      y = top + height / 2;
    if (button.disabled || !button.contains(document.elementFromPoint(x, y))) return [];
    const area = button.closest(
      ".tenders, .actions, .order, .tabs, .quick, .keys, .keypad, .presets, .top-ups, .sell, .foot",
    );
    const amount = text(button.querySelector("data, .go > :last-child"));
    return [
      {
        area: area.classList[area.classList.length - 1],
        label: text(button.firstElementChild ?? button),
        amount,
        x,
        y,
      },
    ];
  }

  const describe = () => ({
    light: find(".faces").dataset.light,
    word: text(find(".guest .word span")).toUpperCase(),
    amount: text(find(".guest .sum")),
    text: findAll(".card .say, .card .note, .card .unpaid").map(text).join(" "),
    note: text(find(".note")),
    receipt: text(find(".receipt")),
    side: find(".desk").dataset.side,
    title: text(find(".title")),
    typed: text(find(".typed")),
    draft: text(find(".sell .go > :last-child")),
    lit_choices: findAll(".quick .lit, .either > :last-child[aria-current]").map(text),
    buttons: findAll("button").flatMap(describeButton),
    commands: commands.splice(0),
    errors: window.pageErrors,
    state,
  });

  window.probe = {
    advance(ms) {
      nowMs += ms;
    },
    untilProcessed: () => (isConnected() ? untilProcessed() : null),

    // Describe the screen, or return null if the page has sent a command.
    async look(deadlineMs) {
      await until(() => commands.length || isPageAtRest(), deadlineMs);
      return commands.length ? null : describe();
    },

    async lookWithReader(deadlineMs) {
      await until(isConnected, deadlineMs);
      await Promise.all(intervals.map((poll) => poll()));
      await until(areBothAtRest, deadlineMs);
      return describe();
    },
  };
})();
