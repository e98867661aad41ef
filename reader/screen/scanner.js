// Collects what a barcode scanner types, as text and as keys (reader/screen/ticket_scans.py).

const PAUSE_MS = 1000; // Earlier keys were typed by hand.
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

  clear() {
    this.text = this.keys = "";
  }

  // `key` is the event's character. Return the finished scan at Enter, and otherwise null.
  add(event, key) {
    if (event.timeStamp - this.lastMs > PAUSE_MS) this.clear();
    this.lastMs = event.timeStamp;
    const { text, keys } = this;
    const character = /^\S$/.test(key) ? key : "";
    const label = labelOf(event) ?? character;
    if (label && keys.length < CHARS_MAX) {
      this.text += /^[!-~]$/.test(character) ? character : "?";
      this.keys += /^[!-~]$/.test(label) ? label : "?";
    } else if (!["Shift", "CapsLock", "AltGraph", " "].includes(key)) this.clear();
    return key === "Enter" ? { text, keys } : null;
  }
}
