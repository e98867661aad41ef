// Signs in with the token in the address, keeps the page's age true, refreshes the parts marked `data-live`,
// and leaves the page when the office is locked.

const TIMEOUT_MS = 8000;
const OLD_S = 60;
const CONFIRMATION_POLL_MS = 1000;
const PROGRESS_POLL_MS = 1000;
const PHONE_COLUMNS_MAX = 5;
const IS_PAIRED = location.protocol === "https:";
const LANGUAGE = document.documentElement.lang;
const TEXTS = document.body.dataset;

const element = (id) => document.getElementById(id);

let ageReceivedMs = Date.now();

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
        column += cell.colSpan;
      }
    }
  }
}

function withoutTokens(part) {
  return part.outerHTML.replace(/name="_token" value="[^"]*"/g, "");
}

/** Replace a live part, and keep its open details and the keyboard focus. Return false if it is being used. */
function replacePart(part, fresh) {
  if (!fresh || (part.contains(getSelection().anchorNode) && !getSelection().isCollapsed)) return false;
  for (const details of fresh.querySelectorAll("details[id]")) details.open = element(details.id)?.open ?? details.open;
  if (withoutTokens(part) === withoutTokens(fresh)) return true;
  const focused = part.contains(document.activeElement) ? document.activeElement : null;
  if (focused?.matches("input, select, button") || part.querySelector(".edited[open]")) return false;
  const twin = focused && [...fresh.querySelectorAll("a, summary")].find((other) => other.isEqualNode(focused));
  part.replaceWith(fresh);
  twin?.focus({ preventScroll: true });
  return true;
}

async function fetchPage(address) {
  const request = new AbortController();
  setTimeout(() => request.abort(), TIMEOUT_MS);
  const response = await fetch(address, { signal: request.signal });
  return new DOMParser().parseFromString(await response.text(), "text/html");
}

/** Hide the page at once, because loading the next one takes a moment. */
function leave() {
  document.body.hidden = true;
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

async function refresh() {
  const parts = [...document.querySelectorAll("[data-live]")];
  const fresh = await fetchPage(parts.length ? location.href : `/sync?lang=${LANGUAGE}`);
  labelWideTables(fresh);
  const sync = fresh.getElementById("sync");
  if (fresh.querySelector("#unpaired, #locked")) return leave();
  if (fresh.getElementById("working")) return;
  if (sync && fresh.documentElement.lang !== LANGUAGE) return location.reload(); // Another tab has changed it.
  if (sync && parts.length && !fresh.getElementById("restored")) element("restored")?.remove();
  if (!sync) {
    element("sync-state").textContent = IS_PAIRED ? TEXTS.busy : "The office was restarted: open its new address";
  } else if (!parts.length) {
    element("sync-state").textContent = `${fresh.getElementById("sync-state").textContent} · ${TEXTS.reload}`;
  } else if (parts.map((part) => replacePart(part, fresh.getElementById(part.id))).every(Boolean)) {
    for (const part of document.querySelectorAll("[data-status]")) replacePart(part, fresh.getElementById(part.id));
    element("sync").replaceWith(sync);
    ageReceivedMs = Date.now();
  }
}

async function refreshForever() {
  for (;;) {
    await new Promise((resolve) => setTimeout(resolve, 1000 * element("sync").dataset.refresh));
    if (document.hidden) continue;
    try {
      await refresh();
      element("sync-state").classList.remove("offline");
    } catch {
      element("sync-state").classList.add("offline");
      element("sync-state").textContent = IS_PAIRED ? TEXTS.offline : "No connection: is 'tapmesh office' running?";
    }
    showAge();
  }
}

/** Advance the bar in place. Reloading every second would take the focus, and restart a screen reader. */
async function followProgress() {
  const { next } = element("progress").dataset;
  const fresh = await fetchPage(next ?? location.href).catch(() => null);
  if (!fresh?.getElementById("working")) return next ? location.replace(next) : location.reload();
  for (const id of ["working", "progress"]) replacePart(element(id), fresh.getElementById(id));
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
addEventListener("input", ({ target }) => target.closest(".action")?.classList.add("edited"));
element("form-error")?.scrollIntoView({ block: "center" });
element("print")?.addEventListener("click", () => print());
if (element("sync")) {
  showAge();
  setInterval(showAge, 1000);
}
if (element("working")) setTimeout(followProgress, PROGRESS_POLL_MS);
else if (element("sync")) refreshForever();
