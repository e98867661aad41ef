// What is sold, and the order that is typed: prices, deposits, and how it is said to the reader. Knows no page.

import { TEXTS } from "./texts.js";

const DAY = 24 * 60;
export const TIP = { number: 0, name: TEXTS.tip }; // Stands in an order like a product.

// The venue's price list, as the reader gives it (prices_text in page_protocol.py).
export class Prices {
  constructor({ list = "", products = [], often = [], away = false } = {}) {
    this.list = list;
    this.away = away; // Whether it matters where the guest eats and drinks.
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

  // As Product.price_at in mesh/views/lists/catalogue.py.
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
    this.goods = new Map(); // How many, by product; what was touched first stands first.
    this.back = new Map(); // Cups and bottles that come back.
    this.away = false;
    this.less = ""; // Why somebody pays less.
    this.tip = 0;
    this.minute = undefined; // Of the day when it was begun: the guest pays what the screen said.
  }

  get isEmpty() {
    return !this.goods.size && !this.back.size;
  }

  add(product, minute, { back = false } = {}) {
    this.minute ??= minute % DAY;
    const which = back ? this.back : this.goods;
    which.set(product, (which.get(product) ?? 0) + 1);
  }

  less1(product, { back = false } = {}) {
    if (product === TIP) this.tip = 0;
    const which = back ? this.back : this.goods, many = which.get(product) ?? 0;
    if (many > 1) which.set(product, many - 1);
    else which.delete(product);
    if (this.isEmpty) this.minute = undefined;
  }

  // What another one had is in this one, too.
  join(other) {
    for (const [mine, its] of [[this.goods, other.goods], [this.back, other.back]]) {
      for (const [product, many] of its) mine.set(product, (mine.get(product) ?? 0) + many);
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

  // [many, product, comes back, amount] each; deposits stand last, because nobody touched them.
  lines() {
    const cups = new Map();
    for (const [{ deposit }, many] of this.goods) if (deposit) cups.set(deposit, (cups.get(deposit) ?? 0) + many);
    return [
      ...[...this.goods].map(([product, many]) => [many, product, false, many * this.price(product)]),
      ...[...cups].map(([number, many]) => [many, this.prices.products.get(number), undefined, many * this.prices.products.get(number).price]),
      ...[...this.back].map(([product, many]) => [many, product, true, -many * product.price]),
      ...(this.tip ? [[1, TIP, false, this.tip]] : []),
    ];
  }

  get total() {
    return this.lines().reduce((sum, [, , , amount]) => sum + amount, 0);
  }

  // As reader/orders/pricing.py reads it; `money` writes an amount.
  command(money) {
    const said = [...this.goods].map(([{ number }, many]) => `${many} #${number}`);
    said.push(...[...this.back].map(([{ number }, many]) => `${many} #${number} back`));
    if (this.away) said.push("away");
    if (this.less) said.push(this.less);
    if (this.tip) said.push(`tip ${money(this.tip)}`);
    return `order @${this.prices.list}~${this.minute} ${said.join(", ")}`;
  }
}
