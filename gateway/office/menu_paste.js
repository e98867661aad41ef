// Fills the price list's table with rows and columns that were copied from a spreadsheet.

import {
  addDepositRow,
  appendRow,
  blankRow,
  body,
  form,
  highlightChange,
  inputsOf,
  isRemoved,
  markEdited,
  searchKey,
} from "./menu.js";

/** A copied cell and its separator. Spreadsheets quote a cell that has a separator or a quote in it. */
const COPIED_CELL = /(?:"((?:[^"]|"")*)"|([^\t\n]*))([\t\n])/g;
const NUMBER = /^[^\p{L}\d:]*\d[^\p{L}:]*$/u;
const TICKED = /^(y|yes|x|1|true|ja|oui|returnable)$/i;
const UNTICKED = /^(|n|no|-|0|false|nein|non)$/i;

const table = body.parentElement;

class PasteRefused extends Error {}

/** Split what a spreadsheet has copied into lines of cells, without the empty lines at its end. */
function parseCopiedCells(text) {
  const lines = [[]];
  for (const [, quoted, plain, separator] of `${text.replace(/\r\n?/g, "\n")}\n`.matchAll(COPIED_CELL)) {
    lines.at(-1).push((quoted?.replaceAll('""', '"') ?? plain).trim());
    if (separator === "\n") lines.push([]);
  }
  while (lines.length && !lines.at(-1).some(Boolean)) lines.pop();
  return lines;
}

/** Return the position in a row of each heading's column, or -1. Return null if the line is not a header. */
function readHeader(line, start) {
  const [headings, inputs] = [JSON.parse(table.dataset.headings), inputsOf(blankRow)];
  const units = ["in", "en", table.dataset.currency.toLowerCase()];
  const columns = line.map((text) => {
    const words = searchKey(text.replaceAll("ß", "ss")).split(/[^\p{L}\d]+/u);
    return headings[words.filter((word) => !units.includes(word)).join("")];
  });
  const isHeader = columns.includes("price") || (columns[0] && columns[0] === start.dataset.column);
  if (!isHeader || line.some((text) => NUMBER.test(text))) return null;
  if (line[0] && !columns[0] && !columns.includes("product")) columns[0] = "product";
  return columns.map((column, index) =>
    column && columns.indexOf(column) === index ? inputs.findIndex((input) => input.dataset.column === column) : -1,
  );
}

function checkPastedCell(text, input) {
  if (!input) throw new PasteRefused(`The table has no column for "${text}". Copy the headings too, or fewer columns.`);
  if (input.type === "checkbox" && !TICKED.test(text) && !UNTICKED.test(text)) {
    throw new PasteRefused(`Returnable takes yes or no, not "${text}". Copy the headings too.`);
  }
  if (/[\t\n]/.test(text) && input.matches("[inputmode=decimal], [data-column=deposit]")) {
    throw new PasteRefused(`A cell has several values: ${text.split(/\s*[\t\n]\s*/).join(" and ")}.`);
  }
}

/** Return the visible rows from `first` on, once it is certain that the table can take so many. */
function rowsToFill(first, count) {
  const listed = [...body.rows].slice(0, -1);
  const rows = listed.filter((row) => row.sectionRowIndex >= first.sectionRowIndex && !row.hidden).slice(0, count);
  if (rows.some(isRemoved)) throw new PasteRefused("The cells would cover a removed row. Restore it first.");
  const total = listed.filter((row) => !isRemoved(row)).length + count - rows.length;
  if (total > Number(table.dataset.rowsMax)) {
    throw new PasteRefused(`The list would have ${total} rows, but the limit is ${table.dataset.rowsMax}.`);
  }
  while (rows.length < count) rows.push(appendRow().previousElementSibling);
  return rows;
}

/** Fill the visible cells from `start` on, or the columns that a header names. Return what to tell the user. */
function pasteCells(copied, start) {
  const first = start.closest("tr");
  const inputs = inputsOf(first);
  const header = readHeader(copied[0], start);
  const lines = copied.slice(header ? 1 : 0);
  const visible = inputs.slice(inputs.indexOf(start)).filter((input) => input.getClientRects().length);
  const positions = header ?? visible.map((input) => inputs.indexOf(input));
  for (const [index, text] of lines.flatMap((line) => [...line.entries()])) {
    if (text && positions[index] !== -1) checkPastedCell(text, inputs[positions[index]]);
  }
  const filled = rowsToFill(first, lines.length).flatMap((row, number) =>
    lines[number].flatMap((text, index) => {
      const input = inputsOf(row)[positions[index]];
      if (input?.type === "checkbox") input.checked = TICKED.test(text);
      else if (input) input.value = text.replace(/\s*[\t\n]\s*/g, " ");
      return input ?? [];
    }),
  );
  filled.forEach(highlightChange);
  filled.filter((input) => input.dataset.column === "deposit" && input.value).forEach(addDepositRow);
  if (filled.some((input) => input.value && input.closest(".unused"))) form.elements.all_columns.checked = true;
  markEdited();
  const unused = copied[0].filter((text, index) => text && positions[index] === -1);
  const result = `Pasted ${lines.length} ${lines.length === 1 ? "row" : "rows"}${header ? ", by their headings" : ""}.`;
  return unused.length ? `${result} Left out: ${unused.join(", ")}.` : result;
}

body.addEventListener("paste", (event) => {
  const text = event.clipboardData.getData("text/plain");
  const copied = parseCopiedCells(text);
  if (!event.target.matches("input") || !copied.length || !/[\t\r\n]/.test(text.trimEnd())) return;
  event.preventDefault();
  const message = document.getElementById("pasted");
  try {
    message.textContent = pasteCells(copied, event.target);
    message.className = "";
  } catch (error) {
    if (!(error instanceof PasteRefused)) throw error;
    message.textContent = `${error.message} Nothing was pasted.`;
    message.className = "error";
  }
});
