// A tap's expected result, laid out invisibly while the wristband is written, so that the real result only reveals it.
// It is a copy of the card in a closed shadow tree, which neither a screen reader nor the page's selectors can reach.
import { createElement, query, queryAll, showCard } from "./card.js";

export class Preview {
  #host = createElement("div", { className: "preview", inert: true });
  #root = this.#host.attachShadow({ mode: "closed" });
  #content = createElement("div", { className: "copy" });
  #marker = createElement("span");
  #prepared = "";

  constructor() {
    const sheets = queryAll("link[rel=stylesheet]").map((link) => link.cloneNode());
    this.#root.append(...sheets, query("svg").cloneNode(true), this.#content);
    query(".card").append(this.#host, this.#marker);
  }

  prepare(face) {
    if (face.light !== "green") return; // This screen is busy with another guest.
    this.hide();
    this.#content.dataset.theme = document.documentElement.dataset.theme;
    const card = query(".card").cloneNode();
    card.append(query(".faces").cloneNode(true));
    this.#content.replaceChildren(card);
    showCard(face, this.#root);
    this.#prepared = JSON.stringify(face);
  }

  // Cover the card with the copy if it shows exactly `face`, and return whether it does.
  reveal(face, number) {
    if (this.#prepared !== JSON.stringify(face)) return false;
    this.#prepared = "";
    this.#host.classList.add("revealed");
    // Element Timing ignores shadow trees, so a speck of text reports this frame.
    const marker = createElement("span", { className: "marker", textContent: ".", ariaHidden: "true" });
    marker.setAttribute("elementtiming", number);
    this.#marker.replaceWith(marker);
    this.#marker = marker;
    return true;
  }

  hide() {
    this.#host.classList.remove("revealed");
  }
}
