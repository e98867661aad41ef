// The price list's table: adds, moves, removes and filters rows, and sends them all in one field. See menu_edit.py.

import { unsavedForms } from "./drafts.js";

const FORM_BYTES_MAX = 250 * 1024;
const POINTER_DRIFT_PX = 10;
/** A deposit may also be an amount, or be left out. */
const AMOUNT_OR_NONE = /^([^\p{L}]*|[A-Z]{3} [\d.,]+|[\d.,]+ ?[A-Z]{3}|[Nn]o|[Nn]one)$/u;

export const form = document.querySelector("form.menu");
export const body = form.querySelector("tbody");
export const blankRow = body.lastElementChild.cloneNode(true);
const search = document.querySelector("form.search input");
/** The row that was added for the deposit in each cell. */
const depositRows = new WeakMap();
/** The rows that are ticked only because a product names them. */
const tickedRows = new Set();

let lastMove = null;

export const inputsOf = (row) => [...row.querySelectorAll("input")];
export const cell = (row, column) => row.querySelector(`[data-column="${column}"]`);
export const textOf = (input) => (input.type === "checkbox" && !input.checked ? "" : input.value);
const nameOf = (row) => cell(row, "product").value.trim();
export const isRemoved = (row) => row.classList.contains("removed");
export const searchKey = (text) => text.normalize("NFD").replace(/\p{M}/gu, "").toLowerCase().trim();

export function markEdited() {
  unsavedForms.add(form);
  form.dataset.draft = ""; // Or office.js would reload the page after a restart of the office.
  form.querySelector("#unpublished").hidden = false;
  form.querySelector("button.lit").setCustomValidity("");
}

/** Keep one blank row at the end, to which "Add a product" leads. */
function extendTable() {
  if (inputsOf(body.lastElementChild).some(textOf)) appendRow();
}

export function appendRow() {
  cell(body.lastElementChild, "product").removeAttribute("id");
  return body.appendChild(blankRow.cloneNode(true));
}

export function highlightChange(input) {
  input.classList.toggle("changed", input.value !== input.defaultValue || input.checked !== input.defaultChecked);
}

/**
 * A deposit is a product too. Give a new one its row, so that only its price remains to be entered. If it has just been
 * typed in, tick it. A published product is never ticked unasked, because that takes it off sale.
 */
export function addDepositRow(input) {
  const earlier = depositRows.get(input);
  const rowsWith = (column, text) =>
    [...body.rows].filter((row) => cell(row, column).value.trim().toLowerCase() === text.toLowerCase());
  const isUnused = (row) => row && !rowsWith("deposit", nameOf(row)).length;
  if (isUnused(earlier) && !cell(earlier, "price").value) earlier.remove();
  for (const row of [...tickedRows].filter(isUnused)) {
    cell(row, "returnable").checked = false;
    tickedRows.delete(row);
  }
  const name = input.value.trim();
  if (AMOUNT_OR_NONE.test(name)) return;
  const [listed] = rowsWith("product", name);
  if (listed) {
    if (listed.dataset.origin || cell(listed, "deposit").value || cell(listed, "returnable").checked) return;
    cell(listed, "returnable").checked = true;
    tickedRows.add(listed);
    return;
  }
  const row = blankRow.cloneNode(true);
  cell(row, "product").removeAttribute("id");
  cell(row, "product").value = name;
  cell(row, "returnable").checked = true;
  cell(row, "price").placeholder = "Amount";
  input.closest("tr").after(row);
  depositRows.set(input, row);
  document.getElementById("deposit-names").append(new Option(name));
}

function visibleSibling(row, direction) {
  let sibling = row[direction];
  while (sibling?.hidden) sibling = sibling[direction];
  return sibling;
}

/** Move a row past its visible neighbour, so that a search allows long moves. */
function move(button) {
  const row = button.closest("tr");
  const isUp = button.value === "up";
  const neighbour = visibleSibling(row, isUp ? "previousElementSibling" : "nextElementSibling");
  if (!neighbour || [row, neighbour].includes(body.lastElementChild)) return;
  if (isUp) neighbour.before(row);
  else neighbour.after(row);
  button.focus();
  markEdited();
}

