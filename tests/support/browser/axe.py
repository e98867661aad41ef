"""Accessibility checks with axe-core, which `make javascript-tools` installs."""

import json

from tests.support.paths import TREE
from tests.support.prerequisites import unless_system

SCRIPT = TREE / "tools/javascript/node_modules/axe-core/axe.min.js"
COLOUR_RULES = ("color-contrast", "link-in-text-block")
"""The only rules whose result depends on the theme."""
_DESCRIBE = """({violations}) => violations.flatMap(({id, impact, nodes}) =>
    nodes.map(({html}) => [impact, `${id}: ${html}`]))"""


def _run(page, rules=None):
    unless_system(has=SCRIPT.exists(), lacking="axe-core is not installed (make javascript-tools)")
    if not page.run("'axe' in window"):
        page.run(SCRIPT.read_text("utf-8") + ";0")
    options = {"preload": False, "resultTypes": ["violations"]} | ({"runOnly": rules} if rules else {})
    return page.run(f"axe.run({json.dumps(options)}).then({_DESCRIBE})")


def all_findings(page, rules=None):
    """Return the violations of these rules, or else of axe-core's default rules, however minor."""
    return [finding for _, finding in _run(page, rules)]


def serious_findings(page):
    return [finding for impact, finding in _run(page) if impact in {"serious", "critical"}]
