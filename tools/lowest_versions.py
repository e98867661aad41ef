"""Check the lower bounds in pyproject.toml: install the lowest allowed versions, and run :mod:`tools.smoke_test`.

`make lock` runs this with the interpreter of .venv-lock, which has uv. A failed environment is kept for inspection.
"""

import shutil
import sys
from pathlib import Path
from typing import Final

from tools.environment import SOURCE_ONLY, TREE, InstallFailed, run

ENVIRONMENT: Final = TREE / ".venv-lowest"
PYTHON: Final = ENVIRONMENT / "bin" / "python"
UV: Final = Path(sys.executable).with_name("uv")


def install_lowest_versions() -> None:
    run([UV, "venv", "--quiet", "--clear", "--python", sys.executable, ENVIRONMENT], error_message="uv venv failed")
    install = [UV, "pip", "install", "--python", PYTHON, "--compile-bytecode"]
    wheels = ["--only-binary=:all:", f"--no-binary={SOURCE_ONLY}"]
    run(
        [*install, *wheels, "--resolution=lowest-direct", "--all-extras", "--requirements=pyproject.toml"],
        error_message="uv could not install the lowest versions that pyproject.toml allows",
    )
    run([*install, "--quiet", "--no-deps", "--editable", "."], error_message="uv could not install this tree")


def main() -> int:
    try:
        install_lowest_versions()
        run(
            [PYTHON, "-m", "tools.smoke_test"],
            error_message="tapmesh fails with the lowest versions that pyproject.toml allows, which are listed above. "
            f"Raise the bound of the library at fault, or fix the code. {ENVIRONMENT.name} has those versions",
        )
    except InstallFailed as failure:
        print(f"The check of the lower bounds failed: {failure}.", file=sys.stderr)
        return 1
    shutil.rmtree(ENVIRONMENT)
    print("tapmesh works with the lowest versions that pyproject.toml allows.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
