// Input from a keyboard or a barcode scanner. `app` is the App of page.js.
import { Scan } from "./scanner.js";

const VOUCHER_DIGITS = 20;
const TICKET_CHARS_MIN = 8;
const PAD_DIGITS_MAX = 8; // Of a PIN.

// The kiosk starts with Num Lock off, so the numeric keypad is read by position.
const keyOf = ({ code, key }) => (code === "NumpadDecimal" ? "." : (/^Numpad(\d)$/.exec(code)?.[1] ?? key));

export function watchKeyboard(app) {
  const { desk } = app;
  let scanned = "";

  // Detect a barcode scanner: twenty digits and Enter, in any view, are a voucher.
  function scans(key) {
    const text = scanned;
    scanned = /^[0-9-]$/.test(key) ? text + key : key === "Shift" ? text : "";
    if (key !== "Enter" || text.replaceAll("-", "").length !== VOUCHER_DIGITS) return false;
    if (desk.isOpen) desk.close();
    else if (!app.hasPrices) desk.clear();
    app.redeem(text);
    return true;
  }

  // A ticket is any other long input, unless a wristband's number or code was asked for.
  const scan = new Scan();
  addEventListener("pointerdown", () => scan.clear(), { capture: true });

  function scansTicket(event, key) {
    const { text = "", keys } = scan.add(event, key) ?? {}, digits = text.replaceAll("-", "");
    if (!app.about.scans_tickets || text.length < TICKET_CHARS_MIN || ["wristband", "code"].includes(desk.side?.is)) return false;
    if (/^[0-9.,]+$/.test(text) && (desk.isOpen ? text.length <= PAD_DIGITS_MAX + /[.,]/.test(text) : /[.,]/.test(text))) return false;
    if (/^\d+$/.test(digits) && digits.length === VOUCHER_DIGITS && app.state.cash_due !== null) return false;
    if (desk.isOpen) desk.close();
    else if (!app.hasPrices) desk.clear();
    app.do(`ticket ${text} ${keys}`);
    return true;
  }

  // Enter and Space press the focused button, so only Tab may focus one. Clicking, touching or typing clears the focus.
  const clearFocus = () => document.activeElement?.blur();
  addEventListener("pointerdown", clearFocus, { capture: true });
  addEventListener("mousedown", (event) => { if (event.target.closest?.("button")) event.preventDefault(); }, { capture: true });

  function type(key) {
    clearFocus();
    desk.press(key);
  }

  addEventListener("keydown", (event) => {
    const key = keyOf(event);
    if (event.repeat && key === "Enter") event.preventDefault(); // Holding it down presses a button once.
    if (event.ctrlKey || event.altKey || event.metaKey || event.repeat) return;
    if (scansTicket(event, key)) {
      scanned = "";
      return event.preventDefault();
    }
    if (key === "/" || key === "'") event.preventDefault(); // Firefox would open its search, and take the rest of a scan.
    if (scans(key)) return event.preventDefault(); // Otherwise Enter would press the focused button.
    const types = desk.side?.name === "pad" || (!desk.isOpen && !app.hasPrices);
    if (types && /^[0-9.,]$/.test(key)) type(key.replace(",", "."));
    else if (types && desk.side?.is === "wristband" && /^[a-f]$/i.test(key)) type(key.toLowerCase());
    else if (types && desk.side?.is === "code" && /^[a-z]$/i.test(key)) type(key.toUpperCase());
    else if (types && key === "Backspace") type("⌫");
    else if (key === "Escape" && desk.isOpen) desk.leave();
    else if (key === "Escape" && app.isOwn && app.state.choices.includes("cancel")) app.do("cancel");
    else if (key === "Enter" && event.target === document.body) desk.isOpen ? desk.ok() : app.pay();
  });
}
