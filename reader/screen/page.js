// Entry point: displays the reader's states and sends it commands (reader/screen/page_protocol.py). The page decides
// nothing about money, and keeps only this screen's unpaid orders.
import { query, setUnit, showCard, warmUp } from "./card.js";
import { LANGUAGE } from "./catalogue.js";
import { Closing } from "./closing.js";
import { Desk, onButton } from "./desk.js";
import { cardFace } from "./faces.js";
import { DEBOUNCE_MS } from "./grid.js";
import { watchKeyboard } from "./keyboard.js";
import { askForOverride, askForProof, askSupervisor, signIn } from "./menus.js";
import { money, setDecimals, toMinor, typedMoney } from "./money.js";
import { Order, Prices } from "./order.js";
import { askFloat, confirmTopUp } from "./order_prompts.js";
import { Orders } from "./orders.js";
import { Preview } from "./preview.js";
import { QuantityKeys } from "./quantity.js";
import { sellKeys } from "./sell.js";
import { watchSound, play } from "./sound.js";
import { drawStatus } from "./status.js";
import { claimScreen, load, save } from "./store.js";
import { TEXTS } from "./texts.js";
import { fetchJson, reportPaints, Wire } from "./wire.js";

const POLL_MS = 3000;
const CHOICES_MS = 30_000; // A discount, quantity or Takeaway that no item has followed by then was for a guest who has left.
const DESK_DELAY_MS = 50; // Redraw the desk after the result has been painted (experiments/015_screen).

// A phone or a zoomed page has no half for the guest.
const small = matchMedia("(orientation: portrait) and (max-height: 700px), (max-height: 440px)");

const EMPTY_STATE = {
  light: "plain", word: "", amount: "", unit: "", attendee: "", staff: "", choices: [], offers: [], table: [], breakdown: [], qr: "", ms: 0,
  decimals: 2, currency: "", is_own: true, open_order: "", cash_due: null, night: {},
};

// What determines a register's menu, besides the price list.
const menuKey = (about) => [about.bar, about.is_trader].join();

class App {
  constructor(screen) {
    this.screen = screen;
    this.state = EMPTY_STATE;
    this.about = { name: "", minute: 0, needs_sign_in: false, may: [], takes: [] };
    this.change = 0; // Of this screen's latest payment, until the next one begins.
    this.payment = { id: "", isOwn: false }; // The reader's latest open order, which a lost connection does not end.
    this.asksAboutPayment = false; // True while the desk's questions follow from a payment button.
    this.touchedAt = 0;
    this.dismissed = load("dismissed", "sessionStorage"); // The number of the current state, if staff have hidden it.
    this.pricedBar = ""; // The menuKey() of the loaded prices.
    this.submenu = ""; // The open payment submenu: "cash", "another" or none.
    this.isAdding = false; // True while the order being entered is to join the open one by itself.
    this.takenOver = ""; // The id of another screen's open order that staff are finishing here.
    this.isSignInDue = false; // True from a sign-out until the desk is free to ask for a PIN.
    this.signIns = 0; // How often the reader has accepted a PIN from this page.
    this.repeat = () => {}; // Sends the latest command again, after a supervisor's approval or the float.
    this.look = { theme: "dark", stands: location.search === "?upright" ? "beside" : "across", ...load("look") };
    this.preview = new Preview();
    this.wire = new Wire(screen.id, {
      onOpen: () => this.onOpen(),
      onState: (state) => this.onState(state),
      onPreview: (state) => this.preview.prepare(cardFace({ __proto__: this, state, change: state.change ?? this.change })),
      onMissed: () => this.orders.onMissed(),
      onOutcomes: (outcomes) => this.onOutcomes(outcomes),
      onDisconnect: (reason) => this.onDisconnect(reason),
    });
    this.orders = new Orders(this.wire, new Prices(), (saved) => this.onRejected(saved));
    this.desk = new Desk({ changed: () => this.edited(), home: () => { this.closing.end(); this.drawHome(); } });
    this.closing = new Closing(this);
    this.quantity = new QuantityKeys(this);
    this.sell = sellKeys(this);
    for (const input of ["pointerdown", "keydown"]) addEventListener(input, () => this.onInput(), { capture: true });
    this.setLook({});
    reportPaints(this.wire);
    onButton(query(".card"), (button) => this.touchCard(button));
    watchKeyboard(this);
    watchSound((isSilent) => { this.isSilent = isSilent; this.drawCard(); });
    small.addEventListener("change", () => this.setLook({}));
    query(".desk").addEventListener("pointerdown", () => this.showsGuestLink && this.dismiss(), { capture: true });
    this.poll();
    setInterval(() => this.poll(), POLL_MS);
  }

