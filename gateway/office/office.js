// Signs in with the token in the address, keeps the page's age true, refreshes the parts marked `data-live`,
// warns when the office stops answering, and leaves the page when it is locked.

import { protectInput, unsavedForms } from "./drafts.js";

const TIMEOUT_MS = 8000;
const OLD_S = 60;
const CONFIRMATION_POLL_MS = 1000;
const PROGRESS_POLL_MS = 1000;
const PHONE_COLUMNS_MAX = 5;
const SHORT_CELL_LENGTH_MAX = 20;
/** Lets a page leave out large parts that are never refreshed. */
export const REFRESH_HEADERS = { "X-Refresh": "1" };
const IS_PAIRED = location.protocol === "https:";
const LANGUAGE = document.documentElement.lang;
const TEXTS = document.body.dataset;
const OFFLINE = IS_PAIRED
  ? TEXTS.offline
  : "No connection to the office. Check that 'tapmesh office' is running, and open the address that it printed";
const SIGNED_OUT = "The office was restarted. To sign in again, open the address that 'tapmesh office' printed";

const element = (id) => document.getElementById(id);

let ageReceivedMs = Date.now();
let hasInput = false;

function signIn() {
  const token = location.hash.slice(1);
  if (location.pathname !== "/" || !token || element(token)) return;
  history.replaceState(null, "", "/");
  const form = element("sign-in");
  if (!form) return;
  form.elements.token.value = token;
  element("unpaired")?.replaceChildren(`${TEXTS.pairing}…`);
  form.submit();
}

function openLinkedAction(hash) {
  const action = element(hash.slice(1))?.closest("details.action");
  if (!action) return;
  action.open = true;
  action.lastElementChild.scrollIntoView({ block: "nearest" });
  // The browser's own jump to the fragment would take the focus away again.
  setTimeout(() => action.querySelector("summary").focus());
}

function duration(seconds) {
  if (seconds < 90) return `${Math.floor(seconds)} s`;
  const minutes = Math.floor(seconds / 60);
  return minutes < 90 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}

function showAge() {
  const sync = element("sync");
  if (sync.dataset.age === undefined) return;
  const ageS = Number(sync.dataset.age) + Math.max(0, Date.now() - ageReceivedMs) / 1000;
  element("sync-age").textContent = TEXTS.synced.replace("{duration}", duration(ageS));
  sync.classList.toggle("old", ageS > OLD_S);
}

/** Say why the page is not being updated, or remove that warning if `reason` is empty. */
function showOutage(reason) {
  const time = new Date(ageReceivedMs).toLocaleTimeString("en-GB", { timeStyle: "short" });
  const text = reason && `${reason}. ${TEXTS.frozen.replace("{time}", time)}`;
  if (element("outage").textContent !== text) element("outage").textContent = text; // Screen readers announce each change.
  document.body.classList.toggle("offline", Boolean(reason));
}

/** A phone shows each row of a wide table as a block, in which the cells need their columns' names. */
function labelWideTables(page) {
  for (const table of page.querySelectorAll(".page table:not(.stacked, .fits)")) {
    const headings = table.tHead?.rows[0].cells ?? [];
    if (headings.length <= PHONE_COLUMNS_MAX) continue;
    table.classList.add("stacked", "labelled");
    for (const row of table.querySelectorAll("tbody tr")) {
      let column = 0;
      for (const cell of row.cells) {
        const label = headings[column]?.textContent;
        if (column && label && cell.textContent.trim()) cell.dataset.label = label;
        if (cell.textContent.trim().length > SHORT_CELL_LENGTH_MAX) cell.classList.add("long");
        column += cell.colSpan;
      }
    }
  }
}

function withoutTokens(part) {
  return part.outerHTML.replace(/name="_token" value="[^"]*"/g, "");
}

/** Replace a live part, and keep its open details, scroll positions and focus. Return false if it is being used. */
function replacePart(part, fresh) {
  if (!fresh || (part.contains(getSelection().anchorNode) && !getSelection().isCollapsed)) return false;
  for (const details of fresh.querySelectorAll("details[id]")) details.open = element(details.id)?.open ?? details.open;
  if (withoutTokens(part) === withoutTokens(fresh)) return true;
  const focused = part.contains(document.activeElement) ? document.activeElement : null;
  if (focused?.matches("input, select, button") || part.querySelector(".edited[open]")) return false;
  const twin = focused && [...fresh.querySelectorAll("a, summary")].find((other) => other.isEqualNode(focused));
  const regions = [...part.querySelectorAll(".scroll")].map((region) => [region.scrollTop, region === focused]);
  part.replaceWith(fresh);
  fresh.querySelectorAll(".scroll").forEach((region, index) => {
    const [scrollTop, hadFocus] = regions[index] ?? [0, false];
    region.scrollTop = scrollTop;
    if (hadFocus) region.focus({ preventScroll: true });
  });
  twin?.focus({ preventScroll: true });
  return true;
}

