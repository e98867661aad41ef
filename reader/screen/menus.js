// The "More" menu of occasional functions. `app` is the App of page.js.
import { unpaidActions } from "./actions.js";
import { orderLines } from "./faces.js";
import { likelyTopUps, localise, money, roundMoney } from "./money.js";
import { Order } from "./order.js";
import { askAmount, askCashOut, askTip, confirmTopUp, enterFloat, largeCashMinor, largeTopUpMinor, submitOrder, voidTopUp } from "./order_prompts.js";
import { TEXTS } from "./texts.js";
import { fetchJson } from "./wire.js";

// Return a menu action that closes the menu and sends a command.
const commandAction = (app, command) => () => { app.desk.close(); app.do(command); };

export function more(app) {
  const { desk } = app, { menu } = TEXTS, can = (action) => app.about.may.includes(action);
  const entry = (name, act, data) => ({ name, act, data });
  const withCashier = (act) => () => (app.about.needs_sign_in ? signIn(app) : act());
  const amount = (title, done, limit = largeTopUpMinor) => () => askAmount(app, title, done, () => limit(app));
  const orderAction = (name, command) => () => submitOrder(app, name, command);
  const submitAmount = (name, command, value) => submitOrder(app, `${name} ${localise(value)}`, `${command} ${value}`.trim());
  const askTopUp = (title, name, command, options) => function ask() {
    desk.ask(title, "amount", TEXTS.ok, (value) => confirmTopUp(app, value, () => submitAmount(name, command, value), ask), options);
  };

  // While the previous guest pays, this menu is the only view of the order being entered.
  const typed = () => orderLines(app).filter(({ remove }) => remove).map(({ quantity, name, amount: data, remove }) => ({
    name: `${quantity} ${name}`, data, act: () => { remove(); desk.leave(); },
  }));

  const unpaid = () => app.orders.unpaid.map((saved) => entry(app.describe(saved), () => desk.menu(app.describe(saved), () =>
    unpaidActions(app, saved).map(({ label, act }) => entry(label, () => { desk.close(); act(); })), { wide: true })));

  // Conditional entries come last, so that the others keep their positions.
  const items = () => [
    ...(can("topup") ? [entry(TEXTS.topUp, withCashier(askTopUp(TEXTS.ask.topup, TEXTS.topUp, "topup", { presets: likelyTopUps().map(roundMoney) })))] : []),
    entry(menu.receipts, withCashier(() => receipts(app))),
    ...(can("sale") && app.hasPrices ? [
      entry(menu.amount, amount(TEXTS.ask.amount, (value) => app.addAmount(value))),
      entry(menu.less, () => desk.menu(menu.less, less)),
    ] : []),
    ...(can("sale") && app.orderCommand === "topup" ? [
      entry(menu.sale, withCashier(() => desk.ask(TEXTS.ask.amount, "amount", TEXTS.pay, (value) => submitAmount(menu.sale, "sale", value)))),
    ] : []),
    hasDrawer() ? entry(menu.drawer, withCashier(() => desk.menu(menu.drawer, drawer))) : night(() => app.closing.confirmClose()),
    entry(menu.report, commandAction(app, "report")),
    ...(can("refund") ? [entry(menu.wristbands, withCashier(() => desk.menu(menu.wristbands, wristbands)))] : []),
    entry(menu.screen, () => desk.menu(menu.screen, screen)),
    ...(hasDrawer() ? [] : printZ()),
    ...(app.about.tablets ? [entry(menu.tablets, withCashier(() => tablets(app)))] : []),
    ...(app.about.has_staff ? [entry(menu.signIn, () => signIn(app))] : []),
    ...(app.about.cashier ? [entry(menu.signOut(app.about.cashier), commandAction(app, "sign out"))] : []),
    ...(app.isOwn && app.state.choices.includes("voucher number") ? [
      entry(TEXTS.voucher, () => desk.ask(TEXTS.ask.voucher, "voucher", TEXTS.ok, (value) => app.redeem(value))),
    ] : []),
    ...(app.state.choices.includes("void") ? [entry(menu.void, orderAction(menu.void, "void"))] : []),
    ...(hasDrawer() ? [] : nextNight()),
    ...(app.orders.unpaid.length ? [entry(menu.unpaid, () => desk.menu(menu.unpaid, unpaid, { wide: true }))] : []),
    ...(app.order.isEmpty ? [] : [
      entry(menu.removeOne, () => desk.menu(menu.removeOne, typed, { wide: true })),
      entry(TEXTS.tip, () => askTip(app)),
    ]),
  ];

  const less = () => ["staff", "gift", "artist", "spilled", ""].map((reason) => ({
    name: TEXTS.less[reason || "none"],
    lit: () => app.order.less === reason,
    act: () => { desk.close(); app.setDiscount(reason); },
  }));

  const hasDrawer = () => app.about.takes_cash || app.about.has_open_drawer;
  const openNight = () => entry(app.state.night.opening, withCashier(() => app.closing.openNight()));
  // If both steps are possible, closing keeps its position.
  const night = (close) => (app.closing.isClosed ? openNight() : entry(TEXTS.closeNight, withCashier(close)));
  const nextNight = () => (app.state.night.opening && !app.closing.isClosed ? [openNight()] : []);
  const printZ = () => (app.about.prints ? [entry(TEXTS.drawer.printZ, commandAction(app, "print z"))] : []);
  const count = entry(TEXTS.drawer.count, () => app.closing.count());

  const moveCash = () => [
    ...(app.about.takes_cash ? [entry(TEXTS.drawer.putIn, amount(TEXTS.ask.putIn, (value) => app.do(`put in ${value}`), largeCashMinor))] : []),
    entry(TEXTS.drawer.takeOut, () => askCashOut(app)),
  ];
  const drawer = () => (app.about.has_open_drawer ? [...moveCash(), count] : [
    entry(TEXTS.drawer.float, () => enterFloat(app, TEXTS.ask.float, (value) => app.do(`float ${value}`))),
    night(commandAction(app, "close")),
    ...(can("topup") ? [count] : []), // Typed top-ups need no float. This keeps its position.
    ...printZ(),
    ...nextNight(),
    ...moveCash(),
  ]);

  const wristbands = () => [
    entry(TEXTS.wristbands.refund, amount(TEXTS.ask.refund, askReason)),
    entry(TEXTS.wristbands.payout, orderAction(TEXTS.wristbands.payout, "payout")),
    entry(TEXTS.wristbands.issue, askTopUp(TEXTS.ask.issue, TEXTS.wristbands.issue, "issue", { optional: true })),
    entry(TEXTS.wristbands.reissue, () => desk.ask(TEXTS.ask.reissue, "wristband", TEXTS.ok, (value) => submitOrder(app, `${TEXTS.wristbands.reissue}: ${value}`, `reissue ${value}`))),
    entry(TEXTS.wristbands.correct, orderAction(TEXTS.wristbands.correct, "correct")),
    entry(TEXTS.wristbands.receipt, commandAction(app, "receipt topup")),
    entry(TEXTS.voidTopUp.title, () => voidTopUp(app)),
    entry(TEXTS.crew.title, amount(TEXTS.crew.ask, askRecipients)),
  ];

  const askRecipients = (value) => desk.menu(TEXTS.crew.title, () => [
    entry(TEXTS.crew.single, orderAction(`${TEXTS.crew.title} ${value}`, `refund ${value} crew`)),
    entry(TEXTS.crew.queue, orderAction(`${TEXTS.crew.title} ${value}`, `refund ${value} crew queue`)),
  ], { wide: true });

  const askReason = (value) => desk.menu(TEXTS.credit.ask, () => Object.entries(TEXTS.credit.reasons).map(([reason, name]) =>
    entry(name, orderAction(`${TEXTS.wristbands.refund} ${value}`, `refund ${value} ${reason}`))), { wide: true });

  const screen = () => [
    ...["dark", "light", "sun"].map((theme) => ({ name: TEXTS.screen[theme], lit: () => app.look.theme === theme, act: () => app.setLook({ theme }) })),
    ...["across", "beside"].map((stands) => ({ name: TEXTS.screen[stands], lit: () => app.look.stands === stands, act: () => app.setLook({ stands }) })),
    entry(TEXTS.clock.title, withCashier(() => setClock(app))),
  ];

  desk.menu(TEXTS.more, items);
}