  // The order being entered, and its price list.
  get order() {
    return this.orders.draft;
  }

  get prices() {
    return this.order.prices;
  }

  // The minute of the day that determines prices, or null if the reader's clock cannot be trusted.
  get minute() {
    return this.about.clock_is_wrong ? null : this.about.minute;
  }

  // What the keypad is for. A till tops up if it may not sell, or if the price list gives it nothing to sell.
  get orderCommand() {
    const { may } = this.about, { list, sold } = this.prices;
    return may.includes("topup") && (!may.includes("sale") || (list && !sold.length)) ? "topup" : "sale";
  }

  // Without a price list, nothing tells a stall from a top-up desk, so staff choose for each amount.
  get offersBoth() {
    return this.orderCommand === "sale" && !this.hasPrices && this.about.may.includes("topup");
  }

  // True if the reader accepts a new order now.
  get sells() {
    return this.state.choices.includes(this.orderCommand);
  }

  get hasPrices() {
    return this.prices.sold.length > 0 && this.orderCommand === "sale";
  }

  get isEntering() {
    return this.hasPrices ? !this.order.isEmpty : !this.desk.isOpen && Number(this.desk.typed) > 0;
  }

  // True if a reload would take nothing from the screen.
  get isIdle() {
    const { open_order: openId, ms } = this.state;
    return !(this.isEntering || this.desk.isOpen || this.orders.sending || openId || ms);
  }

  // False while the reader's state is about another screen's order.
  get isOwn() {
    const { is_own: isOwn, open_order: id } = this.state;
    return isOwn || (id !== "" && id === this.takenOver);
  }

  // Orders.amendment, while the open order's payment has not begun.
  get amendment() {
    return this.isOwn && this.state.cash_due !== null && !this.state.part ? this.orders.amendment : null;
  }

  // -- Messages from the reader --

  // A command may have been lost with the connection, so the next state is not its reply.
  onOpen() {
    this.isSigningIn = false;
    this.closing.onReconnected();
    this.orders.askAgain();
  }

  onState(state) {
    const isNew = this.state.number !== undefined && state.number !== this.state.number;
    if (isNew) Object.assign(this, { submenu: "", dismissed: null });
    if (isNew && this.desk.side?.isForState) this.desk.close();
    // A tablet that is being paired has its key only now. Without /about, the reader is closed.
    if (this.state.number === undefined) this.poll().then(() => this.drawHome());
    else if (!state.behind !== !this.state.behind) this.poll();
    if (state.open_order !== this.takenOver) this.takenOver = "";
    this.state = state;
    this.change = state.change ?? this.change;
    this.since = performance.now();
    setDecimals(state.decimals);
    if (this.payment.id && this.payment.id !== state.open_order) this.onPaymentEnded();
    this.payment = { id: state.open_order, isOwn: this.isOwn };
    this.orders.onState(state);
    this.amendAtStall();
    clearTimeout(this.cardTimer);
    if (this.preview.reveal(cardFace(this), state.number)) this.cardTimer = setTimeout(() => this.drawCard(), DESK_DELAY_MS);
    else this.drawCard();
    clearTimeout(this.deskTimer);
    if (state.light === "plain") this.drawDesk(isNew);
    else this.deskTimer = setTimeout(() => this.drawDesk(isNew), DESK_DELAY_MS);
    if (!isNew) return;
    if (this.isOwn || !this.isFree) play(state.sound);
    if (state.pin?.[0] === "approve") askSupervisor(this, state.pin[1]);
    else if (state.pin?.[0].endsWith(" override")) this.isOwn && askForOverride(this, ...state.pin);
    else if (state.pin?.[0].startsWith("reissue")) askForProof(this, state.pin[0]);
    else if (state.pin?.[0] === "float") askFloat(this, this.repeat);
    else if (state.pin || (this.isSigningIn && state.refuses)) signIn(this);
    else if (this.isSigningIn) this.onSignedIn();
    this.isSigningIn = false;
    this.closing.onReply();
    if (state.light === "plain" && state.ms) this.poll(); // A sign-in or drawer command may have changed /about.
  }

