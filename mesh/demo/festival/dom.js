// Small DOM helpers. The page updates its elements in place, so that focus and animations survive each new state.

export const query = (selector) => document.querySelector(selector);
export const control = (name) => query(`[data-control="${name}"]`);
export const fromTemplate = (id) => query(`#${id}`).content.firstElementChild.cloneNode(true);
export const plural = (count, noun) => `${count} ${noun}${count === 1 ? "" : "s"}`;

// Unchanged text is left alone: screen readers would announce it again.
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

export function setAttributes(element, attributes) {
  for (const [name, value] of Object.entries(attributes)) {
    if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
  }
}

// Appends an HTML or SVG element, whichever `parent` is.
export function append(parent, tag, attributes = {}, text = "") {
  const element = document.createElementNS(parent.namespaceURI, tag);
  setAttributes(element, attributes);
  element.textContent = text;
  return parent.appendChild(element);
}

export const isOn = (button) => button.getAttribute("aria-checked") === "true";
export const setSwitch = (button, on) => setAttributes(button, { "aria-checked": on });

// Unlike `disabled`, this keeps the keyboard's focus on the button.
export const setBusy = (button, isBusy) => setAttributes(button, { "aria-disabled": isBusy });

export function onPress(button, act) {
  button.addEventListener("click", () => {
    if (button.getAttribute("aria-disabled") !== "true") act();
  });
}
