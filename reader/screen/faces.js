// The card's contents: the reader's state or, while the card is free, this screen's order or last change.
// `app` is the App of page.js.
import { cardActions } from "./actions.js";
import { query } from "./card.js";
import { localise, money } from "./money.js";
import { TEXTS } from "./texts.js";

// Return the argument for showCard().
export function cardFace(app) {
  const { state, about, isFree, isOwn, orders: { sending } } = app;
  const isNextPayment = !isFree && isOwn && state.light !== "green" && (!!state.open_order || !!state.amount);
  const change = about.takes.includes("cash") && !isNextPayment && !state.sheet ? app.change : 0;
  const warnings = about.clock_is_wrong && isFree ? [TEXTS.clockIsWrong] : [];
  if (app.order.isEmpty && app.order.isGiveaway) warnings.push(TEXTS.less[app.order.less]); // No line of the order says so yet.
  const notes = change ? [TEXTS.changeDue(money(change)), ...warnings] : warnings;
  if (!isFree) return { ...readerFace(app), notes };
  if (app.isEntering) return { ...orderFace(app), notes };
  if (sending && isOwn) return { word: TEXTS.total, sum: money(sending.total) };
  const { label = "", hint, step } = state.ms && !app.isDismissed ? {} : state.night;
  const night = hint && !step ? `${label}. ${hint}` : label;
  return { ...idleFace(app), night, notes: hint && step ? [hint, ...warnings] : warnings, ...(change ? { word: TEXTS.changeTitle, sum: money(change), guest: "" } : {}) };
}

// Return the order's lines as { quantity, name, amount, remove }. Lines without `remove` follow from the others.
export function orderLines(app) {
  const { order } = app, note = (name) => ({ quantity: "", name, amount: "" });
  const lines = order.lines().map(({ quantity, product, isBack, isAutomatic, amount }) => ({
    quantity, name: isBack ? TEXTS.back(product.name) : product.name, amount: money(amount),
    remove: isAutomatic ? null : () => app.remove(product, { back: isBack }),
  }));
  return [...lines, ...(order.less ? [note(TEXTS.less[order.less])] : []), ...order.withdrawn.map((name) => note(TEXTS.withdrawn(name)))];
}

// A headline in mixed case stays as it is, because German capitalises nouns.
const toSentenceCase = (word) => (word === word.toUpperCase() ? word.slice(0, 1) + word.slice(1).toLowerCase() : word);

function readerFace(app) {
  const { light, word, amount, attendee, staff, part, table, qr, receipt, breakdown } = app.state, actions = cardActions(app);
  if (app.isDismissed && app.hasHandout) return { actions };
  return {
    light, sum: localise(amount), guest: attendee, part, qr, receipt, actions,
    breakdown: breakdown.map(([label, value]) => `${label} ${localise(value)}`),
    table: table.map(([time, device, ...amounts]) => [time, device, ...amounts.map(localise)]),
    word: light === "plain" ? toSentenceCase(word) : word.toUpperCase(),
    staff: app.isOwn || app.hasHandout ? staff : TEXTS.otherScreen,
  };
}

function orderFace(app) {
  const staff = app.sells ? "" : TEXTS.otherScreen;
  if (!app.hasPrices) return { word: TEXTS.total, sum: localise(app.desk.amount), staff };
  return { sum: money(app.order.total), lines: orderLines(app), staff };
}

function idleFace(app) {
  const { state } = app;
  if (!app.isOwn && state.open_order) return { staff: TEXTS.otherScreen, actions: cardActions(app) };
  const face = app.isDismissed || !app.isOwn ? { actions: cardActions(app) } : readerFace(app);
  const next = app.isSilent ? TEXTS.silent : state.last ? TEXTS.last(state.last) : app.hasPrices ? TEXTS.touch : "";
  const hint = !state.last && query(".faces").classList.contains("across") ? `${next.replace(/[^.?!]$/, "$&.")} ${TEXTS.facesGuest}` : next;
  // After the first sale, staff know that they can sell while the reader catches up, and need its result more.
  return !face.staff || (state.behind && !state.ms && state.last) ? { ...face, staff: hint } : face;
}
