// Keeps the screen on while the page is visible. A browser that cannot do so tells staff once to turn auto-lock off.
import { createElement } from "./card.js";
import { load, save } from "./store.js";
import { TEXTS } from "./texts.js";

const HINT_SEEN = "autoLockHintSeen";

let isHeld = false;

async function acquire() {
  if (isHeld || document.hidden) return;
  // Not marked as held while pending: a request that will be denied must not suppress the one made during a touch.
  const lock = await navigator.wakeLock.request("screen").catch(() => null);
  if (!lock) return;
  isHeld = true;
  lock.addEventListener("release", () => {
    isHeld = false;
    acquire();
  });
}

function showHint() {
  const ok = createElement("button", { type: "button", className: "lit", textContent: TEXTS.ok });
  const dialog = createElement("dialog", {}, createElement("p", { textContent: TEXTS.autoLock }), ok);
  ok.addEventListener("click", () => {
    dialog.remove();
    save(HINT_SEEN, true);
  });
  document.body.append(dialog);
  dialog.showModal();
}

if (navigator.wakeLock) {
  // WebKit grants the lock only during a user gesture, and a touch counts as one when the finger is lifted.
  for (const event of ["pointerup", "keydown", "visibilitychange"]) document.addEventListener(event, acquire, { capture: true });
  acquire();
} else if (!load(HINT_SEEN)) {
  showHint();
}
