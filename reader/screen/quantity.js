// The row above the products: the quantity for the next item, and the staff price. `app` is the App of page.js.
import { createElement, query } from "./card.js";
import { onButton } from "./desk.js";
import { TEXTS } from "./texts.js";

const QUANTITIES = [2, 3, 4, 5, 10];

export class QuantityKeys {
  constructor(app) {
    this.app = app;
    this.quantity = 1;
    const key = (textContent, act, ariaLabel = null) => createElement("button", { type: "button", textContent, act, ariaLabel });
    this.keys = QUANTITIES.map((quantity) => key(`${quantity}×`, () => this.set(this.quantity === quantity ? 1 : quantity)));
    this.other = key("", () => (this.isOther ? this.set(1) : this.ask()), TEXTS.menu.quantity);
    this.staff = key(TEXTS.staff, () => app.setDiscount(app.order.less === "staff" ? "" : "staff"));
    query(".quick").replaceChildren(...this.keys, this.other, this.staff);
    onButton(query(".quick"), (button) => button.act());
  }

  get isOther() {
    return this.quantity > 1 && !QUANTITIES.includes(this.quantity);
  }

  ask() {
    this.app.desk.ask(TEXTS.ask.quantity, "quantity", TEXTS.ok, (typed) => this.set(Number(typed)));
  }

  set(quantity) {
    this.quantity = quantity;
    this.draw();
  }

  // Return the quantity for an item that is being added or removed. The next one counts once again.
  take() {
    const { quantity } = this;
    this.set(1);
    return quantity;
  }

  draw() {
    const { order, prices } = this.app;
    this.keys.forEach((key, index) => key.classList.toggle("lit", QUANTITIES[index] === this.quantity));
    this.other.textContent = `${this.isOther ? this.quantity : "…"}×`;
    this.other.classList.toggle("lit", this.isOther);
    this.staff.hidden = !prices.hasStaffPrices;
    this.staff.classList.toggle("lit", order.less === "staff");
  }
}
