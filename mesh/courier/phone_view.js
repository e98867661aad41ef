"use strict";
// Renders the courier page from the state in phone_storage.js, phone_errands.js and phone.js.
// Each application has its own phone_status.js, which decides what the page says and which chunks are vital.

// Translates a message with the catalogue that the device puts in the page.
// Babel extracts the calls (docs/administration/language.md).
function _(id, values = {}) {
  return (TRANSLATIONS.get(id) ?? id).replace(/\{\{|\}\}|\{(\w+)\}/g, (token, name) => name ? values[name] : token[0]);
}

const element = (selector) => document.querySelector(selector);
const canvas = document.createElement("canvas").getContext("2d");
canvas.font = `700 100px ${getComputedStyle(document.body).fontFamily}`;
canvas.fontStretch = "condensed";
const widthInEm = (text) => canvas.measureText(text).width / 100;
const sentences = (...parts) => parts.filter(Boolean).join(" ");
const megabytes = (chunks) => (chunks.reduce((sum, chunk) => sum + (chunk.bytes ?? 0), 0) / 1e6).toFixed(1);

// A device's errors are in English.
const details = (reason) => _("Details: {reason}", { reason });
const failureStatus = () => ({ word: _("Sync failed"), say: sentences(_("Stay here. This page keeps trying."), details(failure)) });

function syncStatus() {
  // A round lists all uploads, but only the next downloads.
  const isCounted = transfers[0]?.direction === "upload" || (transfers.length && !visit.hasMore);
  const size = megabytes(transfers);
  const remaining = isCounted && Number(size) > 0 && _("About {size} MB left.", { size });
  return { word: _("Syncing: stay here"), sum: "", say: sentences(_("Exchanging updates with {place}.", { place: here.place }), remaining) };
}

function storageWarning() {
  if (inMemory.size) return _("This phone is full, so some updates are not saved on it. Keep this page open, or free some space.");
  // A page cannot detect a private tab, but there every use is the first one.
  return isFirstUse ? _("If this is a private tab, switch to a normal one. A private tab loses its data when you close it.") : "";
}

// --- Rendering -------------------------------------------------------------------------------------------------------

function renderLabels() {
  element("#loading").hidden = true;
  element("main").hidden = false;
  element("#word").textContent = _("Connecting");
  element("summary").textContent = _("Keep this page open and the screen on");
  element("#help").textContent = sentences(
    _("Nothing is transferred while the phone is locked."),
    DATA_LOSS_HELP,
    _("The data is encrypted, so nobody can read or change it on this phone."),
    _("To hand it over to another phone, save it to a file and load that file there."),
  );
  element("#save").textContent = _("Save to file");
  element("#load").textContent = _("Load from file");
}

function render() {
  const { light = "plain", word, sum = "", part, say } = currentStatus(), faces = element(".faces");
  faces.dataset.light = light;
  faces.classList.toggle("verdict", light !== "plain");
  faces.style.setProperty("--word", widthInEm(word));
  faces.style.setProperty("--sum", widthInEm(sum));
  document.documentElement.style.setProperty("--unit", JSON.stringify(about.currency ?? ""));
  element("use").setAttribute("href", `#${light}`);
  element("#word").textContent = word;
  element("#unit").textContent = sum && about.currency;
  element("#sum").textContent = sum;
  element("#money").hidden = !part;
  part?.forEach((share, at) => element("#money").children[at].style.setProperty("--part", Math.max(share, 0)));
  element("#say").textContent = say;
  element("#say").style.setProperty("--fit", 1 / Math.sqrt(say.length));
  element("#phone").textContent = _("Phone {id}", { id: phone.slice(0, 4) });
  const remarks = [fileNotice, remark, ...notes()].filter(Boolean).join("\n");
  element("#remark").hidden = !remarks;
  element("#remark").textContent = remarks;
  renderDetails();
}

const PROGRESS_INTERVAL_MS = 500;
let progressTimer = 0;

// Rendering sums up every chunk. On a full phone that takes longer than a transfer, so it cannot follow each one.
function renderProgress() {
  progressTimer ||= setTimeout(() => {
    progressTimer = 0;
    render();
  }, PROGRESS_INTERVAL_MS);
}

function fillTable(selector, headings, lines) {
  const row = (cell, texts) => {
    const tableRow = document.createElement("tr");
    texts.forEach((text) => tableRow.appendChild(document.createElement(cell)).textContent = text);
    return tableRow;
  };
  element(selector).replaceChildren(...lines.length ? [row("th", headings)] : [], ...lines.map((line) => row("td", line)));
}
