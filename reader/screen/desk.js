// The desk: the input area. It shows the selling view, or the top of a stack of `sides` (menu, keypad, report, QR code).
import { em, createElement, query } from "./card.js";
import { Grid } from "./grid.js";
import { localise } from "./money.js";
import { TEXTS } from "./texts.js";

const DIGITS_MAX = 9, PIN_MAX = 12, NUMBER_DIGITS = 8, NUMBER_DIGITS_MAX = 16; // NUMBER_*: a wristband number.
const VOUCHER_DIGITS = 20, QUANTITY_DIGITS = 3, RECEIPT_CHARS = 16;
const CODE_CHARS = 10, CODE_LETTERS = "ABCDEFGHJKMNPQRSTVWXYZ"; // An access code.
const KEYS = [..."123456789"];

// Handle button presses on pointer down or, with `late`, on click, which lets the user slide off to cancel.
export function onButton(element, act, { late = false } = {}) {
  const found = ({ target }) => {
    const button = target.closest("button");
    return button && !button.disabled && element.contains(button) ? button : null;
  };
  let pressed = null;
  addEventListener("pointerdown", () => { pressed = null; }, { capture: true });
  element.addEventListener("pointerdown", (event) => {
    pressed = event.button ? null : found(event);
    if (pressed && !late) act(pressed);
  });
  // Keyboard activation fires a click without a pointer event. A touch also clicks a button that has appeared under
  // the finger meanwhile, which must not count.
  element.addEventListener("click", (event) => {
    const button = found(event);
    if (button && (!event.detail || (late && button === pressed))) act(button);
  });
}

// Pad typed decimals: 6 becomes 6.00, and 6.5 becomes 6.50. Excess decimals are kept, for the reader to reject.
export function asAmount(typed, decimals) {
  const [whole, part = ""] = typed.split(".");
  return decimals || part ? `${whole || 0}.${part.padEnd(decimals, "0")}` : whole || "0";
}

// A keypad input of fixed length, whose digits replace the underscores of `mask`.
function masked(mask, isValid) {
  const length = mask.split("_").length - 1;
  const fill = (typed) => [...typed].reduce((text, digit) => text.replace("_", digit), mask);
  return {
    press: (typed, key) => (typed + key).replace(/\D/g, "").slice(0, length),
    show: fill,
    value: fill,
    isComplete: (typed) => typed.length === length && isValid(fill(typed)),
  };
}

// Keypad input types: how each is edited, displayed, submitted and checked.
const KINDS = {
  amount: {
    press: (typed, key) => (key !== "." || !typed.includes(".") ? (typed + key).replace(/^0+(?=\d)/, "").slice(0, DIGITS_MAX) : typed),
    show: (typed, decimals) => localise(asAmount(typed, decimals)),
    value: asAmount,
    problem: (typed, decimals, allowsZero) => {
      if (typed.split(".")[1]?.length > decimals) return TEXTS.tooManyDecimals;
      return allowsZero || Number(typed) > 0 ? "" : TEXTS.notZero;
    },
    isComplete: (typed) => typed !== "",
  },
  quantity: {
    press: (typed, key) => (typed + key).replace(/\D|^0+/g, "").slice(0, QUANTITY_DIGITS),
    show: (typed) => `${typed}×`,
    value: (typed) => typed,
    isComplete: (typed) => typed !== "",
  },
  pin: {
    press: (typed, key) => (typed + key).slice(0, PIN_MAX),
    show: (typed) => "●".repeat(typed.length),
    value: (typed) => typed,
    isComplete: (typed) => typed !== "",
  },
  // Formatted as readers display it: 3f9a-77c2.
  wristband: {
    press: (typed, key) => (typed + key).slice(0, NUMBER_DIGITS_MAX),
    show: (typed) => typed.replace(/(.{4})(?=.)/g, "$1-"),
    value: (typed) => typed.replace(/(.{4})(?=.)/g, "$1-"),
    isComplete: (typed) => typed.length >= NUMBER_DIGITS,
  },
  code: {
    press: (typed, key) => (key === "." ? typed : typed + key).slice(0, CODE_CHARS),
    show: (typed) => typed.replace(/(.{5})(?=.)/, "$1-"),
    value: (typed) => typed,
    isComplete: (typed) => typed.length === CODE_CHARS,
  },
  voucher: {
    press: (typed, key) => (typed + key).slice(0, VOUCHER_DIGITS),
    show: (typed) => typed.replace(/(.{4})(?=.)/g, "$1-"),
    value: (typed) => typed,
    isComplete: (typed) => typed.length === VOUCHER_DIGITS,
  },
  // 412, or 2-412 at a register that has replaced another.
  receipt: {
    press: (typed, key) => (key === "." ? typed : typed + key).slice(0, RECEIPT_CHARS),
    show: (typed) => typed,
    value: (typed) => typed,
    isComplete: (typed) => /^(\d+-)?\d+$/.test(typed),
  },
  date: masked("____-__-__", (date) => Boolean(new Date(`${date}T00:00Z`).toJSON()?.startsWith(date))),
  time: masked("__:__", (time) => /^([01]\d|2[0-3]):[0-5]\d$/.test(time)),
};

