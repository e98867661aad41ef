// The status line, drawn from the reader's answer to /about.
import { query, setText } from "./card.js";
import { money } from "./money.js";
import { TEXTS } from "./texts.js";

export function drawStatus(about) {
  const [name, clock, test, alone, here] = [".status b", ".clock", ".test", ".alone", ".here"].map(query);
  // A refund needs the register that its receipt names. Staff may forget who is signed in, or be moved to another bar.
  const bar = about.bar === about.name ? "" : about.bar;
  setText(name, about.name);
  setText(query(".cashier"), [about.cashier, bar].filter(Boolean).join(" · "));
  setText(clock, [Math.floor(about.minute / 60), about.minute % 60].map((part) => String(part).padStart(2, "0")).join(":"));
  setText(test, TEXTS.isTest);
  test.hidden = !about.is_test;
  const outage = about.has_network ? TEXTS.noLedger : TEXTS.noNetwork;
  setText(alone, about.courier_by ? TEXTS.courierBy(about.courier_by) : outage);
  alone.hidden = about.has_network && !about.lacks_ledger && !about.courier_by;
  alone.classList.toggle("due", !!about.courier_by);
  // Both do not fit, and a courier resolves both.
  setText(here, about.here_only_minor && !about.courier_by ? TEXTS.hereOnly(money(about.here_only_minor)) : "");
  drawCatchUp(about.catch_up_percent ?? null);
}

function drawCatchUp(percent) {
  const [figure, bar] = [".catch-up", ".status progress"].map(query);
  figure.hidden = bar.hidden = percent === null;
  bar.value = percent ?? 0;
  bar.ariaLabel = TEXTS.catchingUp(bar.value);
  setText(figure, bar.ariaLabel);
}
