// The guide's steps and its next hint. The server decides when a step is done (guide.py).
import { append, control, query, setAttributes, setText } from "./dom.js";

const FINISHED = {
  text: "Done: the clone was caught offline, and each sale was posted once.",
  lesson: "Now try to lose money: pull a wristband away, cut the power, or let the crowd in.",
};

let chosen = ""; // The step that the visitor has picked out of order.

// Returns the hint that is shown, if any.
export function drawGuide({ guide, is_scripted: isScripted }) {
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
  setText(query("#hint"), isScripted ? "A script is playing." : (current?.hint ?? FINISHED).text);
  setText(query("#lesson"), (current ?? (isScripted ? guide.at(-1) : FINISHED)).lesson);
  const next = current && !isScripted ? control(current.hint.control) : null;
  for (const one of document.querySelectorAll("[data-control]")) one.classList.toggle("next", one === next);
  return current?.hint;
}

function addStep(list, title) {
  const button = append(append(list, "li"), "button", { type: "button" }, title);
  button.addEventListener("click", () => {
    chosen = title;
  });
  return button;
}
