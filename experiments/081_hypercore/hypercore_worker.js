// One measurement of hypercore, in a process of its own: OPERATION DIRECTORY ENTRIES [PORT KEY].
const assert = require("node:assert");
const { once } = require("node:events");

const BODY_BYTES = 300;
const TASKS = 100;
const BATCH = 100;
const READ_AHEAD = 256;
const LOOPBACK = "127.0.0.1";

/** Return a function that prints the CPU time of all threads and the elapsed time, in seconds since this call. */
function startStopwatch() {
  const [cpu, wall] = [process.cpuUsage(), process.hrtime.bigint()];
  return (name) => {
    const { user, system } = process.cpuUsage(cpu);
    console.log(name, (user + system) / 1e6, Number(process.hrtime.bigint() - wall) / 1e9);
  };
}

const appends = {
  async append(core, bodies) {
    for (const body of bodies) await core.append(body);
  },
  async append_tasks(core, bodies) {
    const remaining = bodies.values();
    await Promise.all(Array.from({ length: TASKS }, () => appends.append(core, remaining)));
  },
  async append_many(core, bodies) {
    for (let start = 0; start < bodies.length; start += BATCH) await core.append(bodies.slice(start, start + BATCH));
  },
};

const reads = {
  async read(core) {
    let size = 0;
    for await (const body of core.createReadStream()) size += body.length;
    return size;
  },
  async read_ahead(core) {
    let size = 0;
    for (let start = 0; start < core.length; start += READ_AHEAD) {
      const length = Math.min(READ_AHEAD, core.length - start);
      const bodies = await Promise.all(Array.from({ length }, (_, offset) => core.get(start + offset)));
      for (const body of bodies) size += body.length;
    }
    return size;
  },
};

function replicate(core, socket, isInitiator) {
  // The receiver disconnects as soon as it has everything.
  socket.setNoDelay().on("error", () => {});
  socket.pipe(core.replicate(isInitiator).on("error", () => {})).pipe(socket);
}

async function serve(core) {
  const server = require("node:net").createServer((socket) => replicate(core, socket, false));
  await once(server.listen(0, LOOPBACK), "listening");
  console.log(server.address().port, core.key.toString("hex"));
  await once(process.stdin.resume(), "end");
}

async function operate(core, operation, entries, port) {
  if (operation in appends) {
    const { randomBytes } = require("node:crypto");
    const bodies = Array.from({ length: entries }, () => randomBytes(BODY_BYTES));
    const report = startStopwatch();
    await appends[operation](core, bodies);
    report(operation);
  } else if (operation in reads) {
    const report = startStopwatch();
    assert.equal(await reads[operation](core), entries * BODY_BYTES);
    report(operation);
  } else if (operation === "receive") {
    const report = startStopwatch();
    replicate(core, require("node:net").connect(port, LOOPBACK), true);
    await core.download({ start: 0, end: entries }).done();
    report(operation);
  } else if (operation === "serve") {
    await serve(core);
  }
  assert.equal(core.contiguousLength, entries);
}

async function main(operation, directory, entries, port, key) {
  const report = startStopwatch();
  const Hypercore = require("hypercore");
  if (operation === "open") report("import");
  const core = new Hypercore(directory, key && Buffer.from(key, "hex"), { inflightRange: [512, 512] });
  await core.ready();
  if (operation === "open") report("open");
  await operate(core, operation, Number(entries), Number(port));
  await core.close();
  process.exit();
}

main(...process.argv.slice(2));