// Ask for the date and time. Other boards will copy them, so spell them out for a check first.
function setClock(app) {
  const { desk } = app, labels = TEXTS.clock;
  const confirm = (date, time) => {
    const [year, month, day] = date.split("-").map(Number);
    desk.menu(`${day} ${labels.months.split(" ")[month - 1] ?? month} ${year}, ${time}`, () => [
      { name: labels.change, act: () => { desk.close(); setClock(app); } },
      { name: labels.confirm, act: commandAction(app, `clock ${date} ${time}`) },
    ], { wide: true });
  };
  desk.ask(labels.date, "date", TEXTS.ok, (date) => desk.ask(labels.time, "time", TEXTS.ok, (time) => confirm(date, time)));
}

// The reader has refused a `reissue` command until the guest proves to be the owner.
export function askForProof(app, command) {
  const { desk } = app, labels = TEXTS.proof, submit = (line) => submitOrder(app, TEXTS.wristbands.reissue, line);
  const ask = (title, kind, word) => () => desk.ask(title, kind, TEXTS.ok, (value) => submit(`${command} ${word} ${value}`));
  desk.close();
  desk.menu(labels.title, () => [
    { name: labels.enter, act: ask(labels.code, "code", "code") },
    { name: labels.tapped, act: () => submit(command) },
    { name: labels.override, act: ask(labels.pin, "pin", "override") },
  ], { wide: true });
}

