import pytest

pytest.register_assert_rewrite("tests.ondisk.figures", "tests.ondisk.recorded_reports")
