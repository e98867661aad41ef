// The two uses of mobile data: relaying for a cut-off bar, and delivering the load (docs/spec/phone-uplink.md).
// biome-ignore-all lint/correctness/noUnusedVariables: The page's scripts share one scope.

const UPLINK_TICK_MS = 100;
const BAR_POLL_MS = 300;
const ROUND_PAUSE_MS = 300;
const BUSY_INTERVAL_MS = 2000; // After a burst, a busy bar's sales share rounds.
const ROUNDS_BURST = 6;
const RETRY_MS_MAX = 5 * 1000;
const REFUSED_RETRY_MS_MAX = 60 * 1000;
const NO_SIGNAL_FAILURES = 4; // The first attempts may fail while the phone changes networks.
const LONG_POLL_TIMEOUT_MS = 60 * 1000;
const RELAY_IDLE_MS_MAX = 25 * 1000; // Heartbeats promise this, and the bar's challenge expires.
const DELIVERY_IDLE_MS_MAX = 10 * 60 * 1000;
const RESPONSE_WINDOW_MS = 10 * 1000; // For this long after an upload, a guest may be waiting for an online check.
const DOWNLOAD_INTERVAL_MS = 5 * 1000;
const RELAY_INVENTORY = { names: [], budget: 400e3 }; // A round has at most a quarter of the budget.
const CHECK_ROUND_BYTES = 2000;
const DELIVERY_BUDGET_BYTES = 4e6;
const UPLOAD_BYTES_MAX = 250e3;
const DELIVERY_NAMES_MAX = 4096;
const SUMMARIES_BYTES_MAX = 1e6;

const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

let failuresAway = 0; // Consecutive failed rounds out of Wi-Fi range.
const ledgerRounds = new RoundClient((body) => postToLedger("round", body, uplinkTask.stopped.signal));
const barRounds = new RoundClient((body) => postToBar("/round", body, uplinkTask.stopped.signal));

async function postToBar(path, body, signal) {
  const request = await transmit("POST", path, body, { signal });
  if (request.status !== 200) throw errorOf(request);
  return request.response;
}

// Runs rounds until it is stopped: when there is work, and otherwise at intervals that double up to `idleMsMax`.
class UplinkTask {
  constructor(idleMsMax) {
    this.idleMsMax = idleMsMax;
    this.stopped = new AbortController();
    this.refusedByLedger = new Refusals();
    this.error = null;
    this.reachesLedger = null;
    this.idleMs = 0;
    this.idleSince = 0;
    this.pacedUntil = 0;
    this.hasConnected = false;
    this.rejection = "";
  }

  async repeat(step, onError = () => {}) {
    let retryMs = 500;
    while (!this.stopped.signal.aborted) {
      try {
        await step();
        retryMs = 500;
      } catch (error) {
        onError(error);
        // An attempt without a connection costs next to nothing.
        retryMs = Math.min(2 * retryMs, error?.status ? REFUSED_RETRY_MS_MAX : RETRY_MS_MAX);
        const retryAt = performance.now() + retryMs;
        await this.until(() => performance.now() >= retryAt);
      }
    }
  }

  async until(isDone) {
    while (!isDone() && !this.stopped.signal.aborted) await sleep(UPLINK_TICK_MS);
  }

  run() {
    const step = async () => {
      // A proxy whose gateway is down would accept each round's upload, and then fail.
      if (this.error) await postToLedger("wait", "", this.stopped.signal);
      await this.round();
      this.error = null;
      failuresAway = 0;
      render();
      await sleep(ROUND_PAUSE_MS);
      await this.until(() => this.mayStartRound());
      await this.until(() => this.hasWork() || this.isIdleOver());
    };
    return this.repeat(step, (error) => {
      if (this.stopped.signal.aborted) return;
      Object.assign(this, { error, reachesLedger: false, idleMs: 0 });
      if (!here) failuresAway += 1;
      render();
    });
  }

  mayStartRound() {
    return performance.now() >= this.pacedUntil - ROUNDS_BURST * BUSY_INTERVAL_MS;
  }

  isIdleOver() {
    return performance.now() >= this.idleSince + this.idleMs;
  }

