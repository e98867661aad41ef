"""A `tapmesh reader` wrapper that prints `{"event": "imported", ...}` whenever a module is loaded."""

import json
import os
import sys


def _report_import(event: str, arguments: tuple[object, ...]) -> None:
    """An audit hook: CPython raises `import` where a module is not in `sys.modules` yet."""
    if event == "import":
        os.write(1, f"{json.dumps({'event': 'imported', 'module': arguments[0]})}\n".encode())


def reader() -> None:
    """Entry point for `tests.support.processes.programs.Program`. A new interpreter has no preloaded modules."""
    os.execv(sys.executable, [sys.executable, "-P", __file__, *sys.argv[1:]])


if __name__ == "__main__":
    sys.addaudithook(_report_import)
    from reader.cli import reader as command

    command()
