// The price list and the order being entered. This module does not touch the DOM.

import { toMinor, typedMoney } from "./money.js";
import { isId, randomId } from "./store.js";
import { TEXTS } from "./texts.js";

const DAY = 24 * 60;
const PRICES_HOLD_MS = 15 * 60_000; // An unpaid order keeps the prices of its hour for this long, as during a top-up.
const TIP = { name: TEXTS.tip }; // A pseudo-product for the tip line.

// The price list, as sent by encode_prices in page_protocol.py.
export class Prices {
  constructor({ list = "", products = [], deposits = [], often = [], away = false } = {}) {
    this.list = list;
    this.away = away; // True if takeaway has different VAT rates.
    this.products = new Map(products.map(([number, name, kind, price, deposit, staff, hours]) =>
      [number, { number, name, kind, price, deposit, staff, hours }]));
    const all = [...this.products.values()], uses = new Map(deposits.map((number) => [number, 0]));
    for (const { deposit } of all) uses.set(deposit, (uses.get(deposit) ?? 0) + 1);
    this.deposits = all.filter(({ number }) => uses.has(number));
    [this.commonDeposit] = [...this.deposits].sort((a, b) => uses.get(b.number) - uses.get(a.number));
    this.sold = all.filter(({ number }) => !uses.has(number));
    this.categories = [...new Set(this.sold.map(({ kind }) => kind).filter(Boolean))];
    this.hasStaffPrices = all.some(({ staff }) => staff !== null);
    this.often = often.map((number) => this.products.get(number));
  }

  get changesByTheHour() {
    return this.sold.some(({ hours }) => hours.length > 0);
  }

  // Mirrors Product.price_at in mesh/payments/entries/catalogue.py. Without a minute, the usual price holds.
  at(product, minute) {
    for (const [from, until, price] of minute === null ? [] : product.hours) {
      if ((from <= minute && minute < until) || (until < from && !(until <= minute && minute < from))) return price;
    }
    return product.price;
  }
}

export class Order {
  constructor(prices) {
    this.prices = prices;
    this.id = randomId();
    this.goods = new Map(); // Quantity by product, in order of entry. An open amount is a product without a number.
    this.back = new Map(); // Returned deposit items.
    this.away = false;
    this.less = ""; // The discount reason.
    this.tip = 0;
    this.minute = undefined; // Minute of the day of the first item, which fixes the prices; null for the usual prices.
    this.begunMs = 0;
    this.typed = ""; // The amount as typed, at a register without a price list.
    this.isTopUp = false;
    this.withdrawn = []; // Names of the products that left the price list while this order was waiting.
  }

  // Return the order as plain data.
  save() {
    const items = (counts) => [...counts].map(([{ number, name, price }, quantity]) => ({ number, name, price, quantity }));
    const { id, away, less, tip, minute, begunMs, typed, isTopUp, prices: { list } } = this;
    return { id, list, goods: items(this.goods), back: items(this.back), away, less, tip, minute, begunMs, typed, isTopUp, changedMs: Date.now() };
  }

  // True if `saved` has the form that save() returns. Stored data may be damaged.
  static isSaved(saved) {
    const isItem = (item) => [item?.number, item?.price, item?.quantity].every(Number.isInteger);
    const areItems = (items) => Array.isArray(items) && items.every(isItem);
    return isId(saved?.id) && areItems(saved.goods) && areItems(saved.back) && Number.isInteger(saved.tip);
  }

  // Invert save(), with the current `prices`. Given the current `minute`, an order that has waited long is priced by it.
  static restore(saved, prices, minute = saved.minute) {
    const { id, away, less, tip, begunMs, typed, isTopUp } = saved, order = new Order(prices);
    const isRecent = Date.now() - begunMs < PRICES_HOLD_MS;
    for (const [items, back] of [[saved.goods, false], [saved.back, true]]) {
      for (const { number, name, price, quantity } of items) {
        const product = number ? prices.products.get(number) : order.openAmount(price);
        if (product) order.add(product, isRecent ? saved.minute : minute, { back, quantity });
        else order.withdrawn.push(name);
      }
    }
    return Object.assign(order, { id, away, less, tip, typed, isTopUp }, isRecent ? { begunMs } : {});
  }

