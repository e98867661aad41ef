// The "More" menu of occasional functions. `app` is the App of page.js.
import { TEXTS } from "./texts.js";
import { fetchJson } from "./wire.js";

export function more(app) {
  const { desk } = app, { menu } = TEXTS, can = (action) => app.about.may.includes(action);
  const entry = (name, act, data) => ({ name, act, data });
  const amount = (title, ok, command) => () => desk.ask(title, "amount", ok, (value) => app.do(`${command} ${value}`));
  const commandAction = (command) => () => { desk.close(); app.do(command); };
  const orderAction = (name, command) => () => submitOrder(app, name, command);
  const amountOrderAction = (title, name, command) => () =>
    desk.ask(title, "amount", TEXTS.ok, (value) => submitOrder(app, `${name} ${value}`, `${command} ${value}`));

  // While the previous guest pays, this menu is the only view of the order being entered.
  const typed = () => app.lines().filter(([, , , id]) => id).map(([quantity, name, sum, id]) => ({
    name: `${quantity} ${name}`, data: sum, act: () => { app.takeOff(id); desk.leave(); },
  }));

  // Conditional entries come last, so that the others keep their positions.
  const items = () => [
    ...(can("topup") ? [entry(TEXTS.topUp, amountOrderAction(TEXTS.ask.topup, TEXTS.topUp, "topup"))] : []),
    entry(menu.receipts, () => receipts(app)),
    ...(can("sale") && app.hasPrices ? [
      entry(menu.amount, amountOrderAction(TEXTS.ask.amount, TEXTS.pay, "sale")),
      entry(menu.less, () => desk.menu(menu.less, less)),
    ] : []),
    entry(menu.drawer, () => desk.menu(menu.drawer, drawer)),
    entry(menu.report, commandAction("report")),
    ...(can("refund") ? [entry(menu.wristbands, () => desk.menu(menu.wristbands, wristbands))] : []),
    entry(menu.screen, () => desk.menu(menu.screen, screen)),
    ...(app.about.tablets ? [entry(menu.tablets, () => tablets(app))] : []),
    ...(app.about.has_staff ? [entry(menu.signIn, () => signIn(app))] : []),
    ...(app.about.cashier ? [entry(menu.signOut(app.about.cashier), commandAction("sign out"))] : []),
    ...(app.state.choices.includes("voucher number") ? [
      entry(TEXTS.voucher, () => desk.ask(TEXTS.ask.voucher, "voucher", TEXTS.ok, (value) => app.do(`voucher ${value}`))),
    ] : []),
    ...(app.state.choices.includes("void") ? [entry(menu.void, orderAction(menu.void, "void"))] : []),
    ...(app.order.isEmpty ? [] : [
      entry(menu.removeOne, () => desk.menu(menu.removeOne, typed, { wide: true })),
      entry(TEXTS.tip, () => desk.ask(TEXTS.ask.tip, "amount", TEXTS.ok, (value) => app.addTip(value))),
    ]),
  ];

  const less = () => ["staff", "gift", "artist", "spilled", ""].map((reason) => ({
    name: TEXTS.less[reason || "none"],
    lit: () => app.order.less === reason,
    act: () => { app.order.less = reason; desk.close(); app.typed(); },
  }));

  const drawer = () => (app.about.takes.includes("cash") ? [
    entry(TEXTS.drawer.putIn, amount(TEXTS.ask.putIn, TEXTS.ok, "put in")),
    entry(TEXTS.drawer.takeOut, amount(TEXTS.ask.takeOut, TEXTS.ok, "take out")),
    entry(TEXTS.drawer.count, amount(TEXTS.ask.count, TEXTS.ok, "count")),
  ] : [
    entry(TEXTS.drawer.float, amount(TEXTS.ask.float, TEXTS.ok, "float")),
    entry(TEXTS.night.close, () => desk.menu(TEXTS.night.ask, () => [entry(TEXTS.night.confirm, commandAction("close"))], { wide: true })),
  ]);

  const wristbands = () => [
    entry(TEXTS.wristbands.refund, amountOrderAction(TEXTS.ask.refund, TEXTS.wristbands.refund, "refund")),
    entry(TEXTS.wristbands.payout, orderAction(TEXTS.wristbands.payout, "payout")),
    entry(TEXTS.wristbands.issue, () => desk.ask(TEXTS.ask.issue, "amount", TEXTS.ok, (value) => submitOrder(app, `${TEXTS.wristbands.issue} ${value}`, `issue ${value}`.trim()), { optional: true })),
    entry(TEXTS.wristbands.reissue, () => desk.ask(TEXTS.ask.reissue, "wristband", TEXTS.ok, (value) => submitOrder(app, `${TEXTS.wristbands.reissue}: ${value}`, `reissue ${value}`))),
    entry(TEXTS.wristbands.correct, orderAction(TEXTS.wristbands.correct, "correct")),
  ];

  const screen = () => [
    ...["dark", "light", "sun"].map((theme) => ({ name: TEXTS.screen[theme], lit: () => app.look.theme === theme, act: () => app.setLook({ theme }) })),
    ...["across", "beside"].map((stands) => ({ name: TEXTS.screen[stands], lit: () => app.look.stands === stands, act: () => app.setLook({ stands }) })),
  ];

  desk.menu(TEXTS.more, items);
}

