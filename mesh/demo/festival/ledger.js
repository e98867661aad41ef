// The ledger's totals, and the latest double spend with its proof.
import { request, send } from "./api.js";
import { append, control, onPress, plural, query, setBusy, setText } from "./dom.js";

const VERIFY = "$ tapmesh cases verify case.cbor --root venue.pem";

let latestCase;

onPress(control("resend"), () => send("resend"));
onPress(query("#open-proof"), showProof);

export function drawLedger({ ledger, resend, is_resending: isResending }) {
  setText(query("#sales"), ledger?.sales ?? "No response");
  const balance = ledger?.is_balanced ? "Books balanced" : "Books NOT balanced";
  setText(query("#balance"), ledger ? `in wristband sales\n${balance}` : "");
  setText(
    query("#resent"),
    isResending ? "Waiting for the ledger to catch up, then resending…" : describeResend(resend),
  );
  query("#resent").classList.toggle("unchanged", Boolean(resend?.is_unchanged));
  setBusy(control("resend"), isResending);
}

function describeResend(resend) {
  if (!resend) return "The gateway may send an entry many times. The ledger posts it once.";
  const counts = `${resend.resent} entries resent, ${resend.new} new.`;
  if (resend.is_unchanged) return `${counts}\nUnchanged: ${resend.sales} before and after.`;
  return `${counts} Other payments arrived meanwhile, so try again to compare.`;
}

export function drawCase({ cases }) {
  const panel = query("#case");
  if (JSON.stringify(cases.at(-1)?.taps) !== JSON.stringify(latestCase?.taps)) drawTaps(cases.at(-1)?.taps ?? []);
  latestCase = cases.at(-1);
  panel.classList.toggle("found", cases.length > 0);
  query("#open-proof").hidden = !latestCase;
  setText(panel.querySelector("h2"), latestCase ? `Double spend: ${latestCase.wristband}` : "Double spends");
  setText(panel.querySelector("p"), describeCase(cases.length - 1));
}

function describeCase(earlier) {
  if (!latestCase) return "None so far. When two histories of one wristband meet, their signed taps appear here.";
  const [[first, wasOffline]] = Object.entries(latestCase.was_offline);
  return `Caught${wasOffline ? " offline" : ""} at ${first}.${earlier ? ` ${plural(earlier, "earlier case")}.` : ""}`;
}

function drawTaps(taps) {
  const table = query("#case table");
  table.replaceChildren();
  for (const tap of taps) {
    const row = append(table, "tr", { title: `Signed entry ${tap.seq} of its log: ${tap.entry}` });
    const time = new Date(tap.time_ms).toLocaleTimeString("en-GB");
    for (const text of [tap.reader, time, `#${tap.entry.slice(0, 6)}`, tap.amount]) append(row, "td", {}, text);
  }
}

async function showProof() {
  const dialog = query("#proof");
  const output = dialog.querySelector("pre");
  for (const link of dialog.querySelectorAll("a")) link.removeAttribute("href");
  setText(output, `${VERIFY}\n…`);
  dialog.showModal();
  try {
    const { files, verdict } = await request(`/proof?case=${latestCase.id}`);
    for (const link of dialog.querySelectorAll("a"))
      link.href = `data:application/octet-stream;base64,${files[link.download]}`;
    setText(output, `${VERIFY}\n${verdict}`);
  } catch (error) {
    setText(output, `${VERIFY}\n${error.message}`);
  }
}
