// Runs the task of phone_uplink_tasks.js that suits where the phone is, and words its status.
// biome-ignore-all lint/correctness/noUnusedVariables: The page's scripts share one scope.

const NO_UPLINK = _("No connection to the ledger over mobile data. This page keeps trying.");

function chooseUplinkTask() {
  if (!mayUseMobileData() || mobileData.venue !== venue) return null;
  if (!here) return misses ? Delivery : null;
  return here.uplink?.needed && !here.uplink.revoked ? Relay : null;
}

let uplinkTask = null;
let uplinkRun = null;
let uplinkSituation = [];
let wasHidden = false;
document.addEventListener("visibilitychange", () => {
  wasHidden = !document.hidden;
});

async function followUplink() {
  // While this tab was hidden, another may have changed what is stored.
  if (venue && (venue !== mobileData.venue || wasHidden)) {
    wasHidden = false;
    await loadMobileData();
  }
  if (here?.uplink && mobileData.venue === here.venue) await rememberUplink(here);
  const Task = chooseUplinkTask();
  const situation = [Task, venue, here?.place, mobileData.address];
  if (situation.every((value, index) => value === uplinkSituation[index])) return;
  uplinkSituation = situation;
  uplinkTask?.stopped.abort();
  await uplinkRun;
  uplinkTask = Task && new Task();
  uplinkRun = uplinkTask?.run();
}

async function runUplink() {
  for (;;) {
    await followUplink();
    await sleep(UPLINK_TICK_MS);
  }
}

// Planning a walk's load takes the bar's processor, which the rounds of an online check need first.
const mustPostponePlan = () => Boolean(uplinkTask?.isChecking && !uplinkTask.error);

const isRelaying = () => Boolean(uplinkTask?.reachesLedger && here?.uplink?.relayed);

// Returns the status that replaces a walk to the ledger, if any. Other zones still need their visits.
function uplinkStatus(next, sum) {
  if (next && next.reason !== "sales") return null;
  const hasSales = hasSalesToDeliver();
  const isAsking = mobileData.address && mobileData.isAllowed === undefined;
  const knowsWay = route.stops.some((stop) => stop.reason === "sales" && stop.bar);
  if (isAsking && hasSales && !knowsWay) {
    return { light: "amber", word: _("ANSWER BELOW"), sum, say: MOBILE_DATA_QUESTION };
  }
  if (!uplinkTask) return null;
  if (uplinkTask.error) return here && failedUplinkStatus(hasSales, sum);
  if (isRelaying()) {
    const say = _("This phone connects {place} to the ledger. Leave it here if you can, with the screen on.", here);
    return { light: "green", word: _("CONNECTED"), say };
  }
  if (!hasSales || !uplinkTask.isSending()) return null;
  return { word: _("Sending"), sum, say: _("Delivering over mobile data. Keep this page open.") };
}

function failedUplinkStatus(hasSales, sum) {
  const hasBothNetworks = uplinkTask.hasConnected || uplinkTask.error.status;
  if (hasBothNetworks) return hasSales ? null : { word: _("No connection"), sum, say: NO_UPLINK };
  if (!hasSales || failuresAway >= NO_SIGNAL_FAILURES) return null;
  const say = _("Walk out of range, or turn Wi-Fi off for a moment. This phone then delivers over mobile data.");
  return { light: "amber", word: _("LEAVE THIS WI-FI"), sum, say };
}

// Says what the phone must do to stay connected. A page that is served over HTTP cannot keep the screen on itself.
function relayNote() {
  if (!(uplinkTask instanceof Relay)) return "";
  if (uplinkTask.hasConnected) {
    return sentences(
      _("Keep this phone unlocked and charging."),
      _("On an iPhone, set Auto-Lock to Never and turn off Low Power Mode."),
    );
  }
  if (!uplinkTask.error || uplinkTask.error.status) return "";
  return _("Connecting a bar needs Wi-Fi and mobile data at once, as on an iPhone. Android uses one at a time.");
}

function uplinkNote() {
  if (here?.uplink?.revoked) return _("{place} is revoked. Go to another bar for current directions.", here);
  if (isRelaying() && currentStatus().stop)
    return _("While this phone is here, it connects {place} to the ledger.", here);
  const error = uplinkTask?.error;
  const refusal = error?.status ? error.message : uplinkTask?.rejection;
  if (refusal) return sentences(_("Delivery over mobile data was refused."), details(refusal));
  if (error) return NO_UPLINK;
  return uplinkTask?.reachesLedger === false ? _("Mobile data works, but the ledger is down. Tell the office.") : "";
}

setTimeout(runUplink); // phone.js, which has the page's state, runs after this script.
