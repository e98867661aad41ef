// A grid of finger-sized buttons. It paginates instead of scrolling, so that every button has a fixed position.
import { em, createElement, setText } from "./card.js";
import { TEXTS } from "./texts.js";

const ROUNDED = 0.04, KEY_WIDE = 6.2, KEY_HIGH = 3.9, KEY_LOW = 3, FAVOURITES = 12, ROWS_MIN = 3, COLUMNS_FEW = 4; // KEY_* in rem.
export const DEBOUNCE_MS = 250; // A touch this soon after a change was aimed at what was there before.

export class Grid {
  // `onPress(item)` receives the item of the pressed button.
  constructor(element, onPress) {
    this.element = element;
    this.onPress = onPress;
    this.items = [];
    this.page = 0;
    new ResizeObserver(() => this.layOut()).observe(element);
  }

  // An item has a `name`, and optionally `data` (its price), `stockNote()`, `quantity()` and `lit()`. Showing a grid
  // again under the same `name` keeps its current page.
  show(items, name, { wide = false, rows = ROWS_MIN } = {}) {
    if (name !== this.name) this.page = 0;
    Object.assign(this, { items, name, wide, rows });
    this.layOut();
  }

  // Replace the items while a finger may be on its way. A button that is new in its place ignores touches at first.
  update(items) {
    const labels = (list) => JSON.stringify(list.map(({ name, data }) => [name, data]));
    if (labels(items) === labels(this.items)) {
      items.forEach((item, index) => Object.assign(this.items[index], item));
      return;
    }
    const place = (button) => [button.offsetLeft, button.offsetTop, button.textContent].join();
    const settled = new Set([...this.element.querySelectorAll(":enabled")].map(place));
    this.items = items;
    this.layOut();
    for (const button of [...this.element.children].filter((button) => !settled.has(place(button)))) {
      button.disabled = true;
      setTimeout(() => { button.disabled = false; }, DEBOUNCE_MS);
    }
  }

  firstPage() {
    if (!this.page) return;
    this.page = 0;
    this.layOut();
  }

  layOut() {
    const { clientWidth: wide, clientHeight: high } = this.element, quantity = this.items.length;
    if (!wide || !high) return;
    const rem = parseFloat(getComputedStyle(document.documentElement).fontSize), gap = rem / 2;
    const fit = (space, size) => Math.max(1, Math.floor((space + gap) / (size * rem + gap)));
    let columns = Math.min(fit(wide, this.wide ? 2 * KEY_WIDE : KEY_WIDE), quantity > FAVOURITES ? 8 : COLUMNS_FEW);
    // The twelve favourites always fit on one page, with lower buttons if necessary.
    const rowsMax = fit(high, quantity > FAVOURITES || columns * fit(high, KEY_HIGH) >= quantity ? KEY_HIGH : KEY_LOW);
    if (columns * rowsMax === 1 && quantity > 1) columns = 2; // A page needs room for one item beside "Next".
    const room = columns * rowsMax, pages = quantity > room ? Math.ceil(quantity / (room - 1)) : 1;
    this.page %= pages;
    const from = pages > 1 ? this.page * (room - 1) : 0, shown = this.items.slice(from, pages > 1 ? from + room - 1 : undefined);
    const rows = pages > 1 ? rowsMax : Math.min(rowsMax, Math.max(this.rows, Math.ceil(quantity / columns)));
    this.element.style.setProperty("--columns", columns);
    this.element.style.setProperty("--rows", rows);
    const box = { wide: (wide + gap) / columns - gap - rem, high: (high + gap) / rows - gap, rem };
    this.keys = new Map(shown.map((item) => [item, key(item, box)]));
    this.element.replaceChildren(...this.keys.values());
    if (pages > 1) {
      const next = createElement("button", { type: "button", className: "key turn", textContent: TEXTS.next(this.page + 1, pages) });
      next.turn = true;
      this.element.append(next);
    }
    this.refresh();
  }

  // Update quantities, stock notes and highlights without a new layout.
  refresh() {
    for (const [item, button] of this.keys ?? []) {
      const quantity = item.quantity?.() || "", stockNote = item.stockNote?.() || "";
      setText(button.querySelector("i"), stockNote);
      button.classList.toggle("out", stockNote === TEXTS.soldOut);
      if (button.lastChild.textContent !== String(quantity)) button.lastChild.textContent = quantity;
      button.classList.toggle("lit", !!quantity || !!item.lit?.());
    }
  }

  press(button) {
    if (button.turn) {
      this.page++;
      this.layOut();
      return;
    }
    for (const [item, element] of this.keys) if (element === button) return this.onPress(item);
  }
}

// Build a button. A long name is set in a smaller font and never truncated.
function key(item, { wide, high, rem }) {
  const most = (high > 5 * rem ? 1.25 : 1) * rem, text = high - (item.data ? 2.45 : 1) * rem;
  let size = most;
  while (size > 0.7 * rem && (linesOf(item.name, 0.96 * wide / size) * size * 1.1 > text)) size -= 0.5;
  const name = createElement("span", { textContent: item.name });
  name.style.fontSize = `${size}px`;
  return createElement("button", { type: "button", className: "key" }, name, createElement("data", { textContent: item.data ?? "" }), createElement("i"), createElement("b"));
}

// Count the lines of a name wrapped at `wide` em. Some screens round each glyph up to whole pixels, so allow ROUNDED em
// per character; otherwise a word that barely fits would break in the middle.
function linesOf(name, wide) {
  let lines = 1, left = wide;
  for (const word of name.match(/[^\s-]*[\s-]|[^\s-]+/g) ?? []) {
    const width = em(word) + ROUNDED * word.length;
    if (width > wide) return Infinity;
    if (width > left) {
      lines++;
      left = wide;
    }
    left -= width;
  }
  return lines;
}
