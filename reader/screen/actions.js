// The card's buttons for the reader's current state. `app` is the App of page.js.
import { PAYMENT_LABELS } from "./catalogue.js";
import { likelyCash, money, roundMoney, typedMoney } from "./money.js";
import { askAmount, askFloat, largeCashMinor, voidTopUp } from "./order_prompts.js";
import { TEXTS } from "./texts.js";

const NOTES_SHOWN = 4, NOTES_MAX = 6; // Beside the exact amount, and after Cash was touched.

const button = (label, act, isLit = false) => ({ label, act, isLit });

// Return { caption, addition, tenders, buttons }, from top to bottom and each optional: the name of an unpaid order, a
// button that extends the open order, a row of cash amounts, and the other buttons.
export function cardActions(app) {
  const { state } = app, can = (choice) => state.choices.includes(choice);
  const command = (label, text, isLit) => button(label, () => app.do(text), isLit);
  const done = button(TEXTS.done, () => app.dismiss());
  if (!app.isOwn && app.showsReceipt) return { buttons: [done] };
  if (!app.isOwn) return { buttons: state.open_order ? [button(TEXTS.takeOver, () => app.takeOver())] : [] };
  if (can("not-served")) return { buttons: [command(TEXTS.yes, "served", true), command(TEXTS.no, "not-served")] };
  if (can("not-charged")) return { buttons: [command(TEXTS.yes, "charged", true), command(TEXTS.no, "not-charged")] };
  if (can("served")) return { buttons: [command(TEXTS.done, "served", true)] };
  if (app.hasHandout && !app.isDismissed) return { buttons: [...state.offers.map((offer) => command(...offer)), done] };
  if (can("cancel") || can("abandon") || can("float") || state.choices.some((choice) => PAYMENT_LABELS.has(choice))) return paymentActions(app, can, command);
  if (state.offers.length && state.table.length) return { buttons: state.offers.map((offer) => command(...offer)) };
  if (state.offers.length === 1 && !state.sheet && !app.hasHandout) return { buttons: [command(...state.offers[0], state.light !== "plain")] };
  const receipt = state.has_top_up_receipt && (state.light === "green" || !state.ms || app.isDismissed) ? [command(TEXTS.receipt, "receipt topup"), button(TEXTS.takeBack, () => voidTopUp(app))]
    : can("receipt") && !state.ms ? [command(TEXTS.receipt, "receipt")] : [];
  const [unpaid] = app.orders.unpaid;
  // After a count, another shift may follow, so closing the night is not highlighted.
  const { step } = state.night, night = step && state.light === "plain" && !state.table.length ? [command(...step, step[1] !== "close")] : [];
  if (!unpaid || !app.sells || state.light === "green" || state.table.length) return { buttons: [...night, ...receipt] };
  return { caption: TEXTS.notPaid(app.describe(unpaid)), buttons: [...unpaidActions(app, unpaid), ...night, ...receipt] };
}

export const unpaidActions = (app, saved) => [
  button(TEXTS.resume, () => app.closing.beforeOrder(() => app.resume(saved)), true),
  button(TEXTS.change, () => app.edit(saved)),
  button(TEXTS.discard, () => app.discard(saved)),
];

function paymentActions(app, can, command) {
  const { submenu, state: { choices, offers, light, part, cash_due: due } } = app;
  const open = (label, name, isLit) => button(label, () => app.openSubmenu(name), isLit);
  const ask = (label, title, verb, limit) => button(label, () => askAmount(app, title, (value) => app.do(`${verb} ${value}`), limit));
  const cancel = can("cancel") ? [command(part ? TEXTS.undo : TEXTS.cancel, "cancel")] : [];
  if (can("abandon")) cancel.push(command(app.state.abandon_label, "abandon"));
  const hasOtherWay = choices.some((choice) => choice === "float" || (choice !== "wristband" && PAYMENT_LABELS.has(choice)));
  // A top-up that a card has paid can only be tapped again, and its message names that button.
  if (light === "red" && can("wristband") && !submenu && (hasOtherWay || due !== null || offers.length)) {
    const first = offers.length === 1 ? [command(...offers[0], true)] : [];
    return { buttons: [...first, open(due > 0 ? TEXTS.anotherWay : TEXTS.otherOptions, "another", !first.length), ...cancel] };
  }

  // The reader computes the change.
  const tender = (label, minor) => command(label, `cash ${typedMoney(minor)}`);
  const notes = can("cash") && due > 0 ? likelyCash(due).slice(0, NOTES_MAX).map((sum) => tender(roundMoney(sum), sum)) : null;
  const tenders = notes ? [tender(money(due), due), ...notes.slice(0, NOTES_SHOWN)] : [];
  if (submenu === "cash" && notes) {
    return { tenders, buttons: [...notes.slice(NOTES_SHOWN), ask(TEXTS.otherCash, TEXTS.ask.cash, "cash", () => due + largeCashMinor(app)), open(TEXTS.leave, "")] };
  }

  const cash = PAYMENT_LABELS.get("cash");
  const method = (choice) => {
    // After the float, staff still have to say which banknote pays for a sale.
    if (choice === "float") return due > 0 ? button(cash, () => askFloat(app)) : command(cash, "cash");
    if (choice === "cash" && notes) return open(cash, "cash");
    return PAYMENT_LABELS.has(choice) ? command(PAYMENT_LABELS.get(choice), choice) : [];
  };
  const methods = choices.flatMap(method);
  if (can("part") && !can("wristband") && !can("voucher")) methods.push(ask(TEXTS.part, TEXTS.ask.part, "part"));
  // Unless the guest just holds a wristband to the reader, staff must choose, so highlight the likeliest way.
  const likeliest = choices[0] === "cash" && notes ? tenders[0] : methods[0];
  if (likeliest && (light !== "plain" || (part && !can("part")) || can("wristband") || !app.about.has_antenna)) likeliest.isLit = true;
  const { amendment } = app;
  return { addition: amendment && button(TEXTS.addToOrder(money(amendment.extra)), () => app.amend()), tenders, buttons: [...methods, ...cancel] };
}
