"""Served scripts and stylesheets avoid features that the oldest supported browsers lack (docs/guide/run-the-night.md).

No such browser is available to the tests, so this checks the source. The versions are from MDN's compatibility data.
"""

import re

import pytest

from tests.support.paths import TREE

TOO_NEW = {
    "js": {
        "regex lookbehind (Safari 16.4)": r"\(\?<[=!]",
        "regex flag v (Safari 17)": r"/[dgimsy]*v[dgimsy]*[,).;]",
        "static initialisation block (Safari 16.4)": r"\bstatic\s*\{",
        "import attributes (Safari 17.2)": r"\bfrom \S+ with\b",
        "copying array methods (Safari 16)": r"\.(toSorted|toReversed|toSpliced|with)\(",
        "set methods (Safari 17)": r"\.(union|intersection|difference|isSubsetOf|isSupersetOf|isDisjointFrom)\(",
        "iterator helpers (Safari 18.4)": (
            r"(?<!Object)\.(keys|values|entries)\(\)\.(map|filter|some|every|find|reduce|forEach|flatMap|toArray)\("
        ),
        "static helpers (Safari 16 and later)": (
            r"\b((Object|Map)\.groupBy|Array\.fromAsync|Promise\.(withResolvers|try)|AbortSignal\.(timeout|any)"
            r"|URL\.(parse|canParse)|RegExp\.escape)\("
        ),
        "DOM features (Safari 16 and later)": (
            r"\b(requestIdleCallback|requestSubmit|checkVisibility|showPopover|startViewTransition|adoptedStyleSheets"
            r"|OffscreenCanvas|userActivation|screen\.orientation)\b"
        ),
    },
    "css": {
        "container queries (Safari 16; container_units.js covers only cqw and cqh)": (
            r"@container|\bcontainer(-name)?:|\dcq(i|b|min|max)\b|-[\d.]+cq[wh]\b"
        ),
        "nesting (Safari 16.5)": r"&",
        "range syntax in media queries (Safari 16.4)": r"@media[^{]*[<>]",
        "newer at-rules (Safari 16.4 and later)": r"@(property|scope|starting-style)\b",
        "newer functions (Safari 16.2 and later)": r"\b(color-mix|light-dark|round|mod|rem|pow|sqrt|abs|sign)\(",
        "subgrid (Safari 16) and line-height units (Safari 16.4)": r"\bsubgrid\b|\dr?lh\b",
    },
}
SERVED = sorted(
    path.relative_to(TREE)
    for package in ("mesh", "reader", "gateway")
    for suffix in TOO_NEW
    for path in (TREE / package).rglob(f"*.{suffix}")
)


def too_new(text, suffix):
    code = re.sub(r"/\*.*?\*/", "", text, flags=re.DOTALL)
    return [feature for feature, pattern in TOO_NEW[suffix].items() if re.search(pattern, code)]


def test_served_files_run_in_the_oldest_supported_browsers():
    found = {str(path): too_new((TREE / path).read_text(encoding="utf-8"), path.suffix[1:]) for path in SERVED}
    assert {"reader/screen/grid.js", "mesh/web/look.css", "mesh/dashboard/dashboard.js"} <= set(found)
    assert {path: features for path, features in found.items() if features} == {}


@pytest.mark.parametrize(
    ("text", "suffix"),
    [
        (r"name.split(/(?<=[\s-])/)", "js"),
        ("fetch(path, { signal: AbortSignal.timeout(8000) })", "js"),
        ("goods.values().some(Boolean)", "js"),
        ("@container (min-width: 20rem) { p { margin: 0 } }", "css"),
        ("@media (width < 400px) { p { margin: 0 } }", "css"),
    ],
)
def test_newer_syntax_is_detected(text, suffix):
    assert len(too_new(text, suffix)) == 1
