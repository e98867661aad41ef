// Entry point: displays the reader's states and sends it commands (reader/screen/page_protocol.py). The page decides
// nothing about money, and keeps only the order that is being entered.
import { queryAll, query, setText, showCard } from "./card.js";
import { PAYMENT_LABELS } from "./catalogue.js";
import { Desk, onButton } from "./desk.js";
import { signIn } from "./menus.js";
import { Order, Prices, TIP } from "./order.js";
import { watchSound, play } from "./sound.js";
import { sellKeys } from "./sell.js";
import { TEXTS } from "./texts.js";
import { fetchJson, reportPaints, Wire } from "./wire.js";

const POLL_MS = 3000;
const DESK_DELAY_MS = 50; // Redraw the desk after the result has been painted (experiments/015_screen).
const DEBOUNCE_MS = 250; // A touch this soon after the card changed was aimed at its previous contents.
const BANKNOTES = [5, 10, 20, 50, 100, 200, 500];

const small = matchMedia("(orientation: portrait) and (max-height: 700px)"); // A phone: no half for the guest.

const EMPTY_STATE = { light: "plain", word: "", amount: "", unit: "", attendee: "", staff: "", choices: [], offers: [], table: [], qr: "", ms: 0, decimals: 2, currency: "" };

class App {
  constructor() {
    this.state = EMPTY_STATE;
    this.about = { name: "", minute: 0, has_network: true, here_only_minor: 0, cashier: "", needs_sign_in: false, may: [], takes: [] };
    this.prices = new Prices();
    this.order = new Order(this.prices);
    this.sent = null; // The submitted order, until the reader confirms it.
    this.unpaid = null; // The confirmed order until it is paid, so that it can be edited and resubmitted.
    this.submenu = ""; // The open payment submenu: "cash", "another" or none.
    this.look = { theme: "dark", stands: "across", ...JSON.parse(localStorage.getItem("look") ?? "{}") };
    this.desk = new Desk({ changed: () => this.typed(), home: () => this.drawHome() });
    this.sell = sellKeys(this);
    this.setLook({});
    this.wire = new Wire({ onState: (state) => this.onState(state), missed: () => this.missed(), onDisconnect: (reason) => this.onDisconnect(reason) });
    reportPaints(this.wire);
    onButton(query(".card"), ({ dataset }) => this.touchCard(dataset));
    addEventListener("keydown", (event) => this.key(event));
    watchSound((isSilent) => { this.isSilent = isSilent; this.drawCard(); });
    small.addEventListener("change", () => this.setLook({}));
    this.poll().then(() => this.drawHome()); // Draw no buttons before this, or they would move under a finger.
    setInterval(() => this.poll(), POLL_MS);
  }

  // -- Messages from the reader --

  onState(state) {
    const isNew = this.state.number !== undefined && state.number !== this.state.number;
    if (state.number !== this.state.number) this.submenu = "";
    if (!state.behind !== !this.state.behind) this.poll();
    this.state = state;
    this.since = performance.now();
    this.trackSent(isNew);
    this.drawCard();
    clearTimeout(this.deskTimer);
    if (state.light === "plain") this.drawDesk(isNew);
    else this.deskTimer = setTimeout(() => this.drawDesk(isNew), DESK_DELAY_MS);
    if (isNew) play(state.sound);
  }

  // Track the submitted order. If the reader rejected or never received it, restore it for editing.
  trackSent(isNew) {
    const { state, sent } = this;
    if (sent && (sent.missed || state.number !== sent.number)) {
      if (sent.missed) return this.sells ? this.send(sent) : this.restoreSent();
      if (!this.sells || state.light !== "plain") {
        this.unpaid = sent.order;
        this.sent = null;
      } else if (state.refuses || sent.isUnsure) {
        this.restoreSent();
      }
    }
    if (state.light === "green" || (this.unpaid && this.sells && !state.ms)) this.unpaid = null;
    if (isNew && this.isSigningIn) {
      this.isSigningIn = false;
      if (state.refuses) signIn(this);
    }
    if (isNew && state.light === "plain" && state.ms) this.poll(); // A sign-in or drawer command may have changed /about.
  }

  restoreSent() {
    this.sent.restore();
    this.sent = null;
    this.drawSell();
  }

  missed() {
    if (!this.sent) return;
    this.sent.missed = true;
    if (this.state.number !== this.sent.number) this.trackSent(false);
  }

