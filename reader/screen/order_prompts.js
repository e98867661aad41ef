// Questions before an order is sent, which the card's buttons and the menus share. `app` is the App of page.js.
import { localise, noteUnit, toMinor } from "./money.js";
import { TEXTS } from "./texts.js";
import { fetchJson } from "./wire.js";

const LARGE_FLOAT_IN_TOP_UPS = 5; // 500.00 with the default settings.
const USUAL_TIP_MAX = 10; // In the unit of banknotes. It is plausible on any order.

export const largeTopUpMinor = (app) => app.about.large_top_up_minor ?? Infinity;
export const largeCashMinor = (app) => LARGE_FLOAT_IN_TOP_UPS * (app.about.large_top_up_minor || Infinity);

// Send a new order. If the previous guest is still paying, offer a retry instead, since sending would end their order.
export function submitOrder(app, name, command) {
  const { desk } = app,
    again = () => {
      desk.leave();
      submitOrder(app, name, command);
    };
  if (!app.sells) return desk.menu(TEXTS.first, () => [{ name, act: again }], { wide: true });
  desk.close();
  app.closing.beforeOrder(() => app.do(command));
}

// Call `proceed`, but ask first if the amount is large enough to be a typing mistake. `retype` asks for another.
export function confirmTopUp(app, amount, proceed, retype = () => {}) {
  if (toMinor(amount) <= largeTopUpMinor(app)) return proceed();
  confirmAmount(app.desk, TEXTS.largeTopUp, amount, proceed, retype);
}

// Pass an amount to `done`. One above `limit()` may have an extra digit, so staff confirm it first.
export function askAmount(app, title, done, limit = () => Infinity, labels = TEXTS.largeAmount, options = {}) {
  const retype = () => askAmount(app, title, done, limit, labels, options);
  const check = async (amount) => {
    if (toMinor(amount) <= (await limit())) done(amount);
    else confirmAmount(app.desk, labels, amount, () => done(amount), retype);
  };
  app.desk.ask(title, "amount", TEXTS.ok, check, options);
}

export function askTip(app) {
  const limit = () => Math.max(app.order.total - app.order.tip, USUAL_TIP_MAX * noteUnit());
  askAmount(app, TEXTS.ask.tip, (amount) => app.addTip(amount), limit, TEXTS.largeAmount, { allowsZero: true });
}

// The question does not state the expected cash, which stays hidden until the count.
export function askCashOut(app) {
  const expected = async () => (await fetchJson("/drawer"))?.expected_minor ?? largeCashMinor(app);
  const takeOut = (amount) => app.do(`take out ${amount}`);
  askAmount(app, TEXTS.ask.takeOut, takeOut, expected, TEXTS.aboveDrawer);
}

function confirmAmount(desk, labels, amount, proceed, retype) {
  desk.menu(
    labels.ask(amount),
    () => [
      {
        name: labels.change,
        act: () => {
          desk.close();
          retype();
        },
      },
      {
        name: labels.confirm(amount),
        act: () => {
          desk.close();
          proceed();
        },
      },
    ],
    { wide: true },
  );
}

// Offer to void the last top-up, or to correct its amount. The reader refuses if that is no longer possible.
export function voidTopUp(app) {
  const { desk } = app,
    labels = TEXTS.voidTopUp;
  const correct = (value) => submitOrder(app, `${labels.correct} ${localise(value)}`, `correct topup ${value}`);
  const ask = () =>
    desk.ask(labels.ask, "amount", TEXTS.ok, (value) => confirmTopUp(app, value, () => correct(value), ask), {
      allowsZero: true,
    });
  desk.menu(
    labels.title,
    () => [
      { name: labels.all, act: () => submitOrder(app, labels.all, "void topup") },
      { name: labels.correct, act: ask },
    ],
    { wide: true },
  );
}

// Pass a float to `done`. An extra digit would leave the cashier short, so a large one needs a confirmation.
export function enterFloat(app, title, done) {
  askAmount(app, title, done, () => largeCashMinor(app), TEXTS.largeFloat, { allowsZero: true });
}

// Ask for the shift's float. `repeat` sends the command that needed it again, unless another order has begun meanwhile.
export function askFloat(app, repeat) {
  const before = app.state.open_order;
  app.desk.close();
  enterFloat(app, TEXTS.ask.floatFirst, (amount) => {
    const float = `float ${amount} then`;
    if (repeat && (!app.state.open_order || app.state.open_order === before)) repeat(`${float} `);
    else app.do(float);
  });
}
