// Run in the register's page by inspected_screen.py: what is hidden from staff, and a name for the current screen.
(async (total, checkLayout) => {
  await new Promise((done) => requestAnimationFrame(() => setTimeout(done))); // Resize observers have run by then.
  const all = (selector) => [...document.querySelectorAll(selector)].filter((element) => element.offsetParent);
  const text = (selector) => all(selector).map((element) => element.textContent).join(" ");
  // True if the element is on top at its centre and near both ends of `box`. Outside the viewport nothing is.
  const isOnTop = (element, { left, right, top, bottom }) => {
    const x = (left + right) / 2, y = (top + bottom) / 2, inset = (bottom - top) / 4;
    const points = [[x, y], [left + 2, y], [right - 2, y], [x, top + inset], [x, bottom - inset]];
    return points.every((point) => element.contains(document.elementFromPoint(...point)));
  };
  const textBox = (element) => {
    const range = document.createRange();
    range.selectNodeContents(element);
    return range.getBoundingClientRect();
  };

  const buttons = all("button").filter((button) => !button.closest(".order")); // The order's lines scroll.
  const problems = buttons.filter((button) => !isOnTop(button, button.getBoundingClientRect())).map((button) => `covered: ${button.textContent}`);
  const sums = all(".faces:not(.across) .sum, .staff .sum, .tenders :first-child, .sell .go span").filter((sum) => sum.textContent.replace("−", "") === total);
  if (total && !sums.some((sum) => isOnTop(sum, textBox(sum)))) problems.push(`the total ${total} is not fully visible`);

  const lines = all(".order li").length, { light } = document.querySelector(".faces").dataset;
  const card = lines ? `order ${lines > 6 ? "long" : "short"}` : `${document.querySelector(".guest .word span").textContent} ${light}`;
  const desk = text(".title") || (all(".keys").length ? "" : document.querySelector(".desk").dataset.side);
  const kinds = [all(".tenders").length ? "notes" : "", all(".faces.long").length ? "long" : "", text(".staff .say").match(/change|rounded|another/i)];
  const name = [card, ...kinds, text(".note"), text(".actions > button"), desk].join(" ").toLowerCase().match(/[a-z]+/g).join("-");
  return { problems: [...problems, ...checkLayout()], name };
})
