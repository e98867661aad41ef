// Requests to server.py. The access token is the fragment of the page's address.
import { query, setText } from "./dom.js";

const TOAST_MS = 5000;
const STOPPED = "The festival has stopped. To play again, run 'make play' or 'tapmesh demo --play'.";
const POLL_MS = 250;

let wake = () => {};
let waiting = [];

// Returns the response's JSON, or throws an error whose message is for the visitor.
export async function request(path, options = {}) {
  const headers = { authorization: `Bearer ${location.hash.slice(1)}` };
  let response;
  let content;
  try {
    response = await fetch(path, { ...options, headers });
    content = await response.json();
  } catch (cause) {
    throw new Error(STOPPED, { cause });
  }
  if (!response.ok) throw new Error(content.error);
  return content;
}

// Calls `refresh` for ever: regularly, and at once after a command.
export async function keepRefreshing(refresh) {
  for (;;) {
    const answered = waiting;
    waiting = [];
    await refresh();
    for (const done of answered) done();
    await new Promise((resolve) => {
      wake = resolve;
      setTimeout(resolve, waiting.length ? 0 : POLL_MS);
    });
  }
}

// Resolves once the page shows the command's effect.
export async function post(path, content) {
  try {
    await request(path, { method: "POST", body: JSON.stringify(content) });
  } catch (error) {
    showToast(error.message);
  }
  wake();
  await new Promise((done) => waiting.push(done));
}

// Runs a command of controls.py.
export const send = (...command) => post("/control", command);

let toastTimer;

function showToast(text) {
  setText(query("#toast"), text);
  clearTimeout(toastTimer);
  toastTimer = setTimeout(() => setText(query("#toast"), ""), TOAST_MS);
}
