// Fills the price list's table with rows and columns that were copied from a spreadsheet.

import {
  addDepositRow,
  appendRow,
  blankRow,
  body,
  cell,
  form,
  highlightChange,
  inputsOf,
  isRemoved,
  markEdited,
  searchKey,
  textOf,
} from "./menu.js";

/** A copied cell and its separator. Spreadsheets quote a cell that has a separator or a quote in it. */
const COPIED_CELL = /(?:"((?:[^"]|"")*)"|([^\t\n]*))([\t\n])/g;
const NUMBER = /^[^\p{L}\d:]*\d[^\p{L}:]*$/u;
const TICKED = /^(y|yes|x|1|true|ja|oui|returnable)$/i;
const UNTICKED = /^(|n|no|-|0|false|nein|non)$/i;

const table = body.parentElement;
const [PRODUCT, BARS] = ["product", "bars"].map((column) => inputsOf(blankRow).indexOf(cell(blankRow, column)));

const listedRows = () => [...body.rows].slice(0, -1);
const matchKey = (text = "") => text.normalize().replace(/\s+/g, " ").trim().toLowerCase();
const keyOf = (row, column) => matchKey(cell(row, column).value);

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

/** Return the row of each line's product, if it is listed. Only their bars tell apart products of the same name. */
function findProductRows(lines, positions) {
  const names = lines.map((line) => matchKey(line[positions.indexOf(PRODUCT)]));
  const unmatched = new Set(listedRows().filter((row) => keyOf(row, "product")));
  const listed = new Map();
  for (const row of unmatched) {
    const key = keyOf(row, "product");
    listed.set(key, [...(listed.get(key) ?? []), row]);
  }
  return names.map((name, number) => {
    let rows = listed.get(name) ?? [];
    const isShared = rows.length > 1 || names.indexOf(name) !== names.lastIndexOf(name);
    if (isShared && positions.includes(BARS)) {
      rows = rows.filter((row) => keyOf(row, "bars") === matchKey(lines[number][positions.indexOf(BARS)]));
    } else if (rows.length > 1) {
      throw new PasteRefused(`"${cell(rows[0], "product").value}" has several rows. Copy "Sold at" too.`);
    }
    return rows.find((row) => unmatched.delete(row));
  });
}

/** Add a row for each gap in `rows`, once it is certain that the table can take so many. */
function completeRows(rows) {
  if (rows.filter(Boolean).some(isRemoved)) {
    throw new PasteRefused("The cells would cover a removed row. Restore it first.");
  }
  const total = listedRows().filter((row) => !isRemoved(row)).length + rows.filter((row) => !row).length;
  if (total > Number(table.dataset.rowsMax)) {
    throw new PasteRefused(`The list would have ${total} rows, but the limit is ${table.dataset.rowsMax}.`);
  }
  return rows.map((row) => row ?? appendRow().previousElementSibling);
}

/**
 * Fill the visible cells from `start` on, or the columns that a header names. Lines with product names go to those
 * products' rows instead, or to blank ones. Return what to tell the user.
 */
function pasteCells(copied, start) {
  const first = start.closest("tr");
  const inputs = inputsOf(first);
  const header = readHeader(copied[0], start);
  const visible = inputs.slice(inputs.indexOf(start)).filter((input) => input.getClientRects().length);
  const width = Math.max(...copied.map((line) => line.length));
  const positions = header ?? visible.slice(0, width).map((input) => inputs.indexOf(input));
  const hasNames = positions.includes(PRODUCT);
  const lines = copied.slice(header ? 1 : 0).filter((line) => !hasNames || line.some(Boolean));
  for (const [index, text] of lines.flatMap((line) => [...line.entries()])) {
    if (text && positions[index] !== -1) checkPastedCell(text, inputs[positions[index]]);
  }
  const below = listedRows().filter((row) => row.sectionRowIndex >= first.sectionRowIndex && !row.hidden);
  // A column of names alone may complete the rows that a column of prices has begun.
  const isBlank = (row) => (width === 1 ? !keyOf(row, "product") : !inputsOf(row).some(textOf));
  const free = hasNames ? below.filter((row) => !row.dataset.origin && isBlank(row)) : below;
  const matched = hasNames ? findProductRows(lines, positions) : [];
  const rows = completeRows(lines.map((_, number) => matched[number] ?? free.shift()));
  const filled = rows.flatMap((row, number) =>
    lines[number].flatMap((text, index) => {
      if (matched[number] && positions[index] === PRODUCT) return []; // It keeps its spelling.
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
  const updated = matched.filter(Boolean).length;
  const products = hasNames ? ` Products: ${updated} updated, ${lines.length - updated} added.` : "";
  return result + products + (unused.length ? ` Left out: ${unused.join(", ")}.` : "");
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