  onDisconnect(reason) {
    const [word, guest, staff] = TEXTS[reason];
    if (this.sent) this.sent.isUnsure = true; // The first state after reconnecting shows whether it arrived.
    this.state = { ...EMPTY_STATE, number: this.state.number, attendee: guest, staff };
    showCard({ word, guest, staff });
    this.drawDesk(false);
  }

  async poll() {
    const about = await fetchJson("/about");
    if (!about) return;
    const before = this.about;
    this.about = about;
    const [name, clock, alone, here] = [".status b", ".clock", ".alone", ".here"].map(query);
    setText(name, about.name);
    setText(clock, `${String(Math.floor(about.minute / 60)).padStart(2, "0")}:${String(about.minute % 60).padStart(2, "0")}`);
    query(".test").hidden = !about.is_test;
    setText(alone, about.courier_by ? TEXTS.courierBy(about.courier_by) : TEXTS.noNetwork);
    alone.hidden = about.has_network && !about.courier_by;
    alone.classList.toggle("due", !!about.courier_by);
    // Both do not fit, and a courier resolves both.
    setText(here, about.here_only_minor && !about.courier_by ? TEXTS.hereOnly(this.money(about.here_only_minor)) : "");
    this.drawCatchUp(about.catch_up_percent ?? null);
    // An order in progress keeps its price list.
    if (about.list !== this.prices.list && this.order.isEmpty) {
      const prices = await fetchJson("/prices");
      if (prices && this.order.isEmpty) {
        this.prices = new Prices(prices);
        this.order = new Order(this.prices);
        this.setLook({});
        this.sell.list();
      }
    } else if (before.minute !== about.minute && this.prices.changesByTheHour && this.order.isEmpty) {
      this.sell.list();
    }
    this.desk.grid.refresh(); // Stock levels.
    if (about.needs_sign_in && !before.needs_sign_in && !this.desk.isOpen) signIn(this);
    if (about.may.join() !== before.may.join()) this.drawSell();
  }

  // -- Input --

  do(command) {
    this.wire.do(command);
    this.submenu = "";
  }

  get orderCommand() {
    return this.about.may.includes("sale") || !this.about.may.includes("topup") ? "sale" : "topup";
  }

  // True if the reader accepts a new order now.
  get sells() {
    return this.state.choices.includes(this.orderCommand);
  }

  get hasPrices() {
    return this.prices.sold.length > 0 && this.orderCommand === "sale";
  }

  pay() {
    if (!this.sells) return;
    if (this.about.needs_sign_in) return signIn(this);
    if (!this.hasPrices) {
      const { typed, amount } = this.desk;
      if (!Number(typed)) return;
      this.send({ command: `${this.orderCommand} ${amount}`, restore: () => { this.desk.typed ||= typed; } });
      this.desk.clear();
      return;
    }
    if (this.order.isEmpty) return;
    const { order } = this;
    this.order = new Order(this.prices);
    this.send({ command: order.command((minor) => this.money(minor)), restore: () => this.order.join(order), order });
    if (order.less) this.sell.list(); // The next guest pays the full price.
    this.drawSell();
  }

  addTip(amount) {
    this.order.tip = Math.round(Number(amount) * 10 ** this.state.decimals);
    this.typed();
  }

  // `restore` makes the input editable again if the reader rejects it.
  send({ command, restore, order = null }) {
    this.sent = { command, restore, order, number: this.state.number };
    this.do(command);
  }

  // Remove one unit of the line with this id from `lines()`.
  takeOff(id) {
    const [number, isBack] = id.split(" ");
    this.order.removeOne(this.prices.products.get(Number(number)) ?? TIP, { back: !!isBack });
    this.typed();
  }

  touchCard({ act, less }) {
    if (less) return this.takeOff(less);
    if (performance.now() - this.since < DEBOUNCE_MS) return;
    const [verb, ...rest] = act.split(" "), text = rest.join(" ");
    if (verb === "do") this.do(text);
    else if (verb === "read") { this.read = this.state.number; this.drawCard(); }
    else if (verb === "way") { this.submenu = text; this.drawCard(); }
    else if (verb === "change") { this.order = this.unpaid; this.unpaid = null; this.typed(); }
    else if (verb === "ask") this.desk.ask(TEXTS.ask[text], "amount", TEXTS.ok, (value) => this.do(`${text} ${value}`));
  }