  get isEmpty() {
    return !this.goods.size && !this.back.size;
  }

  get isGiveaway() {
    return this.less !== "" && this.less !== "staff";
  }

  // Return the pseudo-product for an open amount. Equal amounts share a line.
  openAmount(price) {
    const known = [...this.goods.keys()].find((product) => !product.number && product.price === price);
    return known ?? { number: 0, name: TEXTS.receipts.amount, price, staff: null, hours: [] };
  }

  setTyped(amount, { isTopUp }) {
    this.add(this.openAmount(toMinor(amount)), null);
    Object.assign(this, { typed: amount, isTopUp });
  }

  add(product, minute, { back = false, quantity = 1 } = {}) {
    if (this.isEmpty) Object.assign(this, { minute: minute === null ? null : minute % DAY, begunMs: Date.now() });
    this.typed = "";
    const counts = back ? this.back : this.goods;
    counts.set(product, (counts.get(product) ?? 0) + quantity);
  }

  remove(product, { back = false, quantity = 1 } = {}) {
    if (product === TIP) this.tip = 0;
    const counts = back ? this.back : this.goods, left = (counts.get(product) ?? 0) - quantity;
    if (left > 0) counts.set(product, left);
    else counts.delete(product);
  }

  // Add another order's items, which must be from the same price list.
  join(other) {
    for (const [counts, back] of [[other.goods, false], [other.back, true]]) {
      for (const [product, quantity] of counts) this.add(product.number ? product : this.openAmount(product.price), other.minute, { back, quantity });
    }
    this.away ||= other.away;
    this.less ||= other.less;
    this.tip += other.tip;
  }

  price(product, minute) {
    const full = this.prices.at(product, this.isEmpty ? minute : this.minute);
    if (this.isGiveaway) return 0;
    return this.less ? Math.min(full, product.staff ?? full) : full;
  }

  // Return each line as { quantity, product, amount, isBack, isAutomatic }. Automatic deposits follow the goods.
  lines() {
    const cups = new Map(), line = (product, quantity, price, more) => ({ quantity, product, amount: quantity * price, ...more });
    for (const [{ deposit }, quantity] of this.goods) {
      const cup = this.prices.products.get(deposit);
      if (cup) cups.set(cup, (cups.get(cup) ?? 0) + quantity);
    }
    return [
      ...[...this.goods].map(([product, quantity]) => line(product, quantity, this.price(product))),
      ...[...cups].map(([product, quantity]) => line(product, quantity, product.price, { isAutomatic: true })),
      ...[...this.back].map(([product, quantity]) => line(product, quantity, -product.price, { isBack: true })),
      ...(this.tip ? [line(TIP, 1, this.tip)] : []),
    ];
  }

  get total() {
    return this.lines().reduce((sum, { amount }) => sum + amount, 0);
  }

  get summary() {
    const named = this.lines().filter(({ product, isAutomatic }) => product.number && !isAutomatic);
    return named.map(({ quantity, product: { name }, isBack }) => `${quantity} ${isBack ? TEXTS.back(name) : name}`).join(", ");
  }

  // Build the command for reader/screen/command_parser.py.
  command() {
    if (this.typed) return `${this.isTopUp ? "topup" : "sale"} ${this.typed}`;
    const parts = [...this.goods].map(([{ number, price }, quantity]) => `${quantity} ${number ? `#${number}` : `amount ${typedMoney(price)}`}`);
    parts.push(...[...this.back].map(([{ number }, quantity]) => `${quantity} #${number} back`));
    if (this.away) parts.push("away");
    if (this.less) parts.push(this.less);
    if (this.tip) parts.push(`tip ${typedMoney(this.tip)}`);
    return `order @${this.prices.list}${this.minute === null ? "" : `~${this.minute}`} ${parts.join(", ")}`;
  }
}
