// The guided end of a shift: count the drawer, read the Z report, then close the night or leave it open.
// `app` is the App of page.js.
import { money, toMinor } from "./money.js";
import { TEXTS } from "./texts.js";
import { fetchJson } from "./wire.js";

export class Closing {
  constructor(app) {
    this.app = app;
    this.isCounted = false; // True from the count until the question about the night is answered or left.
    this.afterOpening = null; // Sends the order that waits for the reader to open the night.
  }

  // After a sale in an archived night, both closing it and opening the next are possible.
  get isClosed() {
    const { opening, step } = this.app.state.night;
    return Boolean(opening) && step?.[1] !== "close";
  }

  // Ask for the cash in the drawer, and confirm it before ending the shift, which cannot be undone.
  count() {
    const { desk } = this.app, { confirm } = TEXTS.drawer;
    desk.ask(TEXTS.ask.count, "amount", TEXTS.ok, async (counted) => {
      const drawer = await fetchJson("/drawer"), expected = drawer?.expected_minor ?? null, difference = toMinor(counted) - expected;
      const verdict = expected === null ? "" : !difference ? confirm.matches : (difference < 0 ? confirm.short : confirm.over)(money(Math.abs(difference)));
      const float = expected !== null && difference ? confirm.float(money(drawer.float_minor)) : ""; // It may be mistyped.
      desk.menu([float, confirm.counted(counted), verdict, confirm.ask].filter(Boolean).join(" "), () => [
        { name: confirm.again, act: () => { desk.close(); this.count(); } },
        { name: confirm.close, act: () => this.endShift(counted) },
      ], { wide: true });
    }, { allowsZero: true });
  }

  endShift(counted) {
    this.app.desk.close();
    this.app.do(`count ${counted}`);
    this.isCounted = true;
  }

  // Follow a state of the reader. Return true if it is the count's Z report, which is then on the desk.
  onState({ sheet, offers: [print], night: { step }, refuses }, isNew) {
    const { desk } = this.app;
    if (!this.isCounted || !isNew) return false;
    if (!sheet && !refuses && !desk.isOpen) return false; // The count has cancelled an unpaid order.
    if (step?.[1] !== "close") { // The count was refused, or the night needs no closing any more.
      desk.close();
      this.isCounted = false;
    }
    if (!this.isCounted || !sheet) return false;
    desk.close(); // A printer fault repeats the report.
    this.askAboutNight(step, print);
    desk.sheet(sheet, { name: TEXTS.closing.next, act: () => desk.leave() });
    this.isCounted = true;
    return true;
  }

  // `close` and `print` are the reader's offers, as [label, command]. Without a printer there is no `print`.
  askAboutNight([label, close], print) {
    const { app } = this, { desk } = app;
    desk.menu(TEXTS.closing.ask, () => [
      { name: label, act: () => { desk.close(); app.do(close); } },
      { name: TEXTS.closing.stayOpen, act: () => { desk.close(); app.dismiss(); } },
      ...(print ? [{ name: TEXTS.closing.print, act: () => app.do(print[1]) }] : []),
    ], { wide: true });
  }

  // Without a drawer, no count precedes the Z report, so a stray touch would sign one.
  confirmClose() {
    const { app } = this, { desk } = app;
    desk.menu(TEXTS.drawer.confirm.ask, () => [
      { name: TEXTS.closeNight, act: () => { desk.close(); app.do("close"); } },
      { name: TEXTS.closing.stayOpen, act: () => desk.close() },
    ], { wide: true });
  }

  // Call `send`, which starts an order. Without a staff list, no sign-in has asked about the night.
  beforeOrder(send) {
    if (this.isClosed && !this.app.about.has_staff) this.askWhichNight(send);
    else send();
  }

  // At a closed register, only staff know whether this is a last sale or a new evening.
  askWhichNight(proceed = () => {}) {
    const { app } = this, { desk } = app, { opening, staying } = app.state.night;
    if (!opening) return;
    desk.menu(TEXTS.closing.whichNight, () => [
      { name: opening, act: () => { this.afterOpening = proceed; this.openNight(); } },
      { name: staying, act: () => { desk.close(); app.dismiss(); proceed(); } },
    ], { wide: true });
  }

  openNight() {
    this.app.desk.close();
    this.app.do("open");
  }

  // Follow the reader's reply. If the night did not open, the order must not slip into the closed one.
  onReply() {
    const proceed = this.afterOpening;
    this.afterOpening = null;
    if (!this.app.state.night.opening) proceed?.();
  }

  // The command to open the night may have been lost with the connection.
  onReconnected() {
    this.afterOpening = null;
  }

  // Called when the selling view returns.
  end() {
    this.isCounted = false;
  }
}
