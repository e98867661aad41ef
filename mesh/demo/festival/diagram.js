// The diagram of the mesh: its links, and who has the latest payments.
import { send } from "./api.js";
import { append, control, onPress, plural, query, setAttributes, setText } from "./dom.js";

// Centres, in the units of the SVG's viewBox.
const DEVICES = {
  Till: [66, 87],
  "Main Bar": [240, 87],
  "Beach Bar": [414, 87],
  Gateway: [240, 173],
  Ledger: [414, 173],
};
const PHONE_PLACES = { Till: [66, 22], "Main Bar": [240, 22], "Beach Bar": [414, 22], Gateway: [66, 173] };
const SLOTS = 8;
const LINK_TEXTS = { up: "connected", down: "disconnected", connecting: "reconnecting" };

const diagram = query("#diagram");
const links = append(diagram, "g");
const phoneLink = append(diagram, "path", { class: "wifi" });
const phone = addNode("Phone", 42);
const nodes = new Map(Object.keys(DEVICES).map((name) => [name, addNode(name, 60)]));

for (const place of Object.keys(PHONE_PLACES)) {
  const button = append(query("#walk"), "button", { type: "button", "data-control": `walk ${place}` }, place);
  onPress(button, () => send("walk", place));
}

function addNode(name, height) {
  const node = append(diagram, "g", { class: "node", "data-node": name, "data-register": name });
  const top = -height / 2;
  append(node, "rect", { class: "box", x: -63, y: top, width: 126, height, rx: 9 });
  append(node, "text", { class: "name", x: -54, y: top + 18 }, name);
  const note = name in DEVICES ? { x: -54, y: top + 52 } : { x: 54, y: top + 18, "text-anchor": "end" };
  append(node, "text", { class: "note", ...note });
  for (let slot = 0; slot < SLOTS; slot++) {
    append(
      append(node, "rect", { class: "slot", x: -54 + 14 * slot, y: top + 25, width: 10, height: 10, rx: 2 }),
      "title",
    );
  }
  const badge = append(node, "g", { class: "badge", transform: `translate(48 ${top + 13})` });
  append(badge, "title", {}, "Has detected the latest double spend");
  append(badge, "circle", { r: 8 });
  append(badge, "text", { y: 4.5, "text-anchor": "middle" }, "!");
  return node;
}

function drawNode(node, [x, y], latest, note) {
  node.style.transform = `translate(${x}px, ${y}px)`;
  setText(node.querySelector(".note"), note);
  for (const [index, slot] of node.querySelectorAll(".slot").entries()) {
    const payment = latest[index];
    setAttributes(slot, { "data-register": payment?.register ?? "", "data-here": payment?.is_here ?? "" });
    setText(slot.firstChild, payment ? `${payment.amount} at ${payment.register}` : "");
  }
}

function addLink([[x1, y1], [x2, y2]]) {
  const link = append(links, "g", { class: "link" });
  append(link, "line", { x1, y1, x2, y2 });
  append(link, "path", { d: `M${(x1 + x2) / 2 - 5} ${(y1 + y2) / 2 - 5}l10 10m0-10l-10 10` });
  return link;
}

function noteOf(name, state) {
  const { missing } = state.nodes[name];
  const own = state.links.filter(({ ends }) => ends.includes(name)).map((link) => link.state);
  if (state.registers[name]?.power === "off") return "No power";
  if (state.nodes[name].is_revoked) return "Revoked";
  if (own.includes("connecting") && !own.includes("up")) return "Reconnecting…";
  return missing ? `${plural(missing, "payment")} behind` : "Up to date";
}

export function drawDiagram(state) {
  const description = [];
  for (const [name, node] of nodes) {
    const { latest, missing } = state.nodes[name];
    drawNode(node, DEVICES[name], latest, noteOf(name, state));
    node.classList.toggle("behind", missing > 0);
    node.classList.toggle("off", state.registers[name]?.power === "off");
    node.classList.toggle("informed", name in (state.cases.at(-1)?.was_offline ?? {}));
    description.push(`${name}: ${noteOf(name, state)}.`);
  }
  for (const [index, link] of state.links.entries()) {
    setAttributes(links.children[index] ?? addLink(link.ends.map((name) => DEVICES[name])), {
      "data-state": link.state,
    });
    description.push(`${link.ends.join(" and ")} are ${LINK_TEXTS[link.state]}.`);
  }
  const place = state.courier_at;
  const { latest, stored } = state.nodes.Courier;
  const isInRange = (state.registers[place]?.power ?? "on") === "on";
  drawNode(phone, PHONE_PLACES[place], latest, `has ${stored}`);
  setAttributes(phoneLink, { d: isInRange ? `M${PHONE_PLACES[place]}L${DEVICES[place]}` : "M0 0" });
  for (const other of Object.keys(PHONE_PLACES))
    setAttributes(control(`walk ${other}`), { "aria-pressed": other === place });
  description.push(`The phone is at ${place} with ${plural(stored, "payment")}.`);
  setAttributes(diagram, { "aria-label": description.join(" ") });
}