  async callLedger(inventory, destinations, parcels) {
    const result = await ledgerRounds.run(inventory, destinations, parcels);
    this.refusedByLedger.record(parcels);
    this.reachesLedger = result.forwards;
    this.hasConnected = true;
    if (parcels.length) this.rejection = result.rejected[0]?.message;
    // The rounds of a check are not paced, and must not delay the following ones without limit.
    const pacedUntil = Math.max(this.pacedUntil, performance.now()) + BUSY_INTERVAL_MS;
    this.pacedUntil = Math.min(pacedUntil, performance.now() + (ROUNDS_BURST + 1) * BUSY_INTERVAL_MS);
    this.idleMs = Math.min(Math.max(1000, 2 * this.idleMs), this.idleMsMax);
    this.idleSince = performance.now();
    return result;
  }
}

// Passes chunks between the bar and the gateway without storing them. The ordinary visit keeps a copy meanwhile.
class Relay extends UplinkTask {
  constructor() {
    super(RELAY_IDLE_MS_MAX);
    this.refusedByBar = new Refusals();
    this.bar = { state: "", hasChanged: false, changedAt: 0 };
    this.ledger = { state: "", hasChanged: false };
    this.proof = {};
    this.roundSize = new RoundSize();
    this.isChecking = false; // True while a guest at the bar waits for an online check.
    this.startedAt = performance.now();
  }

  async run() {
    await Promise.all([super.run(), this.repeat(() => this.watchBar()), this.repeat(() => this.watchLedger())]);
    await reclaimSales();
  }

  async watchBar() {
    const proof = JSON.stringify(this.reachesLedger ? this.proof : {});
    const { state } = json(await postToBar("/relay", proof, this.stopped.signal));
    this.bar.hasChanged ||= state !== this.bar.state;
    await sleep(BAR_POLL_MS);
  }

  async watchLedger() {
    await this.until(() => this.ledger.state && !this.ledger.hasChanged && !this.error);
    const { state } = json(await postToLedger("wait", this.ledger.state, this.stopped.signal, LONG_POLL_TIMEOUT_MS));
    this.ledger.hasChanged ||= state !== this.ledger.state;
  }

  // If the bar does not count as relayed after that, its sales do not settle this way, and someone has to walk.
  isSending() {
    return this.reachesLedger !== false && performance.now() < this.startedAt + MOBILE_TIMEOUT_MS;
  }

  mayStartRound() {
    return this.isChecking || super.mayStartRound();
  }

  isDownloadDue() {
    const isAwaited = performance.now() < this.bar.changedAt + RESPONSE_WINDOW_MS;
    return this.ledger.hasChanged && (isAwaited || performance.now() >= this.idleSince + DOWNLOAD_INTERVAL_MS);
  }

  hasWork() {
    return this.bar.hasChanged || this.isDownloadDue();
  }

  async round() {
    const describe = ({ summary }, refusals) => ({ zone: "", text: summary.text + [...refusals.current()].join("\n") });
    // Other phones may have delivered since the last contact, and without one the parcels would be prepared in vain.
    const isInContact = Boolean(this.ledger.state) && !this.error;
    const up = await barRounds.run(
      { ...RELAY_INVENTORY, round_bytes: this.roundSize.bytes },
      isInContact ? [describe(ledgerRounds, this.refusedByLedger)] : [],
      [],
    );
    this.isChecking = Boolean(up.checking);
    if (up.state !== this.bar.state && up.parcels.length) {
      this.bar.changedAt = performance.now();
      this.idleMs = 0;
    }
    Object.assign(this.bar, { state: up.state, hasChanged: up.more });
    if (!up.parcels.length && !this.isDownloadDue() && !this.isIdleOver()) return;

    // A response cannot be overtaken. So uploads go first, and a check's response finds the link free.
    const roundBytes = this.isChecking ? CHECK_ROUND_BYTES : this.roundSize.roomBeside(up.parcels);
    const inventory = { ...RELAY_INVENTORY, challenge: up.challenge, round_bytes: roundBytes };
    const startedAt = performance.now();
    const down = await this.callLedger(inventory, [describe(barRounds, this.refusedByBar)], up.parcels);
    // The wait at a busy gateway says nothing about the link, and smaller rounds would only lengthen it.
    this.roundSize.record([...up.parcels, ...down.parcels], performance.now() - startedAt - (down.queued_ms ?? 0));
    // Both sides of a metered relay report all that is worth a round.
    if (down.metered && down.forwards) this.idleMs = this.idleMsMax;
    if (down.more || !isInContact) this.idleMs = 0;
    this.ledger = { state: down.state, hasChanged: false };
    this.proof = { challenge: up.challenge, proof: down.proof };
    if (down.parcels.length) await barRounds.run(RELAY_INVENTORY, [], down.parcels);
    this.refusedByBar.record(down.parcels);
  }
}