/** A move puts the neighbour under the pointer. Another click on that spot continues the move, instead of undoing it. */
function intendedArrow(button, { detail, clientY }) {
  const position = button.closest("tr").sectionRowIndex;
  const isSameSpot = lastMove?.position === position && Math.abs(lastMove.clientY - clientY) <= POINTER_DRIFT_PX;
  if (detail && isSameSpot && lastMove.button.value === button.value) return lastMove.button;
  lastMove = { button, position, clientY };
  return button;
}

function toggleRemoval(row, button) {
  if (row === body.lastElementChild) return;
  button.setAttribute("aria-pressed", row.classList.toggle("removed"));
  for (const input of inputsOf(row)) input.readOnly = isRemoved(row);
  markEdited();
}

function filterRows() {
  const wanted = searchKey(search.value);
  for (const row of body.rows) {
    const texts = inputsOf(row).map(textOf);
    row.hidden = row !== body.lastElementChild && !searchKey(texts.join(" ")).includes(wanted);
  }
}

function encodeRows() {
  const encode = (row) => {
    const { origin } = row.dataset;
    return [origin ? Number(origin) : null, isRemoved(row), ...inputsOf(row).map(textOf)];
  };
  return JSON.stringify([...body.rows].slice(0, -1).map(encode));
}

/** The page refreshes the status below the table, but never the table itself, in which somebody may be typing. */
function watchPublishedList() {
  const version = () => document.getElementById("price-status").dataset.version;
  const shown = version();
  new MutationObserver(() => {
    document.getElementById("outdated").hidden = version() === shown;
  }).observe(form.parentElement, { childList: true });
}

watchPublishedList();
form.addEventListener("input", ({ target }) => {
  if (target.id === "all-columns") return;
  highlightChange(target);
  extendTable();
  markEdited();
});
body.addEventListener("change", ({ target }) => target.dataset.column === "deposit" && addDepositRow(target));
body.addEventListener("click", (event) => {
  const button = event.target.closest("button[type=button]");
  if (button?.value === "remove") toggleRemoval(button.closest("tr"), button);
  else if (button) move(intendedArrow(button, event));
});
// Ctrl+Enter opens the preview, whose button may be thousands of tab stops away. It must not press a focused button.
addEventListener(
  "keydown",
  (event) => {
    if (event.key !== "Enter" || event.isComposing || !(event.ctrlKey || event.metaKey)) return;
    if (!form.contains(event.target) && event.target !== search) return;
    event.preventDefault();
    event.stopPropagation();
    event.target.blur();
    form.querySelector("button.lit").click();
  },
  { capture: true },
);
// Enter goes down, as in a spreadsheet. From a new product, it goes to the first cell that the next one lacks.
body.addEventListener("keydown", (event) => {
  const { target } = event;
  if (event.key !== "Enter" || event.isComposing || !target.matches("input")) return;
  event.preventDefault();
  target.blur();
  const row = target.closest("tr");
  const next = visibleSibling(row, "nextElementSibling") ?? row;
  const missing = [row, next].flatMap((line) => inputsOf(line).slice(0, 2)).find((input) => !input.value);
  const input = missing ?? inputsOf(next)[inputsOf(row).indexOf(target)];
  input.focus();
  input.select();
});
form.addEventListener("submit", (event) => {
  form.elements.rows.value = encodeRows();
  if (new Blob([form.elements.rows.value]).size < FORM_BYTES_MAX) return;
  event.preventDefault();
  form.querySelector("button.lit").setCustomValidity("The table has too much text. Shorten its longest cells.");
  form.reportValidity();
});
form.addEventListener("formdata", ({ formData }) => formData.delete("cell"));
document.getElementById("add-product").addEventListener("click", (event) => {
  event.preventDefault();
  document.getElementById("new-product").focus();
});
search?.addEventListener("input", filterRows);
search?.form.addEventListener("submit", (event) => unsavedForms.has(form) && event.preventDefault());
