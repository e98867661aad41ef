// automerge-repo's side of compare.py, which copies this file beside its packages.
//
//   node repo_worker.mjs store DIRECTORY          stores DIRECTORY/history in a repository
//   node repo_worker.mjs measure WARM_UP MEASURED prints the second directory's figures as JSON

import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout } from "node:timers/promises";
import * as Automerge from "@automerge/automerge";
import { Repo } from "@automerge/automerge-repo";
import { NodeFSStorageAdapter } from "@automerge/automerge-repo-storage-nodefs";

const EDITS = 100;

function openRepo(directory) {
  return new Repo({ storage: new NodeFSStorageAdapter(join(directory, "repo")) });
}

async function store(directory) {
  const repo = openRepo(directory);
  const handle = repo.import(readFileSync(join(directory, "history")));
  await repo.flush();
  writeFileSync(join(directory, "url"), handle.url);
}

function makeEdit(root, number) {
  if (number % 3 === 0) {
    Automerge.splice(root, ["text"], number, 0, "ten chars ");
  } else if (number % 3 === 1) {
    root.list.push({ number });
  } else {
    root.scalar = number;
  }
}

async function measure(directory) {
  const figures = {};
  async function time(label, work, count = 1) {
    const start = process.cpuUsage();
    const result = await work();
    const { user, system } = process.cpuUsage(start);
    figures[label] = (user + system) / 1000 / count;
    await setTimeout(300); // The throttled save and background compilation count towards no later step.
    return result;
  }

  const url = readFileSync(join(directory, "url"), "utf8");
  const incoming = JSON.parse(readFileSync(join(directory, "incoming"))).map((hex) => Buffer.from(hex, "hex"));
  const repo = await time("start", () => openRepo(directory));
  const before = process.memoryUsage.rss();
  const handle = await time("reopen and read", async () => {
    const found = await repo.find(url);
    found.doc(); // Loading has already converted the whole document to JavaScript's values.
    return found;
  });
  async function edit(number) {
    handle.change((root) => makeEdit(root, number));
    await repo.flush();
  }
  await time("first edit", () => edit(0));
  figures.memory = (process.memoryUsage.rss() - before) / 1e6;
  async function editRepeatedly() {
    for (let number = 1; number <= EDITS; number++) {
      await edit(number);
    }
  }
  await time("edit", editRepeatedly, EDITS);
  await time("receive", async () => {
    handle.update((document) => Automerge.applyChanges(document, incoming)[0]);
    await repo.flush();
  });
  const { text, list } = handle.doc();
  return { figures, contents: [text.length, list.length] };
}

const [command, ...directories] = process.argv.slice(2);
let result = null;
for (const directory of directories) {
  result = await (command === "store" ? store : measure)(directory);
}
process.stdout.write(JSON.stringify(result ?? null), () => process.exit());