  // Drop what was meant for the guest whose turn is over.
  onPaymentEnded() {
    if (this.asksAboutPayment || this.desk.side?.is === "voucher") this.desk.close(); // The answer would go to the next order.
    this.asksAboutPayment = false;
    // Staff may have chosen it too late for that order. Unlike the other choices, it has no lit key.
    if (this.payment.isOwn && this.order.isGiveaway) this.dropChoices();
  }

  onInput() {
    this.touchedAt = performance.now();
    this.asksAboutPayment &&= this.desk.isOpen;
  }

  // The cashier goes on before /about has confirmed it. The reader checks every command anyway.
  onSignedIn() {
    this.signIns += 1;
    this.about.needs_sign_in = false;
    this.closing.askWhichNight();
  }

  onOutcomes(outcomes) {
    this.orders.onOutcomes(outcomes, this.sells);
    this.desk.refresh();
    this.drawSell();
  }

  onRejected(saved) {
    this.isAdding = false;
    const order = this.restore(saved);
    if (!this.hasPrices) {
      if (!this.desk.isOpen) this.desk.typed ||= typedMoney(order.total);
      return;
    }
    // A discount must not spread between this order and one that staff have begun meanwhile.
    if (order.less === this.order.less) return this.order.join(order);
    this.orders.edit(order);
    this.sell.list();
  }

  onDisconnect(reason) {
    const [word, attendee, staff] = TEXTS[reason];
    this.state = { ...EMPTY_STATE, number: this.state.number, decimals: this.state.decimals, word, attendee, staff };
    this.drawCard();
    this.drawDesk(false);
  }

  async poll() {
    const { signIns } = this, about = await fetchJson("/about");
    if (!about || signIns !== this.signIns) return; // An answer from before a sign-in would ask for the PIN again.
    const before = this.about, minuteBefore = this.minute;
    this.about = about;
    if (about.language && about.language !== LANGUAGE && this.isIdle) return location.reload();
    drawStatus(about);
    if (performance.now() - this.touchedAt > CHOICES_MS) this.dropChoices();
    // An order in progress keeps its price list.
    if ((about.list !== this.prices.list || (about.list && menuKey(about) !== this.pricedBar)) && this.order.isEmpty) await this.loadPrices();
    else if (minuteBefore !== this.minute && this.prices.changesByTheHour && this.order.isEmpty) this.drawHome();
    if (!this.orders.key && about.list === this.prices.list) {
      this.orders.restore(`orders ${this.screen.id} ${about.name}`, this.screen.isReloaded);
      this.drawHome(); // No buttons are drawn before this, or they would move under a finger.
    }
    this.desk.refresh();
    this.isSignInDue = about.needs_sign_in && (this.isSignInDue || !before.needs_sign_in);
    if (this.isSignInDue && !this.desk.isOpen) signIn(this);
    if (about.may.join() !== before.may.join() || about.clock_is_wrong !== before.clock_is_wrong) this.drawSell();
    else if (String(about.sold_out) !== String(before.sold_out)) this.sell.count();
  }

  async loadPrices() {
    const bar = menuKey(this.about), prices = await fetchJson("/prices"), command = this.orderCommand;
    if (!prices || !this.order.isEmpty) return;
    this.pricedBar = bar;
    this.orders.draft = new Order(new Prices(prices));
    if (command !== this.orderCommand && !this.desk.isOpen) this.desk.typed = ""; // A top-up must not become a sale.
    this.setLook({});
    this.sell.firstPage();
    this.drawHome(); // An unpaid order's total follows the new list.
  }

  // -- Entering an order --

  isSoldOut(product) {
    return !!this.about.sold_out?.includes(product.number);
  }

  add(product, { back = false } = {}) {
    if (!back && this.isSoldOut(product)) return; // An order that has it already can still be paid.
    if (this.order.isEmpty) this.isAdding = !this.about.has_antenna;
    this.order.add(product, this.minute, { back, quantity: this.quantity.take() });
    this.edited();
  }

  remove(product, { back }) {
    this.order.remove(product, { back, quantity: this.quantity.take() });
    this.dropChoices();
    this.edited();
  }

