"""Accessibility checks with axe-core, which `make javascript-tools` installs."""

from tests.support.paths import TREE
from tests.support.prerequisites import unless_system

SCRIPT = TREE / "tools/javascript/node_modules/axe-core/axe.min.js"
_RUN = """axe.run({preload: false, resultTypes: ["violations"]}).then(({violations}) => violations
    .filter(({impact}) => ["serious", "critical"].includes(impact))
    .flatMap(({id, nodes}) => nodes.map(({html}) => `${id}: ${html}`)))"""


def serious_findings(page):
    unless_system(has=SCRIPT.exists(), lacking="axe-core is not installed (make javascript-tools)")
    page.run(SCRIPT.read_text("utf-8") + ";0")
    return page.run(_RUN)