  key(event) {
    const { desk } = this, { key } = event;
    if (event.ctrlKey || event.altKey || event.metaKey || event.repeat) return;
    if (this.scans(key)) return event.preventDefault(); // Otherwise Enter would press the focused button.
    const types = desk.side?.name === "pad" || (!desk.isOpen && !this.hasPrices);
    if (types && /^[0-9.,]$/.test(key)) desk.press(key.replace(",", "."));
    else if (types && desk.side?.is === "wristband" && /^[a-f]$/i.test(key)) desk.press(key.toLowerCase());
    else if (types && key === "Backspace") desk.press("⌫");
    else if (key === "Escape" && desk.isOpen) desk.leave();
    else if (key === "Escape" && this.state.choices.includes("cancel")) this.do("cancel");
    else if (key === "Enter" && event.target === document.body) desk.isOpen ? desk.ok() : this.pay();
  }

  // Detect a barcode scanner: twenty digits and Enter, in any view, are a voucher.
  scans(key) {
    const { desk } = this, text = this.scanned ?? "";
    this.scanned = /^[0-9-]$/.test(key) ? text + key : key === "Shift" ? text : "";
    if (key !== "Enter" || text.replaceAll("-", "").length !== 20) return false;
    if (desk.isOpen) desk.close();
    else if (!this.hasPrices) desk.clear();
    this.do(`voucher ${text}`);
    return true;
  }

  // -- Drawing --

  drawCatchUp(percent) {
    const [figure, bar] = [".catch-up", ".status progress"].map(query);
    figure.hidden = bar.hidden = percent === null;
    bar.value = percent ?? 0;
    bar.ariaLabel = TEXTS.catchingUp(bar.value);
    setText(figure, bar.ariaLabel);
  }

  money(minor) {
    const { decimals } = this.state;
    return `${minor < 0 ? "−" : ""}${(Math.abs(minor) / 10 ** decimals).toFixed(decimals)}`;
  }

  // The amount due in cash.
  get due() {
    return this.state.cash ?? Math.round(Number(this.state.amount.replace(/[^0-9.-]/g, "")) * 10 ** this.state.decimals);
  }

  setLook(change) {
    Object.assign(this.look, change);
    localStorage.setItem("look", JSON.stringify(this.look));
    document.documentElement.dataset.theme = this.look.theme;
    query(".counter").classList.toggle("reader", !this.hasPrices);
    query(".faces").classList.toggle("across", this.hasPrices && this.look.stands === "across" && !small.matches);
    this.desk.grid.refresh();
  }

  setUnit(unit) {
    if (unit === this.unit) return;
    this.unit = unit;
    query(".card").style.setProperty("--unit", JSON.stringify(unit));
    for (const element of queryAll(".word small")) element.textContent = unit;
  }

  // True if the card shows nothing for a guest. A message for staff yields to new input.
  get isFree() {
    const { light, amount, ms, table, qr, number } = this.state;
    if (light !== "plain" || !this.sells) return false;
    return number === this.read || (ms ? !table.length && !qr && this.typedAt > this.since : !amount);
  }

  // Show the reader's state or, when the card is free, the order being entered.
  drawCard() {
    const { state } = this, { light, word, amount, attendee, staff } = state;
    this.setUnit(state.unit || state.currency);
    const { isFree } = this;
    if (isFree && this.hasPrices && !this.order.isEmpty) {
      return showCard({ number: state.number, sum: this.money(this.order.total), lines: this.lines() });
    }
    if (isFree && !this.hasPrices && Number(this.desk.typed)) {
      return showCard({ number: state.number, word: TEXTS.total, sum: this.desk.amount });
    }
    if (state.number === this.read) return showCard({ number: state.number });
    const idle = this.isSilent ? TEXTS.silent : state.last ? TEXTS.last(state.last) : this.hasPrices ? TEXTS.touch : "";
    // After the first sale, staff know that they can sell while the reader catches up, and need its result more.
    const isIdle = isFree && (!staff || (state.behind && !state.ms && state.last));
    showCard({
      light, number: state.number, sum: amount, guest: attendee, staff: isIdle ? idle : staff,
      word: light === "plain" ? word.slice(0, 1) + word.slice(1).toLowerCase() : word,
      part: state.part, table: state.table, qr: state.qr, actions: this.actions(),
    });
  }

