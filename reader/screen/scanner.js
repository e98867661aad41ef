// Collects what a barcode scanner types, as text and as keys (reader/screen/ticket_scans.py).

const PAUSE_MS = 1000; // Earlier keys were typed by hand.
const BURST_MS = 30; // No person types the next key so soon.
const CHARS_MAX = 512;

// The labels of a US keyboard, without and with Shift. Letters follow from their codes.
const LABELS = new Map([
  ...[..."0123456789"].map((digit) => [`Digit${digit}`, digit + ")!@#$%^&*("[digit]]),
  ...Object.entries({
    Backquote: "`~",
    Minus: "-_",
    Equal: "=+",
    BracketLeft: "[{",
    BracketRight: "]}",
    Backslash: "\\|",
    Semicolon: ";:",
    Quote: "'\"",
    Comma: ",<",
    Period: ".>",
    Slash: "/?",
  }),
]);

function labelOf({ code, shiftKey }) {
  const letter = /^Key([A-Z])$/.exec(code)?.[1];
  if (letter) return shiftKey ? letter : letter.toLowerCase();
  return LABELS.get(code)?.[Number(shiftKey)];
}

export class Scan {
  text = "";
  keys = "";
  lastMs = 0;
  hasParts = false; // True once a scanner has typed a space, a tab or a line break. Any part may look like an amount.

  clear() {
    this.text = this.keys = "";
    this.hasParts = false;
  }

  // `key` is the event's character. Return the finished scan at Enter, and otherwise null.
  add(event, key) {
    const gapMs = event.timeStamp - this.lastMs;
    const isBurst = Math.abs(gapMs) < BURST_MS;
    if (gapMs > PAUSE_MS || !(this.text || isBurst)) this.clear();
    this.lastMs = event.timeStamp;
    const { text, keys, hasParts } = this;
    const character = /^\S$/.test(key) ? key : "";
    const label = labelOf(event) ?? character;
    if (label && keys.length < CHARS_MAX) {
      this.text += /^[!-~]$/.test(character) ? character : "?";
      this.keys += /^[!-~]$/.test(label) ? label : "?";
    } else if (text && isBurst && [" ", "Tab"].includes(key)) this.hasParts = true;
    else if (!["Shift", "CapsLock", "AltGraph", " "].includes(key)) this.clear();
    return key === "Enter" ? { text, keys, hasParts } : null;
  }
}
