// Polls the server for the rendered report, patches it into the page, and says how old it is.

const POLL_MS = 1000;
const HIDDEN_POLL_MS = 15000;
const TIMEOUT_MS = 8000;

const element = (id) => document.getElementById(id);

let token = "";
let report = null; // The server's description of the report on the page.
let receivedMs = 0; // By Date.now(), which keeps counting while a phone sleeps.
let failure = null; // [headline, explanation]
let wake = () => {};

// --- Settings. Browsers may refuse storage, and the page then works until it is reloaded. ---

function recall(key) {
  try { return localStorage.getItem(key); } catch { return null; }
}

function remember(key, value) {
  try { localStorage.setItem(key, value); } catch { /* See above. */ }
}

function useToken(text) {
  token = text.trim().split("#").pop();
  remember("token", token);
  wake();
}

/** Move the token out of the address bar, where onlookers and screenshots would see it. */
function takeTokenFromAddress() {
  if (location.hash.length <= 1) return;
  useToken(location.hash);
  history.replaceState(null, "", location.pathname);
}

const prefersLight = matchMedia("(prefers-color-scheme: light)");

function showTheme(theme = recall("theme")) {
  document.documentElement.dataset.theme = theme ?? (prefersLight.matches ? "light" : "dark");
}

// --- Updating in place, which keeps the scroll position, the selection and open details ---

function patchChildren(parent, source) {
  let current = parent.firstChild;
  for (const wanted of [...source.childNodes]) {
    const match = wanted.id ? element(wanted.id) : current?.id ? null : current;
    const node = match?.nodeName === wanted.nodeName ? patchNode(match, wanted) : wanted;
    if (node === current) current = current.nextSibling;
    else parent.insertBefore(node, current);
  }
  while (current) {
    const next = current.nextSibling;
    current.remove();
    current = next;
  }
}

function patchNode(node, wanted) {
  if (node.isEqualNode(wanted)) return node;
  if (node.nodeType === Node.TEXT_NODE) {
    node.data = wanted.data;
    return node;
  }
  for (const name of node.getAttributeNames()) if (!wanted.hasAttribute(name)) node.removeAttribute(name);
  for (const { name, value } of wanted.attributes) node.setAttribute(name, value);
  patchChildren(node, wanted);
  return node;
}

function showReport(html) {
  const template = document.createElement("template");
  template.innerHTML = html;
  for (const details of template.content.querySelectorAll("details")) details.open = element(details.id)?.open ?? details.open;
  patchChildren(element("report"), template.content);
}

// --- Freshness ---

function duration(seconds) {
  if (seconds < 90) return `${Math.floor(seconds)} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 90 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

/** Show the ages. Unless the report is current, a warning replaces its verdict. */
function showFreshness() {
  const ageS = report ? report.age_s + Math.max(0, Date.now() - receivedMs) / 1000 : 0;
  let alert = failure;
  if (!report) alert ??= ["Loading…", "The first report takes a few seconds."];
  else if (ageS > report.overdue_s) alert ??= ["Out of date", "Waiting for a new report."];

  element("alert").hidden = !alert;
  element("report").classList.toggle("stale", Boolean(alert));
  document.title = `${alert?.[0] ?? report.verdict} · tapmesh`;
  if (alert) {
    element("alert").dataset.light = failure ? "red" : "plain";
    setText(element("alert").querySelector("h1"), alert[0]);
    setText(element("alert").querySelector("p"), alert[1] + (report ? ` The figures below are ${duration(ageS)} old.` : ""));
  }
  const news = report?.newest_age_s == null ? "No update from other devices" : `Last update ${duration(report.newest_age_s + ageS)} ago`;
  setText(element("age"), report ? `Report ${duration(ageS)} old · ${news}` : "");
}

// --- Polling ---

async function poll() {
  const request = new AbortController(); // Safari has AbortSignal's own timeout only since version 16.
  setTimeout(() => request.abort(), TIMEOUT_MS);
  const response = await fetch(`report?have=${encodeURIComponent(report?.version ?? "")}`, {
    headers: { authorization: `Bearer ${encodeURIComponent(token)}` },
    signal: request.signal,
  });
  element("login").hidden = response.status !== 403;
  if (response.status === 403) {
    report = null;
    showReport("");
    failure = [token ? "Wrong access token" : "Access token needed", "It is in the file dashboard.token, in the device's directory."];
    return;
  }
  const update = await response.json();
  failure = update.error && ["Cannot read the device", `${update.error}.`];
  if (!update.report) return;
  if (update.report.html !== null) showReport(update.report.html);
  report = update.report;
  receivedMs = Date.now();
}

async function pollForever() {
  for (;;) {
    try {
      await poll();
    } catch {
      failure = ["No connection", "Check the network, and that 'tapmesh dashboard' is running."];
    }
    showFreshness();
    await new Promise((resolve) => {
      wake = resolve;
      setTimeout(resolve, document.hidden && report ? HIDDEN_POLL_MS : POLL_MS);
    });
  }
}

element("login").addEventListener("submit", (event) => {
  event.preventDefault();
  useToken(element("token").value);
  element("token").value = "";
});
element("theme").addEventListener("click", () => {
  const theme = document.documentElement.dataset.theme === "light" ? "dark" : "light";
  remember("theme", theme);
  showTheme(theme);
});
prefersLight.addEventListener("change", () => showTheme());
addEventListener("hashchange", takeTokenFromAddress);
document.addEventListener("visibilitychange", () => {
  showFreshness();
  wake();
});

showTheme();
token = recall("token") ?? "";
takeTokenFromAddress();
setInterval(showFreshness, 1000);
pollForever();