  lines() {
    const lines = this.order.lines().map(([quantity, product, isBack, amount]) => [
      quantity, isBack ? TEXTS.back(product.name) : product.name, this.money(amount),
      isBack === undefined ? "" : `${product.number}${isBack ? " back" : ""}`,
    ]);
    return this.order.less ? [...lines, ["", TEXTS.less[this.order.less], "", ""]] : lines;
  }

  // Return the card's buttons as [label, action, isHighlighted].
  actions() {
    const { choices, offers, light, part } = this.state, can = (action) => choices.includes(action);
    const asks = light !== "plain" || part || can("wristband"); // Staff must choose, so highlight the first button.
    if (can("not-served")) return [[TEXTS.yes, "do served", true], [TEXTS.no, "do not-served"]];
    if (can("not-charged")) return [[TEXTS.yes, "do charged", true], [TEXTS.no, "do not-charged"]];
    if (can("served")) return [[TEXTS.done, "do served", true]];
    if (this.unpaid && this.order.isEmpty && this.sells && !can("cancel")) return [[TEXTS.change, "change", true]];
    if (this.state.qr) return [[TEXTS.done, "read"]];
    if (can("receipt") && !this.state.ms) return [[TEXTS.receipt, "do receipt"]];
    if (!can("cancel")) return [];
    const cancel = [part ? TEXTS.undo : TEXTS.cancel, "do cancel"];
    if (this.submenu === "cash") return [...this.notes(), [TEXTS.otherCash, "ask cash"], [TEXTS.leave, "way "]];
    if (light === "red" && can("wristband") && this.submenu !== "another") {
      const first = offers.length === 1 ? [[offers[0][0], `do ${offers[0][1]}`, true]] : [];
      return [...first, [TEXTS.anotherWay, "way another", !first.length], cancel];
    }
    const pay = (command) => (command === "cash" && can("part") ? "way cash" : `do ${command}`);
    const buttons = [
      ...choices.filter((choice) => PAYMENT_LABELS.has(choice)).map((choice) => [PAYMENT_LABELS.get(choice), pay(choice)]),
      ...(can("part") && !can("wristband") && !can("voucher") ? [[TEXTS.part, "ask part"]] : []),
      cancel,
    ];
    return buttons.map(([text, action], n) => [text, action, asks && !n && buttons.length > 1]);
  }

  // Cash buttons: the exact amount and the next larger banknote. The reader computes the change.
  notes() {
    const unit = 10 ** this.state.decimals * (this.state.decimals ? 1 : 100), note = BANKNOTES.find((value) => value * unit > this.due);
    const format = (minor) => (minor / 10 ** this.state.decimals).toFixed(this.state.decimals);
    return [[this.money(this.due), `do cash ${format(this.due)}`, true], ...(note ? [[String(note * unit / 10 ** this.state.decimals), `do cash ${format(note * unit)}`]] : [])];
  }

  drawDesk(isNew) {
    const { state, desk } = this;
    desk.decimals = state.decimals;
    if (isNew && state.sheet) desk.sheet(state.sheet);
    if (isNew && state.offers.length > 1) {
      desk.menu(state.word, () => state.offers.map(([name, command]) => ({ name, act: () => { desk.close(); this.do(command); } })), { wide: true });
    }
    this.sell.bar();
  }

  drawHome() {
    this.sell?.list();
    this.drawCard();
  }

  // Called whenever staff edit the order.
  typed() {
    this.typedAt = performance.now();
    this.drawSell();
  }

  drawSell() {
    this.sell?.bar();
    this.sell?.count();
    this.drawCard();
  }
}

addEventListener("contextmenu", (event) => event.preventDefault()); // A long press opens no menu.

query(".test").textContent = TEXTS.isTest;

// Warm up styles, fonts and code by laying out each kind of card, so that the first tap is as fast as later ones.
// Nothing is painted until this script ends.
for (const light of ["green", "red", "amber", "plain"]) {
  for (const length of [1, 8]) {
    showCard({ light, word: "READY", sum: "0123456789.", guest: "Hold your wristband to the reader.", staff: "Nothing was charged. ".repeat(length) });
    query(".card").getBoundingClientRect();
    query(".staff .say").getBoundingClientRect();
  }
}
showCard({});
new App();
