// Input from a keyboard or a barcode scanner. `app` is the App of page.js.
import { Scan } from "./scanner.js";

// What a person may type on each keypad. The others take numbers.
const TYPABLE = {
  wristband: /^[0-9a-f-]{0,19}$/i,
  code: /^[0-9a-z-]{0,11}$/i,
  voucher: /^[0-9-]*$/,
  receipt: /^([0-9]{1,3}-)?[0-9]{0,7}$/,
  date: /^[0-9./-]{0,10}$/,
  time: /^[0-9.:]{0,5}$/,
};
const DIGITS_MAX = 9, PIN_DIGITS_MAX = 8, TICKET_CHARS_MIN = 8;

// The kiosk starts with Num Lock off, so the numeric keypad is read by position.
const keyOf = ({ code, key }) => (code === "NumpadDecimal" ? "." : (/^Numpad(\d)$/.exec(code)?.[1] ?? key));

export function watchKeyboard(app) {
  const { desk } = app;
  const scan = new Scan();
  addEventListener("pointerdown", () => scan.clear(), { capture: true });

  // Detect a barcode scanner: its keys follow without a pause, and are nothing that the keypad asks for.
  function isScan(text) {
    const digitsMax = !app.about.scans_tickets ? DIGITS_MAX : desk.isOpen ? PIN_DIGITS_MAX : TICKET_CHARS_MIN - 1;
    return !(TYPABLE[desk.side?.is] ?? new RegExp(`^[0-9]{0,${digitsMax}}([.,]{1,2}[0-9]{0,5})?$`)).test(text);
  }

  // Return true if the key belongs to a scan. What the keypad took of it is deleted, and the reader gets all of it.
  function takeScan(event, key) {
    const finished = scan.add(event, key);
    const { text, hasParts } = finished ?? scan;
    if (!hasParts && !isScan(text)) return false;
    if (desk.typed && desk.isOpen) desk.showTop();
    else if (desk.typed) desk.clear();
    if (finished) scan.hasParts = true; // The code may have another line.
    if (finished && text) {
      desk.close();
      app.scan(finished);
    }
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
    if (key === "/" || key === "'") event.preventDefault(); // Firefox would open its search, and take the rest of a scan.
    if (takeScan(event, key)) return event.preventDefault(); // Otherwise Enter would press the focused button.
    const types = desk.side?.name === "pad" || (!desk.isOpen && !app.hasPrices);
    if (types && /^[0-9.,]$/.test(key)) type(key.replace(",", "."));
    else if (types && desk.side?.is === "wristband" && /^[a-f]$/i.test(key)) type(key.toLowerCase());
    else if (types && desk.side?.is === "code" && /^[a-z]$/i.test(key)) type(key.toUpperCase());
    else if (types && desk.side?.is === "receipt" && key === "-") type(key);
    else if (types && key === "Backspace") type("⌫");
    else if (key === "Escape" && desk.isOpen) desk.leave();
    else if (key === "Escape" && app.isOwn && app.state.choices.includes("cancel")) app.do("cancel");
    else if (key === "Enter" && event.target === document.body) {
      if (desk.isOpen) desk.ok();
      else if (!app.offersBoth) app.pay(); // Otherwise staff must choose, or a guest who tops up could be charged.
    }
  });
}
