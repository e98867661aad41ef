// The client of `POST /round` (mesh/courier/rounds.py, docs/spec/phone-uplink.md).
// biome-ignore-all lint/correctness/noUnusedVariables: The page's scripts share one scope.

const REFUSAL_RETRY_MS = 30 * 1000;
const ROUND_TARGET_MS = 2000; // An online check may have to wait for one whole round.
const ROUND_BYTES_MIN = 4e3;
const ROUND_BYTES_INITIAL = 12e3; // With its overhead, such a round meets the target at 64 kbit/s.
const ROUND_BYTES_MAX = 100e3;

const linesOf = (text) => new Set(text.split("\n").filter(Boolean));

function differingLines(first, second) {
  const lines = linesOf(first);
  for (const line of linesOf(second)) {
    if (!lines.delete(line)) lines.add(line);
  }
  return Array.from(lines, (line) => `${line}\n`).join("");
}

// Rounds with one device. Summaries travel as changes, so this remembers the last ones in each direction.
class RoundClient {
  constructor(post) {
    this.post = post;
    this.sent = new Map();
    this.summary = { id: "", text: "" };
  }

  // Each destination is a summary's { zone, text }. Parcels, also those of the result, are [name, bytes].
  async run(inventory, destinations, parcels) {
    const sent = new Map(destinations.map(({ zone, text }) => [zone, { id: randomHex(16), text }]));
    const deltas = Array.from(sent, ([zone, { id, text }]) => {
      const base = this.sent.get(zone) ?? { id: "", text: "" };
      return { id, zone, base: base.id, changes: differingLines(base.text, text) };
    });
    const lengths = parcels.map(([name, bytes]) => [name, bytes.byteLength]);
    const head = JSON.stringify({ phone, ...inventory, summaries: deltas, known: this.summary.id, parcels: lengths });
    const result = parseRound(await this.post(new Blob([head, "\n", ...parcels.map(([, bytes]) => bytes)])));

    this.sent = new Map(result.want_summaries.length ? [] : [...this.sent, ...sent]);
    const { id, base, changes } = result.summary;
    this.summary = { id, text: differingLines(base ? this.summary.text : "", changes) };
    return result;
  }
}

function parseRound(data) {
  let offset = new Uint8Array(data).indexOf(10) + 1;
  const head = json(data.slice(0, offset));
  const parcels = head.parcels.map(([name, length]) => {
    offset += length;
    return [name, data.slice(offset - length, offset)];
  });
  return { ...head, parcels };
}

const sizeOf = (parcels) => parcels.reduce((size, [, bytes]) => size + bytes.byteLength, 0);

// The bytes of parcels that a round can have in both directions, to take about `ROUND_TARGET_MS`.
class RoundSize {
  constructor() {
    this.bytes = ROUND_BYTES_INITIAL;
  }

  roomBeside(uploads) {
    return Math.max(ROUND_BYTES_MIN, this.bytes - sizeOf(uploads));
  }

  // A link may slow down while it is idle, so the size grows only as far as the last round has tested it.
  record(parcels, durationMs) {
    const size = sizeOf(parcels);
    const fitting = (size * ROUND_TARGET_MS) / Math.max(durationMs, 1);
    const untested = Math.min(this.bytes, ROUND_BYTES_INITIAL);
    const bytes = durationMs > ROUND_TARGET_MS ? fitting : Math.max(untested, Math.min(fitting, 2 * size));
    this.bytes = Math.round(Math.min(Math.max(bytes, ROUND_BYTES_MIN), ROUND_BYTES_MAX));
  }
}

// The chunks that a device did not store, for want of a key or of quota. Sending them in every round would waste data.
class Refusals {
  constructor() {
    this.names = new Set();
    this.previous = new Set();
    this.retryMs = REFUSAL_RETRY_MS;
    this.retryAt = 0;
  }

  // Notes a delivered round. A chunk gets two attempts, and may have grown in between.
  record(parcels) {
    const startOf = (name) => name.split(".", 2).join(".");
    if (!this.names.size) this.retryAt = performance.now() + this.retryMs;
    for (const [name] of parcels) {
      if (this.previous.has(startOf(name))) this.names.add(name);
    }
    this.previous = new Set(parcels.map(([name]) => startOf(name)));
  }

  // Returns the names to leave out for now.
  current() {
    if (this.names.size && performance.now() >= this.retryAt) {
      this.names.clear();
      this.retryMs *= 2;
    }
    return this.names;
  }
}