  // Forget the discount, Takeaway, tip and quantity of an order without items, which the next guest would inherit.
  dropChoices() {
    const { isEmpty, less, prices } = this.order;
    if (!isEmpty) return;
    this.orders.draft = new Order(prices);
    this.quantity.set(1);
    if (less) this.drawHome();
    else this.sell.bar();
  }

  addAmount(amount) {
    if (toMinor(amount)) this.add(this.order.openAmount(toMinor(amount)));
  }

  addTip(amount) {
    if (this.order.isEmpty) return; // Its last item was removed while the tip was being typed.
    this.order.tip = toMinor(amount);
    this.edited();
  }

  setDiscount(reason) {
    this.order.less = reason;
    this.sell.list();
    this.edited();
  }

  // Called whenever staff edit the order.
  edited() {
    // The guest's half would display a PIN that is typed as an amount.
    const { typed, isOpen } = this.desk;
    if (this.about.needs_sign_in && typed && !isOpen) {
      signIn(this);
      this.desk.press(typed.slice(-1));
    }
    this.editedAt = performance.now();
    if (this.showsReceipt) this.dismiss(); // It would hide what a keyboard types.
    this.amendAtStall();
    this.orders.save();
    this.drawSell();
  }

  // Without wristbands, staff take each payment themselves, so an item that they add meanwhile is the same guest's.
  // Once a payment has begun or was declined, it may be the next guest's.
  amendAtStall() {
    if (!this.isAdding || this.orders.sending) return;
    const { amendment } = this;
    if (!amendment || this.sells) this.isAdding = false;
    else if (amendment.whole.total) this.amend(); // A total of zero would complete the sale at once.
  }

  // -- Paying --

  do(command) {
    this.repeat = (approval) => this.wire.do(approval + command);
    this.wire.do(command);
    this.submenu = "";
    this.dropChoices();
  }

  // False if this screen is serving another guest than the one who is paying.
  get mayRedeem() {
    return this.isOwn || !this.isFree;
  }

  redeem(voucher) {
    if (this.mayRedeem) this.do(`voucher ${voucher}`);
  }

  // A scan must neither pay for another screen's guest nor end that payment.
  scan({ text, keys }) {
    const send = (verb) => () => this.do(`${verb} ${text} ${keys}`);
    if (this.state.cash_due === null) this.closing.beforeOrder(send(this.mayRedeem ? "scan" : "ticket"));
    else if (this.mayRedeem) send("scan")();
  }

  pay(command = this.orderCommand) {
    if (!this.sells || !this.isEntering || this.orders.sending) return;
    if (this.about.needs_sign_in) return signIn(this);
    const { typed, amount } = this.desk;
    const submit = () => {
      this.desk.typed = typed; // A question has cleared the keypad.
      if (this.sells && !this.orders.sending) this.submitDraft(undefined, command);
      else this.edited();
    };
    this.closing.beforeOrder(command === "topup" ? () => confirmTopUp(this, amount, submit) : submit);
  }

  submitDraft(approval, command = this.orderCommand) {
    const { typed } = this.desk;
    this.repeat = (given) => {
      this.desk.typed = typed; // The question has cleared the keypad.
      if (this.isEntering) this.submitDraft(given, command);
    };
    const order = this.orders.takeDraft();
    if (!this.hasPrices) order.setTyped(this.desk.amount, { isTopUp: command === "topup" });
    this.orders.submit(order, { approval });
    this.desk.typed = "";
    this.quantity.set(1);
    this.sell.firstPage();
    if (order.less || this.prices.changesByTheHour) this.sell.list(); // The next guest's prices may differ.
    this.drawSell();
  }

  amend(approval) {
    this.repeat = (given) => this.amendment && this.amend(given);
    this.isAdding = false;
    const { less } = this.order;
    this.orders.amend(approval);
    if (less) this.sell.list();
    this.drawSell();
  }

  restore(saved) {
    return Order.restore(saved, this.prices, this.minute);
  }

  describe(saved) {
    const order = this.restore(saved);
    const parts = [order.isEmpty ? "" : money(order.total), order.summary, ...order.withdrawn.map(TEXTS.withdrawn)];
    return parts.filter(Boolean).join(" · ");
  }

