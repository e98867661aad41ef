"""`make reference`: write docs/reference and the help pages from the code. Tests keep the committed files current."""

import shutil
from pathlib import Path
from typing import Final

from mesh.commands.help_pages import HELP_PAGES_FILE
from tools.environment import TREE
from tools.manual import commands, monitoring, settings

DIRECTORY: Final = TREE / "docs" / "reference"


def render() -> dict[Path, str]:
    return {
        DIRECTORY / "settings.md": settings.render(),
        DIRECTORY / "metrics.md": monitoring.render_metrics(),
        DIRECTORY / "alerts.md": monitoring.render_alerts(),
        **{DIRECTORY / "commands" / name: text for name, text in commands.render().items()},
    }


def main() -> None:
    pages = render()
    HELP_PAGES_FILE.write_text(commands.render_help_pages(), encoding="utf-8")
    shutil.rmtree(DIRECTORY, ignore_errors=True)
    for path, text in pages.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text, encoding="utf-8")


if __name__ == "__main__":
    main()
