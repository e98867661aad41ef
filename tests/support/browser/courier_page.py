"""The courier page without a device, for tests and screenshots that set its state."""

import json

import trio

from mesh.courier.page import PageServer
from mesh.payments.courier.server import load_payment_page

LOG = "ab" * 16
SALES = {
    "name": f"{LOG}.1.5.{'0' * 16}",
    "bar": "Forest Bar",
    "minor": 7500,
    "safeMinor": 4550,
    "open": True,
    "taken": 0,
}


def open_courier_page(browser, directory, language="en"):
    """Open the page from a file in `directory`, as a device serves it to a browser with this language."""
    served = trio.run(PageServer(load_payment_page(), {}).respond, "/", language)
    (directory / "phone.html").write_bytes(served.body)
    page = browser.open((directory / "phone.html").as_uri(), 390, 844)
    page.call("Page.bringToFront")
    page.until("misses > 0")
    page.run("visitDevice = () => new Promise(() => {}); isFirstUse = false; about = { currency: 'EUR' }")
    page.run("followUplink = async () => {}")
    page.run(f"openVenue({directory.name!r})")
    return page


def errand(*stops, name="a", kind="block"):
    return {"id": name, "type": kind, "entries": [{"log": LOG, "seq": 7}], "stops": list(stops), "source": "Main Gate"}


def stop(zone, reason, bar=None, **fields):
    return {"zone": zone, "bar": bar, "reason": reason, "access_points": [], "age_ms": 3_120_000, "wait_ms": 0} | fields


