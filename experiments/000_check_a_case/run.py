"""Run tools/audit/double_spend/run.py. Auditors' scripts use this path, which earlier manuals gave."""

import runpy
from pathlib import Path

runpy.run_path(str(Path(__file__).resolve().parents[2] / "tools/audit/double_spend/run.py"), run_name="__main__")
