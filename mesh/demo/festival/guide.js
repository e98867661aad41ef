// The guide's steps and its next hint. The server decides when a step is done (guide.py).
import { append, control, query, setAttributes, setText } from "./dom.js";

const FINISHED = {
  text: "Done: the clone was caught offline, and each sale was posted once.",
  lesson: "Now try to lose money: pull a wristband away, cut the power, reuse the ticket, or let the crowd in.",
};

let chosen = ""; // The step that the visitor has picked out of order.

// Returns the hint that is shown, if any.
export function drawGuide({ guide, is_scripted: isScripted, narration }) {
  const open = guide.filter((step) => step.hint);
  const current = open.find((step) => step.title === chosen) ?? open[0];
  const list = query("#guide ol");
  for (const [index, step] of guide.entries()) {
    setAttributes(list.children[index]?.firstChild ?? addStep(list, step.title), {
      "aria-current": step === current && "step",
      "aria-label": step.hint ? step.title : `${step.title}, done`,
      "data-done": !step.hint,
    });
  }
  const [hint, lesson] = isScripted ? narration : [(current?.hint ?? FINISHED).text, (current ?? FINISHED).lesson];
  setText(query("#hint"), hint);
  setText(query("#lesson"), lesson);
  query("#guide ol").hidden = isScripted;
  return isScripted ? null : current?.hint;
}

// Highlights the hint's control, or first its wristband if the visitor holds another.
export function highlight(hint, selected) {
  const needsOther = hint?.wristband && hint.wristband !== selected.name && !hint.control.startsWith("screen");
  const next = hint && control(needsOther ? `take ${hint.wristband}` : hint.control);
  for (const one of document.querySelectorAll("[data-control]")) one.classList.toggle("next", one === next);
}

function addStep(list, title) {
  const button = append(append(list, "li"), "button", { type: "button" }, title);
  button.addEventListener("click", () => {
    chosen = title;
  });
  return button;
}