_BAR = {"place": "Lakeside Terrace Bar", "zone": "campsite", "can_seal": True, "sells": True}
_GATEWAY = {"place": "Main Gate", "zone": "main", "can_seal": True, "forwards": True, "sells": False}
_RELAYED = _BAR | {"uplink": {"relayed": True}}
_CUT_OFF = _BAR | {"uplink": {"needed": True}}
_CARGO = [SALES | {"minor": 1_288_850}, SALES | {"name": SALES["name"].replace("ab", "cd"), "bar": _BAR["place"]}]
_FAR = {"zone": "forest stage"}
_MANY = errand(_FAR, {"zone": "lake"}, {"zone": "main", "bar": "Food Truck"}, kind="decision")
_GATES = [{"name": f"Production office {number} behind the main stage", "zone": "main"} for number in range(4)]
_LISTS = [errand(_FAR, name=kind, kind=kind) | {"expires": 1e15} for kind in ("prices", "staff", "stock", "settings")]
_ROUND = [stop("forest stage", "overdue"), stop("lake", "no_contact"), stop("campsite", "waiting", wait_ms=1e6)]
STATES = {
    "first use": {"isFirstUse": True},
    "nothing to carry": {"here": _BAR},
    "downloading": {"here": _BAR, "visit": {}, "transfers": [one | {"direction": "download"} for one in _CARGO]},
    "syncing": {"here": _BAR, "visit": {}, "transfers": [{"direction": "upload", "bytes": 12_400_000}]},
    "to the gateway": {"here": _BAR, "cargo": _CARGO, "gateways": [{"name": "Main Gate", "zone": "main"}]},
    "long gateway name": {"here": _BAR, "cargo": _CARGO, "gateways": [{"name": "W" * 64}]},
    "several gateways": {"here": _BAR, "cargo": _CARGO, "gateways": _GATES, "errands": _LISTS},
    "new lists": {"here": _GATEWAY, "errands": _LISTS},
    "lists delivered": {"here": _BAR, "visit": {"isSynced": True, "hasDeliveredLists": True}},
    "on the way": {"cargo": _CARGO},
    "not all fit": {"here": _BAR, "cargo": _CARGO, "visit": {"isSynced": True, "leftBehind": True}, "isFull": True},
    "uploading": {"here": _GATEWAY, "cargo": _CARGO, "visit": {}, "transfers": [_CARGO[0] | {"direction": "upload"}]},
    "delivered": {"here": _GATEWAY, "cargo": [one | {"gate": True} for one in _CARGO]},
    "arrived": {"here": _GATEWAY, "cargo": [one | {"open": False} for one in _CARGO]},
    "settling": {"here": _GATEWAY, "cargo": _CARGO, "visit": {"isSynced": True, "changedAt": 1e12}, "stops": _ROUND},
    "overdue": {"here": _GATEWAY, "stops": _ROUND},
    "acknowledgements": {"stops": [stop("forest stage", "acknowledgements", access_points=3 * [_BAR["place"]])]},
    "go to a zone": {"here": _GATEWAY, "errands": [errand(_FAR)]},
    "go to a bar": {"errands": [errand({"zone": "campsite", "bar": _BAR["place"]}, kind="revocation")]},
    "three stops": {"cargo": _CARGO, "errands": [_MANY, _MANY | {"id": "b"}]},
    "five stops": {"errands": [_MANY, errand(_FAR, {"zone": "north"}, {"zone": "south"}, name="b")]},
    "one trip": {"cargo": _CARGO, "errands": [errand({"zone": "main"}, kind="reissue")]},
    "confirming": {"here": _BAR, "visit": {"isSynced": True, "changedAt": 1e12}, "errands": [errand(_BAR)]},
    "go back": {"here": _BAR, "errands": [errand(_BAR)]},
    "unconfirmed": {"here": _BAR, "visit": {"isSynced": True, "hasDelivered": True, "unconfirmed": [{"bar": "Spare"}]}},
    "failed": {"here": _BAR, "cargo": _CARGO, "failure": "the request is too large."},
    "damaged data": {"here": _BAR, "rejection": 400},
    "key warnings": {"here": _BAR | {"key_needs_repair": True}, "cargo": _CARGO, "rejection": 409},
    "mobile data question": {"here": _BAR, "cargo": _CARGO, "mobileData": {"usedBytes": 0}},
    "data use": {"here": _CUT_OFF, "cargo": _CARGO, "mobileData": {"usedBytes": 0}},
    "metered data use": {"here": _CUT_OFF | {"metered": True}, "cargo": _CARGO, "mobileData": {"usedBytes": 0}},
    "mobile data off": {"cargo": _CARGO, "mobileData": {"isAllowed": False}},
    "relaying": {"here": _RELAYED, "uplink": {"reachesLedger": True, "hasConnected": True}},
    "relaying with a stop": {"here": _RELAYED, "uplink": {"reachesLedger": True}, "stops": [stop("lake", "waiting")]},
    "sending": {"cargo": _CARGO, "uplink": {}},
    "one network at a time": {"here": _BAR, "cargo": _CARGO, "uplink": {"error": {}}},
    "relay lost": {"here": _RELAYED, "uplink": {"error": {}, "hasConnected": True}},
    "revoked bar": {"here": _BAR | {"uplink": {"revoked": True}}},
    "no signal": {"cargo": _CARGO, "uplink": {"error": {}}},
    "pass refused": {"here": _BAR, "cargo": _CARGO, "uplink": {"error": {"status": 403, "message": "Tent is revoked"}}},
    "ledger down": {"here": _RELAYED, "cargo": _CARGO, "uplink": {"reachesLedger": False}},
    "no key or storage": {"here": _BAR | {"can_seal": False}, "hasStorage": False},
}
"""Every state of the page, with long names and large amounts."""
_SHOW = """((given) => {
  ({ here = null, visit = { isSynced: true }, transfers = [], errands = [] } = given);
  ({ failure = "", isFirstUse = false, hasStorage = true } = given);
  carried = new Map((given.cargo ?? []).map((chunk) => [chunk.name, chunk]));
  about.gateways = given.gateways;
  route = { stops: given.stops ?? [], visits: [], plannedAt: Date.now() };
  const address = (given.mobileData || given.uplink) && "https://example.invalid/";
  mobileData = { venue, address, devices: [], usedBytes: 123e6, isAllowed: given.uplink && true, ...given.mobileData };
  uplinkTask = given.uplink && Object.assign(here ? new Relay() : new Delivery(), given.uplink);
  inMemory.clear();
  if (given.isFull) inMemory.set(given.cargo[0].name, null);
  const message = given.rejection === 400 ? "the chunk was modified in transit or does not match its name."
    : "the chunk is encrypted under a key that this device has not received.";
  remark = given.rejection ? describeRejection({ bar: "Forest Bar" }, { status: given.rejection, message }) : "";
  render();
})"""


def show_state(page, name):
    page.run(f"{_SHOW}({json.dumps(STATES[name])})")