// Complete a payout or a replacement with the PIN that the reader has asked for.
export function askForOverride(app, command, title) {
  const name = command.startsWith("reissue") ? TEXTS.wristbands.reissue : TEXTS.wristbands.payout;
  app.desk.close();
  app.desk.ask(title, "pin", TEXTS.ok, (pin) => submitOrder(app, name, `${command} ${pin}`));
}

// Take deposit items back at a register that shows a keypad instead of products, such as a till.
export function returnDeposit(app) {
  if (app.about.needs_sign_in) return signIn(app);
  const { desk, prices } = app;
  const ask = (product) => desk.ask(TEXTS.ask.returned(product.name), "quantity", TEXTS.ok, (quantity) => {
    const order = new Order(prices);
    order.add(product, app.minute, { back: true, quantity: Number(quantity) });
    submitOrder(app, order.summary, order.command());
  }, { presets: ["1×", "2×", "3×", "4×"] });
  if (prices.deposits.length === 1) return ask(prices.commonDeposit);
  desk.menu(TEXTS.returnDeposit, () => prices.deposits.map((product) => ({ name: product.name, data: money(-product.price), act: () => ask(product) })), { wide: true });
}

// The reader has refused the latest command until a supervisor approves it. Meanwhile, another guest may begin to pay.
export function askSupervisor(app, title) {
  const { desk, repeat, state: { open_order: before } } = app;
  desk.close();
  desk.ask(title, "pin", TEXTS.approve, (pin) => {
    if (app.sells || app.state.open_order === before) return repeat(`approve ${pin} `);
    desk.menu(TEXTS.first, () => [{ name: TEXTS.approve, act: () => app.sells && askSupervisor(app, title) }], { wide: true });
  });
}

export function signIn(app) {
  app.isSignInDue = false;
  app.desk.close();
  app.desk.ask(TEXTS.ask.pin, "pin", TEXTS.menu.signIn, (pin) => {
    app.isSigningIn = true; // Prompt again if the PIN is rejected.
    app.do(`sign in ${pin}`);
  });
}

