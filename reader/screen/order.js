// The price list and the order being entered. This module does not touch the DOM.

import { TEXTS } from "./texts.js";

const DAY = 24 * 60;
export const TIP = { number: 0, name: TEXTS.tip }; // A pseudo-product for the tip line.

// The price list, as sent by encode_prices in page_protocol.py.
export class Prices {
  constructor({ list = "", products = [], often = [], away = false } = {}) {
    this.list = list;
    this.away = away; // True if takeaway has different VAT rates.
    this.products = new Map(products.map(([number, name, kind, price, deposit, staff, hours]) =>
      [number, { number, name, kind, price, deposit, staff, hours }]));
    const deposits = new Set(products.map(([, , , , deposit]) => deposit));
    this.deposits = [...this.products.values()].filter(({ number }) => deposits.has(number));
    this.sold = [...this.products.values()].filter(({ number }) => !deposits.has(number));
    this.often = often.map((number) => this.products.get(number));
  }

  get changesByTheHour() {
    return this.sold.some(({ hours }) => hours.length > 0);
  }

  // Mirrors Product.price_at in mesh/entries/catalogue.py.
  at(product, minute) {
    for (const [from, until, price] of product.hours) {
      if ((from <= minute && minute < until) || (until < from && !(until <= minute && minute < from))) return price;
    }
    return product.price;
  }
}

export class Order {
  constructor(prices) {
    this.prices = prices;
    this.goods = new Map(); // Quantity by product, in order of entry.
    this.back = new Map(); // Returned deposit items.
    this.away = false;
    this.less = ""; // The discount reason.
    this.tip = 0;
    this.minute = undefined; // Minute of the day of the first item, which fixes the prices.
  }

  get isEmpty() {
    return !this.goods.size && !this.back.size;
  }

  add(product, minute, { back = false } = {}) {
    this.minute ??= minute % DAY;
    const counts = back ? this.back : this.goods;
    counts.set(product, (counts.get(product) ?? 0) + 1);
  }

  removeOne(product, { back = false } = {}) {
    if (product === TIP) this.tip = 0;
    const counts = back ? this.back : this.goods, quantity = counts.get(product) ?? 0;
    if (quantity > 1) counts.set(product, quantity - 1);
    else counts.delete(product);
    if (this.isEmpty) this.minute = undefined;
  }

  // Merge another order into this one.
  join(other) {
    for (const [target, source] of [[this.goods, other.goods], [this.back, other.back]]) {
      for (const [product, quantity] of source) target.set(product, (target.get(product) ?? 0) + quantity);
    }
    this.minute = other.minute;
    this.away ||= other.away;
    this.less ||= other.less;
    this.tip ||= other.tip;
  }

  price(product, minute) {
    const full = this.prices.at(product, this.minute ?? minute);
    if (this.less === "staff") return Math.min(full, product.staff ?? full);
    return this.less ? 0 : full;
  }

  // Return [quantity, product, isReturned, amount] for each line. Automatic deposits follow the goods.
  lines() {
    const cups = new Map();
    for (const [{ deposit }, quantity] of this.goods) if (deposit) cups.set(deposit, (cups.get(deposit) ?? 0) + quantity);
    return [
      ...[...this.goods].map(([product, quantity]) => [quantity, product, false, quantity * this.price(product)]),
      ...[...cups].map(([number, quantity]) => [quantity, this.prices.products.get(number), undefined, quantity * this.prices.products.get(number).price]),
      ...[...this.back].map(([product, quantity]) => [quantity, product, true, -quantity * product.price]),
      ...(this.tip ? [[1, TIP, false, this.tip]] : []),
    ];
  }

  get total() {
    return this.lines().reduce((sum, [, , , amount]) => sum + amount, 0);
  }

  // Build the command for reader/orders/pricing.py. `money` formats an amount.
  command(money) {
    const parts = [...this.goods].map(([{ number }, quantity]) => `${quantity} #${number}`);
    parts.push(...[...this.back].map(([{ number }, quantity]) => `${quantity} #${number} back`));
    if (this.away) parts.push("away");
    if (this.less) parts.push(this.less);
    if (this.tip) parts.push(`tip ${money(this.tip)}`);
    return `order @${this.prices.list}~${this.minute} ${parts.join(", ")}`;
  }
}