async function fetchPage(address) {
  const request = new AbortController();
  setTimeout(() => request.abort(), TIMEOUT_MS);
  const response = await fetch(address, { signal: request.signal, headers: REFRESH_HEADERS });
  return new DOMParser().parseFromString(await response.text(), "text/html");
}

/** Hide the page at once, because loading the next one takes a moment. */
function leave() {
  document.body.hidden = true;
  unsavedForms.clear();
  location.replace("/");
}

async function leaveIfLocked() {
  const fresh = await fetchPage("/sync").catch(() => null);
  if (fresh?.getElementById("locked")) leave();
}

/** Hidden tabs do not poll, so the locked page tells them. A tab that was frozen or cached asks when it is shown. */
function watchLock() {
  const tabs = new BroadcastChannel("lock");
  if (element("locked")) tabs.postMessage("locked");
  if (!element("sync")) return;
  tabs.addEventListener("message", leaveIfLocked);
  document.addEventListener("visibilitychange", () => document.hidden || leaveIfLocked());
  addEventListener("pageshow", ({ persisted }) => persisted && leaveIfLocked());
}

/** A restart makes the page's forms invalid. Reloading would lose what was typed, or a result such as new PINs. */
function recoverFromRestart() {
  if (hasInput || location.pathname === "/job" || document.querySelector("[data-draft]")) showOutage(TEXTS.restarted);
  else location.reload();
}

async function refresh() {
  const parts = [...document.querySelectorAll("[data-live]")];
  const fresh = await fetchPage(parts.length ? location.href : `/sync?lang=${LANGUAGE}`);
  labelWideTables(fresh);
  const sync = fresh.getElementById("sync");
  if (fresh.querySelector("#unpaired, #locked")) return leave();
  if (!sync) return showOutage(fresh.getElementById("sign-in") ? SIGNED_OUT : TEXTS.busy);
  if (sync.dataset.instance !== element("sync").dataset.instance) return recoverFromRestart();
  showOutage("");
  if (fresh.getElementById("working")) return;
  if (fresh.documentElement.lang !== LANGUAGE) return location.reload(); // Another tab has changed it.
  if (!parts.length) {
    element("sync-state").replaceWith(fresh.getElementById("sync-state"));
    element("reload-hint").hidden = false;
    return;
  }
  if (!fresh.getElementById("restored")) element("restored")?.remove();
  if (parts.map((part) => replacePart(part, fresh.getElementById(part.id))).every(Boolean)) {
    for (const part of document.querySelectorAll("[data-status]")) replacePart(part, fresh.getElementById(part.id));
    element("sync").replaceWith(sync);
    document.body.dataset.sheet = fresh.body.dataset.sheet;
    ageReceivedMs = Date.now();
  }
}

async function refreshForever() {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 1000 * element("sync").dataset.refresh));
    if (document.hidden) continue;
    await refresh().catch(() => showOutage(OFFLINE));
    showAge();
  }
}

/** Advance the bar in place. Reloading every second would take the focus, and restart a screen reader. */
async function followProgress() {
  const { next } = element("progress").dataset;
  const fresh = await fetchPage(next ?? location.href).catch(() => null);
  if (fresh && !fresh.getElementById("working")) return next ? location.replace(next) : location.reload();
  showOutage(fresh ? "" : OFFLINE);
  for (const id of ["working", "progress"]) replacePart(element(id), fresh?.getElementById(id));
  setTimeout(followProgress, PROGRESS_POLL_MS);
}

async function awaitConfirmation() {
  const page = await fetch("/sync")
    .then((response) => response.text())
    .catch(() => null);
  if (page === null || page.includes('id="confirmation"')) setTimeout(awaitConfirmation, CONFIRMATION_POLL_MS);
  else location.replace("/");
}

signIn();
labelWideTables(document);
if (!IS_PAIRED) watchLock();
if (element("confirmation")) awaitConfirmation();
addEventListener("hashchange", signIn);
if (!element("form-error")) addEventListener("load", () => openLinkedAction(location.hash));
addEventListener("hashchange", () => openLinkedAction(location.hash));
addEventListener("click", ({ target }) => {
  if (target.href === location.href) openLinkedAction(location.hash);
  if (target.matches(".action:not([open]) > summary")) {
    setTimeout(() => target.nextElementSibling.scrollIntoView({ block: "nearest" }));
  }
});
addEventListener("input", ({ target }) => {
  hasInput = true;
  target.closest(".action")?.classList.add("edited");
});
document.querySelector("[data-draft]")?.scrollIntoView({ block: "nearest" });
element("form-error")?.scrollIntoView({ block: "center" });
protectInput();
element("print")?.addEventListener("click", () => print());
if (element("sync")) {
  showAge();
  setInterval(showAge, 1000);
}
if (element("working")) setTimeout(followProgress, PROGRESS_POLL_MS);
else if (element("sync")) refreshForever();