export class Desk {
  // `changed()` is called when the selling keypad's amount changes, and `home()` when the selling view returns.
  constructor({ changed, home }) {
    Object.assign(this, { changed, home });
    this.element = query(".desk");
    this.sides = [];
    this.typed = "";
    this.decimals = 2;
    this.sells = "type"; // The selling view: "keys" with a price list, "type" without.
    this.grid = new Grid(query(".keys"), (item) => item.act());
    query("[data-foot=leave]").textContent = TEXTS.leave;
    query("[data-foot=further]").textContent = TEXTS.further;
    onButton(query(".keys"), (button) => this.grid.press(button));
    onButton(query(".keypad"), ({ dataset }) => this.press(dataset.key));
    onButton(query(".presets"), ({ textContent }) => { this.typed = textContent.replace("×", ""); this.ok(); });
    onButton(query(".foot"), ({ dataset }) => this[dataset.foot](), { late: true });
  }

  get side() {
    return this.sides.at(-1);
  }

  get isOpen() {
    return this.sides.length > 0;
  }

  // -- Sides ---------------------------------------------------------------------------------------------------------

  // Open a menu. `items()` is evaluated each time the menu is shown or refreshed.
  menu(title, items, look) {
    this.open({ name: "menu", title, items, look });
  }

  // Prompt for a value of one of KINDS and pass it to `done`. With `optional` it may be empty. `presets` are values
  // that take one touch. An invalid value repeats the question.
  ask(title, kind, ok, done, { optional = false, allowsZero = optional, presets = [] } = {}) {
    this.open({ name: "pad", title, kind: KINDS[kind], is: kind, label: ok, done, optional, allowsZero, presets });
  }

  // Show a report. `offer` is an optional button, as { name, act }.
  sheet(text, offer) {
    this.open({ name: "sheet", title: "", text, offer });
  }

  code(title, svg) {
    this.open({ name: "code", title, svg });
  }

  open(side) {
    this.sides.push(side);
    this.showTop();
  }

  leave() {
    this.sides.pop();
    this.showTop();
  }

  close() {
    if (!this.isOpen) return;
    this.sides = [];
    this.showTop();
  }

  showTop() {
    const { side } = this, name = side?.name ?? this.sells;
    this.typed = "";
    this.element.dataset.side = name;
    query(".title").textContent = side?.title ?? "";
    if (name === "menu") this.grid.show(side.items(), side.title, side.look);
    if (name === "code") query(".code").innerHTML = side.svg; // Trusted SVG from mesh/web/qr.py.
    if (name === "sheet") {
      const lines = side.text.split("\n");
      query(".sheet pre").textContent = side.text;
      query(".sheet").style.setProperty("--letters", Math.max(...lines.map((line) => line.length)));
      query(".sheet").scrollTop = 0;
    }
    if (name === "pad" || name === "type") this.drawKeypad(side?.is);
    if (!side) this.home();
    this.drawTyped();
  }

  // Bring the displayed menu or products up to date.
  refresh() {
    if (this.side?.name === "menu") this.grid.update(this.side.items());
    this.grid.refresh();
  }

  further() {
    const sheet = query(".sheet");
    const isEnd = sheet.scrollTop + sheet.clientHeight >= sheet.scrollHeight - 2;
    sheet.scrollTop = isEnd ? 0 : sheet.scrollTop + sheet.clientHeight * 0.85;
  }

  // -- The pad -------------------------------------------------------------------------------------------------------

  drawKeypad(kind) {
    const letters = kind === "wristband" ? [..."abcdef"] : [];
    const point = { amount: this.decimals ? "." : "00", receipt: "-" }[kind ?? "amount"] ?? "";
    const keys = kind === "code" ? ["0", ...KEYS, ...CODE_LETTERS, "⌫"] : [...KEYS, ...letters, point, "0", "⌫"];
    query(".keypad").classList.toggle("alphabet", kind === "code");
    query(".keypad").classList.toggle("letters", letters.length > 0);
    query(".keypad").replaceChildren(...keys.map((key) => createElement("button", {
      type: "button", textContent: localise(key), disabled: !key, ariaLabel: key === "⌫" ? TEXTS.delete : null, dataset: { key },
    })));
  }

  press(key) {
    const kind = this.side?.kind ?? KINDS.amount;
    this.typed = key === "⌫" ? this.typed.slice(0, -1) : kind.press(this.typed, key);
    if (this.side) this.drawTyped();
    else this.changed();
  }

  get amount() {
    return asAmount(this.typed, this.decimals);
  }

  clear() {
    this.typed = "";
    this.changed();
  }

  drawTyped() {
    const { side, typed } = this, isPad = side?.name === "pad", ok = query("[data-foot=ok]");
    const presets = isPad && !typed ? side.presets : [];
    query(".presets").replaceChildren(...presets.map((textContent) => createElement("button", { type: "button", textContent })));
    ok.hidden = !isPad && !side?.offer;
    ok.disabled = isPad && !(side.optional || side.kind.isComplete(typed));
    ok.classList.toggle("lit", !ok.disabled);
    ok.firstElementChild.textContent = side?.label ?? side?.offer?.name ?? "";
    if (!isPad) return;
    const text = typed ? side.kind.show(typed, this.decimals) : "";
    query(".typed").textContent = text;
    query(".typed").style.setProperty("--letters", Math.max(4, em(text)));
  }

  ok() {
    const { side, typed } = this;
    if (side?.offer) return side.offer.act();
    if (side?.name !== "pad" || !(side.optional || side.kind.isComplete(typed))) return;
    const problem = side.kind.problem?.(typed, this.decimals, side.allowsZero);
    if (problem) {
      this.showTop();
      query(".title").textContent = `${problem} ${side.title}`;
      return;
    }
    this.sides = [];
    this.showTop();
    side.done(typed ? side.kind.value(typed, this.decimals) : "");
  }
}