// Send a new order. If the previous guest is still paying, offer a retry instead, since sending would end their order.
function submitOrder(app, name, command) {
  const { desk } = app, again = () => { desk.leave(); submitOrder(app, name, command); };
  if (!app.sells) return desk.menu(TEXTS.first, () => [{ name, act: again }], { wide: true });
  desk.close();
  app.do(command);
}

export function signIn(app) {
  app.desk.ask(TEXTS.ask.pin, "pin", TEXTS.menu.signIn, (pin) => {
    app.isSigningIn = true; // Prompt again if the PIN is rejected.
    app.do(`sign in ${pin}`);
  });
}

// List paired tablets for unpairing, or show a QR code that pairs another.
async function tablets(app, payload) {
  const { desk } = app, response = await fetchJson("/tablets", payload);
  if (!response) return;
  if (response.qr) return desk.code(TEXTS.tablets.scan, response.qr);
  desk.menu(TEXTS.menu.tablets, () => [
    { name: TEXTS.tablets.letIn, act: () => tablets(app, "in") },
    ...response.tablets.map(({ number, since }) => ({
      name: TEXTS.tablets.out(number, since),
      act: () => { desk.leave(); tablets(app, `out ${number}`); },
    })),
  ]);
}

// List recent sales to show, print or refund.
async function receipts(app) {
  const { desk } = app, sold = await fetchJson("/receipts") ?? [], labels = TEXTS.receipts;
  const nameOf = (line) => `${Math.abs(line.quantity)} ${line.name || labels.amount}`;
  const commandAction = (command) => () => { desk.close(); app.do(command); };
  const open = (sale) => () => desk.menu(`${TEXTS.receipt} ${sale.receipt_id}, ${sale.clock}, ${app.money(sale.total_minor)}`, () => [
    { name: labels.show, act: commandAction(`receipt ${sale.receipt_id}`) },
    ...(app.about.prints ? [{ name: labels.print, act: commandAction(`print ${sale.receipt_id}`) }] : []),
    ...(sale.gives_back ? [] : [
      { name: labels.all, data: app.money(-sale.total_minor), act: () => submitOrder(app, labels.all, `back ${sale.receipt_id}`) },
      ...(sale.lines.length > 1 || sale.lines[0]?.quantity > 1 ? sale.lines : []).filter(({ product, quantity }) => product && quantity > 0).map((line) => ({
        name: labels.one(`1 ${line.name}`), data: app.money(-Math.round(line.gross_minor / line.quantity)), act: () => submitOrder(app, labels.one(`1 ${line.name}`), `back ${sale.receipt_id} 1 #${line.product}`),
      })),
    ]),
  ], { wide: true });
  desk.menu(sold.length ? TEXTS.menu.receipts : labels.none, () => sold.map((sale) => ({
    name: sale.lines.map(nameOf).join(", "),
    data: `${sale.clock}  ${app.money(sale.total_minor)}${sale.gives_back ? ` ${labels.givenBack}` : ""}`,
    act: open(sale),
  })), { wide: true });
}