// List paired tablets for unpairing, or show a QR code that pairs another.
async function tablets(app, payload) {
  const { desk } = app, response = await fetchJson("/tablets", payload);
  if (!response) return;
  if (!response.may_pair) return desk.menu(TEXTS.tablets.supervisorsOnly, () => [{ name: TEXTS.menu.signIn, act: () => signIn(app) }]);
  if (response.qr) return desk.code(TEXTS.tablets.scan, response.qr);
  desk.menu(TEXTS.menu.tablets, () => [
    { name: TEXTS.tablets.letIn, act: () => tablets(app, "in") },
    ...response.tablets.map(({ number, since }) => ({
      name: TEXTS.tablets.out(number, since),
      act: () => { desk.leave(); tablets(app, `out ${number}`); },
    })),
  ]);
}

// List recent sales to show, print or refund. Older ones are found by their number.
async function receipts(app) {
  const { desk } = app, sold = await fetchJson("/receipts") ?? [], labels = TEXTS.receipts;
  const productOf = (line) => (line.is_return ? TEXTS.back(line.name || labels.amount) : line.name || labels.amount);
  const nameOf = (line) => line.is_tip ? `${TEXTS.tip} ${money(Math.abs(line.gross_minor))}` : `${Math.abs(line.quantity)} ${productOf(line)}`;
  const unitsLeft = (line) => Math.abs(line.quantity) - line.refunded;
  const isTouched = (sale) => sale.lines.some((line) => line.refunded);
  const isRefundable = (sale) => !sale.gives_back && sale.lines.some((line) => unitsLeft(line) > 0);
  const markOf = (sale) => {
    if (sale.gives_back) return labels.givenBack;
    if (!isRefundable(sale)) return labels.refunded;
    const refundedMinor = sale.refunded_minor + sale.manager_refunded_minor;
    return isTouched(sale) || refundedMinor ? labels.partlyRefunded(money(refundedMinor)) : "";
  };
  const totalOf = (sale) => `${money(sale.total_minor)} ${markOf(sale)}`.trim();
  const open = (sale) => () => desk.menu(`${TEXTS.receipt} ${sale.receipt_id}, ${sale.clock}, ${totalOf(sale)}`, () => [
    { name: labels.show, act: commandAction(app, `receipt ${sale.receipt_id}`) },
    ...(app.about.prints ? [{ name: labels.print, act: commandAction(app, `print ${sale.receipt_id}`) }] : []),
    ...(!isRefundable(sale) || (sale.manager_refunded_minor && !sale.is_split) ? [] : [
      { name: isTouched(sale) ? labels.rest : labels.all, data: money(sale.refunded_minor - sale.total_minor), act: () => submitOrder(app, labels.all, `back ${sale.receipt_id}`) },
    ]),
    ...(!isRefundable(sale) ? [] : [
      ...(sale.lines.length > 1 || sale.lines[0]?.quantity > 1 ? sale.lines : []).filter((line) => line.item && line.quantity > 0 && unitsLeft(line) > 0).map((line) => ({
        name: labels.one(`1 ${productOf(line)}`), data: money(-Math.round(line.gross_minor / line.quantity)), act: () => submitOrder(app, labels.one(`1 ${productOf(line)}`), `back ${sale.receipt_id} 1 ${line.item}`),
      })),
    ]),
  ], { wide: true });
  const find = (title) => desk.ask(title, "receipt", TEXTS.ok, async (number) => {
    desk.menu(labels.searching, () => []);
    const waiting = desk.side, found = await fetchJson(`/receipts?number=${number}`);
    if (desk.side !== waiting) return; // Staff have gone on to serve somebody else.
    desk.leave();
    if (found?.sale) open(found.sale)();
    else find(found?.problem ?? labels.failed);
  });
  const recent = sold.map((sale) => ({
    name: sale.lines.map(nameOf).join(", "),
    data: `${sale.clock}  ${totalOf(sale)}`,
    act: open(sale),
  }));
  const search = { name: labels.find, act: () => find(labels.number) };
  desk.menu(sold.length ? TEXTS.menu.receipts : labels.none, () => (sold.length ? [search, ...recent] : []), { wide: true });
}