  resume(saved, approval) {
    const order = this.restore(saved);
    if (order.withdrawn.length || !this.sells || this.orders.sending) return this.edit(saved);
    if (this.about.needs_sign_in) return signIn(this);
    this.repeat = (given) => this.resume(order.save(), given); // The same minute, and so the same command.
    this.orders.submit(order, { isNew: false, approval });
    this.dropChoices();
    this.drawSell();
  }

  edit(saved) {
    const order = this.restore(saved);
    this.desk.close(); // Its prompt was for another order.
    if (this.hasPrices) this.orders.edit(order);
    else {
      this.orders.discard(saved.id);
      this.desk.typed = typedMoney(order.total);
    }
    this.dismiss();
    this.sell.list();
    this.edited();
  }

  discard(saved) {
    this.orders.discard(saved.id);
    this.since = performance.now(); // The next unpaid order takes its place.
    this.drawCard();
  }

  takeOver() {
    this.takenOver = this.state.open_order;
    this.since = performance.now();
    this.drawCard();
  }

  openSubmenu(name) {
    this.submenu = name;
    this.since = performance.now(); // A double touch must not choose from the submenu.
    this.drawCard();
  }

  // Hide a message or a receipt before its time.
  dismiss() {
    this.dismissed = this.state.number;
    save("dismissed", this.dismissed, "sessionStorage"); // A reload must not show the next guest this one's access code.
    this.drawCard();
  }

  get isDismissed() {
    return this.state.ms > 0 && this.state.number === this.dismissed;
  }

  // True if the state has something for the guest's phone, which stays until staff touch Done.
  get hasHandout() {
    return !!(this.state.qr || this.state.receipt);
  }

  get showsReceipt() {
    return !!this.state.receipt && !this.isDismissed && !this.isFree;
  }

  // The code that follows a payment must be gone once staff turn to the next guest.
  get showsGuestLink() {
    return !!(this.state.qr && this.state.paid_order);
  }

  touchCard({ act, isOrderLine }) {
    if (!isOrderLine && performance.now() - this.since < DEBOUNCE_MS) return;
    const { side } = this.desk;
    act();
    if (this.desk.isOpen && this.desk.side !== side) this.asksAboutPayment = !!this.state.open_order;
  }

  // -- Drawing --

  setLook(change) {
    Object.assign(this.look, change);
    save("look", this.look);
    document.documentElement.dataset.theme = this.look.theme;
    query(".counter").classList.toggle("reader", !this.hasPrices);
    query(".faces").classList.toggle("across", this.hasPrices && this.look.stands === "across" && !small.matches);
    this.desk.grid.refresh();
  }

  // True if the card shows nothing for this screen's guest. A message for staff yields to new input.
  get isFree() {
    const { light, amount, ms, table, offers } = this.state;
    // A screen that only displays follows every order. One that sells must not seem to approve its own guest.
    if (!this.isOwn) return this.isEntering || this.orders.hasSubmitted;
    if (!this.sells) return false;
    if (this.isDismissed) return true;
    const isMessage = light === "plain" || (light === "amber" && offers.length > 0);
    return isMessage && (ms ? !table.length && (!this.hasHandout || this.showsGuestLink) && this.editedAt > this.since : !amount);
  }

  drawCard() {
    setUnit(this.state.unit || this.state.currency);
    showCard({ number: this.state.number, ...cardFace(this) });
    this.preview.hide();
  }

  drawDesk(isNew) {
    const { state, desk } = this, offers = state.offers.map(([name, command]) => ({ name, act: () => { desk.close(); this.do(command); } }));
    desk.decimals = state.decimals;
    desk.refresh();
    if (this.closing.onState(state, isNew)) return this.sell.bar();
    if (isNew && state.sheet) desk.sheet(state.sheet, offers[0]);
    else if (isNew && offers.length > 1 && !state.table.length && this.isOwn) {
      desk.menu(state.word, () => offers, { wide: true });
      desk.side.isForState = true; // The offers are for one wristband.
    }
    this.sell.bar();
  }

  drawHome() {
    this.sell.list();
    this.drawCard();
  }

  drawSell() {
    this.sell.bar();
    this.sell.count();
    this.drawCard();
  }
}

addEventListener("contextmenu", (event) => event.preventDefault()); // A long press opens no menu.
warmUp();
claimScreen().then((screen) => new App(screen));
