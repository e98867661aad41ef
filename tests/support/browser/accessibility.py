"""Checks a page at each size and in both themes, without loading it again."""

from collections import defaultdict

from tests.support.browser.axe import COLOUR_RULES, all_findings

SIZES = ((390, 844), (800, 480), (1280, 800))
_UNFOLD = "for (const part of document.querySelectorAll('details')) { part.name = ''; part.open = true }"
_WATCH_FOCUS = """(() => {
  const actions = "a[href], summary, :is(button, input, select, textarea):enabled";
  window.unreached = new Set([...document.querySelectorAll(actions)].filter((one) => one.checkVisibility()));
  addEventListener("focusin", ({ target }) => {
    // Tab stops at one radio button of a group, and the arrow keys at the others.
    const isPeer = (one) => target.type === "radio" && one.form === target.form && one.name === target.name;
    for (const one of unreached) if (one === target || isPeer(one)) unreached.delete(one);
  });
  return unreached.size;
})()"""
_STOPS_PER_ACTION_MAX = 7
"""Tab stops at each part of a date and time."""


def prepare_tab(page):
    """Give a tab the keyboard, and stop its refreshes: a part that is replaced would be judged without its styles."""
    page.call("Page.bringToFront")
    page.call("Page.enable")
    page.call("Page.addScriptToEvaluateOnNewDocument", source="fetch = () => new Promise(() => {})")


def inspect_page(page):
    """Return each finding once, with the sizes and themes that have it. Everything is unfolded first."""
    page.run(_UNFOLD)
    views = defaultdict(list)
    for width, height in SIZES:
        page.size(width, height)
        for theme, rules in (("dark", COLOUR_RULES), ("light", None)):
            page.call("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": theme}])
            page.next_frame()
            for finding in all_findings(page, rules) + _overflow(page, width):
                views[finding].append(f"{width} px {theme}")
    return [f"{finding} ({', '.join(where)})" for finding, where in views.items()] + _unreached_actions(page)


def _overflow(page, width):
    """A phone zooms out of a page that is too wide, so `innerWidth` would grow with it."""
    actual = page.run("document.documentElement.scrollWidth")
    return [f"{actual} px wide"] if actual > width else []


def _unreached_actions(page):
    for _ in range(_STOPS_PER_ACTION_MAX * page.run(_WATCH_FOCUS)):
        page.press("Tab")
        if not page.run("unreached.size"):
            break
    return page.run("[...unreached].map((one) => `Tab does not reach ${one.outerHTML}`)")
