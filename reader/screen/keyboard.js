// Input from a keyboard or a barcode scanner. `app` is the App of page.js.

const VOUCHER_DIGITS = 20;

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

  addEventListener("keydown", (event) => {
    const { key } = event;
    if (event.ctrlKey || event.altKey || event.metaKey || event.repeat) return;
    if (scans(key)) return event.preventDefault(); // Otherwise Enter would press the focused button.
    const types = desk.side?.name === "pad" || (!desk.isOpen && !app.hasPrices);
    if (types && /^[0-9.,]$/.test(key)) desk.press(key.replace(",", "."));
    else if (types && desk.side?.is === "wristband" && /^[a-f]$/i.test(key)) desk.press(key.toLowerCase());
    else if (types && key === "Backspace") desk.press("⌫");
    else if (key === "Escape" && desk.isOpen) desk.leave();
    else if (key === "Escape" && app.isOwn && app.state.choices.includes("cancel")) app.do("cancel");
    else if (key === "Enter" && event.target === document.body) desk.isOpen ? desk.ok() : app.pay();
  });
}
