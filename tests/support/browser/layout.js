// Run in a page by tests/support/browser/layout.py: what is cut off, and what is too small for a finger.
((scrolls, finger) => {
  const wrong = [], close = 1.5;
  const clips = (e) => getComputedStyle(e).overflow !== "visible" || e === document.body;
  const box = (e) => e === document.body ? new DOMRect(0, 0, innerWidth, innerHeight) : e.getBoundingClientRect();
  const isOut = (a, b) => a.left < b.left - close || a.top < b.top - close || a.right > b.right + close || a.bottom > b.bottom + close;
  const walker = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT);
  const seen = [];
  for (let node = walker.nextNode(); node; node = walker.nextNode()) {
    const text = node.textContent.trim(), parent = node.parentElement;
    if (!text || !parent.offsetParent || parent.closest(scrolls)) continue;
    const range = document.createRange();
    range.selectNodeContents(node);
    const lines = [...range.getClientRects()].filter((r) => r.width && r.height);
    for (let e = parent; e; e = e.parentElement) {
      // A line's box is higher than its letters.
      if (clips(e) && lines.some((r) => isOut(new DOMRect(r.x, r.y + r.height * 0.15, r.width, r.height * 0.7), box(e)))) {
        wrong.push(`cut: ${text}`);
        break;
      }
    }
    seen.push([text, parent, lines]);
  }
  for (const [text, parent, lines] of seen) {
    for (const [other, another, others] of seen) {
      if (parent === another || text >= other) continue;
      const over = (a, b) => Math.min(a.right, b.right) - Math.max(a.left, b.left) > 2
        && Math.min(a.bottom - a.height * 0.2, b.bottom - b.height * 0.2) - Math.max(a.top + a.height * 0.2, b.top + b.height * 0.2) > 1;
      if (lines.some((a) => others.some((b) => over(a, b)))) wrong.push(`over each other: ${text}, ${other}`);
    }
  }
  for (const button of document.querySelectorAll("button")) {
    const b = button.getBoundingClientRect();
    if (!b.width || button.closest(scrolls)) continue;
    if (Math.min(b.width, b.height) < finger) wrong.push(`small: ${button.textContent} ${Math.round(b.width)}x${Math.round(b.height)}`);
    if (isOut(b, box(document.body))) wrong.push(`outside: ${button.textContent}`);
  }
  return [...new Set(wrong)];
})