// Visits the gateway like any other stop, and fetches what the cut-off zones on this phone's route lack.
class Delivery extends UplinkTask {
  constructor() {
    super(DELIVERY_IDLE_MS_MAX);
    this.wanted = [];
    this.listed = new Set();
    this.hasMore = true;
    this.hasUploaded = false; // True if the gateway wanted nothing more in the last round.
  }

  isSending() {
    return this.hasMore;
  }

  hasWork() {
    return this.hasMore || this.hasUnlistedSales();
  }

  hasUnlistedSales() {
    return undeliveredSales().some(({ name }) => !this.listed.has(name));
  }

  async round() {
    const zones = cutOffSummaries();
    // The signal may not last, so the gateway learns what to send only once it has all that this phone carries.
    const destinations = this.hasUploaded && !this.hasUnlistedSales() ? zones : [];
    const previousSummary = ledgerRounds.summary;
    const chunks = relevantChunks([previousSummary, ...zones]);
    const parcels = await this.nextUploads();
    const inventory = { names: chunks.map(({ name }) => name), budget: DELIVERY_BUDGET_BYTES, visits: recentVisits() };
    this.listed = new Set(carried.keys());
    const plan = await this.callLedger(inventory, destinations, parcels);
    if (this.stopped.signal.aborted) return;

    const wanted = new Set(plan.want);
    await markSettled(plan, chunks, true);
    await markAll(chunks, ({ name }) => ({ gate: !wanted.has(name) }));
    for (const { name, ...error } of plan.rejected) {
      if (carried.has(name)) await onUploadRejected(carried.get(name), error, plan.place);
    }
    const hasRoom = await storeDownloads(plan);
    // Bars then load the phone with all that the ledger lacks. Without a name, it does not count as a place to walk to.
    await storeSummary({ place: "", zone: "", sells: false }, ledgerRounds.summary.text);
    if (!here) await adoptDirections(plan, plan.place, previousSummary);
    this.wanted = plan.want.filter((name) => !this.refusedByLedger.current().has(name));
    this.hasUploaded = this.wanted.length === 0;
    this.hasMore = !this.hasUploaded || destinations.length < zones.length || (plan.more && hasRoom);
    if (parcels.some(([name]) => carried.get(name)?.open)) this.idleMs = 500; // Acknowledgements follow shortly.
  }

  async nextUploads() {
    const chunks = this.wanted.map((name) => carried.get(name)).filter(Boolean);
    const parcels = [];
    let size = 0;
    for (const { name } of chunks.sort(byUrgency)) {
      if (size >= UPLOAD_BYTES_MAX) break;
      const parcel = await getParcel(name);
      if (parcel) parcels.push([name, parcel]);
      else await deleteChunks([name]);
      size += parcel?.byteLength ?? 0;
    }
    return parcels;
  }
}

// Returns the newest summary of each zone that was cut off at the phone's visit.
function cutOffSummaries() {
  const places = new Set(mobileData.devices.filter(({ isCutOff }) => isCutOff).map(({ place }) => place));
  const cutOff = summariesExcept(null).filter(({ place }) => places.has(place));
  const newest = cutOff.filter((summary) => summary === cutOff.find(({ zone }) => zone === summary.zone));
  while (newest.reduce((size, { text }) => size + text.length, 0) > SUMMARIES_BYTES_MAX) newest.pop();
  return newest;
}

// Most chunks on a phone are spare copies of what all `holders` have. Listing those would waste data.
function relevantChunks(holders) {
  const isEverywhere = ({ log, first, last }) =>
    holders.every((summary) => summaryHas(summary, { log, seq: first }) && summaryHas(summary, { log, seq: last }));
  const chunks = [...carried.values()].filter(
    (chunk) => chunk.open || !chunk.gate || !isEverywhere(parseName(chunk.name)),
  );
  return chunks.sort(byUrgency).slice(0, DELIVERY_NAMES_MAX);
}

// Returns false if the phone is full.
async function storeDownloads(plan) {
  const parcels = new Map(plan.parcels);
  for (const offer of plan.take.filter(({ name }) => parcels.has(name))) {
    if (!(await storeOffer(annotateOffer(offer), parcels.get(offer.name), true))) return false;
  }
  return true;
}
