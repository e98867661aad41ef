// A fallback for browsers without the container query units cqw and cqh (Safari before 16). It reloads the stylesheets
// with custom properties in place of those units, and keeps the properties equal to 1% of each container's size.

const UNIT = /(\d*\.?\d+)(cq[wh])\b/g;
const COMMENT = /\/\*.*?\*\//gs;
const CONTAINER_RULE = /([^{}]+)\{[^{}]*container-type: *([\w-]+)/g;

function track(container, type) {
  new ResizeObserver(([{ contentRect }]) => {
    container.style.setProperty("--cqw", `${contentRect.width / 100}px`);
    if (type === "size") container.style.setProperty("--cqh", `${contentRect.height / 100}px`);
  }).observe(container);
}

async function convert(sheet) {
  const source = sheet.href ? await (await fetch(sheet.href)).text() : sheet.ownerNode.textContent;
  const text = source.replace(COMMENT, "");
  while (sheet.cssRules.length) sheet.deleteRule(0);
  // The content security policy forbids <style> elements, and insertRule takes a single rule.
  sheet.insertRule(`@media all { ${text.replace(UNIT, "calc($1 * var(--$2))")} }`);
  for (const [, selector, type] of text.matchAll(CONTAINER_RULE)) {
    for (const container of document.querySelectorAll(selector)) track(container, type);
  }
}

if (!CSS.supports("width", "1cqw")) addEventListener("load", () => [...document.styleSheets].forEach(convert));
